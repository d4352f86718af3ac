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

using format::kPageBytes;

// These two set errno if they return false.
bool write_page(int file, uint64_t offset, Bytes page) {
    std::array<std::byte, kPageBytes> present = {};  // Zeros follow the end of the file.
    if (::pread(file, present.data(), page.size(), static_cast<off_t>(offset)) < 0) return false;
    if (std::memcmp(present.data(), page.data(), page.size()) == 0) return true;
    errno = ENOSPC;  // A short write sets none.
    return ::pwrite(file, page.data(), page.size(), static_cast<off_t>(offset)) == std::ssize(page);
}

bool write_pages(int file, const sim::SparseView& content) {
    struct stat status = {};
    if (::fstat(file, &status) != 0) return false;
    sim::RangeSet pages = sim::data_pages_of(file, static_cast<uint64_t>(status.st_size));
    pages.add(content.pages());
    bool is_written = true;
    content.for_each_page(pages, [&](uint64_t offset, Bytes page) {
        is_written = is_written && write_page(file, offset, page);
    });
    return is_written && ::ftruncate(file, static_cast<off_t>(content.size())) == 0;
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

std::optional<sim::SparseBytes> read_sparse_file(const os::File& file) {
    if (file.descriptor() < 0) return std::nullopt;
    sim::SparseBytes content(file.size());
    std::vector<std::byte> buffer(16 * kPageBytes);
    for (const auto& [first, end] : sim::data_pages_of(file.descriptor(), content.size())) {
        const uint64_t limit = std::min(end * kPageBytes, content.size());
        for (uint64_t at = first * kPageBytes; at < limit; at += buffer.size()) {
            const auto length =
                file.read(at, std::span(buffer).first(std::min(buffer.size(), limit - at)));
            if (!length) return std::nullopt;
            const sim::SparseView part(Bytes(buffer).first(*length));
            part.for_each_page(part.pages(), [&](uint64_t offset, Bytes page) {
                if (!sim::is_zero(page)) content.write(at + offset, page);
            });
        }
    }
    return content;
}

Result<void> write_file(const std::string& path, Bytes bytes, mode_t mode) {
    return write_file(path, sim::SparseView(bytes), mode);
}

Result<void> write_file(const std::string& path, const sim::SparseView& content, mode_t mode) {
    const int file = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, mode);
    int error = file >= 0 && write_pages(file, content) ? 0 : errno;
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
