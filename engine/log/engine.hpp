// All streams of one pool over a space: recovery at open, the streams by name, marks, checking,
// closing. The public Log is this over a pool file; tests run it over memory.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "format/node_names.hpp"
#include "log/check_pool.hpp"
#include "log/engine_base.hpp"
#include "log/grower.hpp"
#include "log/holder.hpp"
#include "log/recover.hpp"
#include "log/scan.hpp"
#include "log/segment_pool.hpp"
#include "log/stream_core.hpp"

namespace cinnabar::log {

struct EngineOptions {
    bool forced_cached = false;
    bool has_outside_readers = false;  // Other processes may be reading the pool.
    uint32_t spares_max = 0;
    uint32_t low_space_segments = 0;
    std::function<void(const LowSpace&)> on_low_space;  // may be empty
    std::function<void(std::byte*, size_t)> prefault;   // may be empty
    // Prepares a range of a pool on a disk for small forces (medium/page_cache.hpp). May be empty.
    std::function<void(const std::byte*, size_t)> prepare_pages;
    // With which check() asks before it reads; may be empty.
    std::function<std::vector<Bytes>(const std::byte*, uint64_t)> find_unreadable;
    ParallelFor parallel_for;
    // Fails if another program has overwritten the pool's file. Empty where there is no file.
    std::function<Result<void>()> check_file;
    // Replaces the pages of a range that only one file of a mirrored pool can read. May be empty.
    std::function<Result<void>(const pool::Space&, ByteRange)> replace_unreadable;
    // Ends the error of a full pool with what else holds its space. May be empty.
    std::function<std::string()> why_full;
    Grower* grower = nullptr;  // Null if the pool does not grow by itself.
};

template <World W>
class Engine final : public EngineBase, public Grower::Target {
  public:
    using M = typename W::Medium;

    // Recovers. The space and the medium outlive the engine. On error nothing was written, unless
    // the error is io. Errors: corrupt, io.
    static Result<std::unique_ptr<Engine>> open(const pool::Space& space, M& medium,
                                                EngineOptions options, OpenReport& report) {
        const PoolScan scan =
            scan_pool(space, options.parallel_for, M::mutant(Mutant::torn_run_accepted));
        report_scan(scan, space, report);
        if (!scan.damage.empty()) return fail(damage_error(scan.damage.front()));
        auto engine = std::unique_ptr<Engine>(new Engine(space, medium, std::move(options)));
        if (auto done = engine->recover(scan, report); !done) return fail(std::move(done.error()));
        return engine;
    }

    std::shared_ptr<StreamCoreBase> stream(const std::string& name) override {
        return stream_core(name);
    }

    std::shared_ptr<StreamCore<W>> stream_core(const std::string& name) {
        std::lock_guard lock(mutex_);
        const auto found = streams_.find(name);
        return found == streams_.end() ? nullptr : found->second;
    }

    Result<void> add_stream(StreamEntry entry, const AddStreamRow& add) override {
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
        StreamStart start;
        start.stream = *number;
        start.name = entry.name;
        start.writers = entry.writers;
        start.reserve = reserve;
        adopt(start);
        return {};
    }

    Result<void> remove_stream(const std::string& name, const Change& change) override {
        std::lock_guard lock(mutex_);
        const auto found = streams_.find(name);
        if (found == streams_.end())
            return fail(Errc::not_found, "no stream named '" + name +
                                             "' in this pool; list the streams to check the name");
        if (found->second.use_count() > 1)
            return fail(Errc::pinned,
                        "stream '" + name + "' is in use: destroy its Stream handles first");
        if (auto done = change(); !done) return done;
        found->second->give_back_all();
        streams_.erase(found);
        keep_back();
        return {};
    }

    Result<ServiceId> add_service(uint32_t stream, HoldFrom from, const AddRow& add) override {
        std::lock_guard lock(mutex_);
        if (from == HoldFrom::durable)
            for (const auto& [name, core] : streams_) {
                if (core->stream() != stream) continue;
                const uint64_t mark = core->durable();
                core->share_durable();
                return add(mark);
            }
        return add(lowest_mark(stream));
    }

