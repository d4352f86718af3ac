// All streams of one pool over a space: recovery at open, the streams by name, marks, checking,
// closing. The public Log is this over a pool file; tests run it over memory.
#pragma once

#include "format/node_names.hpp"
#include "log/engine_base.hpp"
#include "log/read/check_pool.hpp"
#include "log/recovery/recover.hpp"
#include "log/space/grower.hpp"
#include "log/write/requested_forces.hpp"
#include "log/write/stream_core.hpp"

namespace cinnabar::log {

struct EngineOptions : WriteOptions {
    uint32_t spares_max = 0;
    uint32_t low_space_segments = 0;
    std::function<void(const LowSpace&)> on_low_space;  // may be empty
    std::function<void(std::byte*, size_t)> prefault;   // may be empty
    // These two are those of PageCache, or empty.
    std::function<Result<void>(Bytes)> prepare_catalogue;
    std::function<Result<void>(const std::byte*)> prepare_headers;
    // With which check(), and recovery on a disk, ask before they read; may be empty.
    std::function<std::vector<Bytes>(const std::byte*, uint64_t)> find_unreadable;
    // As Pool::settle. It is set for a disk.
    std::function<void(const std::byte*, uint64_t)> settle;
    ParallelFor parallel_for;
    // Fails if another program has overwritten the pool's file. Empty where there is no file.
    std::function<Result<void>()> check_file;
    // As for FileCheck.
    std::function<Result<void>()> look_at_file;
    // Replaces the pages of a range that only one file of a mirrored pool can read. May be empty.
    std::function<Result<void>(const pool::Space&, ByteRange)> replace_unreadable;
    // Ends the error of a full pool with what else holds its space. May be empty.
    std::function<std::string()> why_full;
    Grower* grower = nullptr;  // Null if the pool does not grow by itself.
};

inline uint32_t row_of(ServiceId service) {
    CNB_CHECK(service.value >= 1 && service.value <= format::kServiceRows,
              {"service", service.value});
    return service.value - 1u;
}

// Recovery on a disk reads through this space.
inline void settle_before_reads(pool::Space& space, const EngineOptions& options) {
    space.read_ahead = [settle = options.settle](const std::byte* from, uint64_t length) {
        settle(from, length);
        os::read_ahead(from, length);
    };
    space.find_unreadable = [settle = options.settle, probe = options.find_unreadable](
                                const std::byte* from, uint64_t length) {
        settle(from, length);
        return probe(from, length);
    };
}

template <World W>
class Engine final : public WritableEngine, public Grower::Target, private StreamHost {
  public:
    using M = typename W::Medium;

    // Recovers. The space and the medium outlive the engine. On error nothing was written, unless
    // the error is io. Errors: corrupt, io.
    static Result<std::unique_ptr<Engine>> open(const pool::Space& space, M& medium,
                                                EngineOptions options, OpenReport& report) {
        pool::Space probed = space;
        if (options.file_writes != nullptr) settle_before_reads(probed, options);
        const PoolScan scan =
            scan_pool(probed, options.parallel_for, M::mutant(Mutant::torn_run_accepted));
        report_scan(scan, space, report);
        if (!scan.damage.empty()) {
            const Damage& damage = scan.damage.front();
            const char* const advice =
                damage.verdict == "corrupt_unreadable"
                    ? "If the device has failed, repair it and open the log again. Otherwise open"
                    : "Open";
            return fail({Errc::corrupt,
                         words_of(damage) + "; the log was not modified. " + advice +
                             " it read-only to read the intact records",
                         damage.lsn, damage.range});
        }
        auto engine = std::unique_ptr<Engine>(new Engine(space, medium, std::move(options)));
        if (auto done = engine->recover(scan, probed, report); !done)
            return fail(std::move(done.error()));
        return engine;
    }

    std::shared_ptr<ReadableStream> stream(const std::string& name) override {
        std::lock_guard lock(mutex_);
        const auto found = streams_.find(name);
        return found == streams_.end() ? nullptr : found->second;
    }

    Result<void> add_stream(const StreamInfo& entry, const AddStreamRow& add) override {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        std::lock_guard lock(mutex_);
        const bool reserve = entry.reserve == Reserve::yes;
        // Beside what is kept back, the stream stands in one segment and crosses into the next.
        const uint32_t base = kept_back_for(streams_with_reserve() + 1);
        for (uint32_t total = segments_.total(); reserve && !segments_.keep_back(base, base + 2);
             total = segments_.total())
            if (!grow(total, 1))
                return fail(Errc::full, "a restart reserve for stream '" + entry.name + "' needs " +
                                            std::to_string(base + 2) + " free segments, but " +
                                            std::to_string(segments_.free_count()) +
                                            " are free: release space, or create a larger pool");
        auto number = add();
        if (!number) {
            keep_back();
            return fail(std::move(number.error()));
        }
        adopt({{0, pool::StreamInfo{*number, entry.name, entry.writers == Writers::many, reserve}
                       .entry()}});
        return {};
    }

