// Orders the handlers that one transaction runs at once.
//
// Locks belong to the transaction, so they do not keep its handlers apart. A handler therefore also
// takes a *turn* on the keys that it locks, and keeps it until it returns. These are the rules of
// nested transactions (Moss, 1981): a handler does not wait for its ancestors, which are the
// handlers whose calls led to it, and its turns pass to its parent. A proxy keeps them for a parent
// at another node, until a message says that the parent has returned. The owner's calls have no
// parent, so they cause no message.
//
// Handlers that compete are owners in the waits-for graph of the locks (lock_queue.hpp), which
// finds a cycle at one node at once. One through other nodes is found by the probe of
// release 0.4.0. One through a mutex or a thread of the program is suspected when no handler has
// returned for some time, or found by blocked_workers.hpp. Each dooms the transaction, and the node
// remembers that for its retry.
//
// Any thread may call any method. LockQueue::lock() is taken before a shard's mutex. Both may be
// held during Host::send, to keep the messages in order. The node's mutex is not taken under a
// shard's.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/shards.hpp"
#include "base/spinning_mutex.hpp"
#include "base/tid_map.hpp"
#include "locks/blocked_workers.hpp"
#include "locks/turn_group.hpp"
#include "wait/waits.hpp"

namespace cinnabar {

class DeadlockDetector;

class HandlerTurns {
  public:
    class Handler;
    // The node in which the handlers run.
    class Host {
      public:
        virtual NodeId id() const = 0;
        virtual const detail::Waits& waits() const = 0;
        virtual DeadlockDetector& deadlocks() const = 0;
        virtual bool is_undecided(const Tid& tid) const = 0;
        virtual std::chrono::milliseconds time_left(const Tid& tid) const = 0;
        virtual void doom(const Tid& tid) const = 0;
        // It does not block. The message may be lost.
        virtual void send(NodeId to, const Tid& tid, const TurnMessage& message) const = 0;
        virtual ~Host() = default;
    };

    explicit HandlerTurns(const Host& host) : host_(host) {}

    // Returns the lineage of a call that this thread makes. A thread that runs no handler is the
    // owner's, or else works for one of the transaction's handlers.
    Lineage lineage_of_call(const Tid& tid, NodeId callee, bool is_owned_here);
    // The reply to a call says this, and the caller then calls add_keeper().
    bool keeps_turns(const Tid& tid);
    void add_keeper(const Tid& tid, const Lineage& lineage_of_call, NodeId callee);

    // Call these in the order of arrival. They do not block.
    void on_returned(NodeId from, const Tid& tid, const HandlerReturned& returned);
    void on_probe(NodeId from, const Tid& tid, DeadlockProbe probe);

  private:
    class Guard;
    class Request;
    struct Shard {
        SpinningMutex mutex;
        TidMap<TurnGroup> groups;
        std::atomic<bool> has_had_proxies = false;
        size_t calls_until_sweep = 0;
        // The empty lists of handlers that have ended, for the next ones.
        std::vector<std::pair<LockList, std::vector<const void*>>> spare_lists;
    };
    // The handlers that wait for each other before they begin. Siblings have one caller and depth.
    enum class Serial : uint8_t { none, siblings, all };

    void send(const Tid& tid, const TurnGroup::Sends& sends) const;
    void abort(const Tid& tid, std::string_view why);
    void sweep(Shard& shard, Guard& guard);
    Serial serial_of(const TurnHolder& handler);
    void note_deadlock(uint64_t began_us, Serial serial);
    void note_stall(uint64_t name);

    const Host& host_;
    Sharded<Shard> shards_;
    BlockedWorkers workers_;
    std::atomic<bool> has_history_ = false;
    std::mutex history_mutex_;
    // The transactions with a deadlock, by the time of their first attempt.
    std::unordered_map<uint64_t, Serial> deadlocked_;
    std::deque<uint64_t> deadlock_order_;  // The same keys, oldest deadlock first.
    std::deque<uint64_t> stalled_names_;   // Handlers that seem to wait under a mutex.
};

// A handler, from the start of its call until end() or the destructor.
class HandlerTurns::Handler {
  public:
    struct Call {
        Tid tid;
        uint64_t id = 0;  // It is unique within the transaction.
        NodeId caller = {};
        uint64_t began_us = 0;
        Lineage lineage = {};
        bool takes_turns = true;
        std::string_view name = {};
    };

    // While it exists, the calling thread works for this handler, or for none.
    class Scope {
      public:
        explicit Scope(Handler* handler) : before_(std::exchange(of_this_thread, handler)) {}
        Scope(const Scope&) = delete;
        ~Scope() { of_this_thread = before_; }

      private:
        Handler* const before_;
    };

    Handler(HandlerTurns& turns, Call call);
    Handler(const Handler&) = delete;
    ~Handler();
    // It passes its turns on. After this call the object may outlive its HandlerTurns.
    void end();

    // Makes the calling thread work for this handler, until it attaches another one or destroys
    // this one. No other thread may destroy it meanwhile. After a deadlock, it waits until the
    // other handlers have returned. Errors: as take_turn().
    Result<void> attach();
    // Returns the turn that attach() takes, in the table null.
    std::optional<Lock> first_turn() const;
    // Returns null unless the calling thread works for a handler of this transaction.
    static Handler* current(const Tid& tid) {
        Handler* const handler = of_this_thread;
        return handler != nullptr && handler->tid_ == tid && !handler->has_ended_ ? handler
                                                                                  : nullptr;
    }

    // Waits until no other handler has a conflicting turn on the keys of this table. The range is
    // not empty. Hold no Work, and no mutex that another handler needs.
    // Errors: aborted (the handlers cannot be ordered, or the transaction has ended).
    Result<void> take_turn(const void* table, const LockView& lock);
    // The same, but returns false where that would wait.
    bool try_take_turn(const void* table, const LockView& lock);
    // After that has failed, this waits without a thread. Keep the result until `next` is called.
    detail::SteppedWait::Withdraw await_turn(const void* table, const Lock& lock,
                                             const detail::SteppedWait::Next& next);
    // Passes its turns on, and takes no more.
    void give_up_turns();

    // Any thread may call these two, also after end().
    void note_write() { has_written_.store(true, std::memory_order_relaxed); }
    bool has_written() const { return has_written_.load(std::memory_order_relaxed); }

  private:
    friend class HandlerTurns;
    friend OwnerKeys keys_of_current_handler();

    void release_turns(Guard& guard);
    bool try_acquire(LockQueue::Waiter& waiter) const;
    // Returns null if the handler has its turn without a wait.
    std::shared_ptr<Request> enqueue(const void* table, Lock lock,
                                     const detail::SteppedWait::Next& next);

    static constinit thread_local Handler* of_this_thread;

    HandlerTurns& turns_;
    Shard& shard_;
    const Tid tid_;
    const NodeId caller_;
    const size_t depth_;
    Serial serial_ = Serial::none;
    std::atomic<bool> has_ended_ = false;
    std::atomic<bool> has_written_ = false;
    // The shard's mutex guards the rest.
    TurnGroup* group_ = nullptr;
    TurnHolder holder_;
};

}  // namespace cinnabar
