#include "log/log_core.hpp"

#include <chrono>
#include <functional>
#include <type_traits>

#include "base/memory_shortage.hpp"
#include "log/log_core_on.hpp"
#include "log/parallel.hpp"
#include "log/pmem_world.hpp"
#include "log/read/read_only_engine.hpp"
#include "pool/mirror/mirror.hpp"

namespace cinnabar {

std::vector<std::string> notes_of_fall_backs() {
    std::vector<std::string> notes;
    if (!log::FutexPark::can_fence_others())
        notes.emplace_back(
            "this system has no membarrier: single-writer streams use a locked instruction "
            "instead, which costs a few nanoseconds per record");
    if (!wiped_on_fork())
        notes.emplace_back(
            "this system cannot wipe memory on fork: use of the log by a child is detected after "
            "fork(), but not after a bare clone()");
    return notes;
}

void delete_core(LogCore* core) {
    if (core->is_own())
        delete core;
    else
        core->leave();
}

uint64_t nanoseconds_since(std::chrono::steady_clock::time_point begin) {
    return static_cast<uint64_t>(
        std::chrono::nanoseconds(std::chrono::steady_clock::now() - begin).count());
}

Result<std::shared_ptr<LogCore>> LogCore::open(const std::filesystem::path& path,
                                               const OpenOptions& options) {
    if (const auto delay = options.force_lazy_within;
        delay && (delay->count() <= 0 || *delay > std::chrono::hours(24)))
        return fail(Errc::invalid_argument,
                    "force_lazy_within must be above 0 and at most 24 hours; leave it unset if "
                    "lazy records need no timer");
    pool::OpenOptions pool_options;
    pool_options.emulate = options.emulate;
    pool_options.modelled = options.modelled;
    pool_options.lock_timeout = options.lock_timeout;
    pool_options.accept_unsafe_shutdown = options.accept_unsafe_shutdown;
    if (options.read_only)
        return pool::PoolView::open(path, pool_options)
            .map([](std::shared_ptr<pool::PoolView> view) {
                return std::shared_ptr<LogCore>(new LogCore(std::move(view)), delete_core);
            });
    auto pool = pool::Pool::open(path, pool_options);
    if (!pool) return fail(std::move(pool.error()));
    const Domain domain = pool->medium().domain;
    if (pool->mirror() != nullptr) return open_mirrored(std::move(*pool), options);
    if (options.modelled.any())
        return open_on<log::ModelledWorld>(std::move(*pool), options, options.modelled, domain);
    return open_on<log::PmemWorld>(std::move(*pool), options, domain);
}

LogCore::LogCore(std::shared_ptr<pool::PoolView> view)
    : view_(std::move(view)),
      segment_bytes_(view_->space()->segment_bytes),
      max_pool_bytes_(format::superblock_of(*view_->space()->catalogue).max_pool_bytes) {
    const auto begin = std::chrono::steady_clock::now();
    report_.notes = notes_of_fall_backs();
    report_.notes.insert(report_.notes.end(), view_->notes().begin(), view_->notes().end());
    report_.unsafe_shutdown = view_->had_unsafe_shutdown();
    if (const auto& pairing = view_->pairing()) {
        mirror_ = pairing->mirror.path;
        report_.mirror_error = pairing->error;
    }
    engine_ = std::make_unique<log::ReadOnlyEngine>(
        [this] { return view_->space(); }, [this] { return view_->has_writer(); },
        view_->medium().domain, log::parallel_for, report_,
        [this](bool needs_name) { return view_->check_not_replaced(needs_name); });
    report_.recovery_ns = nanoseconds_since(begin);
}

Result<void> LogCore::unmap() {
    return pool_ ? pool_->close() : view_->close();
}

// It opens the files again by name, as the next open would.
Result<std::vector<Damage>> LogCore::check_mirror_files() const {
    std::vector<Damage> damage;
    if (mirror_.empty() && !report_.mirror_error) return damage;
    if (report_.mirror_error)
        return std::vector{Damage{.stream = "",
                                  .verdict = "missing_mirror",
                                  .lsn = {},
                                  .range = {},
                                  .in_mirror = view_->path() == view_->pairing()->pool.path,
                                  .repairable = view_->pairing()->replaceable.has_value()}};
    // A program that has dropped its privileges cannot open the files any more.
    for (const std::filesystem::path& path :
         {pool_ ? pool_->file().path() : view_->path(), mirror_})
        if (const int number = pool::Member::read(path).open_error;
            number == EMFILE || number == ENFILE || number == ENOMEM || number == EIO)
            return os::failed_to("check", path, number);
    const bool is_refused = view_ && view_->refusal();
    damage = log::lasting_findings([&] {
        std::vector<Damage> found;
        const auto pairing = pool::Pairing::find(mirror_);
        if (!pairing || pairing->error) return found;
        for (const auto& [one, row] : wrong_mirror_rows(*pairing))
            found.push_back(log::damage_of(one));
        if (const auto one = pool::check_pmemobj_bytes(pairing->pool.path, mirror_);
            one && one->verdict != pool::kOutdated && !is_refused)
            found.push_back(log::damage_of(*one));
        return found;
    });
    if (is_refused) damage.push_back(log::damage_of(*view_->refusal()));
    return damage;
}

Result<void> LogCore::start(std::unique_ptr<log::WritableEngine> engine) {
    OnMemoryShortage::prepare();
    engine_ = std::move(engine);
    if (std::ranges::any_of(services(), &pool::ServiceInfo::owns_pool)) allow_appends(false);
    return archiver_.emplace(*pool_, writer()).resume(report_.notes);
}

void LogCore::allow_appends(bool is_allowed) {
    for (const pool::StreamInfo& row : streams())
        engine_->stream(row.name)->allow_appends(is_allowed);
}

log::WritableStream* LogCore::writer_of(const Log& log, const std::string& stream) {
    return log.core_->engine_->stream(stream)->writer();
}

uint32_t LogCore::last_life_in_original(const Log& log, ServiceId service) {
    return log.core_->writable() ? log.core_->pool_->last_life_in_original(service) : 0;
}

Result<os::File> LogCore::file_of(const Log& log) {
    return log.core_->writable().map([&] { return log.core_->pool_->file(); });
}

format::PoolId LogCore::pool_id_of(const Log& log) {
    return log.core_->writable() ? log.core_->pool_->id() : format::PoolId{};
}

Result<void> LogCore::usable() const {
    return check_open(is_own(), closed_, "");
}

Result<void> LogCore::writable() const {
    if (auto ok = usable(); !ok) return ok;
    if (!pool_) return fail(Errc::read_only, "the log was opened read-only; open it for writing");
    return writer().healthy().and_then([this] { return pool_->check_content(); });
}

Result<pool::StreamInfo> LogCore::find_stream(std::string_view name) const {
    for (const pool::StreamInfo& stream : streams())
        if (stream.name == name) return stream;
    return log::no_stream(name);
}

Result<pool::ServiceInfo> LogCore::find_service(ServiceId service) const {
    for (const pool::ServiceInfo& info : services())
        if (info.service == service) return info;
    return fail(Errc::not_found,
                "no service with number " + std::to_string(service.value) +
                    " in this pool; add it, or list the services to check the number");
}

std::optional<uint64_t> LogCore::lowest_mark_without(const pool::ServiceInfo& service) const {
    std::optional<uint64_t> lowest;
    for (const pool::ServiceInfo& other : services())
        if (other.stream == service.stream && other.service != service.service)
            lowest = std::min(lowest.value_or(UINT64_MAX), engine_->mark(other.service).value);
    return lowest;
}

Result<uint32_t> LogCore::claim(ServiceId service) {
    if (auto ok = writable(); !ok) return fail(std::move(ok.error()));
    const auto lock = archiver_->lock();
    auto incarnation = pool_->new_life(service, true);
    if (!incarnation) return incarnation;
    has_claimed_ = true;
    allow_appends(true);
    return incarnation;
}

Result<void> LogCore::release(ServiceId service, Lsn to) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_->lock();
    const auto info = find_service(service);
    if (!info) return fail(info.error());
    if (info->owns_pool && !has_claimed_)
        return pool::check_no_owner(pool_->space(), "release records");
    // A refused release must archive nothing, because those records may still be truncated.
    if (const auto stream = archiver_->stream_of(info->stream))
        if (const uint64_t durable = stream->durable();
            to.value > durable || to.value % format::kLineBytes != 0)
            return fail(log::invalid_release(to.value, engine_->mark(service).value, durable));
    const uint64_t mark = std::min(to.value, lowest_mark_without(*info).value_or(UINT64_MAX));
    return archiver_->archive_then(info->stream, mark,
                                   [&] { return writer().release(service, to); });
}