    Result<void> remove_service(uint32_t stream, ServiceId service, const Change& change) override {
        std::lock_guard lock(mutex_);
        if (auto done = change(); !done) return done;
        for (auto& [name, core] : streams_) {
            if (core->stream() != stream) continue;
            core->forget_checkpoint(service);
            core->release_below(lowest_mark(stream));
        }
        return fill_spares();
    }

    Result<void> release(ServiceId service, Lsn to) override {
        std::lock_guard lock(mutex_);
        const uint32_t row = row_of(service);
        const uint32_t stream = medium_.space().catalogue->services[row].stream;
        for (auto& [name, core] : streams_)
            if (core->stream() == stream) return raise_mark(*core, row, to);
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
        return Lsn{mark_of(row_of(service))};
    }

    Result<void> healthy() const override {
        if (medium_.failed()) return fail(PoolMedium<W>::failure());
        return {};
    }

    uint32_t segments_total() const override { return segments_.total(); }
    uint32_t segments_open() const override { return segments_.open_count(); }
    uint32_t segments_free() const override { return segments_.free_count(); }
    uint32_t segments_kept_back() const override { return segments_.kept_back_count(); }

    std::vector<Damage> check() const override {
        std::lock_guard lock(mutex_);
        std::vector<CheckedStream> streams;
        for (const auto& [name, core] : streams_) streams.push_back(core->pin_all());
        pool::Space space = *medium_.present_space();
        space.find_unreadable = options_.find_unreadable;
        std::vector<Damage> damage;
        // Preparing a segment also writes a table: it may raise the generation ceiling.
        segments_.stand_still([&] {
            medium_.hold_superblocks([&] { damage = check_tables(space); });
            check_headers(space, streams, damage);
        });
        for (const CheckedStream& stream : streams)
            for (format::SegmentLife life : stream.segments) {
                life.unreadable = space.unreadable_in(life.base, life.segment_bytes);
                check_frames(space, life, stream, damage);
            }
        check_mirror(space, streams, damage);
        for (const CheckedStream& stream : streams) streams_.at(stream.name)->unpin_all(stream);
        return damage;
    }

    Result<void> close() override {
        std::lock_guard lock(mutex_);
        const Result<void> intact = check_not_overwritten();
        Result<void> done = intact ? healthy() : intact;
        for (auto& [name, core] : streams_) {
            auto closed = intact ? core->write_close_frame() : intact;
            if (!closed && done) done = std::move(closed);
            core->close();
        }
        return done;
    }

    std::shared_ptr<const pool::Space> space() const override { return medium_.present_space(); }
    Result<void> prepare_growth() override { return medium_.use_feature(format::kGrownFeature); }
    Result<void> add_segments(const pool::Grown& grown) override {
        return medium_.adopt(grown).map([&] { segments_.add(grown.space->segments); });
    }

    PoolMedium<W>& medium() { return medium_; }

