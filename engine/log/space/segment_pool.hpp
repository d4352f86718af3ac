// Who owns which segment: hands out prepared segments, takes released ones back, gives every life
// of a segment its generation. Shared by the streams of a pool; everything here is cold.
//
// A segment is prepared by writing its header twice, in different blocks, each copy flushed and
// fenced before the next is stored, and first the one that does not hold. The one that holds is
// made durable before, unless recovery has done so: the life that stored it may have been killed.
// So whenever power fails, in however many preparations, one of them holds. A new generation
// exceeds every earlier one in the pool, and a ceiling in the catalogue that is raised durably in
// blocks, so that generations never repeat even where headers were lost.
//
// On a disk that takes several syncs. When half of the spares are taken, each following force does
// one step, and offers what it has stored to the sync of the next force. Other calls finish what is
// left.
//
// Some free segments are kept back once a stream asks for a restart reserve: `base` for what must
// be written before space can be released, and those that streams have promised to reservations.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "log/read/segment_source.hpp"
#include "log/write/pool_medium.hpp"
#include "os/mapping.hpp"

namespace cinnabar::log {

// What must be there at a restart, beside what was promised: a segment for each stream with a
// reserve, and two into which the records of an oldest segment can be carried.
constexpr uint32_t kept_back_for(uint32_t streams_with_reserve) {
    return streams_with_reserve == 0 ? 0 : streams_with_reserve + 2;
}

// Which free segments a stream may have.
enum class Reach : uint8_t {
    open,       // those that are not kept back
    kept_back,  // all that no other stream was promised
};

template <World W>
class SegmentPool {
  public:
    using M = typename W::Medium;

    struct Options {
        uint32_t spares_max = 0;
        // Called with a segment's bytes before it first becomes a spare, to touch its pages.
        std::function<void(std::byte*, size_t)> prefault;
        // Called with a free segment before its headers are read. An error prevents its use.
        std::function<Result<void>(const std::byte*)> prepare_headers;
        // Called before a segment is prepared. An error prevents that.
        std::function<Result<void>()> check_file;
        // Called with a free segment before anything touches it. An error prevents its use.
        std::function<Result<void>(uint32_t)> replace_unreadable = {};
    };

    SegmentPool(PoolMedium<W>& medium, Options options)
        : medium_(medium),
          options_(std::move(options)),
          bases_(medium.space().segments),
          total_(static_cast<uint32_t>(bases_.size())),
          touched_(medium.space().segments.size(), false),
          headers_durable_(medium.space().segments.size(), false) {}

    // What recovery found. Before any other call.
    void adopt(uint64_t greatest_generation, uint64_t ceiling, std::vector<uint32_t> free) {
        generation_ = greatest_generation;
        ceiling_ = ceiling;
        free_.assign(free.begin(), free.end());
    }

    // The pool has grown. `all` has the old segments first.
    void add(const std::vector<std::byte*>& all) {
        std::lock_guard lock(mutex_);
        for (auto segment = static_cast<uint32_t>(bases_.size()); segment < all.size(); ++segment)
            free_.push_back(segment);
        bases_ = all;
        touched_.resize(all.size());
        headers_durable_.resize(all.size());
        total_.store(static_cast<uint32_t>(all.size()), std::memory_order_release);
    }

    uint32_t total() const { return total_.load(std::memory_order_acquire); }

    // Recovery has accepted them.
    void note_headers_durable(uint32_t segment) { headers_durable_[segment] = true; }

    // A segment under a new generation, for a stream whose promise changes with it from `before`
    // to `after` segments. Errors: full, failed, io.
    Result<SegmentId> take(Reach reach, uint32_t before, uint32_t after, Maintenance& maintenance) {
        std::lock_guard lock(mutex_);
        if (!fits(reach, 1, before, after)) return fail(Errc::full, "no free segment");
        if (spares_.empty())
            if (auto done = add_spares(std::max(options_.spares_max, 1U), maintenance); !done)
                return fail(std::move(done.error()));
        promised_ += after - before;
        const SegmentId taken = spares_.front();
        spares_.pop_front();
        wants_step_ = is_short_of_spares() && shares_syncs();
        return taken;
    }

