#include "services/files/fingerprint.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <charconv>
#include <climits>

namespace cinnabar::services {

namespace {

constexpr uint64_t kSecondNs = 1'000'000'000;

uint64_t nanoseconds_of(const statx_timestamp& time) {
    return static_cast<uint64_t>(time.tv_sec) * kSecondNs + time.tv_nsec;
}

struct statx status_with_birth(const os::OpenFile& directory, const std::string& name) {
    struct statx found = {};
    os::checked(::statx(directory.descriptor(), name.c_str(), AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH,
                        STATX_BASIC_STATS | STATX_BTIME, &found),
                "look up", os::child_path(directory.path(), name));
    return found;
}

uint64_t digest_of(std::string_view bytes) {
    uint64_t digest = 0xcbf29ce484222325;
    for (const char byte : bytes)
        digest = (digest ^ static_cast<unsigned char>(byte)) * 0x100000001b3;
    return digest;
}

uint64_t digest_of(Metadata metadata) {
    metadata.omit_times();
    return digest_of(metadata.encode());
}

std::optional<os::OpenFile> open_if_readable(const os::OpenFile& directory, const std::string& name,
                                             const struct statx& status) {
    if (!S_ISREG(status.stx_mode) && !S_ISDIR(status.stx_mode)) return {};
    auto file = caught([&] { return directory.open(name, O_RDONLY); });
    if (!file && file.error().code == Errc::permission) return {};
    return value_of(std::move(file));
}

uint64_t content_digest_of(const os::OpenFile& directory, const std::string& name,
                           const struct statx& status) {
    if (S_ISLNK(status.stx_mode)) {
        std::string target(PATH_MAX, '\0');
        target.resize(static_cast<size_t>(
            os::checked(::readlinkat(directory.descriptor(), name.c_str(), target.data(), PATH_MAX),
                        "read", os::child_path(directory.path(), name))));
        return digest_of(target);
    }
    if (!S_ISREG(status.stx_mode)) return 0;
    const auto file = open_if_readable(directory, name, status);
    return file ? digest_of(file->read()) : 0;
}

}  // namespace

Fingerprint::Fingerprint(const os::OpenFile& directory, const std::string& name,
                         uint64_t& budget_bytes) {
    const struct statx status = status_with_birth(directory, name);
    type_ = status.stx_mode & S_IFMT;
    inode_ = status.stx_ino;
    born_ = nanoseconds_of(status.stx_btime);
    // The commit changes this time itself when it removes another name of the file.
    changed_ = status.stx_nlink > 1 ? 0 : nanoseconds_of(status.stx_ctime);
    modified_ = nanoseconds_of(status.stx_mtime);
    bytes_ = status.stx_size;
    if (const auto file = open_if_readable(directory, name, status)) {
        metadata_digest_ = digest_of(metadata_of(*file));
        had_writer_ = type_ == S_IFREG && writer_of(*file) == Writer::present ? 1 : 0;
    }
    if (bytes_ > budget_bytes) return;
    budget_bytes -= bytes_;
    content_digest_ = content_digest_of(directory, name, status);
}

std::string Fingerprint::encode() const {
    std::string stored;
    for (const uint64_t number : {type_, inode_, born_, changed_, modified_, bytes_,
                                  content_digest_, metadata_digest_, had_writer_})
        stored += ' ' + std::to_string(number);
    return stored;
}

std::optional<Fingerprint> Fingerprint::decode(std::string_view stored) {
    Fingerprint read;
    const char *at = stored.data(), *const end = at + stored.size();
    for (uint64_t* number :
         {&read.type_, &read.inode_, &read.born_, &read.changed_, &read.modified_, &read.bytes_,
          &read.content_digest_, &read.metadata_digest_, &read.had_writer_}) {
        if (at == end || *at != ' ') return {};
        const auto parsed = std::from_chars(at + 1, end, *number);
        if (parsed.ec != std::errc()) return {};
        at = parsed.ptr;
    }
    return read;
}

bool Fingerprint::has_same_content(const os::OpenFile& directory, const std::string& name) const {
    const struct statx now = status_with_birth(directory, name);
    if ((now.stx_mode & S_IFMT) != type_ || now.stx_size != bytes_) return false;
    const bool is_same_inode = now.stx_ino == inode_ && nanoseconds_of(now.stx_btime) == born_;
    if (is_same_inode && nanoseconds_of(now.stx_ctime) == changed_) return true;
    if (content_digest_ != 0) return content_digest_ == content_digest_of(directory, name, now);
    return !(is_same_inode && changed_ != 0) && has_same_size_and_time(now);
}

// An archive may keep only whole seconds.
bool Fingerprint::has_same_size_and_time(const struct statx& now) const {
    const uint64_t modified = nanoseconds_of(now.stx_mtime);
    return now.stx_size == bytes_ &&
           (modified == modified_ || modified == modified_ - modified_ % kSecondNs);
}

bool Fingerprint::has_same_metadata(const os::OpenFile& directory, const std::string& name) const {
    const struct statx now = status_with_birth(directory, name);
    if (now.stx_ino != inode_ || nanoseconds_of(now.stx_btime) != born_ ||
        nanoseconds_of(now.stx_ctime) == changed_)
        return true;
    const auto file = open_if_readable(directory, name, now);
    return metadata_digest_ == (file ? digest_of(metadata_of(*file)) : 0);
}

bool Fingerprint::had_metadata(const Metadata& metadata) const {
    return metadata_digest_ == digest_of(metadata);
}

// A copy that keeps no times may write the entry just after the plan. A modification time that is
// after the change time was set by hand.
bool is_written_after(const os::OpenFile& plan, const os::OpenFile& directory,
                      const std::string& name) {
    constexpr uint64_t kCopyingNs = 10 * kSecondNs;
    const struct statx now = status_with_birth(directory, name);
    const uint64_t voted = nanoseconds_of(plan.status().value().stx_mtime);
    const uint64_t modified = nanoseconds_of(now.stx_mtime);
    const bool is_older =
        (now.stx_mask & STATX_BTIME) != 0 && nanoseconds_of(now.stx_btime) <= voted;
    return modified > voted + (is_older ? 0 : kCopyingNs) &&
           modified <= nanoseconds_of(now.stx_ctime);
}

}  // namespace cinnabar::services
