// Group commit in the page domain: one sync serves every waiting writer of every stream of a pool.
//
// Writers are served in rounds. At most one round is running, which means that its sync has begun.
// A writer that arrives adds its bytes to the next round, which is open. The first writer of a
// round is its leader: it waits for the running round to finish, closes its own, and syncs the
// range that spans all bytes of the round. The other writers sleep until the leader wakes them.
// The last of them to wake up starts the next round. Most of the others have appended again by
// then, so a busy pool syncs for nearly all writers at once instead of for two halves in turn.
// That fails with very few writers, because the next leader starts before the last one is back. So
// a leader may wait briefly for as many writers as were busy (commit_delay.hpp). A lone writer
// neither sleeps nor wakes another thread.
//
// A writer can join only when the frames before its own have been stored. If one of those is held
// up, by a page fault for example, all later writers would sleep twice: for the frame and for the
// sync. So only the first of them waits for the frame, as the stream's *deputy*. The others sleep
// through the open round, which most likely covers them, and the deputy sees that it gets a leader.
//
// Housekeeping can *offer* a range to the open round, and does not wait. The leader takes it along
// if it is near the round's own range, because a sync writes all dirty pages between the two.
//
// Three rules keep acknowledgements true:
//   1. A writer never adds bytes to a running round, whose sync may have passed them already.
//   2. Linux reports a write-back error once, to the first caller, whatever range that caller
//      names. So syncs do not overlap, and a failure is recorded before the next round can begin. A
//      failure is final: it fails every writer of its round and every later one.
//   3. An offer is durable only if its round has taken it along and has succeeded.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <utility>

#include "log/write/commit_delay.hpp"
#include "log/write/sync_timer.hpp"
#include "seam/world.hpp"

namespace cinnabar::log {

// The smallest range of the pool's file that contains all ranges added to it.
struct SyncRange {
    uint64_t begin = 0;
    uint64_t end = 0;

    bool empty() const { return begin == end; }
    void add(const SyncRange& other) {
        if (other.empty()) return;
        begin = empty() ? other.begin : std::min(begin, other.begin);
        end = std::max(end, other.end);
    }
};

enum class OfferState : uint8_t { pending, durable, declined };

template <World W>
class GroupCommit {
  public:
    using M = typename W::Medium;

    // A writer's place in a round. A writer that joined must call finish() without delay, because
    // the others of the round may be waiting for it to lead.
    struct Ticket {
        uint64_t round = 0;
        bool leads = false;
        bool follows = false;  // A writer whose round has finished already does neither.
    };

    // The newest request of one stream. Only this class reads and writes it.
    struct Request {
        uint64_t end_lsn = 0;
        uint64_t round = 0;
        bool has_deputy = false;  // A writer needs more than `end_lsn`, and will join for it.
    };

    // `on_failure` is called once, by the leader whose sync failed, outside of this object's lock.
    GroupCommit(M& medium, const std::byte* mapping, std::function<void()> on_failure)
        : medium_(medium), mapping_(mapping), on_failure_(std::move(on_failure)) {}

    // The file has grown. A sync through this mapping also writes what was stored through others.
    void use_mapping(const std::byte* mapping) {
        mapping_.store(mapping, std::memory_order_release);
    }

    bool failed() const { return failed_round_.load(std::memory_order_acquire) != kNoRound; }
    // What every call returns once the pool has failed.
    Error later_error() const {
        if (error_.code == Errc::failed) return error_;
        return {Errc::failed,
                "an earlier force of this pool failed: close and reopen the log to find out which "
                "records are durable",
                std::nullopt, std::nullopt};
    }
    const SyncTimer& timer() const { return timer_; }

    // Adds a range, which is not empty and has been stored completely, to the open round.
    Ticket join(const SyncRange& range) {
        const std::lock_guard lock(mutex_);
        return join_locked(range);
    }

    // The same for a stream's frames below `end_lsn`, of which the writer needs those below
    // `needed_lsn`. If the stream's newest request covers these, the writer waits for that round,
    // even a running one, and `end_lsn` becomes that request's.
    Ticket join(const SyncRange& range, Request& newest, uint64_t needed_lsn, uint64_t& end_lsn) {
        std::unique_lock lock(mutex_);
        const bool is_covered = newest.end_lsn >= needed_lsn;
        const Ticket ticket = is_covered ? follow_locked(newest.round) : join_locked(range);
        if (!is_covered)
            newest = {.end_lsn = end_lsn, .round = ticket.round, .has_deputy = false};
        else if (!M::mutant(Mutant::sync_credited_with_more))
            end_lsn = newest.end_lsn;
        const bool ends_delay =
            open_writers() >= busy_writers_ && std::exchange(is_delayed_, false);
        lock.unlock();
        if (ends_delay) wake(next_leader_.word);
        return ticket;
    }

