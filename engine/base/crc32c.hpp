// CRC32C (Castagnoli, reflected polynomial 0x82F63B78): the checksum of every summed byte on the
// medium. The raw form is used: `crc32c(seed, bytes)` starts from `seed` as it stands and does not
// invert at either end, so that crc32c(crc32c(s, a), b) == crc32c(s, ab).
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/crc32c_path.hpp"

namespace cinnabar {

// The sum of `length` bytes that follow what `seed` already sums. It takes crc32c_path(), and
// any alignment.
uint32_t crc32c(uint32_t seed, const void* bytes, size_t length);

// The same with the four bytes from kHoleAt on taken as zero, for what holds its own sum there. At
// least 64 bytes.
inline constexpr size_t kHoleAt = 8;
uint32_t crc32c_with_hole(uint32_t seed, const void* bytes, size_t length);

// The same by a named path, for tests and benchmarks. The path must be available().
uint32_t crc32c_by(Crc32cPath path, uint32_t seed, const void* bytes, size_t length);
uint32_t crc32c_with_hole_by(Crc32cPath path, uint32_t seed, const void* bytes, size_t length);

}  // namespace cinnabar