    Result<void> remove_stream(const std::string& name, const Change& change) override {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        std::lock_guard lock(mutex_);
        const auto found = streams_.find(name);
        if (found == streams_.end()) return no_stream(name);
        if (found->second.use_count() > 1)
            return fail(Errc::pinned,
                        "stream '" + name + "' is in use: destroy its Stream handles first");
        if (auto done = change(); !done) return done;
        requested_.remove(found->second->parts().frames());
        found->second->close();
        found->second->with_ring([](SegmentRing<W>& ring) { ring.give_back_all(); });
        streams_.erase(found);
        keep_back();
        return {};
    }

    Result<ServiceId> add_service(uint32_t stream, HoldFrom from, const AddRow& add) override {
        std::lock_guard lock(mutex_);
        StreamCore<W>* const core = core_of(stream);
        if (from != HoldFrom::durable || core == nullptr)
            return add(pool::lowest_mark(medium_.space(), stream));
        const uint64_t mark = core->durable();
        core->share_durable();
        return add(mark);
    }

    Result<void> remove_service(uint32_t stream, ServiceId service, const Change& change) override {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        std::lock_guard lock(mutex_);
        if (auto done = change(); !done) return done;
        if (StreamCore<W>* const core = core_of(stream)) {
            core->forget_checkpoint(service);
            core->release_below(pool::lowest_mark(medium_.space(), stream));
        }
        return fill_spares();
    }

    Result<void> release(ServiceId service, Lsn to) override {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        std::lock_guard lock(mutex_);
        const uint32_t row = row_of(service);
        if (StreamCore<W>* const core = core_of(medium_.space().catalogue->services[row].stream))
            return raise_mark(*core, row, to);
        return fail(Errc::not_found, "the service's stream has been removed");
    }

    Result<void> change_archive(const format::ArchiveRow& row) override {
        return medium_.change_archive(row);
    }

    Result<void> change_run(uint64_t run) override {
        return medium_.change_superblock([run](format::Superblock& to) { to.run = run; });
    }

    Lsn mark(ServiceId service) const override {
        std::lock_guard lock(mutex_);
        return Lsn{pool::mark_of(medium_.space(), row_of(service)).value_or(0)};
    }

    Result<void> healthy() const override {
        if (medium_.failed()) return fail(medium_.failure());
        return {};
    }

    const SyncTimer& sync_timer() const override { return medium_.sync_timer(); }

    uint32_t segments_total() const override { return segments_.total(); }
    uint32_t segments_open() const override { return segments_.open_count(); }
    uint32_t segments_free() const override { return segments_.free_count(); }
    uint32_t segments_kept_back() const override { return segments_.kept_back_count(); }

    // The lock keeps releases out. Preparing a segment also writes a table: it may raise the
    // generation ceiling.
    Result<std::vector<Damage>> check(const BulkRunner& runner) const override {
        std::lock_guard lock(mutex_);
        CheckedPool checked;
        for (const auto& [name, core] : streams_) checked.streams.push_back(core.get());
        checked.space = [this] {
            pool::Space space = *medium_.present_space();
            space.find_unreadable = options_.find_unreadable;
            return space;
        };
        checked.has_outside_writer = [] { return false; };
        checked.hold_metadata = [this](const auto& look) {
            segments_.stand_still([&] { medium_.hold_superblocks(look); });
        };
        return check_pool(checked, runner);
    }

    Result<void> close() override {
        std::lock_guard lock(mutex_);
        const Result<void> intact = check_not_overwritten();
        Result<void> done = intact;
        if (done && medium_.failed())
            done = medium_.check_file().and_then([&] { return healthy(); });
        for (auto& [name, core] : streams_) {
            auto closed = intact ? core->parts().write_close_frame() : intact;
            if (!closed && done) done = std::move(closed);
            core->close();
        }
        if (!done || streams_.empty()) return done;
        record_ends();
        return medium_.persist_stream_lines();
    }

    // A round of the forcer. None may be running when the engine closes.
    void force_due(Due due) {
        // The failure of the pool reports an error to whatever waits.
        if (!medium_.failed() && medium_.is_file_check_due()) (void)medium_.check_file();
        requested_.run_round(due);
    }

