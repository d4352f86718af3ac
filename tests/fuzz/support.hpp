// What the fuzz targets share: scratch files, and assertions.
#pragma once

#include <fuzzer/FuzzedDataProvider.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>
#include <utility>

#include "base/check.hpp"
#include "cinnabar/log.hpp"

namespace cinnabar::fuzz {

template <class T>
T must(Result<T> result) {
    if (!result) {
        std::fprintf(stderr, "unexpected error: %s\n", result.error().message.c_str());
        std::abort();
    }
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// Returns a path that does not exist, in the directory that tests/fuzz/run provides as TMPDIR.
inline std::filesystem::path scratch(const std::string& name) {
    std::filesystem::path path = std::filesystem::temp_directory_path() / ("fuzz." + name);
    std::filesystem::remove(path);
    return path;
}

inline std::string read_file(const std::filesystem::path& path) {
    std::ifstream file(path, std::ios::binary);
    return {std::istreambuf_iterator<char>(file), {}};
}

inline void write_file(const std::filesystem::path& path, const std::string& content) {
    std::ofstream file(path, std::ios::binary);
    file.write(content.data(), static_cast<std::streamsize>(content.size()));
    CNB_CHECK(file.flush().good());
}

inline Bytes bytes_of(const std::string& text) {
    return std::as_bytes(std::span(text));
}

inline OpenOptions emulated() {
    OpenOptions options;
    options.emulate = Emulate::cache_line;
    return options;
}

inline OpenOptions read_only() {
    OpenOptions options;
    options.read_only = true;
    return options;
}

}  // namespace cinnabar::fuzz
