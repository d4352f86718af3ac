#include "pmemlog/byte_log.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cinttypes>
#include <cstdio>
#include <cstring>
#include <random>

#include "os/file.hpp"
#include "os/sync_owner.hpp"
#include "pmemlog/prepared_file.hpp"

namespace cinnabar::pmemlog {

namespace {

constexpr uint16_t kLast = 0, kMore = 1;
constexpr uint64_t kSegmentBytes = 256 << 10;
// With its header a 32nd of a segment, of which the link frame and the pad take another.
constexpr uint64_t kRecordBytes = kSegmentBytes / 32 - 32;
// For libpmemobj and the tables.
constexpr uint64_t kPoolHeadBytes = 12 << 20;
constexpr uint64_t kCapacityMax = uint64_t{90} << 30;  // of the largest pool

// That one append takes, at most.
uint64_t segments_for(uint64_t bytes) {
    return bytes / (30 * kRecordBytes) + 2;
}

uint64_t size_of(std::span<const Bytes> pieces) {
    uint64_t size = 0;
    for (const Bytes piece : pieces) size += std::min(piece.size(), kCapacityMax + 1);
    return size;
}

Result<void> write(Stream& stream, std::span<const Bytes> pieces) {
    uint64_t left = size_of(pieces), room = kRecordBytes;
    if (left > 0 && left <= room) return stream.append(pieces).map([](Lsn) {});
    std::vector<Bytes> record;
    for (Bytes piece : pieces)
        while (!piece.empty()) {
            const size_t taken = std::min(piece.size(), room);
            record.push_back(piece.first(taken));
            piece = piece.subspan(taken), room -= taken, left -= taken;
            if (room > 0 && left > 0) continue;
            const auto lsn =
                left > 0 ? stream.append(record, {.durability = Durability::lazy, .kind = kMore})
                         : stream.append(record, {.kind = kLast});
            if (!lsn) return fail(lsn.error());
            record.clear(), room = kRecordBytes;
        }
    return {};
}

Result<void> each_record(const Stream& stream, const std::function<bool(const Record&)>& look) {
    auto reader = stream.read();
    if (!reader) return fail(reader.error());
    for (;;) {
        const auto record = reader->next();
        if (!record) return fail(record.error());
        if (!*record || !look(**record)) return {};
    }
}

Result<Log> open_log(const std::filesystem::path& path, bool read_only) {
    const char* const forced = std::getenv("PMEM_IS_PMEM_FORCE");
    OpenOptions options;
    options.read_only = read_only;
    if (forced != nullptr && std::atoi(forced) == 1) options.emulate = Emulate::cache_line;
    return Log::open(path, options);
}

Result<void> put_in_place(const std::filesystem::path& made, const std::filesystem::path& path,
                          const ByteLog::New& what) {
    const os::Descriptor folder =
        os::Descriptor::open(path.parent_path() / ".", O_RDONLY | O_DIRECTORY);
    const bool is_linked = folder.valid() && ::chmod(made.c_str(), what.mode) == 0 &&
                           ::link(made.c_str(), path.c_str()) == 0;
    const bool is_done = is_linked && os::sync_with_metadata(folder.get()) == 0;
    const int error = errno;
    if (is_linked && !is_done) ::unlink(path.c_str());  // A crash could lose it with its appends.
    if (is_done) return {};
    return fail(error == EEXIST ? Errc::already_exists : Errc::io,
                "cannot create '" + path.string() + "': " + std::strerror(error));
}

// A prepared file may be in a directory that its user cannot write.
std::filesystem::path scratch_path(const std::filesystem::path& path, const ByteLog::New& what) {
    std::filesystem::path folder = path.has_parent_path() ? path.parent_path() : ".";
    if (what.prepared_file >= 0 && ::eaccess(folder.c_str(), R_OK | W_OK | X_OK) != 0)
        folder = std::filesystem::temp_directory_path();
    std::random_device random;
    return folder /
           ("cinnabar-creating." + std::to_string(random()) + "." + std::to_string(random()));
}

}  // namespace

Result<void> ByteLog::create(const std::filesystem::path& path, const New& what) {
    if (what.prepared_file < 0 && ::access(path.c_str(), F_OK) == 0)
        return fail(Errc::already_exists,
                    "'" + path.string() + "' already exists: choose another name");
    if (what.capacity > kCapacityMax)
        return fail(Errc::invalid_argument, "the maximum capacity is 90 GiB");
    const std::filesystem::path made = scratch_path(path, what);
    const uint64_t segments = segments_for(what.capacity) * 5 / 2;
    const auto done = Log::create(made, {kPoolHeadBytes + segments * kSegmentBytes, kSegmentBytes})
                          .and_then([&] { return fill(made, what); })
                          .and_then([&] {
                              return what.prepared_file < 0
                                         ? put_in_place(made, path, what)
                                         : move_pool_into(what.prepared_file, path, made);
                          });
    ::unlink(made.c_str());
    return done;
}

Result<void> ByteLog::fill(const std::filesystem::path& path, const New& what) {
    auto log = open_log(path, false);
    if (!log) return fail(log.error());
    ByteLog bytes(std::move(*log));
    bytes.capacity_ = what.capacity;
    return bytes.rewrite({&what.content, 1}).and_then([&] { return bytes.log_.close(); });
}

std::string ByteLog::name_of_stream(uint64_t number) const {
    return "pmemlog-" + std::to_string(capacity_) + "-" + std::to_string(number);
}

Result<ByteLog> ByteLog::open(const std::filesystem::path& path, bool read_only) {
    auto log = open_log(path, read_only);
    if (!log) return fail(log.error());
    // libpmemlog refuses to check an open pool, and a writer may replace the stream at any time.
    if (log->report().has_writer)
        return fail(Errc::locked,
                    "'" + path.string() + "' is open for writing; wait until it is closed");
    if (!log->report().clean())
        return fail(Errc::corrupt, "'" + path.string() + "' is corrupt: run 'cinnabar check'");
    ByteLog bytes(std::move(*log));
    bytes.number_ = UINT64_MAX;
    for (const StreamInfo& stream : bytes.log_.streams())
        if (uint64_t number = 0; std::sscanf(stream.name.c_str(), "pmemlog-%" SCNu64 "-%" SCNu64,
                                             &bytes.capacity_, &number) == 2)
            bytes.number_ = std::min(bytes.number_, number);
    auto stream = bytes.log_.stream(bytes.stream_name());
    if (!stream)
        return fail(Errc::wrong_layout,
                    "'" + path.string() +
                        "' was not created by pmemlog_create or 'cinnabar import-pmemlog'");
    bytes.stream_ = std::move(*stream);
    if (auto done = bytes.measure(); !done) return fail(done.error());
    return bytes;
}

Result<void> ByteLog::measure() {
    uint64_t found = 0;
    return each_record(*stream_, [&](const Record& record) {
        found += record.payload.size();
        is_torn_ = record.kind == kMore;
        if (!is_torn_) size_ = found;
        return true;
    });
}

Result<void> ByteLog::append(std::span<const Bytes> pieces) {
    const uint64_t size = size_of(pieces);
    if (size_ >= capacity_ || size > capacity_ - size_)
        return fail(Errc::full, "the log holds " + std::to_string(size_) + " bytes of " +
                                    std::to_string(capacity_) + ": rewind it");
    if (is_torn_ || log_.segments_free() < segments_for(size) + segments_for(capacity_)) {
        const auto old = content();
        if (!old) return fail(old.error());
        std::vector<Bytes> all{*old};
        all.insert(all.end(), pieces.begin(), pieces.end());
        return rewrite(all);
    }
    is_torn_ = true;
    if (auto done = write(*stream_, pieces); !done) return done;
    is_torn_ = false;
    size_ += size;
    return {};
}

Result<void> ByteLog::rewrite(std::span<const Bytes> pieces) {
    const std::string name = name_of_stream(number_ + 1);
    (void)log_.remove_stream(name);  // of one that did not come to its end
    auto next = log_.add_stream(name, Writers::many);
    if (!next) return fail(next.error());
    if (auto done = write(*next, pieces); !done) return done;
    stream_.reset();
    is_torn_ = true;
    if (number_ > 0)
        if (auto done = log_.remove_stream(stream_name()); !done) return done;
    stream_ = std::move(*next);
    ++number_;
    size_ = size_of(pieces);
    is_torn_ = false;
    return {};
}

Result<void> ByteLog::read(const std::function<bool(Bytes)>& look) const {
    if (!stream_) return fail(Errc::failed, "the log has failed: open it again");
    uint64_t found = 0;
    return each_record(*stream_, [&](const Record& record) {
        return (found += record.payload.size()) <= size_ && look(record.payload);
    });
}

Result<std::vector<std::byte>> ByteLog::content() const {
    std::vector<std::byte> all;
    all.reserve(size_);
    const auto add = [&](Bytes piece) {
        return all.insert(all.end(), piece.begin(), piece.end()), true;
    };
    return read(add).map([&] { return std::move(all); });
}

}  // namespace cinnabar::pmemlog