    // A stream's promise changes from `before` to `after` segments. False, and nothing changed,
    // where there are not so many.
    bool promise(Reach reach, uint32_t before, uint32_t after) {
        std::lock_guard lock(mutex_);
        if (!fits(reach, 0, before, after)) return false;
        promised_ += after - before;
        return true;
    }

    // `base` segments are kept back from now on, beside those promised. False, and nothing changed,
    // where fewer than `wanted` are free and not promised.
    bool keep_back(uint32_t base, uint32_t wanted) {
        std::lock_guard lock(mutex_);
        if (free_now() < promised_ + wanted) return false;
        base_ = base;
        return true;
    }

    void give_back(uint32_t segment) {
        std::lock_guard lock(mutex_);
        free_.push_back(segment);
    }

    // Prepares free segments ahead, up to the cap.
    Result<void> fill_spares(Maintenance& maintenance) {
        std::lock_guard lock(mutex_);
        while (spares_.size() < options_.spares_max && !free_.empty()) {
            const uint32_t segment = free_.front();
            if (options_.prefault && !touched_[segment]) {
                if (auto done = make_readable(segment); !done) return done;
                options_.prefault(bases_[segment], medium_.space().segment_bytes);
                touched_[segment] = true;
            }
            if (auto done = add_spares(options_.spares_max - spares_.size(), maintenance); !done)
                return done;
        }
        return {};
    }

    // Does a part of what a later take() would have to do. That call reports an error. A step has a
    // sync of its own only to raise the ceiling, or if the last step's offer was declined.
    void step_towards_spares(Maintenance& maintenance) {
        if (!wants_step_.load(std::memory_order_relaxed) || !wants_step_.exchange(false)) return;
        std::lock_guard lock(mutex_);
        if (!is_short_of_spares() || free_.empty()) return;
        // The pages of the headers are read while the next force runs.
        const auto done = coming_.ids.empty() ? choose_spares(options_.spares_max)
                                              : advance_spares(Steps::one, maintenance);
        wants_step_ = done && is_short_of_spares();
    }

    // Ends a life: whatever the segment holds belongs to an older generation from now on.
    Result<void> renew(uint32_t segment, Maintenance& maintenance) {
        std::lock_guard lock(mutex_);
        Batch batch{.ids = {{segment, 0}}};
        return prepare(batch, Steps::all, maintenance).map([&] { free_.push_back(segment); });
    }

    // Runs `look` while no segment is prepared, taken or given back.
    template <class Look>
    void stand_still(Look&& look) const {
        std::lock_guard lock(mutex_);
        look();
    }

    uint32_t free_count() const {
        std::lock_guard lock(mutex_);
        return free_now();
    }

    // Those of them that are not kept back.
    uint32_t open_count() const {
        std::lock_guard lock(mutex_);
        return open_now();
    }
    uint32_t kept_back_count() const {
        std::lock_guard lock(mutex_);
        return free_now() - open_now();
    }

    // Why a stream may have no further segment, in words.
    std::string why_none() const {
        std::lock_guard lock(mutex_);
        if (free_now() == 0) return "no segment of the pool is free";
        if (base_ + promised_ == 0)
            return "only " + std::to_string(free_now()) + " segments of the pool are free";
        return std::to_string(free_now()) + " segments of the pool are free, with " +
               std::to_string(base_) + " reserved for a restart and " + std::to_string(promised_) +
               " for reservations";
    }

  private:
    static constexpr uint64_t kCeilingStep = 256;

    // Headers that must be durable before the next step.
    struct Unsynced {
        PersistSites sites;
        const std::byte* begin = nullptr;
        size_t length = 0;
        bool is_offered = false;
    };

    // Neighbours in the file that get new generations together.
    struct Batch {
        std::vector<SegmentId> ids;       // The generations are 0 before the first step.
        std::vector<size_t> copies = {};  // For each segment, the header to store next.
        int copies_written = 0;
        std::optional<Unsynced> unsynced = {};

        bool is_prepared() const { return copies_written == 2 && !unsynced; }
    };
    enum class Steps : uint8_t { one, all };

    bool shares_syncs() const { return medium_.domain() == Domain::page && !options_.prefault; }

    bool is_short_of_spares() const {
        return options_.spares_max != 0 && spares_.size() <= options_.spares_max / 2;
    }

