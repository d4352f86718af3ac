// The policy for overload, for the transactions that begin at a node with a call of one name.
//
// An overloaded queue that is served in order commits nothing, because each transaction reaches its
// front just before its deadline. The remedy is to refuse new transactions while the queue is long.
// The node sees their waits for its locks, but not for a mutex, an event loop or a processor. So it
// counts them from their arrival to their end.
//
// The *queue* is the open transactions that have not been overtaken. If several later ones finish
// in a row, then whatever an earlier one waits for does not hold up new ones. A single one may only
// have been lucky at an unfair mutex. A *miss* is a transaction of the queue that was given up
// during a call, at about its deadline or the timeout of its first call.
//
// A node forgets a transaction whose call has left nothing behind, so its next call of the same
// name enters again. That is never refused, and a new transaction must have time for all passes.
//
// Nothing is refused before all of these have been observed:
//   1. More than three in four transactions have been misses, for some time.
//   2. The queue moves, and is not stuck behind a transaction in doubt or a failed service. The
//      rate of arrivals alone is no sign of that, because retries multiply it during an outage.
//      Any one of these is a sign:
//      - The stays have grown steadily to about the time that callers wait (ascent.hpp), and the
//        newest finished transaction was that slow too. If it was quick, it has *bypassed* the
//        queue, and refusals would hit transactions that can finish.
//      - The stays have grown like that, and the overrun has begun to grow too.
//      - A transaction has recently finished about as late, after a long queue for a lock. Misses
//        have got a lock after such a queue too, and nothing has bypassed them.
//      - The overrun of the handlers grows (overrun.hpp).
//      - A lock is *swamped*: it passes from miss to miss, and more wait than it can serve in time.
// From then on, the queue may be as long as it can be worked off within a share of the time that
// callers wait (Little's law). That share grows until a *relapse* into such misses, so a node that
// meets its deadlines stops refusing, whatever this class has measured. The limit also ends if the
// transactions that it has admitted keep missing. It ends at once if a relapse has been bypassed
// and nothing has confirmed the queue. A transaction with clearly more time than any miss is
// *spared*: it is neither refused nor part of the queue.
//
// It has no thread and reads no clock. The caller guards it.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <set>

#include "node/remote/ascent.hpp"
#include "node/remote/overrun.hpp"

namespace cinnabar::node {

class Backlog {
  public:
    using Time = std::chrono::steady_clock::time_point;
    using Duration = std::chrono::duration<double>;

    // A transaction's passes through this Backlog so far.
    struct Passes {
        uint32_t count = 1;
        Time began = {};
        Duration stayed{};  // in those that have ended, without the time between them
    };
    struct Ticket {
        uint64_t number = 0;  // It is 0 for a spared transaction.
        uint64_t finished_before = 0;
        Time arrived = {};
        Duration time_left{};
        Passes passes = {};       // They include this one.
        Duration time_of_call{};  // It is shorter than `time_left` if the call has a timeout.
        // Its last wait for a lock began with this many writers waiting. It is 0 without a grant.
        uint32_t lock_queue = 0;
        Time lock_requested = {};

        // Another call has arrived, to which the timeout of the first does not apply.
        void forget_timeout() { time_of_call = time_left; }
        Passes passes_after(Time ended) const {
            return {passes.count, passes.began, passes.stayed + (ended - arrived)};
        }
        Time deadline() const { return arrived + std::chrono::round<Time::duration>(time_left); }
    };
    // A binding that rounds the time left may end a call so much before its deadline.
    static constexpr std::chrono::milliseconds kRounding{3};

    // `timeout` is that of the call, or 0. It returns nothing if the transaction is refused.
    std::optional<Ticket> try_enter(Time now, Duration time_left, Duration timeout = {});
    Ticket enter_again(Time now, Duration time_left, const Passes& earlier);

    // Each ticket goes to one of these three.

    // The transaction has ended in time, with any outcome.
    void finish(const Ticket& ticket, Time now);
    void miss(const Ticket& ticket, Time given_up, Time now);
    // It has ended without any work.
    void withdraw(const Ticket& ticket);

