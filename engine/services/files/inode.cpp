#include "services/files/inode.hpp"

#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/statfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <sstream>
#include <tuple>

#include "services/state/state_format.hpp"

namespace cinnabar::services {

namespace {

constexpr uint32_t kKeptFlags = FS_NOATIME_FL | FS_NODUMP_FL | FS_DIRSYNC_FL | FS_SYNC_FL;

uint32_t all_flags_of(const OpenFile& file) {
    uint32_t flags = 0;
    return ::ioctl(file.descriptor(), FS_IOC_GETFLAGS, &flags) == 0 ? flags : 0;
}

// Asks for the size, and then for the bytes.
template <class Get>
std::string read_sized(const OpenFile& file, const Get& get) {
    for (;;) {
        ssize_t size = get(nullptr, 0);
        if (size == 0 || (size < 0 && errno == ENOTSUP)) return {};
        std::string bytes(static_cast<size_t>(std::max<ssize_t>(size, 0)), '\0');
        if (size > 0) size = get(bytes.data(), bytes.size());
        if (size >= 0) return bytes.substr(0, static_cast<size_t>(size));
        if (errno != ERANGE) throw_errno("read the extended attributes of", file.path());
    }
}

Attributes attributes_of(const OpenFile& file) {
    const std::string names = read_sized(
        file, [&](char* to, size_t size) { return ::flistxattr(file.descriptor(), to, size); });
    Attributes attributes;
    for (size_t at = 0; at < names.size(); at = names.find('\0', at) + 1) {
        const std::string name = &names[at];
        if (name == "security.ima" || name == "security.evm") continue;  // The kernel derives them.
        attributes[name] = read_sized(file, [&](char* to, size_t size) {
            return ::fgetxattr(file.descriptor(), name.c_str(), to, size);
        });
    }
    return attributes;
}

}  // namespace

bool Metadata::equals_but_for_times(const Metadata& other) const {
    return std::tie(mode, owner, group, flags, attributes) ==
           std::tie(other.mode, other.owner, other.group, other.flags, other.attributes);
}

bool Metadata::has_same_modification_time(const Metadata& other) const {
    return modified.tv_sec == other.modified.tv_sec && modified.tv_nsec == other.modified.tv_nsec;
}

std::string Metadata::encode() const {
    Fields fields(1);
    for (const int64_t number :
         std::initializer_list<int64_t>{mode, owner, group, flags, accessed.tv_sec,
                                        accessed.tv_nsec, modified.tv_sec, modified.tv_nsec})
        fields[0] += std::to_string(number) + ' ';
    for (const auto& [name, value] : attributes) fields.insert(fields.end(), {name, value});
    return encode_record({}, fields);
}

std::optional<Metadata> Metadata::decode(std::string_view stored) {
    const auto record = parse_record(stored);
    if (!record || record->fields.size() % 2 != 1) return {};
    Metadata read;
    std::istringstream in(record->fields[0]);
    in.imbue(std::locale::classic());
    if (!(in >> read.mode >> read.owner >> read.group >> read.flags >> read.accessed.tv_sec >>
          read.accessed.tv_nsec >> read.modified.tv_sec >> read.modified.tv_nsec))
        return {};
    for (size_t at = 1; at < record->fields.size(); at += 2)
        read.attributes[record->fields[at]] = record->fields[at + 1];
    return read;
}

Metadata metadata_of(const OpenFile& file) {
    struct stat status = {};
    checked(::fstat(file.descriptor(), &status), "look up", file.path());
    return {status.st_mode & 07777U, status.st_uid,  status.st_gid, all_flags_of(file) & kKeptFlags,
            attributes_of(file),     status.st_atim, status.st_mtim};
}

// A change of owner clears capabilities and the set-id bits. Attributes named "user." need write
// permission, which an ACL may take away, so the names are set in descending order.
Result<void> set_metadata(const OpenFile& file, const Metadata& wanted, std::string_view shown) {
    Result<void> done;
    const auto attempt = [&](int result, const std::string& what) {
        if (result < 0 && done) done = caught([&] { throw_errno("keep " + what + " of", shown); });
    };
    const int own = file.descriptor();
    Metadata now = metadata_of(file);
    if (now.owner != wanted.owner || now.group != wanted.group) {
        attempt(::fchown(own, static_cast<uid_t>(-1), wanted.group), "the group");
        attempt(::fchown(own, wanted.owner, static_cast<gid_t>(-1)), "the owner");
        now = metadata_of(file);
    }
    if (now.attributes != wanted.attributes) {
        ::fchmod(own, now.mode | S_IWUSR);
        for (const auto& [name, value] : now.attributes)
            if (!wanted.attributes.contains(name) && name != "security.selinux")
                attempt(::fremovexattr(own, name.c_str()), "the attributes");
        for (const auto& [name, value] : wanted.attributes) {
            if (now.attributes.contains(name) && now.attributes.at(name) == value) continue;
            const std::string what = "the attribute " + in_quotes(name);
            attempt(::fsetxattr(own, name.c_str(), value.data(), value.size(), 0), what);
        }
    }
    // A set-id bit must not pass to another user. The kernel drops S_ISGID without an error.
    const uint32_t lost =
        (now.owner != wanted.owner ? S_ISUID : 0U) | (now.group != wanted.group ? S_ISGID : 0U);
    if (now.mode != wanted.mode || now.attributes != wanted.attributes) {
        attempt(::fchmod(own, wanted.mode & ~lost), "the mode");
        const bool is_dropped = (wanted.mode & ~file.status().value().stx_mode & S_ISGID) != 0;
        errno = EPERM;
        attempt(is_dropped ? -1 : 0, "the set-group-ID bit");
    }
    if (now.flags != wanted.flags) {
        uint32_t flags = (all_flags_of(file) & ~kKeptFlags) | wanted.flags;
        attempt(::ioctl(own, FS_IOC_SETFLAGS, &flags), "the flags");
    }
    const timespec times[] = {wanted.accessed, wanted.modified};
    attempt(::futimens(own, times), "the times");
    return done;
}

DataRanges data_ranges_of(const OpenFile& file) {
    DataRanges ranges;
    for (off_t end = 0;;) {
        const off_t begin = ::lseek(file.descriptor(), end, SEEK_DATA);
        if (begin < 0 && errno == ENXIO) return ranges;
        end = begin < 0 ? begin : ::lseek(file.descriptor(), begin, SEEK_HOLE);
        if (end <= begin) return {{0, file.status().value().stx_size}};  // It knows no holes.
        ranges.emplace_back(begin, end);
    }
}

bool is_allocated(const OpenFile& file) {
    const struct statx status = file.status().value();
    return status.stx_blocks * 512 >= status.stx_size;
}

uint64_t copy_with_holes(const OpenFile& from, const OpenFile& to) {
    constexpr uint64_t kPieceBytes = 1 << 20;
    const uint64_t size = from.status().value().stx_size;
    uint64_t copied = 0;
    for (const auto& [begin, end] : data_ranges_of(from)) {
        for (uint64_t at = begin; at < end; at += kPieceBytes)
            to.write(at, from.read(at, std::min(kPieceBytes, end - at)));
        copied += end - begin;
    }
    if (copied == size) return size;
    checked(::ftruncate(to.descriptor(), static_cast<off_t>(size)), "write", to.path());
    if (is_allocated(from) && ::fallocate(to.descriptor(), 0, 0, static_cast<off_t>(size)) != 0 &&
        errno != EOPNOTSUPP)
        throw_errno("allocate", to.path());
    return size;
}

// A read lease is refused while there is a writer. One that arrives during the lease causes a
// signal, which must be one that is ignored by default.
void require_no_writer(const OpenFile& file) {
    constexpr uint32_t kCifs = 0xFF534D42, kSmb2 = 0xFE534D42;
    if (::fcntl(file.descriptor(), F_SETSIG, SIGURG) != 0) return;
    if (::fcntl(file.descriptor(), F_SETLEASE, F_RDLCK) == 0) {
        ::fcntl(file.descriptor(), F_SETLEASE, F_UNLCK);
        return;
    }
    struct statfs system = {};
    if (errno != EAGAIN || ::fstatfs(file.descriptor(), &system) != 0) return;
    const auto type = static_cast<uint32_t>(system.f_type);
    if (type != NFS_SUPER_MAGIC && type != kCifs && type != kSmb2)
        throw_error(Errc::locked, in_quotes(file.path()) +
                                      " is open for writing, and later writes to it would be "
                                      "lost: stop the program that has it open, and try again");
}

}  // namespace cinnabar::services
