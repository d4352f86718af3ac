#include "log/log_core.hpp"

#include <chrono>
#include <functional>
#include <type_traits>

#include "log/log_core_on.hpp"
#include "log/parallel.hpp"
#include "log/pmem_world.hpp"
#include "log/read_only_engine.hpp"
#include "pool/mirror.hpp"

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
std::vector<Damage> LogCore::check_mirror_files() const {
    std::vector<Damage> damage;
    if (mirror_.empty() && !report_.mirror_error) return damage;
    if (report_.mirror_error)
        return {Damage{.stream = "",
                       .verdict = "missing_mirror",
                       .lsn = {},
                       .range = {},
                       .in_mirror = view_->path() == view_->pairing()->pool.path,
                       .repairable = view_->pairing()->replaceable.has_value()}};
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

Result<void> LogCore::start(Result<std::unique_ptr<log::EngineBase>> engine) {
    if (!engine) return fail(std::move(engine.error()));
    engine_ = std::move(*engine);
    return recover_archive_row().and_then([this] { return resume_archive(); });
}

uint32_t LogCore::last_life_in_original(const Log& log, ServiceId service) {
    return log.core_->writable() ? log.core_->pool_->last_life_in_original(service) : 0;
}

Result<void> LogCore::usable() const {
    if (!is_own())
        return fail(Errc::forked,
                    "the log was opened before fork: the child must reopen it after the parent has "
                    "closed it");
    if (closed_) return fail(Errc::failed, "the log was closed; open it again");
    return {};
}

Result<void> LogCore::writable() const {
    if (auto ok = usable(); !ok) return ok;
    if (!pool_) return fail(Errc::read_only, "the log was opened read-only; open it for writing");
    return engine_->healthy().and_then([this] { return pool_->check_content(); });
}

Result<pool::StreamInfo> LogCore::find_stream(std::string_view name) const {
    for (const pool::StreamInfo& stream : streams())
        if (stream.name == name) return stream;
    return fail(Errc::not_found,
                "no stream named '" + std::string(name) +
                    "' in this pool; add it, or list the streams to check the name");
}

Result<pool::ServiceInfo> LogCore::find_service(ServiceId service) const {
    for (const pool::ServiceInfo& info : services())
        if (info.service == service) return info;
    return fail(Errc::not_found,
                "no service with number " + std::to_string(service.value) +
                    " in this pool; add it, or list the services to check the number");
}

void LogCore::leave() {
    (void)LogCore::unmap();
}

Result<void> LogCore::close() {
    if (closed_) return {};
    if (!is_own()) return usable();
    closed_ = true;
    if (grower_) grower_->stop();
    auto done = engine_->close();
    auto unmapped = unmap();
    return done ? unmapped : done;
}

}  // namespace cinnabar