  private:
    Engine(const pool::Space& space, M& medium, EngineOptions options)
        : options_(std::move(options)),
          medium_(space, medium),
          segments_(medium_, {options_.spares_max, options_.prefault, options_.prepare_pages,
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

    Result<void> recover(const PoolScan& scan, OpenReport& report) {
        const bool heeded = !M::mutant(Mutant::ceiling_not_heeded);
        segments_.adopt(std::max(scan.greatest_generation, heeded ? scan.ceiling : 0), scan.ceiling,
                        scan.free);
        Recovery<W> recovery(medium_, segments_, scan);
        if (auto done = recovery.accept_what_streams_stand_on(); !done) return done;
        for (size_t i = 0; i < scan.streams.size(); ++i) {
            const StreamScan& stream = scan.streams[i];
            const bool left_out = M::mutant(Mutant::first_stream_recovered) && i > 0;
            if (!left_out)
                if (auto done = recovery.apply(stream, report.streams[i]); !done) return done;
            adopt(start_of(scan, stream));
        }
        keep_back();
        report_low_space(report);
        prepare_pages();
        return fill_spares();
    }

    // A copy from this run that was written back in place differs only in the newest records.
    Result<void> check_not_overwritten() {
        if (!options_.check_file) return {};
        if (auto intact = options_.check_file(); !intact) return intact;
        for (const auto& [name, core] : streams_) {
            if (core->counters().records == 0) continue;
            const uint64_t end = core->published();
            auto last = core->pin(end - format::kLineBytes);
            if (!last) continue;
            const auto repaired = pool::repaired_copy(*medium_.present_space(), last->life, end);
            const bool verifies = verifies_below(last->life, end);
            core->unpin(last->ordinal);
            if (!verifies)
                return fail(Errc::replaced, "the newest records of stream '" + name +
                                                "' were overwritten while the pool was open; run "
                                                "cinnabar check to see what is left");
        }
        return {};
    }

    // Prepares the pages that the first forces and every release will write.
    void prepare_pages() {
        if (!options_.prepare_pages) return;
        options_.prepare_pages(reinterpret_cast<const std::byte*>(medium_.space().catalogue),
                               sizeof(format::Catalogue));
        for (const auto& [name, core] : streams_) core->prepare_pages_after(core->published());
    }

    StreamStart start_of(const PoolScan& scan, const StreamScan& stream) const {
        StreamStart start;
        start.stream = stream.stream;
        start.name = stream.name;
        start.writers = stream.writers;
        start.reserve = stream.reserve;
        start.mark = stream.mark;
        start.first_ordinal = stream.first_ordinal;
        start.end = stream.cut;
        for (const uint32_t segment : stream.kept)
            start.segments.push_back({segment, scan.segments[segment].header.generation});
        return start;
    }

    void adopt(const StreamStart& start) {
        streams_[start.name] = std::make_shared<StreamCore<W>>(
            medium_, segments_, start,
            StreamMode{options_.forced_cached, options_.has_outside_readers}, hooks());
    }

    uint32_t streams_with_reserve() const {
        uint32_t count = 0;
        for (const auto& [name, core] : streams_) count += core->has_reserve() ? 1 : 0;
        return count;
    }

    void keep_back() { segments_.keep_back(kept_back_for(streams_with_reserve()), 0); }

    static uint32_t row_of(ServiceId service) {
        CNB_CHECK(service.value >= 1 && service.value <= format::kServiceRows,
                  {"service", service.value});
        return service.value - 1u;
    }

    typename StreamCore<W>::Hooks hooks() {
        return {[this](const StreamCore<W>& core) { return holder_for(core.name()); },
                [this](const StreamCore<W>& core) {
                    if (options_.on_low_space && is_low()) notify_low_space(core.name());
                    if (options_.grower != nullptr) options_.grower->look_ahead();
                },
                [this](const StreamCore<W>& core) {
                    if (options_.on_low_space) notify_low_space(core.name());
                },
                [this](uint32_t total, uint64_t needed) { return grow(total, needed); },
                [this](uint32_t stream, ServiceId service) { return owns(stream, service); },
                [this](const StreamCore<W>& core) { return is_of_node(core.name()); },
                options_.prepare_pages};
    }

    bool grow(uint32_t total, uint64_t needed) const {
        return options_.grower != nullptr && options_.grower->make_room(total, needed);
    }

    bool is_low() const {
        const uint32_t stated = options_.low_space_segments;
        return segments_.open_count() <
               (stated != 0 ? stated
                            : std::max({segments_.total() / 4, 2U, next_checkpoint_segments()}));
    }

    // A node's next checkpoint needs free space. It may be as large as its largest one, and all
    // that has been logged since. Writers may use a part of the pool meanwhile.
    uint32_t next_checkpoint_segments() const {
        if (!is_of_node(std::string(format::kNodeStream))) return 0;
        std::lock_guard lock(mutex_);
        uint32_t logged = 0;
        uint32_t state = 0;
        for (const auto& [name, core] : streams_) {
            if (name == format::kNodeStream)
                logged = core->holding().segments;
            else if (format::is_node_stream(name))
                state = std::max(state, core->holding().segments);
        }
        constexpr uint32_t kPart = format::kPoolPartBesideCheckpoint;
        return logged + state + (segments_.total() + kPart - 1) / kPart;
    }

    LowSpace low_space(const std::string& stream) const {
        return {stream, segments_.open_count(), holder_for(stream)};
    }

    // The appends of the callback itself do not call it again, or a refused one would never end.
    void notify_low_space(const std::string& stream) {
        static thread_local const Engine* notifying = nullptr;
        if (notifying == this) return;
        struct Restore {
            const Engine* outer;
            ~Restore() { notifying = outer; }
        } restore{std::exchange(notifying, this)};
        options_.on_low_space(low_space(stream));
    }

    void report_low_space(OpenReport& report) const {
        const auto largest = std::ranges::max_element(report.streams, {}, &StreamReport::segments);
        if (largest != report.streams.end() && is_low())
            report.low_space = low_space(largest->name);
    }

    bool owns(uint32_t stream, ServiceId service) const {
        if (service.value < 1 || service.value > format::kServiceRows) return false;
        std::lock_guard lock(mutex_);
        return medium_.space().catalogue->services[row_of(service)].stream == stream;
    }

    bool is_of_node(const std::string& stream) const {
        std::lock_guard lock(mutex_);
        const auto found = streams_.find(std::string(format::kNodeStream));
        if (found == streams_.end() || !format::is_node_stream(stream)) return false;
        return std::ranges::any_of(medium_.space().catalogue->services, [&](const auto& row) {
            return row.stream == found->second->stream() &&
                   std::string_view(row.name.data()).starts_with(format::kManagerRowPrefix);
        });
    }

    uint64_t mark_of(uint32_t row) const { return log::mark_of(medium_.space(), row); }
    uint64_t lowest_mark(uint32_t stream) const {
        return log::lowest_mark(medium_.space(), stream);
    }

    Result<void> raise_mark(StreamCore<W>& core, uint32_t row, Lsn to) {
        const uint64_t present = mark_of(row);
        const uint64_t limit =
            M::mutant(Mutant::mark_above_durable) ? core.published() : core.durable();
        if (to.value < present || to.value > limit || to.value % format::kLineBytes != 0)
            return fail(
                Errc::invalid_argument,
                "release to LSN " + std::to_string(to.value) +
                    ": the LSN must be a multiple of 64 between the current low-water mark " +
                    std::to_string(present) + " and the durable LSN " +
                    std::to_string(core.durable()));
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
        core.count(maintenance);
        if (!raised) return raised;
        const bool own = M::mutant(Mutant::own_mark_releases);
        core.release_below(own ? to.value : lowest_mark(core.stream()));
        return fill_spares();
    }

    Result<void> fill_spares() {
        Maintenance maintenance;
        return segments_.fill_spares(maintenance);
    }

    std::string holder_for(const std::string& asking) const {
        std::lock_guard lock(mutex_);
        std::vector<Holding> holdings;
        for (const auto& [name, core] : streams_) {
            holdings.push_back(core->holding());
            holdings.back().service = lowest_service(core->stream());
        }
        const std::string words = holder_words(holdings, asking, segments_.total());
        return options_.why_full ? words + options_.why_full() : words;
    }

    // The name of the service with the stream's lowest mark; empty where there is none.
    std::string lowest_service(uint32_t stream) const {
        const format::Catalogue& catalogue = *medium_.space().catalogue;
        std::optional<uint32_t> lowest;
        for (uint32_t row = 0; row < format::kServiceRows; ++row)
            if (catalogue.services[row].stream == stream &&
                (!lowest || mark_of(row) < mark_of(*lowest)))
                lowest = row;
        return lowest ? std::string(catalogue.services[*lowest].name.data()) : std::string();
    }

    static Error damage_error(const Damage& damage) {
        return {Errc::corrupt,
                words_of(damage) +
                    "; the log was not modified. Open it read-only to read the intact records",
                damage.lsn, damage.range};
    }

    const EngineOptions options_;
    PoolMedium<W> medium_;
    SegmentPool<W> segments_;
    // The map of streams, the rows, the marks. Taken before a stream's own.
    mutable typename W::Mutex mutex_;
    std::map<std::string, std::shared_ptr<StreamCore<W>>> streams_;
};

}  // namespace cinnabar::log