    // For a writer that cannot join yet. Returns true at once if it is now the stream's deputy,
    // which must call join(). Otherwise it may sleep until the open round has finished.
    bool become_deputy_or_wait(Request& newest, uint64_t needed_lsn) {
        std::unique_lock lock(mutex_);
        if (newest.end_lsn >= needed_lsn) return false;
        if (!std::exchange(newest.has_deputy, true)) return true;
        const Ticket ticket = follow_locked(open_round_);
        lock.unlock();
        if (ticket.follows) follow(ticket.round);
        return false;
    }

    // Returns when the ticket's round is durable. Errors: io (the round's own sync failed), failed
    // (an earlier one did).
    Result<void> finish(Site site, const Ticket& ticket) {
        if (ticket.leads) return lead(site, ticket.round);
        if (ticket.follows) follow(ticket.round);
        const uint64_t failed_round = failed_round_.load(std::memory_order_acquire);
        if (ticket.round < failed_round || M::mutant(Mutant::follower_ignores_failure)) return {};
        return fail(ticket.round == failed_round ? error_ : later_error());
    }

    // Fails the pool in any domain, by a round that ends with this cause instead of a sync.
    void stop(const Error& cause) {
        std::unique_lock lock(mutex_);
        stopped_by_ = Error{Errc::failed, cause.message, std::nullopt, std::nullopt};
        const Ticket ticket = join_locked({0, 1});
        lock.unlock();
        (void)finish(Site::none, ticket);
    }

    // The range has been stored completely. It is taken along if at most `gap_max` bytes lie
    // between it and the round's own. It replaces the previous offer.
    void offer(const SyncRange& range, uint64_t gap_max) {
        const std::lock_guard lock(mutex_);
        offer_ = {range, gap_max, open_round_, false};
    }
    OfferState offer_state() {
        const std::lock_guard lock(mutex_);
        if (finished_.load(std::memory_order_relaxed) < offer_.round) return OfferState::pending;
        return offer_.is_taken && !failed() ? OfferState::durable : OfferState::declined;
    }

  private:
    static constexpr uint64_t kNoRound = UINT64_MAX;
    static constexpr uint32_t kAwaitedWritersMax = 4;

    struct Offer {
        SyncRange range;
        uint64_t gap_max = 0;
        uint64_t round = 0;
        bool is_taken = false;
    };

    // Threads that sleep until a round has finished.
    struct Sleepers {
        std::atomic<uint32_t> word{0};
        uint32_t count = 0;  // Guarded by mutex_.
    };

    // The running and the open round sleep on different words, so that a wake-up disturbs only the
    // writers that it concerns.
    Sleepers& followers_of(uint64_t round) { return followers_[round % 2]; }

    uint32_t open_writers() {
        return followers_of(open_round_).count + (open_range_.empty() ? 0 : 1);
    }

    Ticket join_locked(const SyncRange& range) {
        const bool running = finished_.load(std::memory_order_relaxed) + 1 < open_round_;
        if (M::mutant(Mutant::running_sync_joined) && running)
            return follow_locked(open_round_ - 1);
        const bool leads = open_range_.empty();
        if (leads || !M::mutant(Mutant::sync_of_leader_alone)) open_range_.add(range);
        if (!leads) return follow_locked(open_round_);
        next_leader_.count = vacated_.load(std::memory_order_relaxed) + 1 < open_round_ ? 1 : 0;
        return {open_round_, true, false};
    }

    Ticket follow_locked(uint64_t round) {
        const bool follows = round > finished_.load(std::memory_order_relaxed) &&
                             !M::mutant(Mutant::follower_does_not_wait);
        followers_of(round).count += follows ? 1 : 0;
        return {round, false, follows};
    }

    static void await(const std::atomic<uint64_t>& progress, uint64_t round,
                      std::atomic<uint32_t>& word) {
        for (;;) {
            const uint32_t seen = word.load(std::memory_order_acquire);
            W::point();
            if (progress.load(std::memory_order_acquire) >= round) return;
            W::point();
            W::Park::wait(word, seen, std::nullopt);
        }
    }

