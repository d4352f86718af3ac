#include "crashkit/mapped/record/candidate_files.hpp"

#include <sys/mman.h>

#include <algorithm>
#include <climits>
#include <cstdio>
#include <filesystem>

namespace cinnabar::crash {

CandidateFiles::CandidateFiles(const std::string& path) : path_(without_links(path)) {
    std::error_code error;
    is_directory_ = std::filesystem::is_directory(path_, error);
    if (const auto link = std::filesystem::read_symlink(path, error);
        link.native().starts_with("/memfd:")) {
        path_ = link;
        descriptor_path_ = path;
    }
    if (is_directory_) {
        using Walk = std::filesystem::recursive_directory_iterator;
        constexpr auto kSkip = std::filesystem::directory_options::skip_permission_denied;
        for (Walk at(path_, kSkip, error); !error && at != Walk(); at.increment(error))
            were_there_.insert(at->path().string());
    }
    if (!std::filesystem::is_regular_file(openable(path_), error)) return;
    before_ = content_of(os::File::open_quietly(openable(path_)));
    if (!before_ || ::stat(openable(path_).c_str(), &status_before_) != 0) return;
    for (const ProcessMapping& mapping : shared_mappings_in()) {
        if ((mapping.protection & PROT_WRITE) == 0 || !includes(mapping.path)) continue;
        const FileNumber number(status_before_.st_dev, status_before_.st_ino);
        noted_.contents[number] = before_;
        noted_.mappings[number] = mapping;
    }
}

// The mutex stays locked if another thread of the parent held it.
void CandidateFiles::inherit(const CandidateFiles& of_parent) {
    if (const std::unique_lock locked(of_parent.mutex_, std::try_to_lock); locked)
        noted_ = of_parent.noted_;
}

bool CandidateFiles::includes(std::string_view path) const {
    if (!is_directory_) return path == path_;
    return path.starts_with(path_) && path.substr(path_.size()).starts_with('/');
}

bool CandidateFiles::includes_descriptor(int file) const {
    std::array<char, 48> link = {};
    std::array<char, PATH_MAX> name = {};
    std::snprintf(link.data(), link.size(), "/proc/thread-self/fd/%d", file);
    const ssize_t length = ::readlink(link.data(), name.data(), name.size());
    return length > 0 && includes({name.data(), static_cast<size_t>(length)});
}

// Only the first mapping counts, or unflushed stores would become durable by a second one. This
// closes nothing, which would drop the process's locks, and allocates nothing for other files.
void CandidateFiles::note_mapping(int file, const void* at) {
    static thread_local bool is_noting = false;
    struct stat status = {};
    if (is_noting || ::fstat(file, &status) != 0) return;
    const std::lock_guard locked(mutex_);
    is_noting = true;
    const FileNumber number(status.st_dev, status.st_ino);
    if (!includes_descriptor(file)) {
        noted_.others.at(noted_.other_count++ % noted_.others.size()) = number;
    } else if (!noted_.contents.contains(number)) {
        const int flags = ::fcntl(file, F_GETFL);
        ::fcntl(file, F_SETFL, flags & ~O_DIRECT);  // A direct read would need an aligned buffer.
        try {
            noted_.contents[number] = content_of({file, {}});
        } catch (const std::bad_alloc&) {
            noted_.contents[number].reset();
        }
        ::fcntl(file, F_SETFL, flags);
        if (const auto mapping = shared_mapping_of(at)) noted_.mappings[number] = *mapping;
    }
    is_noting = false;
}

std::optional<ProcessMapping> CandidateFiles::first_mapping(const struct stat& file) const {
    const std::lock_guard locked(mutex_);
    const auto noted = noted_.mappings.find({file.st_dev, file.st_ino});
    return noted == noted_.mappings.end() ? std::nullopt : std::optional(noted->second);
}

std::vector<ProcessMapping> CandidateFiles::first_mappings() const {
    const std::lock_guard locked(mutex_);
    std::vector<ProcessMapping> all;
    all.reserve(noted_.mappings.size());
    for (const auto& [file, mapping] : noted_.mappings) all.push_back(mapping);
    return all;
}

// If no mapping was seen, it is the content before the workload, or zeros for a new file.
Result<FileContent> CandidateFiles::take_first_content(const struct stat& file,
                                                       const std::string& name) {
    const std::lock_guard locked(mutex_);
    const FileNumber number(file.st_dev, file.st_ino);
    if (const auto noted = noted_.contents.find(number); noted != noted_.contents.end()) {
        if (noted->second) return std::move(noted->second);
        return fail(Errc::io, "out of memory for the initial contents of '" + name + "'");
    }
    if (std::ranges::count(noted_.others, number) == 0)
        return before_ && os::is_same_file(file, status_before_)
                   ? before_
                   : std::make_shared<sim::SparseBytes>();
    return fail(Errc::invalid_argument,
                "'" + name + "' was renamed after it was mapped, so its earlier flushes and " +
                    "fences were not traced: map it again after the rename");
}

}  // namespace cinnabar::crash
