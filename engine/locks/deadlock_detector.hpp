// Drives a node's EdgeChaser with the requests that wait in its lock tables, and with a clock.
//
// A cycle closes when a request begins to wait, or when a lock that is waited for gets a new
// holder. Both start a search from the holder. Probes may be lost, so the searches are repeated
// while the requests wait. All requests for one holder share a search.
//
// The searches also report what they cannot follow, and WaitDie then chooses the victims. A
// *review* applies its rules and the node's lock timeout to the requests.
//
// A request for a handler's turn waits for no other transaction. It is woken with each repeat, and
// makes its own checks (handler_turns.hpp).
//
// LockQueue::lock() guards all state, and is held during every call of the Host.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <unordered_map>

#include "locks/blocked_workers.hpp"
#include "locks/edge_chaser.hpp"
#include "locks/lock_queue.hpp"
#include "locks/wait_die.hpp"
#include "seam/executor.hpp"
#include "wait/histogram.hpp"

namespace cinnabar {

class DeadlockDetector final : public LockQueue::Observer, private EdgeChaser::Site {
  public:
    static constexpr std::chrono::milliseconds kRepeatInterval{100};

    struct EndedWait {
        Executor::Clock::time_point began;
        uint32_t writers = 0;  // So many exclusive requests then waited for the same keys.
        bool is_granted = false;
    };

    // None of these blocks.
    class Host {
      public:
        virtual CallNeighbours neighbours_of(const Tid& tid) = 0;
        // Sets CallNeighbours::has_conflicts, here and at the nodes that the transaction calls
        // later.
        virtual void note_conflict(const Tid& tid) = 0;
        // The transaction's wait for a lock has ended. It implies note_conflict().
        virtual void note_end_of_wait(const Tid& tid, const EndedWait& wait) = 0;
        // The threads in which the transaction's callers wait for this node.
        virtual OccupiedThreads threads_of(const Tid& tid) = 0;
        // The time since the first such question after the transaction's last call of the library.
        // It is 0 unless the transaction runs the program's code at this node.
        virtual std::chrono::milliseconds idle_time_of(const Tid& tid) = 0;
        // As EdgeChaser::Site::send.
        virtual bool send_probe(NodeId to, const LockProbe& probe) = 0;
        // Other nodes cannot guess the result. It may be 0 if they trust each other.
        virtual uint64_t draw_secret() = 0;
        virtual ~Host() = default;
    };

    // The executor runs no task after this object is destroyed. A node that cannot have peers needs
    // no searches.
    DeadlockDetector(NodeId self, Host& host, Executor& executor, bool searches = true,
                     std::optional<std::chrono::milliseconds> lock_timeout = {});

    // Any thread may call these, without the mutex.
    void receive(NodeId from, LockProbe probe);
    bool has_waiters() const { return has_waiters_; }
    // Aborts the youngest other transaction that waits for a lock in a thread of the node. Returns
    // false if there is none.
    bool free_thread_for(const Tid& holder);
    // The program's threads that wait for a lock. Hold LockQueue::lock().
    std::vector<BlockedWorker> workers_waiting_for_locks() const;
    void report(NodeCounters& counters) const;
    std::map<Tid, std::vector<TransactionStatus::LockWait>> waits() const;
    // Counts a transaction whose handlers could not be ordered. The caller holds the mutex.
    void on_deadlock_of_handlers() { ++victims_of_turns_; }

  private:
    using Time = Executor::Clock::time_point;
    struct Waiting {
        LockQueue::Waiter* waiter;
        uint64_t number;
        Time since;
        uint32_t writers;
        bool blocks_loop;
        bool is_in_nodes_thread, is_in_server_thread;
        pthread_t thread = ::pthread_self();
        OwnerKey handler = keys_of_current_handler()[0];
    };

    // As LockQueue::Observer.
    void on_wait(LockQueue::Waiter& waiter) override;
    void on_verdict(LockQueue::Waiter& waiter) override;
    void on_local_deadlock() override { ++victims_of_cycles_; }
    void on_new_holder(const TransactionAge& holder) override;

    // As EdgeChaser::Site.
    CallNeighbours neighbours_of(const Tid& tid) override { return host_.neighbours_of(tid); }
    std::vector<EdgeChaser::Request> requests_of(const Tid& tid) override;
    std::chrono::milliseconds idle_time_of(const Tid& tid) override;
    bool send(NodeId to, const LockProbe& probe) override { return host_.send_probe(to, probe); }
    void abort(const Tid& tid, uint64_t request, const std::string& why) override {
        if (try_abort(tid, request, why)) ++victims_of_cycles_;
    }
    void on_awaited(const Tid& tid) override;
    void search_again(const TransactionAge& holder) override;
    void on_lost(const SearchReport& report) override;
    void on_idle(const SearchReport& report, std::chrono::milliseconds idle_for) override;

    uint64_t draw_number() { return (host_.draw_secret() + ++numbers_) << 1 | 1; }
    bool try_abort(const Tid& tid, uint64_t request, const std::string& why);
    void run_searches();
    void schedule_repeat(const Waiting& waiting, Time now);
    void repeat();
    void schedule_review(Time when);
    void review();
    void apply_timeout(Time now);
    void apply_wait_die(Time now);
    std::optional<WaitDie::Request> suspect(const Waiting& waiting);

    const NodeId self_;
    Host& host_;
    Executor& executor_;
    const bool searches_;
    const std::optional<std::chrono::milliseconds> lock_timeout_;
    EdgeChaser chaser_;
    std::unordered_multimap<Tid, Waiting> waiting_;
    std::atomic<bool> has_waiters_ = false;
    std::map<Tid, TransactionAge> due_;  // A task will search from these holders.
    WaitDie wait_die_;
    Time last_repeat_, next_repeat_ = Time::max(), next_review_ = Time::max();
    uint64_t numbers_ = 0;
    uint64_t victims_of_cycles_ = 0, victims_of_wait_die_ = 0, victims_of_turns_ = 0;
    uint64_t victims_of_timeout_ = 0;
    DurationHistogram wait_times_;
};

// The node defines it.
DeadlockDetector& detector_of(const Work& work);

}  // namespace cinnabar
