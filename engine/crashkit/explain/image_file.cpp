#include "crashkit/explain/image_file.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string_view>
#include <vector>

namespace cinnabar::explain {

namespace {

// It sets errno if it returns false.
bool write_pages(int file, Bytes bytes) {
    constexpr size_t kChunkBytes = 4096;
    for (size_t at = 0; at < bytes.size(); at += kChunkBytes) {
        const Bytes page = bytes.subspan(at, std::min(kChunkBytes, bytes.size() - at));
        std::array<std::byte, kChunkBytes> present = {};  // Zeros follow the end of the file.
        if (::pread(file, present.data(), page.size(), static_cast<off_t>(at)) < 0) return false;
        if (std::memcmp(present.data(), page.data(), page.size()) == 0) continue;
        errno = ENOSPC;  // A short write sets none.
        if (::pwrite(file, page.data(), page.size(), static_cast<off_t>(at)) != std::ssize(page))
            return false;
    }
    return ::ftruncate(file, std::ssize(bytes)) == 0;
}

}  // namespace

bool is_of_violation(std::string_view name, std::string_view ending) {
    constexpr std::string_view begin = "violation-";
    if (!name.starts_with(begin) || !name.ends_with(ending)) return false;
    name = name.substr(begin.size(), name.size() - begin.size() - ending.size());
    return !name.empty() && std::ranges::all_of(name, [](char c) { return c >= '0' && c <= '9'; });
}

std::optional<std::string> read_file(const os::File& file) {
    std::string bytes(file.size(), '\0');
    const auto length = file.read(0, std::as_writable_bytes(std::span(bytes)));
    if (file.descriptor() < 0 || !length) return std::nullopt;
    bytes.resize(*length);
    return bytes;
}

Result<void> write_file(const std::string& path, Bytes bytes, mode_t mode) {
    const int file = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, mode);
    int error = file >= 0 && write_pages(file, bytes) ? 0 : errno;
    if (file >= 0 && ::close(file) != 0 && error == 0) error = errno;
    if (error == 0) return {};
    return fail(Errc::io, "'" + path + "' cannot be written: " + std::strerror(error));
}

void remove_violations(const std::string& folder, const std::string& ending) {
    if (folder.empty()) return;
    std::error_code ignored;
    std::vector<std::filesystem::path> found;
    for (const auto& entry : std::filesystem::directory_iterator(folder, ignored))
        if (!entry.is_directory(ignored) &&
            is_of_violation(entry.path().filename().string(), ending))
            found.push_back(entry.path());
    for (const auto& path : found) std::filesystem::remove(path, ignored);
}

}  // namespace cinnabar::explain
