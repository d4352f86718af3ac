#include "log/backup/archiver.hpp"

#include "base/check.hpp"
#include "log/backup/same_history.hpp"
#include "os/mapping.hpp"

namespace cinnabar::log {

namespace {

auto state_of_folder(const Archive& archive) {
    std::error_code ignored;
    return std::pair(archive.folder(), std::filesystem::last_write_time(archive.folder(), ignored));
}

// On a disk it also asks for the segment's pages. A mirror has done that already.
Result<Segment> pin_readable(ReadableStream& stream, uint64_t base_lsn) {
    auto segment = stream.pin(base_lsn);
    if (!segment || !segment->is_on_disk || stream.space()->mirror != nullptr ||
        os::find_unreadable(segment->life.base, segment->life.segment_bytes).empty())
        return segment;
    return fail(about_lsn(Errc::io, base_lsn, stream.name(),
                          "cannot be read for the archive; repair the device or mount its file "
                          "system again, and open the log again"));
}

Beginning beginning_at(ReadableStream& stream, uint64_t base_lsn) {
    constexpr uint64_t kBytes = 4096;
    const uint64_t end = std::min(stream.durable(), base_lsn + kBytes);
    if (end <= base_lsn) return {};
    const auto segment = pin_readable(stream, base_lsn);
    return segment ? beginning_of(segment->life, end) : Beginning();
}

// Whether the stream has the archived segment, or what followed it, as far as that can be told.
Result<bool> is_history_of(ReadableStream& stream, const ArchivedSegment& newest) {
    const uint64_t end = stream.published(), next = newest.life.end_lsn();
    if (newest.end_lsn > end) return false;
    const auto same = pin_readable(stream, newest.life.base_lsn);
    if (same)
        return is_later_state_of(
            newest, SegmentSource(*stream.space()).repaired(*same, newest.end_lsn).life);
    if (same.error().code != Errc::below_low_water) return fail(same.error());
    if (next >= end) return true;
    const auto successor = pin_readable(stream, next);
    if (!successor && successor.error().code != Errc::below_low_water)
        return fail(successor.error());
    return !successor || can_follow(newest, successor->life, end);
}

// Such a folder is the archive of the original, or has a place for its archive or for this one.
bool is_backup_of_original(const std::filesystem::path& folder,
                           const format::Catalogue& catalogue) {
    const format::Superblock pool = format::superblock_of(catalogue);
    const auto found = Archive::in_folder(folder);
    return found && found->pool() != pool.pool_id && os::status_of(folder / kPointsDirectory) &&
           std::ranges::any_of(format::ancestry_of(pool), [&](const format::PoolId& id) {
               return found->pool() == id || os::status_of(Archive::place_in(folder, id));
           });
}

}  // namespace

std::shared_ptr<ReadableStream> Archiver::stream_of(uint32_t number) const {
    for (const pool::StreamInfo& row : pool_.streams())
        if (row.stream == number) return engine_.stream(row.name);
    return nullptr;
}

uint64_t Archiver::last_stream() const {
    uint64_t last = 0;
    pool_.hold_tables([&] { last = pool::last_stream_of(pool_.space()).value_or(UINT32_MAX); });
    return last;
}

// A crash or bit rot may have left the two copies of the archive's name different.
Result<void> Archiver::recover_row(std::vector<std::string>& notes) {
    const format::Catalogue& catalogue = *pool_.space().catalogue;
    const auto archive = Archive::of_pool(pool_.space());
    if (!archive) notes.push_back("no space can be released: " + archive.error().message);
    if (!archive || catalogue.archive_a == catalogue.archive_b ||
        (catalogue.superblock_a.incompatible_features & format::kArchiveFeature) == 0)
        return {};
    notes.emplace_back(
        "one of the two copies of the archive's name was corrupt or outdated, and was rewritten");
    format::ArchiveRow row;
    if (*archive) std::ranges::copy((*archive)->folder().native(), row.folder.begin());
    return engine_.change_archive(row);
}

// A pool that has inherited a run must leave it before it changes, even if it has no archive.
// An archive that is gone does not prevent the open, and the next release stores the run.
Result<void> Archiver::resume(std::vector<std::string>& notes) {
    if (auto done = recover_row(notes); !done) return done;
    const format::Superblock superblock = format::superblock_of(*pool_.space().catalogue);
    if (superblock.run == 0 && (superblock.incompatible_features & format::kArchiveFeature) == 0)
        return {};
    if (auto begun = begin_run(); !begun) return begun;
    auto archive = Archive::of_pool(pool_.space()).value_or(std::nullopt);
    if (!archive || !archive->check_owner()) return {};
    archive->create_for(pool_.file());
    if (const auto stored = store_run(*archive); !stored)
        notes.push_back("no space can be released until the archive can be written: " +
                        stored.error().message);
    const auto ends = archive->read_ends();
    if (!ends) {
        notes.push_back("cannot tell whether the archive has all released records: " +
                        ends.error().message);
        return {};
    }
    for (const auto& [number, end] : *ends) {
        const auto stream = stream_of(number);
        const uint64_t span = pool_.space().span();
        const uint64_t retained = stream ? stream->low_water() / span * span : 0;
        if (end >= retained || archive->open(number, retained - span)) continue;
        notes.push_back(std::string(kHole) + " the released records of stream '" + stream->name() +
                        "' from LSN " + std::to_string(end) + " to " + std::to_string(retained) +
                        ": " + quoted(archive->folder()) +
                        " is an older copy, or was not in use meanwhile; make a new backup");
    }
    return {};
}

Result<void> Archiver::begin_run() {
    WriterRun run;
    while (run.id == 0)
        if (auto done = os::fill_randomly(std::as_writable_bytes(std::span(&run.id, 1))); !done)
            return done;
    run.parent = format::superblock_of(*pool_.space().catalogue).run;
    run.last_stream = last_stream();
    for (const pool::StreamInfo& info : pool_.streams())
        if (const auto stream = engine_.stream(info.name))
            run.start[info.stream] = stream->published();
    return engine_.change_run(run.id).map([&] { run_ = std::move(run); });
}

Result<void> Archiver::store_run(const Archive& archive) {
    CNB_CHECK(run_.id != 0);
    if (has_run_ == archive.folder()) return {};
    return archive.store_run(run_).map([&] { has_run_ = archive.folder(); });
}

Result<void> Archiver::set_archive(const std::filesystem::path& folder) {
    format::ArchiveRow row;
    if (folder.empty()) {
        const auto present = Archive::of_pool(pool_.space());
        return present && !*present ? Result<void>{} : engine_.change_archive(row);
    }
    std::error_code error;
    std::string absolute = std::filesystem::absolute(folder, error);
    if (error) return fail(os::system_error(error.value(), "find the archive " + quoted(folder)));
    if (is_backup_of_original(absolute, *pool_.space().catalogue))
        absolute = Archive::place_in(absolute, pool_.id());
    if (absolute.size() >= row.folder.size() || absolute.find('\0') != std::string::npos)
        return fail(Errc::invalid_argument, "the absolute path of an archive has at most " +
                                                std::to_string(row.folder.size() - 1) +
                                                " bytes, none of them zero; choose another folder");
    std::ranges::copy(absolute, row.folder.begin());
    Archive archive(absolute, pool_.id());
    archive.create_for(pool_.file());
    return archive.claim()
        .and_then([&] { return check_continues(archive); })
        .and_then([&] { return run_.id != 0 ? Result<void>{} : begin_run(); })
        .and_then([&] { return store_run(archive); })
        .and_then([&] { return engine_.change_archive(row); });
}

// The archive stays one history, because each writer has all of it, in every stream.
Result<void> Archiver::check_continues(const Archive& archive) const {
    const auto listing = archive.list();
    if (!listing) return fail(listing.error());
    for (const auto& [number, lsns] : *listing) {
        const auto newest = archive.open_to_compare(number, lsns.back());
        if (!newest) return fail(newest.error());
        if (!*newest) continue;
        const auto stream = stream_of(number);
        const Result<bool> is_own =
            stream ? is_history_of(*stream, **newest) : number <= last_stream();
        if (!is_own) return fail(is_own.error());
        if (!*is_own) return fail(archive.foreign(number, lsns.back()));
    }
    return {};
}

Result<void> Archiver::copy(const Archive& archive, ReadableStream& stream, format::LsnRange range,
                            std::vector<Segment>& pinned) {
    ArchivedTables tables;
    const format::Catalogue& catalogue = *pool_.space().catalogue;
    pool_.hold_tables([&] { tables = {catalogue.streams, catalogue.services}; });
    auto done = archive.check_owner();
    if (done && last_seen_ != state_of_folder(archive)) done = check_continues(archive);
    if (done) done = archive.store_tables(tables);
    if (done) done = store_run(archive);
    for (uint64_t lsn = range.begin; done && lsn < range.end; lsn += stream.span()) {
        const auto segment = pin_readable(stream, lsn);
        if (!segment) return fail(segment.error());
        pinned.push_back(*segment);
        const uint64_t next = lsn + stream.span();
        done = archive.store(stream.number(),
                             SegmentSource(*stream.space()).repaired(*segment, range.end).life,
                             std::min(range.end, next), beginning_at(stream, next), run_.id);
    }
    if (!done) return done;
    archive.note_end(stream.number(), range.end);
    last_seen_ = state_of_folder(archive);
    return {};
}

Result<void> Archiver::archive_then(uint32_t number, std::optional<uint64_t> mark,
                                    const std::function<Result<void>()>& change) {
    auto stream = stream_of(number);
    if (!stream) return change();
    // The change would refuse it too, unless another thread forces the stream meanwhile.
    if (const uint64_t durable = stream->durable(); mark > durable)
        return fail(invalid_release(*mark, stream->low_water(), durable));
    const uint64_t span = stream->span();
    const uint64_t begin = stream->low_water() / span * span;
    const uint64_t end = mark ? *mark / span * span : stream->published();
    auto archive = begin < end ? Archive::of_pool(pool_.space()) : std::optional<Archive>();
    if (!archive) return fail(archive.error());
    std::vector<Segment> pinned;  // No truncation may come between the copy and the change.
    if (*archive) {
        note("; released segments are still being copied to the archive " +
             quoted((*archive)->folder()));
        (*archive)->create_for(pool_.file());
        auto done = copy(**archive, *stream, {begin, end}, pinned);
        note(done ? "" : "; the archive holds space back: " + done.error().message);
        if (!done) {
            done.error().message =
                "nothing was released, because the archive lacks a segment of stream '" +
                stream->name() + "': " + done.error().message;
            return done;
        }
    }
    if (!mark) {  // A stream that is held cannot be removed.
        pinned.clear();
        stream.reset();
    }
    return change();
}

void Archiver::note(std::string state) {
    const std::lock_guard lock(state_mutex_);
    state_ = std::move(state);
}

std::string Archiver::why_held() const {
    const std::lock_guard lock(state_mutex_);
    return state_;
}

}  // namespace cinnabar::log