// The first service of a stream sets its low-water mark.
Result<ServiceId> LogCore::add_service(std::string_view stream, std::string_view name,
                                       HoldFrom from) {
    if (auto ok = writable(); !ok) return fail(std::move(ok.error()));
    const auto lock = archiver_->lock();
    const auto info = find_stream(stream);
    if (!info) return fail(info.error());
    const bool raises_mark =
        from == HoldFrom::durable && !lowest_mark_without({{}, info->stream, ""});
    const uint64_t archived = raises_mark ? engine_->stream(info->name)->durable() : UINT64_MAX;
    ServiceId added;
    const auto add_row = [&](uint64_t mark) {
        return pool_->add_service(info->stream, name, std::min(mark, archived));
    };
    const auto done = archiver_->archive_then(info->stream, raises_mark ? archived : 0, [&] {
        return writer().add_service(info->stream, from, add_row).map([&](ServiceId id) {
            added = id;
        });
    });
    return done.map([&] { return added; });
}

Result<void> LogCore::remove_service(ServiceId service) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_->lock();
    const auto info = find_service(service);
    if (!info) return fail(info.error());
    return archiver_->archive_then(
        info->stream, lowest_mark_without(*info).value_or(engine_->mark(service).value), [&] {
            return writer().remove_service(info->stream, service,
                                           [&] { return pool_->remove_service(service); });
        });
}