    std::shared_ptr<const pool::Space> space() const override { return medium_.present_space(); }
    Result<void> prepare_growth() override { return medium_.use_feature(format::kGrownFeature); }
    Result<void> add_segments(const pool::Grown& grown) override {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        return medium_.adopt(grown).map([&] { segments_.add(grown.space->segments); });
    }

  private:
    Engine(const pool::Space& space, M& medium, EngineOptions options)
        : options_(std::move(options)),
          medium_(space, medium, options_.look_at_file),
          segments_(medium_, {options_.spares_max, options_.prefault, options_.prepare_headers,
                              options_.check_file,
                              [this](uint32_t segment) { return replace_unreadable(segment); }}) {}

    Result<void> replace_unreadable(uint32_t segment) const {
        if (!options_.replace_unreadable) return {};
        const auto space = medium_.present_space();
        return options_.check_file().and_then([&] {
            return options_.replace_unreadable(
                *space, {space->offset_of(space->segments[segment]), space->segment_bytes});
        });
    }

    Result<void> recover(const PoolScan& scan, const pool::Space& probed, OpenReport& report) {
        uint64_t generation = M::mutant(Mutant::ceiling_not_heeded) ? 0 : scan.ceiling;
        for (const SegmentHead& head : scan.heads)
            generation = std::max(generation, head.header.generation);
        segments_.adopt(generation, scan.ceiling, scan.free);
        Recovery<W> recovery(medium_, segments_, scan, probed);
        if (auto done = recovery.accept_what_streams_stand_on(); !done) return done;
        for (size_t i = 0; i < scan.streams.size(); ++i) {
            const ResolvedStream& stream = scan.streams[i];
            const bool left_out = M::mutant(Mutant::first_stream_recovered) && i > 0;
            if (M::mutant(Mutant::recorded_before_accepted))
                DurableLsnSlot<W>(medium_, stream.number()).raise(stream.end);
            if (!left_out)
                if (auto done = recovery.apply(stream, report.streams[i]); !done) return done;
            adopt(stream);
        }
        keep_back();
        const auto largest = std::ranges::max_element(report.streams, {}, &StreamReport::segments);
        if (largest != report.streams.end() && is_low())
            report.low_space = low_space(largest->name);
        // These are the pages that the first forces and every release will write.
        const Bytes catalogue = std::as_bytes(std::span(medium_.space().catalogue, 1));
        if (options_.prepare_catalogue)
            if (auto done = options_.prepare_catalogue(catalogue); !done) return done;
        for (const auto& [name, core] : streams_)
            core->parts().frames().pages().prepare_after({core->published(), core->published()});
        if (!M::mutant(Mutant::recovered_end_not_recorded)) record_ends();
        return fill_spares();
    }

    void record_ends() {
        for (const auto& [name, core] : streams_)
            core->parts().frames().durable_slot().raise(core->durable());
    }

    // A copy from this run that was written back in place differs only in the newest records.
    Result<void> check_not_overwritten() {
        if (!options_.check_file) return {};
        // A failed write leaves a hole too.
        if (auto intact = options_.check_file(); !intact || medium_.failed()) return intact;
        for (const auto& [name, core] : streams_) {
            if (core->writer()->counters().records == 0) continue;
            const uint64_t end = core->published();
            const auto last = core->pin(end - format::kLineBytes);
            if (!last) continue;
            if (options_.file_writes != nullptr &&
                !options_.find_unreadable(last->life.base, last->life.offset_of(end)).empty())
                return fail(Errc::io, "cannot read the newest records of stream '" + name +
                                          "'; repair the device, and run cinnabar check");
            const Segment repaired = SegmentSource(*medium_.present_space()).repaired(*last, end);
            if (!std::ranges::all_of(summarize(repaired, {0, end}).holes, &Hole::is_gap))
                return fail(Errc::replaced, "the newest records of stream '" + name +
                                                "' were overwritten while the pool was open; run "
                                                "cinnabar check to see what is left");
        }
        return {};
    }

    void adopt(const ResolvedStream& start) {
        StreamHost& host = *this;
        const auto& core = streams_[start.name()] =
            std::make_shared<StreamCore<W>>(medium_, segments_, host, options_, start);
        requested_.add(core->parts().frames());
    }

    StreamCore<W>* core_of(uint32_t stream) const {
        for (const auto& [name, core] : streams_)
            if (core->number() == stream) return core.get();
        return nullptr;
    }

    uint32_t streams_with_reserve() const {
        uint32_t count = 0;
        for (const auto& [name, core] : streams_)
            count += core->parts().context().has_reserve ? 1 : 0;
        return count;
    }

    void keep_back() { segments_.keep_back(kept_back_for(streams_with_reserve()), 0); }

