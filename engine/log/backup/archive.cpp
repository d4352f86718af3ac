#include "log/backup/archive.hpp"

#include <algorithm>
#include <charconv>
#include <cstring>
#include <sstream>
#include <tuple>

#include "base/crc32c.hpp"
#include "os/ownership.hpp"
#include "os/reload.hpp"
#include "pool/file/place.hpp"

namespace cinnabar::log {

namespace {

namespace fs = std::filesystem;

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

Result<void> read_start(const fs::path& path, std::span<std::byte> to) {
    const auto count =
        os::File::open(path).and_then([&](const os::File& file) { return file.read(0, to); });
    if (!count) return fail(count.error());
    if (*count == to.size()) return {};
    return fail(Errc::corrupt,
                quoted(path) + " of the archive is too short; restore it from a backup");
}

// A missing file counts as empty.
Result<std::string> read_whole(const fs::path& path) {
    constexpr uint64_t kBytesMax = uint64_t{1} << 30;
    std::string text;
    const auto count = os::File::open(path).and_then([&](const os::File& file) -> Result<size_t> {
        const auto status = file.status();
        if (!status) return os::failed_to("examine", path);
        text.resize(std::min(static_cast<uint64_t>(status->st_size), kBytesMax));
        return file.read(0, std::as_writable_bytes(std::span(text)));
    });
    if (!count && count.error().code != Errc::not_found)
        return fail(
            count.error().code,
            count.error().message +
                ". If that file is lost, remove it; a restore then does without its checks");
    text.resize(count.value_or(0));
    return text;
}

}  // namespace

// A segment may be archived, stay in the pool because of a crash, and be truncated then. The
// last one of a stream that was to be removed may also be continued. A line that the archive's disk
// cannot read proves nothing.
bool is_later_state_of(const ArchivedSegment& old, const format::SegmentLife& life) {
    const format::SegmentLife& archived = old.life;
    if (archived.generation != life.generation || archived.segment_bytes != life.segment_bytes)
        return false;
    for (uint64_t at = format::kFramesOffset; at < life.offset_of(old.end_lsn);
         at += format::kLineBytes) {
        if (!archived.readable(archived.base + at, format::kLineBytes)) continue;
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
        return fail(Errc::not_found, quoted(folder) + " is not an archive: it has no file '" +
                                         kOwnerFile +
                                         "'; check the path, and that its file system is mounted");
    if (!done) return fail(std::move(done.error()));
    for (size_t i = 0; i < id.size(); ++i)
        std::from_chars(&text[2 * i], &text[2 * i + 2], id[i], 16);
    if (id_text(id) != text)
        return fail(Errc::corrupt, quoted(folder / kOwnerFile) +
                                       " does not hold the id of a pool; restore it from a backup");
    return Archive(folder, id);
}

fs::path Archive::place_in(const fs::path& backup, const format::PoolId& pool) {
    return backup / ("archive-" + id_text(pool).substr(0, 2 * pool.size()));
}

Result<void> Archive::check_owner() const {
    return in_folder(folder_).and_then([this](const Archive& found) -> Result<void> {
        if (found.pool_ == pool_) return {};
        return fail(Errc::invalid_argument,
                    quoted(folder_) + " is the archive of another pool; choose another folder");
    });
}

// A folder with files keeps its owner, because it may serve other purposes too.
Result<void> Archive::give_folder_away() const {
    if (!owner_) return {};
    const auto folder = os::File::open(folder_, O_RDONLY | O_DIRECTORY);
    if (!folder) return fail(folder.error());
    const auto found = os::ownership_of(*folder);
    if (!found) return os::failed_to("examine", folder_);
    if (found->user == owner_->user || (found->mode & S_IWOTH) != 0) return {};
    if (std::error_code error; !fs::is_symlink(folder_, error) && fs::is_empty(folder_, error))
        os::give_to(owner_, *folder);
    else if ((found->mode & S_IWGRP) == 0 || (found->group == 0 && owner_->group != 0))
        return fail(Errc::permission, "the pool's owner, user " + std::to_string(owner_->user) +
                                          ", cannot write to " + quoted(folder_) +
                                          "; name a new folder, or run chown -R on this one");
    return {};
}

Result<void> Archive::claim() const {
    constexpr mode_t kMode = 0700;
    if (auto fits = pool::check_place_for_folder(folder_); !fits) return fits;
    if (::mkdir(folder_.c_str(), kMode) != 0 && errno != EEXIST)
        return os::failed_to("create the archive", folder_);
    auto owned = check_owner();
    if (!owned && owned.error().code != Errc::not_found) return owned;
    if (auto given = give_folder_away(); !given) return given;
    if (owned) return sync_names();
    const std::string id = id_text(pool_);
    auto done = write_file(folder_ / kOwnerFile, {std::as_bytes(std::span(id))});
    return done ? sync_names() : done;
}

// The folder's parent may be closed to this user, if another one has created the archive.
Result<void> Archive::sync_names() const {
    if (auto done = os::sync_directory(folder_); !done) return done;
    auto done = os::sync_directory(folder_ / "..");
    return !done && done.error().code == Errc::permission ? Result<void>() : done;
}

fs::path Archive::path_of(uint32_t stream, uint64_t base_lsn) const {
    const std::string lsn = std::to_string(base_lsn);
    return folder_ / (std::to_string(stream) + "-" + std::string(kLsnDigits - lsn.size(), '0') +
                      lsn + std::string(kSegmentSuffix));
}

Result<void> Archive::write_file(const fs::path& path, std::initializer_list<Bytes> parts) const {
    return os::replace_file(path, folder_ / kUnfinishedFile, parts, owner_);
}

Result<void> Archive::store(uint32_t stream, const format::SegmentLife& life, uint64_t end_lsn,
                            const Beginning& successor, uint64_t run) const {
    const fs::path path = path_of(stream, life.base_lsn);
    if (const auto old = open_to_compare(stream, life.base_lsn); !old)
        return fail(old.error());
    else if (*old && !is_later_state_of(**old, life))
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
    const auto found = os::look_up(path);
    if (!found) return fail(found.error());
    if (!*found)
        if (auto made = write_file(path, {}); !made) return fail(std::move(made.error()));
    return os::File::open(path, O_WRONLY | O_NONBLOCK | O_NOFOLLOW | (offset ? 0 : O_APPEND))
        .and_then([&](const os::File& file) {
            return offset ? file.write(*offset, bytes) : file.write_through(file.size(), bytes);
        });
}

// The newline comes first, so that a line that a crash has torn does not spoil the next. The write
// of an earlier line to the same page may have failed, so the file is reloaded.
Result<void> Archive::store_run(const WriterRun& run) const {
    const auto file = os::File::open(folder_ / kRunsFile, O_RDWR | O_NONBLOCK | O_NOFOLLOW);
    if (!file && file.error().code != Errc::not_found) return fail(file.error());
    if (file)
        if (auto done = os::reload_from_device(*file); !done) return done;
    const std::string line = '\n' + run.line();
    return write_into(kRunsFile, {}, std::as_bytes(std::span(line)));
}

// A failed append leaves zeros in the place of its line, and of the newline before it.
Result<WriterRuns> Archive::read_runs() const {
    WriterRuns runs;
    auto text = read_whole(folder_ / kRunsFile);
    if (!text) return fail(text.error());
    std::ranges::replace(*text, '\0', '\n');
    std::istringstream lines(*text);
    for (std::string line; std::getline(lines, line);)
        if (const auto run = WriterRun::from_line(line)) runs.emplace(run->id, *run);
    return runs;
}

void Archive::note_end(uint32_t stream, uint64_t end_lsn) const {
    const format::RegisterSlot slot = format::register_slot(pool_, stream, end_lsn);
    std::ignore = write_into(kEndsFile, uint64_t{stream} * sizeof slot, bytes_of_value(slot));
}

Result<StreamEnds> Archive::read_ends() const {
    StreamEnds ends;
    const auto bytes = read_whole(folder_ / kEndsFile);
    if (!bytes) return fail(bytes.error());
    format::RegisterSlot slot;
    for (uint32_t stream = 1; stream < bytes->size() / sizeof slot; ++stream) {
        std::memcpy(&slot, bytes->data() + stream * sizeof slot, sizeof slot);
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
    return fail(Errc::corrupt, quoted(path) +
                                   " of the archive is corrupt; remove it to restore without the "
                                   "names and services that were added after the backup");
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
    if (error) return fail(os::system_error(error.value(), "list the archive " + quoted(folder_)));
    for (auto& [stream, lsns] : all) std::ranges::sort(lsns);
    return all;
}

Result<std::shared_ptr<const ArchivedSegment>> Archive::open(uint32_t stream,
                                                             uint64_t base_lsn) const {
    auto segment = std::make_shared<ArchivedSegment>();
    const fs::path& path = segment->path = path_of(stream, base_lsn);
    const auto file = os::File::open(path);
    if (!file) return fail(file.error());
    SegmentFileHeader header;
    if (const auto count = file->read(0, std::as_writable_bytes(std::span(&header, 1))); !count)
        return fail(count.error());
    const uint64_t bytes = sizeof header + header.segment_bytes;
    if (header.sum != header.checksum() || header.pool != pool_ || header.stream != stream ||
        header.base_lsn != base_lsn || header.segment_bytes < format::kSegmentBytesMin ||
        header.segment_bytes > format::kSegmentBytesMax ||
        header.end_lsn - base_lsn > format::frame_space(header.segment_bytes) ||
        file->size() != bytes)
        return fail({Errc::corrupt,
                     quoted(path) + " of the archive is corrupt, truncated, or a segment of "
                                    "another pool; restore it from a backup",
                     Lsn{base_lsn}, std::nullopt});
    auto mapping = os::Mapping::map(*file, os::Mapping::Access::read, bytes);
    if (!mapping) return fail(std::move(mapping.error()));
    segment->mapping = std::move(*mapping);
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
                     os::find_unreadable(base, header.segment_bytes)};
    return segment;
}

Result<std::shared_ptr<const ArchivedSegment>> Archive::open_to_compare(uint32_t stream,
                                                                        uint64_t base_lsn) const {
    auto segment = open(stream, base_lsn);
    if (segment) return segment;
    const Error& error = segment.error();
    if (error.code == Errc::not_found || error.code == Errc::corrupt) return nullptr;
    return fail(error.code, error.message +
                                ". It must be compared with the pool, because it may hold other "
                                "records; if it is lost, move it away and make a new backup");
}

Error Archive::foreign(uint32_t stream, uint64_t base_lsn) const {
    return fail(Errc::already_exists,
                quoted(path_of(stream, base_lsn)) +
                    " holds other records than the pool has at these LSNs, so the pool was rolled "
                    "back, or a copy of the pool file has used this archive; give this pool "
                    "another one, and make a new backup")
        .value();
}

Error Archive::missing(const std::string& stream_name, uint32_t stream, uint64_t base_lsn) const {
    return {Errc::corrupt,
            "missing_segment in the archive of stream '" + stream_name + "' at LSN " +
                std::to_string(base_lsn) + ": there is no file " +
                quoted(path_of(stream, base_lsn)) + "; restore it from a backup",
            Lsn{base_lsn}, std::nullopt};
}

}  // namespace cinnabar::log
