#include "ipc/link/ucx_memory.hpp"

#include <sys/shm.h>
#include <sys/stat.h>
#include <unistd.h>

#include <sstream>

namespace cinnabar::ipc {

namespace {

constexpr mode_t kOfOwner = S_IRUSR | S_IWUSR;

// UCX marks a segment for destruction as soon as it has attached it.
std::set<int> own_segments_open_to_group() {
    std::set<int> ids;
    shm_info usage = {};
    const pid_t self = ::getpid();
    const int last_index = ::shmctl(0, SHM_INFO, reinterpret_cast<shmid_ds*>(&usage));
    for (int index = 0; index <= last_index; ++index) {
        shmid_ds status = {};
        const int id = ::shmctl(index, SHM_STAT, &status);
        if (id >= 0 && status.shm_cpid == self &&
            status.shm_perm.mode == (SHM_DEST | kOfOwner | S_IRGRP | S_IWGRP))
            ids.insert(id);
    }
    return ids;
}

}  // namespace

std::string without_posix(const std::string& transports) {
    if (transports == "all") return "^posix";
    if (transports.starts_with('^')) return transports + ",posix";
    std::string result;
    std::istringstream names(transports);
    for (std::string name; std::getline(names, name, ',');) {
        const bool has_posix =
            name.ends_with("posix") || name == "mm" || name == "sm" || name == "shm";
        if (!result.empty()) result += ',';
        result += has_posix ? "sysv" : name;
    }
    return result;
}

NewSegments::NewSegments() : earlier_(own_segments_open_to_group()) {}

Result<void> NewSegments::restrict_to_owner() const {
    for (const int id : own_segments_open_to_group()) {
        shmid_ds status = {};
        if (earlier_.contains(id) || ::shmctl(id, IPC_STAT, &status) != 0) continue;
        status.shm_perm.mode = kOfOwner;
        if (::shmctl(id, IPC_SET, &status) != 0 || ::shmctl(id, IPC_STAT, &status) != 0 ||
            status.shm_nattch != 1)
            return fail(Errc::permission,
                        "cannot keep other users out of UCX's shared memory: use tcp:// or ipc://");
    }
    return {};
}

}  // namespace cinnabar::ipc
