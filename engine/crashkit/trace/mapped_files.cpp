#include "crashkit/trace/mapped_files.hpp"

namespace cinnabar::crash {

void MappedFiles::note_mapping(pid_t process, const FileCall& call) {
    const bool is_segment = call.is("shmat");
    if (!call.status && !is_segment) return;
    const auto id = call.status ? std::pair(call.status->st_dev, call.status->st_ino)
                                : std::pair<dev_t, ino_t>(0, call.offset);
    File& file = files_.try_emplace(id, File{process}).first->second;
    file.is_writable = file.is_writable || call.maps_writable || is_segment;
    if (file.only_mapper != process) file.only_mapper = 0;
    if (file.is_writable && file.only_mapper == 0) are_shared_ = true;
}

void MappedFiles::note_read(pid_t process, const struct stat& status) {
    const auto file = files_.find({status.st_dev, status.st_ino});
    if (file != files_.end() && file->second.is_writable && file->second.only_mapper != process)
        are_shared_ = true;
}

void MappedFiles::note_exec(pid_t process) {
    for (auto& [id, file] : files_)
        if (file.only_mapper == process) file.only_mapper = 0;
}

}  // namespace cinnabar::crash
