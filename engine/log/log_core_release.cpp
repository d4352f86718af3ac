// LogCore: the changes that let a pool reuse segments, and the archive that gets them first.
#include <sys/random.h>

#include <algorithm>
#include <cerrno>
#include <system_error>
#include <tuple>

#include "log/log_core.hpp"
#include "pool/system.hpp"

namespace cinnabar {

namespace {

template <class Engine>
log::Archiver::FindStream stream_finder(std::vector<pool::StreamInfo> rows, Engine& engine) {
    return [rows = std::move(rows), &engine](uint32_t number) {
        const auto row = std::ranges::find(rows, number, &pool::StreamInfo::stream);
        return row == rows.end() ? nullptr : engine.stream(row->name);
    };
}

}  // namespace

// The caller holds the archiver's lock.
Result<void> LogCore::archive_then(uint32_t stream, std::optional<uint64_t> mark,
                                   const std::function<Result<void>()>& change) {
    const auto core_of = stream_finder(streams(), *engine_);
    auto core = core_of(stream);
    if (!core) return change();
    // The change would refuse it too, unless another thread forces the stream meanwhile.
    if (const uint64_t durable = core->durable(); mark > durable)
        return fail(Errc::invalid_argument,
                    "release to LSN " + std::to_string(*mark) +
                        ": the LSN must be a multiple of 64 between the current low-water mark " +
                        std::to_string(core->low_water()) + " and the durable LSN " +
                        std::to_string(durable));
    const auto tables = [this] {
        log::ArchivedTables copy;
        pool_->hold_tables([&] {
            copy = {pool_->space().catalogue->streams, pool_->space().catalogue->services};
        });
        return copy;
    };
    const auto owner = [this] { return pool_->other_owner(); };
    return archiver_.archive_then(std::move(core), mark, {tables, core_of, owner}, change);
}

std::optional<uint64_t> LogCore::lowest_mark_without(const pool::ServiceInfo& service) const {
    std::optional<uint64_t> lowest;
    for (const pool::ServiceInfo& other : services())
        if (other.stream == service.stream && other.service != service.service)
            lowest = std::min(lowest.value_or(UINT64_MAX), engine_->mark(other.service).value);
    return lowest;
}

Result<void> LogCore::release(ServiceId service, Lsn to) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_.lock();
    const auto info = find_service(service);
    if (!info) return fail(info.error());
    const uint64_t mark = std::min(to.value, lowest_mark_without(*info).value_or(UINT64_MAX));
    return archive_then(info->stream, mark, [&] { return engine_->release(service, to); });
}

// The first service of a stream sets its low-water mark.
Result<ServiceId> LogCore::add_service(std::string_view stream, std::string_view name,
                                       HoldFrom from) {
    if (auto ok = writable(); !ok) return fail(std::move(ok.error()));
    const auto lock = archiver_.lock();
    const auto info = find_stream(stream);
    if (!info) return fail(info.error());
    const bool raises_mark =
        from == HoldFrom::durable && !lowest_mark_without({{}, info->stream, ""});
    const uint64_t archived = raises_mark ? engine_->stream(info->name)->durable() : UINT64_MAX;
    ServiceId added;
    const auto add_row = [&](uint64_t mark) {
        return pool_->add_service(info->stream, name, std::min(mark, archived));
    };
    const auto done = archive_then(info->stream, raises_mark ? archived : 0, [&] {
        return engine_->add_service(info->stream, from, add_row).map([&](ServiceId id) {
            added = id;
        });
    });
    return done.map([&] { return added; });
}

Result<void> LogCore::remove_service(ServiceId service) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_.lock();
    const auto info = find_service(service);
    if (!info) return fail(info.error());
    return archive_then(
        info->stream, lowest_mark_without(*info).value_or(engine_->mark(service).value), [&] {
            return engine_->remove_service(info->stream, service,
                                           [&] { return pool_->remove_service(service); });
        });
}

Result<void> LogCore::remove_stream(std::string_view name) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_.lock();
    const auto info = find_stream(name);
    if (!info) return fail(info.error());
    const auto remove = [&] {
        return engine_->remove_stream(info->name,
                                      [&] { return pool_->remove_stream(info->stream); });
    };
    // A stream that is refused must not be archived, because its last segment is not final.
    constexpr long kHeldByEngineAndCaller = 2;
    if (engine_->stream(info->name).use_count() > kHeldByEngineAndCaller)
        return fail(Errc::pinned,
                    "stream '" + info->name + "' is in use: destroy its Stream handles first");
    if (lowest_mark_without({{}, info->stream, ""})) return remove();
    return archive_then(info->stream, std::nullopt, remove);
}