    void crossed(const std::string& stream) override {
        if (options_.on_low_space && is_low()) notify_low_space(stream);
        if (options_.grower != nullptr) options_.grower->look_ahead();
    }

    bool grow(uint32_t total, uint64_t needed) override {
        return options_.grower != nullptr && options_.grower->make_room(total, needed);
    }

    bool is_low() const {
        const uint32_t stated = options_.low_space_segments;
        const uint32_t total = segments_.total();
        const bool has_node = stated == 0 && is_of_node(std::string(format::kNodeStream));
        const uint32_t for_checkpoint = has_node ? next_checkpoint_segments(holdings(), total) : 0;
        return segments_.open_count() <
               (stated != 0 ? stated : std::max({total / 4, 2U, for_checkpoint}));
    }

    LowSpace low_space(const std::string& stream) const {
        return {stream, segments_.open_count(), holder_for(stream)};
    }

    // The appends of the callback itself do not call it again, or a refused one would never end.
    void notify_low_space(const std::string& stream) override {
        static thread_local const Engine* notifying = nullptr;
        if (!options_.on_low_space || notifying == this) return;
        struct Restore {
            const Engine* outer;
            ~Restore() { notifying = outer; }
        } restore{std::exchange(notifying, this)};
        const LowSpace low = low_space(stream);  // The caller may be unable to handle bad_alloc.
        const OnMemoryShortage throws(OnMemoryShortage::fail);
        options_.on_low_space(low);
    }

    bool owns(uint32_t stream, ServiceId service) const override {
        if (service.value < 1 || service.value > format::kServiceRows) return false;
        std::lock_guard lock(mutex_);
        return medium_.space().catalogue->services[row_of(service)].stream == stream;
    }

    Result<void> check_truncation(const std::string& stream) const override {
        if (is_of_node(stream))
            return fail(Errc::invalid_argument,
                        "stream '" + stream +
                            "' belongs to a node, and cannot be truncated: other "
                            "nodes rely on its votes and outcomes");
        std::lock_guard lock(mutex_);
        return pool::check_no_owner(medium_.space(), "truncate stream '" + stream + "'");
    }

    bool is_of_node(const std::string& stream) const {
        std::lock_guard lock(mutex_);
        const auto found = streams_.find(std::string(format::kNodeStream));
        if (found == streams_.end() || !format::is_node_stream(stream)) return false;
        return std::ranges::any_of(medium_.space().catalogue->services, [&](const auto& row) {
            return row.stream == found->second->number() &&
                   std::string_view(row.name.data()).starts_with(format::kManagerRowPrefix);
        });
    }

    Result<void> raise_mark(StreamCore<W>& core, uint32_t row, Lsn to) {
        const uint64_t present = pool::mark_of(medium_.space(), row).value_or(0);
        const uint64_t limit =
            M::mutant(Mutant::mark_above_durable) ? core.published() : core.durable();
        if (to.value < present || to.value > limit || to.value % format::kLineBytes != 0)
            return fail(invalid_release(to.value, present, core.durable()));
        core.share_durable();
        if (M::mutant(Mutant::reuse_before_mark)) {
            core.release_below(to.value);
            if (auto done = fill_spares(); !done) return done;
        }
        Maintenance maintenance;
        auto raised =
            medium_.raise_register(Site::mark_store, {Site::mark_flush, Site::mark_fence},
                                   format::register_key(format::RegisterRole::mark, row),
                                   medium_.space().catalogue->marks[row], to.value, maintenance);
        core.parts().context().count(maintenance);
        if (!raised) return raised;
        const bool own = M::mutant(Mutant::own_mark_releases);
        core.release_below(own ? to.value : pool::lowest_mark(medium_.space(), core.number()));
        return fill_spares();
    }

    Result<void> fill_spares() {
        Maintenance maintenance;
        return segments_.fill_spares(maintenance);
    }

    std::vector<Holding> holdings() const {
        std::lock_guard lock(mutex_);
        std::vector<Holding> all;
        for (const auto& [name, core] : streams_)
            all.emplace_back(core->holding()).service =
                lowest_service(medium_.space(), core->number());
        return all;
    }

    std::string holder_for(const std::string& asking) const override {
        return holder_words(holdings(), asking, segments_.total()) +
               (options_.why_full ? options_.why_full() : "");
    }

    const EngineOptions options_;
    PoolMedium<W> medium_;
    SegmentPool<W> segments_;
    RequestedForces<W> requested_{medium_};
    // The map of streams, the rows, the marks. Taken before a stream's own.
    mutable typename W::Mutex mutex_;
    std::map<std::string, std::shared_ptr<StreamCore<W>>> streams_;
};

}  // namespace cinnabar::log
