#include "services/files/inode.hpp"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/statfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <functional>
#include <span>
#include <sstream>
#include <tuple>

#include "os/file.hpp"
#include "os/sandbox.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar::services {

namespace {

constexpr uint32_t kKeptFlags = FS_NOATIME_FL | FS_NODUMP_FL | FS_DIRSYNC_FL | FS_SYNC_FL;

uint32_t all_flags_of(const os::OpenFile& file) {
    uint32_t flags = 0;
    return ::ioctl(file.descriptor(), FS_IOC_GETFLAGS, &flags) == 0 ? flags : 0;
}

// Asks for the size, and then for the bytes.
template <class Get>
std::string read_sized(const std::string& path, const Get& get) {
    for (;;) {
        ssize_t size = get(nullptr, 0);
        if (size == 0 || (size < 0 && errno == ENOTSUP)) return {};
        std::string bytes(static_cast<size_t>(std::max<ssize_t>(size, 0)), '\0');
        if (size > 0) size = get(bytes.data(), bytes.size());
        if (size >= 0) return bytes.substr(0, static_cast<size_t>(size));
        if (errno != ERANGE) os::throw_errno("read the extended attributes of", path);
    }
}

template <class List, class Get>
Attributes read_attributes(const std::string& path, const List& list, const Get& get) {
    const std::string names = read_sized(path, list);
    Attributes attributes;
    for (size_t at = 0; at < names.size(); at = names.find('\0', at) + 1) {
        const std::string name = &names[at];
        if (name == "security.ima" || name == "security.evm") continue;  // The kernel derives them.
        attributes[name] =
            read_sized(path, [&](char* to, size_t size) { return get(name.c_str(), to, size); });
    }
    return attributes;
}

Attributes attributes_of(const os::OpenFile& file) {
    return read_attributes(file.path(), std::bind_front(::flistxattr, file.descriptor()),
                           std::bind_front(::fgetxattr, file.descriptor()));
}

uint64_t end_of_last_block(const struct statx& file) {
    constexpr uint64_t kBlockBytes = 4096;
    return (file.stx_size + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
}

// The ranges from `begin` on that have blocks but no data. Where the file system does not list
// them, as tmpfs, the number of blocks has to tell.
DataRanges reserved_ranges_of(const os::OpenFile& file, uint64_t begin) {
    constexpr uint32_t kExtentsMax = 64;
    std::vector<uint64_t> buffer((sizeof(fiemap) + kExtentsMax * sizeof(fiemap_extent)) / 8);
    auto* const map = reinterpret_cast<fiemap*>(buffer.data());
    DataRanges ranges;
    for (uint64_t at = begin;;) {
        map->fm_start = at;
        map->fm_length = FIEMAP_MAX_OFFSET - at;
        map->fm_extent_count = kExtentsMax;
        if (::ioctl(file.descriptor(), FS_IOC_FIEMAP, map) != 0) break;
        for (const fiemap_extent& extent : std::span(+map->fm_extents, map->fm_mapped_extents)) {
            at = extent.fe_logical + extent.fe_length;
            if ((extent.fe_flags & FIEMAP_EXTENT_UNWRITTEN) != 0)
                ranges.emplace_back(std::max<uint64_t>(extent.fe_logical, begin), at);
        }
        if (map->fm_mapped_extents < kExtentsMax) return ranges;
    }
    struct statfs system = {};
    const bool counts_only_data =
        ::fstatfs(file.descriptor(), &system) == 0 && system.f_type == TMPFS_MAGIC;
    const struct statx status = file.status().value();
    const uint64_t end = counts_only_data ? status.stx_blocks * 512 : status.stx_size;
    if (is_allocated(file) && begin < end) return {{begin, end}};
    return {};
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

Metadata metadata_of(const os::OpenFile& file) {
    struct stat status = {};
    os::checked(::fstat(file.descriptor(), &status), "look up", file.path());
    return {status.st_mode & 07777U, status.st_uid,  status.st_gid, all_flags_of(file) & kKeptFlags,
            attributes_of(file),     status.st_atim, status.st_mtim};
}

// A change of owner clears capabilities and the set-id bits. Attributes named "user." need write
// permission, which an ACL may take away, so the names are set in descending order.
Result<void> set_metadata(const os::OpenFile& file, const Metadata& wanted,
                          std::string_view shown) {
    Result<void> done;
    const auto attempt = [&](int result, const std::string& what) {
        if (result < 0 && done)
            done = caught([&] { os::throw_errno("keep " + what + " of", shown); });
    };
    const int own = file.descriptor();
    Metadata now = metadata_of(file);
    if (now.owner != wanted.owner || now.group != wanted.group) {
        attempt(os::change_owner(own, static_cast<uid_t>(-1), wanted.group, os::Need::essential),
                "the group");
        attempt(os::change_owner(own, wanted.owner, static_cast<gid_t>(-1), os::Need::essential),
                "the owner");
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

Attributes attributes_at(const std::string& path) {
    return read_attributes(path, std::bind_front(::llistxattr, path.c_str()),
                           std::bind_front(::lgetxattr, path.c_str()));
}

void set_attributes_at(const std::string& path, const Attributes& wanted) {
    const Attributes now = attributes_at(path);
    for (const auto& [name, value] : now)
        if (!wanted.contains(name) && name != "security.selinux")
            os::checked(::lremovexattr(path.c_str(), name.c_str()), "keep the attributes of", path);
    for (const auto& [name, value] : wanted)
        if (!now.contains(name) || now.at(name) != value)
            os::checked(::lsetxattr(path.c_str(), name.c_str(), value.data(), value.size(), 0),
                        "keep the attribute " + in_quotes(name) + " of", path);
}

DataRanges data_ranges_of(const os::OpenFile& file) {
    DataRanges ranges;
    for (off_t end = 0;;) {
        const off_t begin = ::lseek(file.descriptor(), end, SEEK_DATA);
        if (begin < 0 && errno == ENXIO) return ranges;
        end = begin < 0 ? begin : ::lseek(file.descriptor(), begin, SEEK_HOLE);
        if (end <= begin) return {{0, file.status().value().stx_size}};  // It knows no holes.
        ranges.emplace_back(begin, end);
    }
}

bool is_allocated(const os::OpenFile& file) {
    const struct statx status = file.status().value();
    return status.stx_blocks * 512 >= status.stx_size;
}

uint64_t bytes_reserved_after_end(const os::OpenFile& file) {
    uint64_t bytes = 0;
    for (const auto& [begin, end] :
         reserved_ranges_of(file, end_of_last_block(file.status().value())))
        bytes += end - begin;
    return bytes;
}

uint64_t copy_with_holes(const os::OpenFile& from, const os::OpenFile& to) {
    constexpr uint64_t kPieceBytes = 1 << 20;
    const struct statx status = from.status().value();
    const uint64_t size = status.stx_size;
    uint64_t copied = 0;
    for (const auto& [begin, end] : data_ranges_of(from)) {
        for (uint64_t at = begin; at < end; at += kPieceBytes)
            to.write(at, from.read(at, std::min(kPieceBytes, end - at)));
        copied += end - begin;
    }
    if (copied == size && status.stx_blocks * 512 <= end_of_last_block(status)) return size;
    os::checked(::ftruncate(to.descriptor(), static_cast<off_t>(size)), "write", to.path());
    for (const auto& [begin, end] : reserved_ranges_of(from, 0))
        if (::fallocate(to.descriptor(), FALLOC_FL_KEEP_SIZE, static_cast<off_t>(begin),
                        static_cast<off_t>(end - begin)) != 0 &&
            errno != EOPNOTSUPP)
            os::throw_errno("allocate", to.path());
    return size;
}

// A read lease is refused while there is a writer. One that arrives during the lease causes a
// signal, which must be one that is ignored by default.
Writer writer_of(const os::OpenFile& file) {
    constexpr uint32_t kCifs = 0xFF534D42, kSmb2 = 0xFE534D42;
    if (::fcntl(file.descriptor(), F_SETSIG, SIGURG) == 0 &&
        ::fcntl(file.descriptor(), F_SETLEASE, F_RDLCK) == 0) {
        ::fcntl(file.descriptor(), F_SETLEASE, F_UNLCK);
        return Writer::none;
    }
    // This user, file system or sandbox has no leases.
    if (errno == EACCES || errno == EPERM || errno == EINVAL || errno == ENOSYS ||
        errno == EOPNOTSUPP)
        return Writer::unknown;
    struct statfs system = {};
    if (errno != EAGAIN || ::fstatfs(file.descriptor(), &system) != 0)
        os::throw_errno("tell whether a process is writing to", file.path());
    const auto type = static_cast<uint32_t>(system.f_type);
    const bool is_remote = type == NFS_SUPER_MAGIC || type == kCifs || type == kSmb2;
    return is_remote ? Writer::unknown : Writer::present;
}

Writer require_no_writer(const Result<os::OpenFile>& file) {
    if (!file) {
        const Errc code = file.error().code;
        if (code == Errc::permission || code == Errc::not_found) return Writer::unknown;
        throw Error(file.error());
    }
    const Writer writer = writer_of(*file);
    if (writer == Writer::present)
        throw_error(Errc::locked, in_quotes(file->path()) +
                                      " is open for writing, and later writes to it would be "
                                      "lost: stop the program that has it open, and try again");
    return writer;
}

}  // namespace cinnabar::services
