#include "log/archive.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <sstream>
#include <system_error>
#include <tuple>

#include "base/crc32c.hpp"
#include "pool/durable_file.hpp"
#include "pool/pool.hpp"
#include "pool/system.hpp"

namespace cinnabar::log {

namespace {

namespace fs = std::filesystem;
using pool::Descriptor;

constexpr const char* kOwnerFile = "pool-id";
constexpr const char* kTablesFile = "tables";
constexpr const char* kRunsFile = "runs";
constexpr const char* kEndsFile = "ends";
constexpr const char* kUnfinishedFile = "unfinished";
constexpr std::string_view kSegmentSuffix = ".segment";
constexpr size_t kLsnDigits = 20;

struct SegmentFileHeader {
    std::array<char, 8> magic = {'C', 'N', 'B', 'A', 'R', 'C', 'H', '1'};
    format::PoolId pool = {};
    uint64_t segment_bytes = 0;
    uint64_t generation = 0;
    uint64_t base_lsn = 0;
    uint64_t end_lsn = 0;
    uint32_t stream = 0;
    uint32_t segment = 0;
    uint64_t successor_end_lsn = 0;
    uint32_t successor_sum = 0;
    uint32_t zero0 = 0;
    uint64_t run = 0;
    std::array<uint8_t, 36> zero1 = {};
    uint32_t sum = 0;

