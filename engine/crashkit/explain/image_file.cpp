#include "crashkit/explain/image_file.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string_view>
#include <vector>

namespace cinnabar::explain {

namespace {

// False: errno says why.
bool write_pages(int file, std::span<const std::byte> image) {
    constexpr size_t page_bytes = 4096;
    if (::ftruncate(file, static_cast<off_t>(image.size())) != 0) return false;
    for (size_t at = 0; at < image.size(); at += page_bytes) {
        const auto page = image.subspan(at, std::min(page_bytes, image.size() - at));
        if (std::ranges::all_of(page, [](std::byte byte) { return byte == std::byte{}; })) continue;
        errno = ENOSPC;  // where a part of the page is written
        if (::pwrite(file, page.data(), page.size(), static_cast<off_t>(at)) !=
            static_cast<ssize_t>(page.size()))
            return false;
    }
    return true;
}

}  // namespace

bool is_of_violation(std::string_view name, std::string_view ending) {
    constexpr std::string_view begin = "violation-";
    if (!name.starts_with(begin) || !name.ends_with(ending)) return false;
    name = name.substr(begin.size(), name.size() - begin.size() - ending.size());
    return !name.empty() && std::ranges::all_of(name, [](char c) { return c >= '0' && c <= '9'; });
}

Error cannot_be_written(const std::string& path) {
    return {Errc::io, "'" + path + "' cannot be written: " + std::strerror(errno), {}, {}};
}

Result<void> write_image(const std::string& path, std::span<const std::byte> image) {
    const int file = ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (file < 0) return fail(cannot_be_written(path));
    if (!write_pages(file, image)) {
        auto error = cannot_be_written(path);
        ::close(file);
        return fail(std::move(error));
    }
    if (::close(file) != 0) return fail(cannot_be_written(path));
    return {};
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