Result<void> LogCore::set_archive(const std::filesystem::path& folder) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_.lock();
    format::ArchiveRow row;
    if (folder.empty()) {
        const auto present = log::Archive::of_pool(pool_->space());
        return present && !*present ? Result<void>{} : engine_->change_archive(row);
    }
    std::error_code error;
    const std::string absolute = std::filesystem::absolute(folder, error);
    if (error)
        return fail(pool::system_error(error.value(), "find the archive " + pool::quoted(folder)));
    if (absolute.size() >= row.folder.size() || absolute.find('\0') != std::string::npos)
        return fail(Errc::invalid_argument, "the absolute path of an archive has at most " +
                                                std::to_string(row.folder.size() - 1) +
                                                " bytes, none of them zero; choose another folder");
    std::ranges::copy(absolute, row.folder.begin());
    log::Archive archive(absolute, pool_->id());
    archive.create_for(pool_->other_owner());
    return archive.claim()
        .and_then([&] {
            return log::Archiver::check_continues(archive, pool_->space(),
                                                  stream_finder(streams(), *engine_));
        })
        .and_then([&] { return archiver_.has_run() ? Result<void>{} : begin_run(); })
        .and_then([&] { return archiver_.store_run(archive); })
        .and_then([&] { return engine_->change_archive(row); });
}

Result<void> LogCore::begin_run() {
    const pool::Space& space = pool_->space();
    log::WriterRun run;
    while (run.id == 0)
        if (TEMP_FAILURE_RETRY(::getrandom(&run.id, sizeof run.id, 0)) < 0)
            return fail(pool::system_error(errno, "draw an id for this run of the pool"));
    run.parent = format::superblock_of(*space.catalogue).run;
    pool_->hold_tables([&] {
        const uint32_t key = format::register_key(format::RegisterRole::last_stream);
        if (const auto last = format::read_register(space.id, key, space.catalogue->last_stream))
            run.last_stream = last->value;
    });
    for (const pool::StreamInfo& info : streams())
        if (const auto stream = engine_->stream(info.name))
            run.start[info.stream] = stream->published();
    return engine_->change_run(run.id).map([&] { archiver_.begin_run(std::move(run)); });
}

// A pool that has inherited a run must leave it before it changes, even if it has no archive.
// An archive that is gone does not prevent the open, and the next release stores the run.
Result<void> LogCore::resume_archive() {
    const format::Superblock superblock = format::superblock_of(*pool_->space().catalogue);
    if (superblock.run == 0 && (superblock.incompatible_features & format::kArchiveFeature) == 0)
        return {};
    if (auto begun = begin_run(); !begun) return begun;
    auto archive = log::Archive::of_pool(pool_->space());
    if (!archive || !*archive || !(*archive)->check_owner()) return {};
    (*archive)->create_for(pool_->other_owner());
    std::ignore = archiver_.store_run(**archive);
    note_holes(**archive);
    return {};
}

void LogCore::note_holes(const log::Archive& archive) {
    const log::StreamEnds ends = archive.read_ends();
    const uint64_t span = format::frame_space(segment_bytes_);
    for (const pool::StreamInfo& info : streams()) {
        const uint64_t retained = engine_->stream(info.name)->low_water() / span * span;
        const auto end = ends.find(info.stream);
        if (end == ends.end() || end->second >= retained ||
            archive.open(info.stream, retained - span))
            continue;
        report_.notes.push_back(
            std::string(kArchiveHole) + " the released records of stream '" + info.name +
            "' from LSN " + std::to_string(end->second) + " to " + std::to_string(retained) + ": " +
            pool::quoted(archive.folder()) +
            " is an older copy, or was not in use meanwhile; make a new backup");
    }
}

// A crash or bit rot may have left the two copies of the archive's name different.
Result<void> LogCore::recover_archive_row() {
    const format::Catalogue& catalogue = *pool_->space().catalogue;
    const auto archive = log::Archive::of_pool(pool_->space());
    if (!archive) report_.notes.push_back("no space can be released: " + archive.error().message);
    if (!archive || catalogue.archive_a == catalogue.archive_b ||
        (catalogue.superblock_a.incompatible_features & format::kArchiveFeature) == 0)
        return {};
    report_.notes.emplace_back(
        "one of the two copies of the archive's name was corrupt or outdated, and was rewritten");
    format::ArchiveRow row;
    if (*archive) std::ranges::copy((*archive)->folder().native(), row.folder.begin());
    return engine_->change_archive(row);
}

std::filesystem::path LogCore::archive() const {
    if (!usable()) return {};
    const auto found =
        pool_ ? log::Archive::of_pool(pool_->space()) : log::Archive::of_pool(*view_->space());
    return found && *found ? (*found)->folder() : std::filesystem::path();
}

}  // namespace cinnabar