    void follow(uint64_t round) {
        await(finished_, round, followers_of(round).word);
        if (still_asleep_.fetch_sub(1, std::memory_order_acq_rel) == 1)
            vacate(round, std::unique_lock(mutex_));
    }

    // The leader of the open round calls it. Returns whether they have come.
    bool await_busy_writers(std::unique_lock<typename W::Mutex>& lock,
                            std::chrono::nanoseconds limit) {
        is_delayed_ = true;
        const uint32_t seen = next_leader_.word.load(std::memory_order_acquire);
        lock.unlock();
        W::Park::wait_briefly(next_leader_.word, seen, limit);
        lock.lock();
        return !std::exchange(is_delayed_, false);
    }

    Result<void> lead(Site site, uint64_t round) {
        await(vacated_, round - 1, next_leader_.word);
        SyncRange range;
        bool is_shared = false;
        Result<void> synced;
        {
            std::unique_lock lock(mutex_);
            if (site == Site::page_sync && open_writers() < busy_writers_)
                delay_.consider([&](auto limit) { return await_busy_writers(lock, limit); });
            is_shared = busy_writers_ > 1;
            range = std::exchange(open_range_, {});
            if (offer_.round == round && offer_.range.begin <= range.end + offer_.gap_max &&
                range.begin <= offer_.range.end + offer_.gap_max) {
                offer_.is_taken = true;
                if (!M::mutant(Mutant::offer_left_out)) range.add(offer_.range);
            }
            if (stopped_by_) synced = fail(*stopped_by_);
            ++open_round_;
        }
        if (failed()) {
            end_round(round);
            return fail(later_error());
        }
        if (synced) {
            timer_.begin();
            synced = medium_.sync(site, mapping_.load(std::memory_order_acquire) + range.begin,
                                  range.end - range.begin);
            if (const auto time = timer_.end(); is_shared) delay_.note_sync(time);
        }
        if (synced || M::mutant(Mutant::failure_forgotten)) {
            end_round(round);
            return synced;
        }
        const bool late = M::mutant(Mutant::failure_flagged_late);
        if (late) end_round(round);
        W::point();
        error_ = synced.error();
        failed_round_.store(round, std::memory_order_release);
        if (!late) end_round(round);
        on_failure_();
        return synced;
    }

    void end_round(uint64_t round) {
        std::unique_lock lock(mutex_);
        const uint32_t followers = std::exchange(followers_of(round).count, 0);
        busy_writers_ = std::min(1 + followers + open_writers(), kAwaitedWritersMax);
        still_asleep_.store(followers, std::memory_order_relaxed);
        finished_.store(round, std::memory_order_release);
        if (followers == 0) return vacate(round, std::move(lock));
        lock.unlock();
        wake(followers_of(round).word);
    }

    // Lets the leader of the next round begin.
    void vacate(uint64_t round, std::unique_lock<typename W::Mutex> lock) {
        vacated_.store(round, std::memory_order_release);
        const bool leader_waits = std::exchange(next_leader_.count, 0) != 0;
        lock.unlock();
        if (leader_waits) wake(next_leader_.word);
    }

    static void wake(std::atomic<uint32_t>& word) {
        W::point();
        word.fetch_add(1, std::memory_order_release);
        W::Park::wake_all(word);
    }

    M& medium_;
    std::atomic<const std::byte*> mapping_;
    const std::function<void()> on_failure_;
    std::atomic<uint64_t> failed_round_{kNoRound};
    Error error_ = {};  // Written once, before failed_round_.

    typename W::Mutex mutex_;
    uint64_t open_round_ = 1;
    SyncRange open_range_;
    Offer offer_;
    std::optional<Error> stopped_by_;
    uint32_t busy_writers_ = 1;              // So many were in a round when the last one finished.
    bool is_delayed_ = false;                // The leader of the open round waits for them.
    CommitDelay delay_;                      // It belongs to the leader whose turn it is.
    std::atomic<uint64_t> finished_{0};      // The last finished round. Written under mutex_.
    std::atomic<uint64_t> vacated_{0};       // The same, once all its followers have woken up.
    std::atomic<uint32_t> still_asleep_{0};  // Followers of the last finished round.
    Sleepers next_leader_;
    std::array<Sleepers, 2> followers_;
    SyncTimer timer_;
};

}  // namespace cinnabar::log
