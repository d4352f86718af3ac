// Which instructions copy and checksum the records. A process takes the fastest path that the
// processor has, unless the environment variable CINNABAR_CPU_PATH names another one. All paths
// write the same bytes.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "cinnabar/result.hpp"

namespace cinnabar {

enum class Crc32cPath : uint8_t {
    table,        // No special instruction.
    instruction,  // The CRC32C instruction of SSE4.2 or ARMv8.
    fold128,      // AVX2 with PCLMULQDQ.
    fold256,      // AVX2 with VPCLMULQDQ.
    fold512,      // AVX-512 with VPCLMULQDQ.
};

// From the slowest to the fastest.
inline constexpr std::array kCrc32cPaths = {Crc32cPath::table, Crc32cPath::instruction,
                                            Crc32cPath::fold128, Crc32cPath::fold256,
                                            Crc32cPath::fold512};

bool available(Crc32cPath path);
std::string_view name_of(Crc32cPath path);

// The path that a value of CINNABAR_CPU_PATH selects. Case and surrounding blanks do not matter,
// and an empty value selects the fastest path. Errors: invalid_argument, listing the available
// paths.
Result<Crc32cPath> select_crc32c_path(std::string_view value);

// The path of this process, fixed at the first call. If the variable has a bad value, this is the
// fastest path, and check_crc32c_path() returns the error.
Crc32cPath crc32c_path();
Result<void> check_crc32c_path();

}  // namespace cinnabar
