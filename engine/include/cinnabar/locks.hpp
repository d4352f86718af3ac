// Strict two-phase locking on keys and ranges of keys, for the authors of participants.
// LoggedState (logged_state.hpp) has a lock table built in.
//
// Deadlocks. All lock tables of a process share one waits-for graph. A request that closes a cycle
// in it aborts the youngest transaction of the cycle at once. Nodes find a cycle through several
// processes with probes, and abort its youngest too. If a holder is in doubt, or its waits cannot
// be followed, a younger transaction that spans nodes aborts soon after the table's `patience`
// (wait-die). It also does if it occupies a thread at a node where the holder has been idle for as
// long. Other cycles, as through PostgreSQL's locks, end at a deadline or
// NodeOptions::lock_timeout.
//
// Handlers. Those of one transaction's calls run at once. A handler that asks for a lock waits
// until the others that have asked for a conflicting one have returned (reference/RPC_RULES.md).
//
// Threads. Any thread may call any method. A lock on one key that meets no conflict takes no shared
// mutex. Conflicts take one that the tables of a process share. So does every request to a table
// while a transaction has asked for a range of keys in it. A request in a handler also takes one of
// its node's mutexes for turns.
// Durability. Locks are in memory. The participant logs them, and calls restore() in its recovery.
// If a transaction has only read, the participant votes Vote::only_locks, and logs nothing.
#pragma once

#include <chrono>
#include <concepts>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/node.hpp"

namespace cinnabar {

namespace services {
class LockManager;
}  // namespace services

enum class LockMode : uint8_t { shared, exclusive };

// The keys from `begin` up to, but without, `end`. Keys are compared as unsigned bytes. A lock on a
// range covers keys that do not exist yet.
struct KeyRange {
    std::string begin;
    std::optional<std::string> end;  // Empty: there is no upper bound.

    KeyRange(std::string first, std::optional<std::string> limit)
        : begin(std::move(first)), end(std::move(limit)) {}
    // A single key.
    template <std::convertible_to<std::string_view> Key>
    KeyRange(const Key& key)  // NOLINT(google-explicit-constructor)
        : begin(std::string_view(key)), end(begin + '\0') {}
    // All keys that start with `prefix`.
    static KeyRange with_prefix(std::string_view prefix);
    static KeyRange all() { return {{}, std::nullopt}; }

    friend bool operator==(const KeyRange&, const KeyRange&) = default;
};

struct Lock {
    KeyRange keys;
    LockMode mode = LockMode::exclusive;

    friend bool operator==(const Lock&, const Lock&) = default;
};

// It belongs to one participant. No call may be running when it is destroyed.
class LockTable {
  public:
    // Enlists the participant: pass a function that calls its Service::enter.
    using Enter = std::function<Result<Work>(const Tid&)>;
    static constexpr std::chrono::milliseconds kPatience{100};

    explicit LockTable(Enter enter, std::chrono::milliseconds patience = kPatience);
    ~LockTable();

    // Waits for the lock, and returns an enlistment in the transaction. Requests are granted in the
    // order of their arrival, but a transaction that others may be waiting for does not queue.
    // Hold no Work of the transaction: it would keep a deadline from ending the wait.
    // Errors: as Service::enter; invalid_argument (the range ends before it begins); aborted (the
    // transaction is the victim of a deadlock, its handlers cannot run in turn, or it ended while
    // it waited; the node's lock_timeout has passed). A victim is doomed, and keeps its locks until
    // its owner aborts it.
    Result<Work> acquire(const Tid& tid, const Lock& lock);
    // The same without a thread (cinnabar/wait.hpp), and without the enlistment. `done` may run
    // within the call. A cancelled request leaves the queue, and its transaction can go on.
    // Errors: also those of acquire() that need no wait.
    Result<PendingWait> acquire_async(const Tid& tid, const Lock& lock,
                                      std::function<void(Result<void>)> done);
    // Takes a lock again in Service::recover, for a transaction that is in doubt. It never waits.
    void restore(const Tid& tid, const Lock& lock);
    // Releases the transaction's locks and ends its waits. Call it in Service::end, after the
    // transaction's changes are visible.
    void release(const Tid& tid);
    // The transaction's locks in the order in which it got them, without the first `skip`. A
    // request that earlier locks covered is not listed.
    std::vector<Lock> held(const Tid& tid, size_t skip = 0) const;
    // The number of requests that are waiting.
    size_t waiting() const;

  private:
    std::unique_ptr<services::LockManager> manager_;
};

}  // namespace cinnabar