Result<void> LogCore::remove_stream(std::string_view name) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_->lock();
    const auto info = find_stream(name);
    if (!info) return fail(info.error());
    const auto remove = [&] {
        return writer().remove_stream(info->name,
                                      [&] { return pool_->remove_stream(info->stream); });
    };
    // A stream that is refused must not be archived, because its last segment is not final.
    constexpr long kHeldByEngineAndCaller = 2;
    if (engine_->stream(info->name).use_count() > kHeldByEngineAndCaller)
        return fail(Errc::pinned,
                    "stream '" + info->name + "' is in use: destroy its Stream handles first");
    if (lowest_mark_without({{}, info->stream, ""})) return remove();
    return archiver_->archive_then(info->stream, std::nullopt, remove);
}

Result<void> LogCore::set_archive(const std::filesystem::path& folder) {
    if (auto ok = writable(); !ok) return ok;
    const auto lock = archiver_->lock();
    return archiver_->set_archive(folder);
}

std::filesystem::path LogCore::archive() const {
    if (!usable()) return {};
    const auto found =
        pool_ ? log::Archive::of_pool(pool_->space()) : log::Archive::of_pool(*view_->space());
    return found && *found ? (*found)->folder() : std::filesystem::path();
}

void LogCore::leave() {
    (void)LogCore::unmap();
}

Result<void> LogCore::close() {
    if (closed_) return {};
    if (!is_own()) return usable();
    record_waits_->close();  // Their completions may still use the log.
    closed_ = true;
    if (grower_) grower_->stop();
    if (forcer_) forcer_->stop();
    auto done = engine_->close();
    // The force of a close frame may have been followed by a sync for spare segments.
    if (done && pool_) done = writer().healthy();
    if (!done && pool_) pool_->note_failed_sync();
    auto unmapped = unmap();
    return done ? unmapped : done;
}

}  // namespace cinnabar