    uint32_t free_now() const { return static_cast<uint32_t>(free_.size() + spares_.size()); }
    uint32_t open_now() const { return free_now() - std::min(base_ + promised_, free_now()); }

    bool fits(Reach reach, uint32_t taken, uint32_t before, uint32_t after) const {
        const bool base_too = reach == Reach::open && !M::mutant(Mutant::reserve_given_away);
        uint32_t kept = promised_ - before + after + (base_too ? base_ : 0);
        if (M::mutant(Mutant::promise_not_counted)) kept = 0;
        return free_now() >= taken + kept;
    }

    Result<void> make_readable(uint32_t segment) const {
        return options_.replace_unreadable ? options_.replace_unreadable(segment) : Result<void>{};
    }

    Result<void> add_spares(size_t most, Maintenance& maintenance) {
        if (coming_.ids.empty())
            if (auto chosen = choose_spares(most); !chosen) return chosen;
        return advance_spares(Steps::all, maintenance);
    }

    // Chooses the first free segment. On a disk, free segments that follow it in the file share its
    // two syncs, up to `most` in all.
    Result<void> choose_spares(size_t most) {
        std::vector<SegmentId> ids;
        for (const uint32_t segment : free_) {
            if (!ids.empty() &&
                (ids.size() == most || !shares_syncs() ||
                 bases_[segment] != bases_[ids.back().segment] + medium_.space().segment_bytes))
                break;
            if (auto done = make_readable(segment); !done) return done;
            if (options_.prepare_headers)
                if (auto done = options_.prepare_headers(bases_[segment]); !done) return done;
            ids.push_back({segment, 0});
        }
        coming_ = {std::move(ids)};
        return {};
    }

    Result<void> advance_spares(Steps steps, Maintenance& maintenance) {
        CNB_CHECK(!coming_.ids.empty() && coming_.ids.front().segment == free_.front());
        auto done = prepare(coming_, steps, maintenance);
        if (done && !coming_.is_prepared()) return done;
        const std::vector<SegmentId> ids = std::exchange(coming_, {}).ids;
        return done.map([&] {
            free_.erase(free_.begin(), free_.begin() + std::ssize(ids));
            spares_.insert(spares_.end(), ids.begin(), ids.end());
        });
    }

    Result<void> prepare(Batch& batch, Steps steps, Maintenance& maintenance) {
        if (medium_.failed()) return fail(medium_.failure());
        Result<void> done = options_.check_file ? options_.check_file() : Result<void>();
        while (done && !batch.is_prepared()) {
            if (batch.unsynced) {
                if (steps == Steps::one && waits_for_a_force(*batch.unsynced)) break;
                done = make_durable(*std::exchange(batch.unsynced, std::nullopt), maintenance);
            } else if (batch.ids.front().generation == 0) {
                done = give_generations(batch, maintenance);
            } else if (batch.copies.empty()) {
                done = check_headers_readable(batch).map([&] { secure_holding_headers(batch); });
            } else {
                write_header_copies(batch, maintenance);
            }
        }
        if (!done || !batch.is_prepared()) return done;
        for (const SegmentId& id : batch.ids) headers_durable_[id.segment] = true;
        return M::mutant(Mutant::ceiling_after_header) ? raise_ceiling(generation_, maintenance)
                                                       : done;
    }

    bool waits_for_a_force(Unsynced& headers) {
        if (!std::exchange(headers.is_offered, true))
            medium_.group().offer(medium_.range_of(headers.begin, headers.length),
                                  uint64_t{options_.spares_max} * medium_.space().segment_bytes);
        return medium_.group().offer_state() == OfferState::pending;
    }

    Result<void> make_durable(const Unsynced& headers, Maintenance& maintenance) {
        if (headers.is_offered && medium_.group().offer_state() == OfferState::durable) return {};
        return medium_.persist(headers.sites, headers.begin, headers.length, maintenance);
    }

    Result<void> give_generations(Batch& batch, Maintenance& maintenance) {
        for (SegmentId& id : batch.ids)
            id.generation = generation_ = format::next_generation(generation_);
        if (M::mutant(Mutant::ceiling_after_header)) return {};
        return raise_ceiling(generation_, maintenance);
    }