    uint64_t queue_length() const { return arrivals_ - overtaken_ - left_.size(); }

  private:
    // This exists while the queue is limited.
    struct Overload {
        Duration patience{};        // The longest time that callers wait for one pass.
        Duration time_of_misses{};  // The most time that a miss had for all its passes.
        Time began, last_relapse, last_admission;
        Time until;  // It ends then, unless there is another relapse or refusal.
        double passes = 0, first_passes = 0;  // Older ones count less.
        Time next_halving = {};
        // There is a further sign of a queue: a transaction has finished slowly under the limit, a
        // miss has got a lock after a long queue, or the overrun has grown.
        bool is_confirmed = false;

        void count_pass(uint32_t pass, Time now);
        double mean_passes() const { return (passes + 1) / (first_passes + 1); }
        Duration patience_for_all_passes() const { return patience * mean_passes(); }
    };

    struct Period {
        Time first = Time::max();
        Duration length{};

        void extend_to(Time now) {
            first = std::min(first, now);
            length = now - first;
        }
    };
    // The misses that finished transactions have not outweighed.
    struct Evidence {
        uint64_t excess = 0;  // The earlier passes of a miss count as if they had not finished.
        uint64_t misses = 0;
        Duration waited{};          // by all of them
        Duration time_of_misses{};  // See Overload.
        Time since = {}, latest = {};
        Period swamped = {};  // The misses at a swamped lock, since a transaction last finished.
        bool was_bypassed = false;  // A much later arrival has finished before one of them.
        bool got_lock = false;      // One of them has got a lock after a long queue.

        Duration mean_wait() const { return waited / static_cast<double>(misses); }
        bool has_lasted() const;
        bool refutes(const Overload& overload) const;
    };
    // The transactions that have finished since the last miss or overtaking.
    struct Streak {
        uint32_t length = 0;
        uint64_t first_number = UINT64_MAX;
    };

    bool is_spared(const Ticket& ticket) const;
    Ticket enqueue(Ticket ticket);
    bool is_within_limit(Time now, Duration time_left) const;
    bool has_outlasted_misses(Duration stay) const;
    void note_slowest(const Ticket& ticket, bool is_in_order, Time now);
    bool has_waited_long(const Ticket& ticket, Duration waited, Time now) const;
    void note_evidence(const Ticket& ticket, Duration waited, Time now);
    Duration work_at_most(Duration waited) const;
    bool is_slowest_recent(Time now, Duration wait = {}) const;
    bool has_finished_slowly(Time now) const;
    bool has_overrun_of_overload(Duration wait) const;
    bool is_moving(Time now) const;
    bool has_left_swamped_lock(const Ticket& ticket, Duration waited) const;
    void begin_overload(Time now);
    void end_expired_overload(Time now);
    void overtake_up_to(uint64_t number);

    uint64_t arrivals_ = 0, finished_ = 0;
    uint64_t overtaken_ = 0;   // No ticket up to this number is in the queue.
    std::set<uint64_t> left_;  // These later ones have left it.
    Streak streak_;
    double rate_ = 0;                     // Finished passes a second, during the latest one's stay.
    std::optional<Duration> usual_work_;  // A moving average of the inverse of that rate.

    Evidence evidence_;
    Overrun overrun_;
    Duration quickest_ = Duration::max() / 2;  // The shortest stay of a finished transaction.
    Ascent slowest_;                           // It ends with the longest recent stay.
    Time slowest_at_;
    uint32_t lock_queue_of_slowest_ = 0;
    Ascent newest_;  // It ends with the finished transaction that arrived last.
    Time newest_arrived_;
    std::optional<Overload> overload_;
};

// A transaction keeps this until it ends.
struct BacklogPlace {
    Backlog* backlog = nullptr;
    Backlog::Ticket ticket = {};
    std::optional<Backlog::Time> given_up = {};  // Its abort has arrived, or its deadline passed.
    bool is_miss = false;                        // A handler has returned after that.
};

}  // namespace cinnabar::node
