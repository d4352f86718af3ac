#include "crashkit/mapped/record/file_before.hpp"

#include <unistd.h>

#include <filesystem>
#include <span>
#include <string_view>

#include "crashkit/explain/image_file.hpp"
#include "crashkit/explain/replay.hpp"

namespace cinnabar::crash {

namespace {

// In a folder: the copy, if there was a file; and whether there was, and of which file it is.
std::string copy_in(const std::string& folder) {
    return folder + "/copy";
}
std::string note_in(const std::string& folder) {
    return folder + "/of.txt";
}

constexpr std::string_view kFile = "file ", kNoFile = "no file ";

}  // namespace

std::string without_links(const std::string& path) {
    namespace fs = std::filesystem;
    std::error_code ignored;
    // Of a file that is not there weakly_canonical keeps a name without a folder as it is.
    fs::path at = fs::weakly_canonical(fs::absolute(path, ignored), ignored);
    for (int links_left = 40; links_left > 0 && fs::is_symlink(at, ignored); --links_left)
        at = fs::weakly_canonical(at.parent_path() / fs::read_symlink(at, ignored), ignored);
    return at;
}

FileContent content_of(const os::File& file) {
    auto content = explain::read_sparse_file(file);
    return content ? std::make_shared<sim::SparseBytes>(std::move(*content)) : nullptr;
}

FileBefore::FileBefore(const std::string& path) : path_(path) {
    std::error_code error;
    const auto status = std::filesystem::status(path, error);
    if (std::filesystem::is_regular_file(status)) bytes_ = content_of(os::File::open_quietly(path));
    can_be_put_back_ = bytes_ || status.type() == std::filesystem::file_type::not_found;
}

Result<void> FileBefore::put_back() const {
    if (!can_be_put_back_)
        return fail(Errc::invalid_argument,
                    "cannot restore '" + path_ + "': it is a directory, or is unreadable");
    if (bytes_) return explain::write_file(path_, bytes_->view());
    std::error_code error;
    std::filesystem::remove(without_links(path_), error);
    if (error) return fail(Errc::io, "'" + path_ + "' cannot be removed: " + error.message());
    return {};
}

std::string FileBefore::mark() const {
    return bytes_ ? mark_of(path_, bytes_->view()) : "";
}

std::string FileBefore::mark_of(const std::string& path, const sim::SparseView& content) {
    return path + " " + std::to_string(content.size()) + " " +
           std::to_string(explain::sum_of(content));
}

Result<void> FileBefore::keep_in(const std::string& folder) const {
    forget(folder);
    if (!can_be_put_back_) return {};
    std::error_code failed;
    std::filesystem::create_directory(folder, failed);
    if (bytes_)
        if (auto written = explain::write_file(copy_in(folder), bytes_->view()); !written)
            return written;
    const std::string note = std::string(bytes_ ? kFile : kNoFile) + path_;
    return explain::write_file(note_in(folder), std::as_bytes(std::span(note)));
}

Result<std::optional<FileBefore>> FileBefore::kept_in(const std::string& folder,
                                                      const std::string& path) {
    const auto note = explain::read_file(os::File::open_quietly(note_in(folder)));
    const bool was_there = note == std::string(kFile) + path;
    if (!was_there && note != std::string(kNoFile) + path) return std::nullopt;
    FileBefore kept(was_there ? copy_in(folder) : note_in(folder));
    if (!was_there)
        kept.bytes_.reset();
    else if (!kept.bytes_)
        return fail(Errc::io, "'" + kept.path_ + "', the saved copy of '" + path +
                                  "', is missing or unreadable: restore the file to its state "
                                  "before that run, and remove '" +
                                  note_in(folder) + "'");
    kept.path_ = path;
    return kept;
}

void FileBefore::forget(const std::string& folder) {
    for (const std::string& path : {copy_in(folder), note_in(folder)}) ::unlink(path.c_str());
    ::rmdir(folder.c_str());
}

}  // namespace cinnabar::crash
