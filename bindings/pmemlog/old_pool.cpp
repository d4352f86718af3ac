#include "pmemlog/old_pool.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstring>

#include "os/file.hpp"
#include "pmemlog/byte_log.hpp"

namespace cinnabar::pmemlog {

namespace {

// Little-endian. The three are offsets in the file.
struct OldHead {
    char signature[8];
    uint32_t version;
    char others[4096 - 12];
    uint64_t start, end, written;
};

Result<OldPool> map_old(int file, const std::string& name) {
    struct stat status = {};
    OldHead head = {};
    if (::flock(file, LOCK_SH | LOCK_NB) != 0)
        return fail(Errc::locked, name + " is open in another program: stop that program first");
    if (::fstat(file, &status) != 0 || ::pread(file, &head, sizeof head, 0) != sizeof head ||
        std::memcmp(head.signature, "PMEMLOG", 8) != 0)
        return fail(Errc::not_a_pool, name + " is not a single-file libpmemlog pool");
    if (head.version != 1)
        return fail(Errc::unsupported_version,
                    name + " has libpmemlog format " + std::to_string(head.version) + ", not 1");
    if (head.start != kHeadBytes || head.written < head.start || head.written > head.end)
        return fail(Errc::corrupt, name + " is corrupt at byte 4096: run 'pmempool check'");
    if (head.end > static_cast<uint64_t>(status.st_size))
        return fail(Errc::truncated, name + " should have " + std::to_string(head.end) +
                                         " bytes: it is truncated, or is one part of a pool set");
    const size_t size = head.written;
    void* const at = ::mmap(nullptr, size, PROT_READ, MAP_SHARED, file, 0);
    if (at == MAP_FAILED) return fail(Errc::io, "cannot map " + name + ": " + std::strerror(errno));
    return OldPool{head.end - head.start,
                   Bytes(static_cast<std::byte*>(at), size).subspan(kHeadBytes),
                   status.st_mode & 0777,
                   {at, [size](void* mapping) { ::munmap(mapping, size); }}};
}

}  // namespace

Result<OldPool> OldPool::open(const std::filesystem::path& path) {
    const std::string name = "'" + path.string() + "'";
    const os::Descriptor file = os::Descriptor::open(path, O_RDONLY | O_NONBLOCK);
    if (!file.valid())
        return fail(errno == ENOENT ? Errc::not_found : Errc::io,
                    "cannot open " + name + ": " + std::strerror(errno));
    return map_old(file.get(), name);
}

}  // namespace cinnabar::pmemlog