    uint32_t checksum() const { return crc32c(format::kSumSeed, this, sizeof *this - sizeof sum); }
};
static_assert(sizeof(SegmentFileHeader) == 128);

template <class T>
Bytes bytes_of_value(const T& value) {
    return std::as_bytes(std::span(&value, 1));
}

std::string id_text(const format::PoolId& id) {
    constexpr std::string_view kDigits = "0123456789abcdef";
    std::string text;
    for (const uint8_t byte : id) text += {kDigits[byte >> 4], kDigits[byte & 15]};
    return text + '\n';
}

tl::unexpected<Error> archive_error(const char* doing, const fs::path& path, int number = errno) {
    return fail(pool::system_error(
        number, std::string(doing) + " " + pool::quoted(path) + " of the archive"));
}

// Opening a FIFO that has taken the file's name must not block.
Descriptor open_for_reading(const fs::path& path) {
    return Descriptor(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
}

Result<void> read_start(const fs::path& path, std::span<std::byte> to) {
    const Descriptor file = open_for_reading(path);
    const ssize_t got = file.valid() ? ::pread(file.get(), to.data(), to.size(), 0) : -1;
    if (got < 0) return archive_error("read", path);
    if (static_cast<size_t>(got) == to.size()) return {};
    return fail(Errc::corrupt,
                pool::quoted(path) + " of the archive is too short; restore it from a backup");
}

// Returns what can be read of the file.
std::string read_whole(const fs::path& path) {
    const Descriptor file = open_for_reading(path);
    struct stat status = {};
    if (!file.valid() || ::fstat(file.get(), &status) != 0) return {};
    constexpr off_t kBytesMax = off_t{1} << 30;
    std::string text(static_cast<size_t>(std::min(status.st_size, kBytesMax)), '\0');
    const ssize_t got = ::pread(file.get(), text.data(), text.size(), 0);
    text.resize(got < 0 ? 0 : static_cast<size_t>(got));
    return text;
}

}  // namespace

// A segment may be archived, stay in the pool because of a crash, and be truncated then. The
// last one of a stream that was to be removed may also be continued.
bool is_later_state_of(const ArchivedSegment& old, const format::SegmentLife& life) {
    const format::SegmentLife& archived = old.life;
    if (archived.generation != life.generation || archived.segment_bytes != life.segment_bytes)
        return false;
    for (uint64_t at = format::kFramesOffset; at < life.offset_of(old.end_lsn);
         at += format::kLineBytes) {
        if (std::memcmp(archived.base + at, life.base + at, format::kLineBytes) == 0) continue;
        format::FrameHeader line = format::read_frame_header(life.base + at);
        line.checksum = 0;
        if (line != format::discarded_line(life.generation, life.lsn_at(at))) return false;
    }
    return true;
}

Result<std::optional<Archive>> Archive::of_pool(const pool::Space& space) {
    const format::Catalogue& catalogue = *space.catalogue;
    if ((format::superblock_of(catalogue).incompatible_features & format::kArchiveFeature) == 0)
        return std::optional<Archive>();
    for (const format::ArchiveRow* stored : {&catalogue.archive_a, &catalogue.archive_b}) {
        const format::ArchiveRow row = *stored;
        if (row.sum != format::row_sum(space.id, row) || row.folder.back() != 0) continue;
        return row.folder[0] == 0 ? std::optional<Archive>() : Archive(row.folder.data(), space.id);
    }
    return fail({Errc::corrupt,
                 "both copies of the archive's name in the pool are corrupt; set the archive again",
                 std::nullopt,
                 ByteRange{space.offset_of(&catalogue.archive_a), sizeof(format::ArchiveRow)}});
}

Result<Archive> Archive::in_folder(const fs::path& folder) {
    format::PoolId id = {};
    std::string text(id_text(id).size(), ' ');
    auto done = read_start(folder / kOwnerFile, std::as_writable_bytes(std::span(text)));
    if (!done && done.error().code == Errc::not_found)
        return fail(Errc::not_found, pool::quoted(folder) + " is not an archive: it has no file '" +
                                         kOwnerFile +
                                         "'; check the path, and that its file system is mounted");
    if (!done) return fail(std::move(done.error()));
    for (size_t i = 0; i < id.size(); ++i)
        std::from_chars(&text[2 * i], &text[2 * i + 2], id[i], 16);
    if (id_text(id) != text)
        return fail(Errc::corrupt, pool::quoted(folder / kOwnerFile) +
                                       " does not hold the id of a pool; restore it from a backup");
    return Archive(folder, id);
}

Result<void> Archive::check_owner() const {
    return in_folder(folder_).and_then([this](const Archive& found) -> Result<void> {
        if (found.pool_ == pool_) return {};
        return fail(
            Errc::invalid_argument,
            pool::quoted(folder_) + " is the archive of another pool; choose another folder");
    });
}

// A folder with files keeps its owner, because it may serve other purposes too.
Result<void> Archive::give_folder_away() const {
    if (!owner_) return {};
    const Descriptor folder(::open(folder_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    struct stat status = {};
    if (!folder.valid() || ::fstat(folder.get(), &status) != 0)
        return archive_error("open the folder", folder_);
    if (status.st_uid == owner_->user || (status.st_mode & S_IWOTH) != 0) return {};
    if (std::error_code error; !fs::is_symlink(folder_, error) && fs::is_empty(folder_, error))
        pool::give_to(owner_, folder.get());
    else if ((status.st_mode & S_IWGRP) == 0 || (status.st_gid == 0 && owner_->group != 0))
        return fail(Errc::permission, "the pool's owner, user " + std::to_string(owner_->user) +
                                          ", cannot write to " + pool::quoted(folder_) +
                                          "; name a new folder, or run chown -R on this one");
    return {};
}

Result<void> Archive::claim() const {
    constexpr mode_t kMode = 0700;
    if (::mkdir(folder_.c_str(), kMode) != 0 && errno != EEXIST)
        return archive_error("create the folder", folder_);
    auto owned = check_owner();
    if (!owned && owned.error().code != Errc::not_found) return owned;
    if (auto given = give_folder_away(); !given || owned) return given;
    const std::string id = id_text(pool_);
    if (auto done = write_file(folder_ / kOwnerFile, {std::as_bytes(std::span(id))}); !done)
        return done;
    const int number = pool::sync_folder(folder_ / "..");
    return number == 0 ? Result<void>{}
                       : archive_error("sync the parent of the folder", folder_, number);
}

fs::path Archive::path_of(uint32_t stream, uint64_t base_lsn) const {
    const std::string lsn = std::to_string(base_lsn);
    return folder_ / (std::to_string(stream) + "-" + std::string(kLsnDigits - lsn.size(), '0') +
                      lsn + std::string(kSegmentSuffix));
}

Result<void> Archive::write_file(const fs::path& path, std::initializer_list<Bytes> parts) const {
    const int number = pool::write_durable_file(path, folder_ / kUnfinishedFile, parts, owner_);
    return number == 0 ? Result<void>{} : archive_error("write", path, number);
}

Result<void> Archive::store(uint32_t stream, const format::SegmentLife& life, uint64_t end_lsn,
                            const Beginning& successor, uint64_t run) const {
    const fs::path path = path_of(stream, life.base_lsn);
    if (const auto old = open(stream, life.base_lsn); old && !is_later_state_of(**old, life))
        return fail(foreign(stream, life.base_lsn));
    SegmentFileHeader header{.pool = pool_,
                             .segment_bytes = life.segment_bytes,
                             .generation = life.generation,
                             .base_lsn = life.base_lsn,
                             .end_lsn = end_lsn,
                             .stream = stream,
                             .segment = life.segment,
                             .successor_end_lsn = successor.end_lsn,
                             .successor_sum = successor.sum,
                             .run = run};
    header.sum = header.checksum();
    return write_file(path, {bytes_of_value(header), Bytes(life.base, life.segment_bytes)});
}

Result<void> Archive::store_tables(const ArchivedTables& tables) const {
    // A job that deletes old segments by their age must not take these.
    for (const char* name : {kOwnerFile, kTablesFile, kRunsFile})
        ::utimensat(AT_FDCWD, (folder_ / name).c_str(), nullptr, AT_SYMLINK_NOFOLLOW);
    const auto old = read_tables();
    if (old && *old && (*old)->streams == tables.streams && (*old)->services == tables.services)
        return {};
    return write_file(folder_ / kTablesFile, {bytes_of_value(tables)});
}

Result<void> Archive::write_into(const char* name, std::optional<uint64_t> offset,
                                 Bytes bytes) const {
    const fs::path path = folder_ / name;
    if (std::error_code ignored; !fs::exists(path, ignored))
        if (auto made = write_file(path, {}); !made) return fail(std::move(made.error()));
    const Descriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW |
                                                   (offset ? 0 : O_APPEND | O_DSYNC)));
    struct stat status = {};
    if (!file.valid() || ::fstat(file.get(), &status) != 0) return archive_error("open", path);
    const uint64_t at = offset.value_or(static_cast<uint64_t>(status.st_size));
    // The kernel would refuse the size with SIGXFSZ, which ends the process.
    if (rlimit limit = {};
        ::getrlimit(RLIMIT_FSIZE, &limit) == 0 && at + bytes.size() > limit.rlim_cur)
        return archive_error("write", path, EFBIG);
    const ssize_t written = TEMP_FAILURE_RETRY(
        ::pwrite(file.get(), bytes.data(), bytes.size(), static_cast<off_t>(at)));
    if (written == std::ssize(bytes)) return {};
    return archive_error("write", path, written < 0 ? errno : ENOSPC);
}

// The newline comes first, so that a line that a crash has torn does not spoil the next.
Result<void> Archive::store_run(const WriterRun& run) const {
    const std::string line = '\n' + run.line();
    return write_into(kRunsFile, {}, std::as_bytes(std::span(line)));
}

WriterRuns Archive::read_runs() const {
    WriterRuns runs;
    std::istringstream lines(read_whole(folder_ / kRunsFile));
    for (std::string line; std::getline(lines, line);)
        if (const auto run = WriterRun::from_line(line)) runs.emplace(run->id, *run);
    return runs;
}

void Archive::note_end(uint32_t stream, uint64_t end_lsn) const {
    const format::RegisterSlot slot = format::register_slot(pool_, stream, end_lsn);
    std::ignore = write_into(kEndsFile, uint64_t{stream} * sizeof slot, bytes_of_value(slot));
}

StreamEnds Archive::read_ends() const {
    StreamEnds ends;
    const std::string bytes = read_whole(folder_ / kEndsFile);
    format::RegisterSlot slot;
    for (uint32_t stream = 1; stream < bytes.size() / sizeof slot; ++stream) {
        std::memcpy(&slot, &bytes[stream * sizeof slot], sizeof slot);
        if (const uint64_t end = format::lsn_in(slot, pool_, stream); end != 0) ends[stream] = end;
    }
    return ends;
}

Result<std::optional<ArchivedTables>> Archive::read_tables() const {
    ArchivedTables tables;
    const fs::path path = folder_ / kTablesFile;
    const auto done = read_start(path, std::as_writable_bytes(std::span(&tables, 1)));
    if (!done && done.error().code == Errc::not_found) return std::optional<ArchivedTables>();
    if (!done) return fail(done.error());
    const auto verifies = [this](const auto& row) {
        return row.stream == 0 || row.sum == format::row_sum(pool_, row);
    };
    if (std::ranges::all_of(tables.streams, verifies) &&
        std::ranges::all_of(tables.services, verifies))
        return tables;
    return fail(Errc::corrupt, pool::quoted(path) +
                                   " of the archive is corrupt; remove it to restore without the "
                                   "names and services that were added after the backup");
}

Result<std::vector<uint64_t>> Archive::list(uint32_t stream) const {
    return list().map([&](Listing all) { return std::move(all[stream]); });
}

Result<Archive::Listing> Archive::list() const {
    Listing all;
    std::error_code error;
    for (fs::directory_iterator entry(folder_, error), end; !error && entry != end;
         entry.increment(error)) {
        const std::string name = entry->path().filename();
        uint64_t lsn = 0;
        uint32_t stream = 0;
        const char* const last = name.data() + name.size();
        if (const char* dash = std::from_chars(name.data(), last, stream).ptr; dash != last)
            std::from_chars(dash + 1, last, lsn);
        if (name == path_of(stream, lsn).filename()) all[stream].push_back(lsn);
    }
    if (error)
        return fail(pool::system_error(error.value(), "list the archive " + pool::quoted(folder_)));
    for (auto& [stream, lsns] : all) std::ranges::sort(lsns);
    return all;
}

Result<std::shared_ptr<const ArchivedSegment>> Archive::open(uint32_t stream,
                                                             uint64_t base_lsn) const {
    auto segment = std::make_shared<ArchivedSegment>();
    const fs::path& path = segment->path = path_of(stream, base_lsn);
    const Descriptor file = open_for_reading(path);
    struct stat status = {};
    SegmentFileHeader header;
    if (!file.valid() || ::fstat(file.get(), &status) != 0 ||
        ::pread(file.get(), &header, sizeof header, 0) < 0)
        return archive_error("read", path);
    const uint64_t bytes = sizeof header + header.segment_bytes;
    if (header.sum != header.checksum() || header.pool != pool_ || header.stream != stream ||
        header.base_lsn != base_lsn || header.segment_bytes < format::kSegmentBytesMin ||
        header.segment_bytes > format::kSegmentBytesMax ||
        header.end_lsn - base_lsn > format::frame_space(header.segment_bytes) ||
        static_cast<uint64_t>(status.st_size) != bytes)
        return fail({Errc::corrupt,
                     pool::quoted(path) + " of the archive is corrupt, truncated, or a segment of "
                                          "another pool; restore it from a backup",
                     Lsn{base_lsn}, std::nullopt});
    auto mapping = pool::FileMapping::map(path, file.get(), PROT_READ, MAP_SHARED, bytes, bytes);
    if (!mapping) return fail(std::move(mapping.error()));
    segment->mapping = std::move(*mapping);
    segment->file_offset = sizeof header;
    segment->end_lsn = header.end_lsn;
    segment->run = header.run;
    segment->successor = {header.successor_end_lsn, header.successor_sum};
    const std::byte* const base = segment->mapping->base() + sizeof header;
    segment->life = {base,
                     header.segment_bytes,
                     header.segment,
                     header.generation,
                     base_lsn,
                     pool_,
                     format::frame_seed(pool_, header.segment, header.generation),
                     pool::find_unreadable(base, header.segment_bytes)};
    return segment;
}

Error Archive::foreign(uint32_t stream, uint64_t base_lsn) const {
    return fail(Errc::already_exists,
                pool::quoted(path_of(stream, base_lsn)) +
                    " holds other records than the pool has at these LSNs, so the pool was rolled "
                    "back, or a copy of the pool file has used this archive; give this pool "
                    "another one, and make a new backup")
        .value();
}

Error Archive::missing(const std::string& stream_name, uint32_t stream, uint64_t base_lsn) const {
    return {Errc::corrupt,
            "missing_segment in the archive of stream '" + stream_name + "' at LSN " +
                std::to_string(base_lsn) + ": there is no file " +
                pool::quoted(path_of(stream, base_lsn)) + "; restore it from a backup",
            Lsn{base_lsn}, std::nullopt};
}

}  // namespace cinnabar::log
