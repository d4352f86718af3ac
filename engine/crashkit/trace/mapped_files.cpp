#include "crashkit/trace/mapped_files.hpp"

namespace cinnabar::crash {

bool is_constant_mapping(const std::string& path, bool is_writable) {
    return !is_writable && path.starts_with("/usr/");
}

// Opening counts as a use, because a private mapping is not traced and may show another's stores.
// Closing does not, because a child closes what it has inherited.
void MappedFiles::note(uint64_t program, const FileCall& call) {
    if (are_shared_) return;
    if (call.is("shmat")) return note_use(program, {0, call.offset}, true);
    if (call.input && S_ISREG(call.input->st_mode))
        note_use(program, {call.input->st_dev, call.input->st_ino}, false);
    if (!call.is_on_regular_file() || call.verb == Verb::release) return;
    note_use(program, {call.status->st_dev, call.status->st_ino},
             call.verb == Verb::map && !is_constant_mapping(call.path, call.maps_writable));
}

void MappedFiles::note_use(uint64_t program, FileId id, bool maps) {
    File& file = files_.try_emplace(id, File{program}).first->second;
    file.has_second_user = file.has_second_user || file.first_user != program;
    file.is_mapped = file.is_mapped || maps;
    if (file.is_mapped && file.has_second_user) are_shared_ = true;
}

}  // namespace cinnabar::crash
