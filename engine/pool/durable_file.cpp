#include "pool/durable_file.hpp"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstdio>
#include <tuple>

#include "pool/system.hpp"

namespace cinnabar::pool {

namespace {

int write_parts(int file, std::initializer_list<Bytes> parts) {
    for (Bytes part : parts)
        while (!part.empty()) {
            const ssize_t written = TEMP_FAILURE_RETRY(::write(file, part.data(), part.size()));
            if (written < 0) return errno;
            part = part.subspan(static_cast<size_t>(written));
        }
    return ::fsync(file) == 0 ? 0 : errno;
}

}  // namespace

std::optional<Owner> other_owner_of(const std::filesystem::path& pool, int at) {
    struct stat status = {};
    if (::geteuid() != 0 ||
        ::fstatat(at, pool.c_str(), &status, at == AT_FDCWD ? 0 : AT_EMPTY_PATH) != 0 ||
        status.st_uid == 0)
        return {};
    return Owner{status.st_uid, status.st_gid};
}

void give_to(const std::optional<Owner>& owner, int file) {
    if (owner) std::ignore = ::fchown(file, owner->user, owner->group);
}

int write_durable_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                       std::initializer_list<Bytes> parts, const std::optional<Owner>& owner) {
    // The kernel would refuse the size with SIGXFSZ, which ends the process.
    uint64_t bytes = 0;
    for (const Bytes& part : parts) bytes += part.size();
    if (rlimit limit = {}; ::getrlimit(RLIMIT_FSIZE, &limit) == 0 && bytes > limit.rlim_cur)
        return EFBIG;

    constexpr mode_t kMode = 0600;
    ::unlink(temporary.c_str());
    const Descriptor file(
        ::open(temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, kMode));
    if (!file.valid()) return errno;
    give_to(owner, file.get());
    int number = write_parts(file.get(), parts);
    if (number == 0 && ::rename(temporary.c_str(), path.c_str()) != 0) number = errno;
    if (number == 0) return sync_folder(path.parent_path());
    ::unlink(temporary.c_str());
    return number;
}

int sync_folder(const std::filesystem::path& folder) {
    const Descriptor file(::open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    return file.valid() && (::fsync(file.get()) == 0 || errno == EINVAL) ? 0 : errno;
}

}  // namespace cinnabar::pool