    Result<void> raise_ceiling(uint64_t generation, Maintenance& maintenance) {
        if (generation <= ceiling_) return {};
        const uint64_t ceiling = generation + kCeilingStep;
        auto raised = medium_.raise_register(
            Site::ceiling_store, {Site::ceiling_flush, Site::ceiling_fence},
            format::register_key(format::RegisterRole::generation_ceiling),
            medium_.space().catalogue->generation_ceiling, ceiling, maintenance);
        if (raised) ceiling_ = ceiling;
        return raised;
    }

    Result<void> check_headers_readable(const Batch& batch) const {
        for (const SegmentId& id : batch.ids)
            if (medium_.space().is_on_disk &&
                !os::find_unreadable(bases_[id.segment], format::kFramesOffset).empty())
                return fail(Errc::io, "cannot read the header of segment " +
                                          std::to_string(id.segment) +
                                          "; repair the device or mount its file system again, "
                                          "and open the log again");
        return {};
    }

    // Chooses which copy of each header to store first. The other one has to be durable before.
    void secure_holding_headers(Batch& batch) {
        for (const SegmentId& id : batch.ids) {
            const format::HeaderReading present =
                format::read_segment_header(medium_.id(), id.segment, bases_[id.segment]);
            const size_t first = M::mutant(Mutant::holding_header_first) ? 1 - present.store_first
                                                                         : present.store_first;
            batch.copies.push_back(first);
            if (present.generation == 0 || headers_durable_[id.segment] ||
                M::mutant(Mutant::holding_header_not_accepted) ||
                M::mutant(Mutant::nothing_accepted))
                continue;
            std::byte* const holding = bases_[id.segment] + format::kHeaderOffset[1 - first];
            if (!batch.unsynced)
                batch.unsynced = Unsynced{{Site::accept_flush, Site::accept_fence}, holding};
            batch.unsynced->length = static_cast<size_t>(holding - batch.unsynced->begin) +
                                     sizeof(format::SegmentHeader);
        }
    }

    // Writes one copy of each segment's header.
    void write_header_copies(Batch& batch, Maintenance& maintenance) {
        constexpr Site store[2] = {Site::header_a_store, Site::header_b_store};
        constexpr PersistSites sites[2] = {{Site::header_a_flush, Site::header_a_fence},
                                           {Site::header_b_flush, Site::header_b_fence}};
        const size_t named = batch.copies.front();
        const std::byte* const begin =
            bases_[batch.ids.front().segment] + format::kHeaderOffset[named];
        const std::byte* end = begin;
        for (size_t i = 0; i < batch.ids.size(); ++i) {
            const auto [segment, generation] = batch.ids[i];
            const size_t copy = std::exchange(batch.copies[i], 1 - batch.copies[i]);
            const format::SegmentHeader header =
                format::segment_header(medium_.id(), segment, generation);
            std::byte* const to = bases_[segment] + format::kHeaderOffset[copy];
            medium_.raw().copy(store[copy], to, reinterpret_cast<const std::byte*>(&header),
                               sizeof header);
            maintenance.bytes += sizeof header;
            if (i == 0 || !M::mutant(Mutant::headers_of_first_spare)) end = to + sizeof header;
        }
        const auto length = static_cast<size_t>(end - begin);
        ++batch.copies_written;
        if (M::mutant(Mutant::spare_before_fence) ||
            (M::mutant(Mutant::headers_under_one_fence) && batch.copies_written == 1))
            medium_.raw().flush(sites[named].flush, begin, length);
        else
            batch.unsynced = Unsynced{sites[named], begin, length};
    }

    PoolMedium<W>& medium_;
    const Options options_;
    mutable typename W::Mutex mutex_;
    std::vector<std::byte*> bases_;  // by segment
    std::atomic<uint32_t> total_;
    std::deque<uint32_t> free_;
    std::deque<SegmentId> spares_;
    Batch coming_;                         // The next spares. They are still the first of free_.
    std::atomic<bool> wants_step_{false};  // It is false during a step.
    uint32_t base_ = 0;
    uint32_t promised_ = 0;              // of all streams
    std::vector<bool> touched_;          // by segment: all its pages, since the pool was opened
    std::vector<bool> headers_durable_;  // by segment: both, made so since then
    uint64_t generation_ = 0;
    uint64_t ceiling_ = 0;
};

}  // namespace cinnabar::log
