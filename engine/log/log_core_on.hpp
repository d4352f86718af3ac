// A LogCore that is open for writing, on one of the worlds of production.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "log/engine.hpp"
#include "log/log_core.hpp"
#include "log/parallel.hpp"
#include "log/write/page_preparer.hpp"
#include "os/thread.hpp"
#include "pool/mirror/mirror.hpp"

namespace cinnabar {

// Which forms are in use where the kernel lacks what the usual ones need.
std::vector<std::string> notes_of_fall_backs();
void delete_core(LogCore* core);
uint64_t nanoseconds_since(std::chrono::steady_clock::time_point begin);

// The pool has a mirror.
Result<std::shared_ptr<LogCore>> open_mirrored(pool::Pool pool, const OpenOptions& options);

template <class W>
class LogCoreOn final : public LogCore {
  public:
    template <class... Args>
    explicit LogCoreOn(pool::Pool pool, Args&&... of_medium)
        : LogCore(std::move(pool)),
          medium_(std::forward<Args>(of_medium)..., pages_.file_writes()) {}
    ~LogCoreOn() override { forcer_.reset(); }

    Result<void> recover(log::EngineOptions options,
                         std::optional<std::chrono::nanoseconds> force_period) {
        if (pages_.is_for_disk()) {
            options.prepare_pages = std::bind_front(&log::PagePreparer::prepare, &pages_);
            options.prepare_catalogue =
                std::bind_front(&log::PagePreparer::prepare_catalogue, &pages_);
            options.prepare_headers = std::bind_front(&log::PagePreparer::prepare_headers, &pages_);
            options.write_back = std::bind_front(&log::PagePreparer::write_back, &pages_);
            options.find_unreadable = os::read_ahead_and_probe;
            options.settle = std::bind_front(&pool::Pool::settle, &*pool_);
            options.file_writes = pages_.file_writes();
        } else {
            options.prefault = std::bind_front(&log::PagePreparer::prefault, &pages_);
            options.populate = std::bind_front(&log::PagePreparer::populate, &pages_);
        }
        if constexpr (requires { medium_.sync_beside(mirror_syncer_); })
            if (pages_.is_for_two_disks()) medium_.sync_beside(mirror_syncer_);
        forcer_.emplace(
            [this](log::Due due) { static_cast<log::Engine<W>&>(writer()).force_due(due); },
            force_period);
        options.wake_forcer = [this] { return forcer_->wake(); };
        options.has_timed_forces = force_period.has_value();
        grower_.emplace(*pool_, [this](const pool::Grown& grown) {
            pages_.grow(grown);
            if constexpr (requires { medium_.add_mapping({}, nullptr); })
                medium_.add_mapping({grown.space->base, grown.mapped_bytes}, grown.space->mirror);
        });
        if (max_pool_bytes() != 0) options.grower = &*grower_;
        options.why_full = [this] {
            return (archiver_ ? archiver_->why_held() : "") +
                   (max_pool_bytes() != 0 ? grower_->why_not() : "");
        };
        options.check_file = [this] { return pool_->check_content(); };
        options.look_at_file = [this] { return pool_->check_not_lost(); };
        const auto begin = std::chrono::steady_clock::now();
        report_.notes = notes_of_fall_backs();
        report_.notes.insert(report_.notes.end(), pool_->notes().begin(), pool_->notes().end());
        report_.unsafe_shutdown = pool_->had_unsafe_shutdown();
        if (pool_->mirror() != nullptr) use_mirror(options);
        auto engine = log::Engine<W>::open(pool_->space(), medium_, std::move(options), report_);
        report_.recovery_ns = nanoseconds_since(begin);
        if (!engine && engine.error().code == Errc::io) pool_->note_failed_sync();
        if (!engine) return fail(std::move(engine.error()));
        if (auto kept = pool_->keep_medium(); !kept) return kept;
        grower_->start(**engine);
        pool_->admit_readers();
        const auto started = start(std::move(*engine));
        return started && force_period ? forcer_->wake() : started;
    }

  private:
    Result<void> unmap() override {
        mirror_syncer_.stop();
        pages_.release_catalogue();
        return LogCore::unmap();
    }

    void use_mirror(log::EngineOptions& options) {
        const pool::Mirror* const mirror = pool_->mirror();
        mirror_ = mirror->path();
        options.replace_unreadable = std::bind_front(&pool::Mirror::replace_unreadable, mirror);
        const auto count = std::ranges::count_if(
            mirror->repaired(), [](const auto& one) { return one.verdict != pool::kOutdated; });
        if (count != 0)
            report_.notes.push_back(
                "torn or corrupt ranges of the pool or its mirror were restored from the other "
                "file: " +
                std::to_string(count) + "; cinnabar check verifies the rest");
    }

    log::PagePreparer pages_{*pool_};
    os::SideThread mirror_syncer_;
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
    engine.find_unreadable = os::find_unreadable;
    engine.parallel_for = log::parallel_for;
    std::shared_ptr<LogCoreOn<W>> core(
        new LogCoreOn<W>(std::move(pool), std::forward<Args>(of_medium)...), delete_core);
    if (auto recovered = core->recover(std::move(engine), options.force_lazy_within); !recovered)
        return fail(std::move(recovered.error()));
    return core;
}

}  // namespace cinnabar
