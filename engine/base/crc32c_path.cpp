#include "base/crc32c_path.hpp"

#include <sys/auxv.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <string>

#include "base/escape.hpp"

namespace cinnabar {

namespace {

constexpr const char* kPathVariable = "CINNABAR_CPU_PATH";

#if defined(__x86_64__)
constexpr std::string_view kCrcInstructionSet = "sse4.2";
#else
constexpr std::string_view kCrcInstructionSet = "armv8-crc";
#endif

// The variable takes a path's name or its instruction set.
struct PathNames {
    std::string_view name;
    std::string_view instruction_set;
};

PathNames names_of(Crc32cPath path) {
    switch (path) {
        case Crc32cPath::table: break;
        case Crc32cPath::instruction: return {"instruction", kCrcInstructionSet};
        case Crc32cPath::fold128: return {"fold128", "avx2"};
        case Crc32cPath::fold256: return {"fold256", "avx2-vpclmulqdq"};
        case Crc32cPath::fold512: return {"fold512", "avx512"};
    }
    return {"table", "portable"};
}

// Keeps the letters and digits, in lower case, so that "SSE4_2" and "AVX-512" are understood.
std::string letters_of(std::string_view text) {
    std::string letters;
    for (const unsigned char letter : text)
        if (std::isalnum(letter) != 0) letters += static_cast<char>(std::tolower(letter));
    return letters;
}

Error refused_path(std::string_view value, const std::string& reason) {
    const std::string shown = printable(value.substr(0, 40));
    std::string message = std::string(kPathVariable) + "='" + shown + "' " + reason +
                          "; unset it, or choose one of: ";
    for (const Crc32cPath path : kCrc32cPaths) {
        if (!available(path)) continue;
        const PathNames names = names_of(path);
        if (path != kCrc32cPaths.front()) message += ", ";
        message.append(names.name).append(" (").append(names.instruction_set).append(")");
    }
    return {Errc::invalid_argument, message, std::nullopt, std::nullopt};
}

Crc32cPath fastest_path() {
    return *std::find_if(kCrc32cPaths.rbegin(), kCrc32cPaths.rend(), available);
}

// It is never destroyed, because logs may be closed during the destruction of static objects.
const Result<Crc32cPath>& path_of_environment() {
    static const auto* const path = [] {
        const char* value = ::secure_getenv(kPathVariable);
        return new Result<Crc32cPath>(select_crc32c_path(value == nullptr ? "" : value));
    }();
    return *path;
}

}  // namespace

bool available(Crc32cPath path) {
#if defined(__x86_64__)
    __builtin_cpu_init();
    const bool instruction = __builtin_cpu_supports("sse4.2");
    const bool fold128 =
        instruction && __builtin_cpu_supports("pclmul") && __builtin_cpu_supports("avx2");
    const bool fold256 = fold128 && __builtin_cpu_supports("vpclmulqdq");
    switch (path) {
        case Crc32cPath::table: break;
        case Crc32cPath::instruction: return instruction;
        case Crc32cPath::fold128: return fold128;
        case Crc32cPath::fold256: return fold256;
        case Crc32cPath::fold512:
            return fold256 && __builtin_cpu_supports("avx512f") &&
                   __builtin_cpu_supports("avx512bw") && __builtin_cpu_supports("avx512vl") &&
                   __builtin_cpu_supports("bmi2");
    }
#else
    if (path == Crc32cPath::instruction) return (::getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
#endif
    return path == Crc32cPath::table;
}

std::string_view name_of(Crc32cPath path) {
    return names_of(path).name;
}

Result<Crc32cPath> select_crc32c_path(std::string_view value) {
    if (value.find_first_not_of(" \t\r\n") == std::string_view::npos) return fastest_path();
    const std::string wanted = letters_of(value);
    for (const Crc32cPath path : kCrc32cPaths) {
        const PathNames names = names_of(path);
        if (wanted != names.name && wanted != letters_of(names.instruction_set)) continue;
        if (available(path)) return path;
        return fail(refused_path(value, "needs instructions that this processor lacks"));
    }
    return fail(refused_path(value, "is not a known checksum implementation"));
}

Crc32cPath crc32c_path() {
    const Result<Crc32cPath>& path = path_of_environment();
    return path ? *path : fastest_path();
}

Result<void> check_crc32c_path() {
    const Result<Crc32cPath>& path = path_of_environment();
    if (!path) return fail(path.error());
    return {};
}

}  // namespace cinnabar
