#include "log/log_core.hpp"

#include <chrono>
#include <functional>
#include <type_traits>

#include "base/system_page.hpp"
#include "log/engine.hpp"
#include "log/parallel.hpp"
#include "log/pmem_world.hpp"
#include "log/read_only_engine.hpp"
#include "medium/page_cache.hpp"

namespace cinnabar {

namespace {

// Which forms are in use where the kernel lacks what the usual ones need.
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

bool is_on_disk(const pool::Pool& pool) {
    const MediumInfo& medium = pool.medium();
    return medium.domain == Domain::page && medium.file_system != "tmpfs" &&
           medium.file_system != "ramfs";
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

template <class W>
class LogCoreOn final : public LogCore {
  public:
    template <class... Args>
    explicit LogCoreOn(pool::Pool pool, Args&&... of_medium)
        : LogCore(std::move(pool)), medium_(std::forward<Args>(of_medium)...) {}

    Result<void> recover(log::EngineOptions options) {
        std::function<void(const pool::Grown&)> on_mapped;
        if (is_on_disk(*pool_)) {
            const auto cache = std::make_shared<medium::PageCache>(
                pool_->descriptor(),
                std::span(pool_->space().base, whole_pages_of(pool_->file_bytes())));
            options.prepare_pages = std::bind_front(&medium::PageCache::prepare, cache);
            on_mapped = [cache](const pool::Grown& grown) {
                cache->grow({grown.space->base, grown.file_bytes});
            };
        } else {
            options.prefault = pool::prefault;
        }
        grower_.emplace(*pool_, std::move(on_mapped));
        if (max_pool_bytes() != 0) options.grower = &*grower_;
        options.why_full = [this] {
            return archiver_.why_held() + (max_pool_bytes() != 0 ? grower_->why_not() : "");
        };
        options.check_file = [this] { return pool_->check_content(); };
        const auto begin = std::chrono::steady_clock::now();
        report_.notes = notes_of_fall_backs();
        report_.notes.insert(report_.notes.end(), pool_->notes().begin(), pool_->notes().end());
        report_.unsafe_shutdown = pool_->had_unsafe_shutdown();
        auto engine = log::Engine<W>::open(pool_->space(), medium_, std::move(options), report_);
        report_.recovery_ns = nanoseconds_since(begin);
        if (!engine) return fail(std::move(engine.error()));
        if (auto kept = pool_->keep_medium(); !kept) return kept;
        grower_->start(**engine);
        pool_->admit_readers();
        return start(std::unique_ptr<log::EngineBase>(std::move(*engine)));
    }

  private:
    typename W::Medium medium_;
};

template <class W, class... Args>
Result<std::shared_ptr<LogCore>> open_on(pool::Pool pool, const OpenOptions& options,
                                         Args&&... of_medium) {
    log::EngineOptions engine;
    engine.has_outside_readers = true;
    engine.forced_cached = options.forced_cached;
    engine.spares_max = options.spare_segments;
    engine.low_space_segments = options.low_space_segments;
    engine.on_low_space = options.on_low_space;
    engine.find_unreadable = pool::find_unreadable;
    engine.parallel_for = log::parallel_for;
    std::shared_ptr<LogCoreOn<W>> core(
        new LogCoreOn<W>(std::move(pool), std::forward<Args>(of_medium)...), delete_core);
    if (auto recovered = core->recover(std::move(engine)); !recovered)
        return fail(std::move(recovered.error()));
    return core;
}

}  // namespace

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
    engine_ = std::make_unique<log::ReadOnlyEngine>(
        [this] { return view_->space(); }, [this] { return view_->has_writer(); },
        view_->medium().domain, log::parallel_for, report_);
    report_.recovery_ns = nanoseconds_since(begin);
}

Result<void> LogCore::unmap() {
    return pool_ ? pool_->close() : view_->close();
}

Result<void> LogCore::start(Result<std::unique_ptr<log::EngineBase>> engine) {
    if (!engine) return fail(std::move(engine.error()));
    engine_ = std::move(*engine);
    return recover_archive_row();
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
