// Runs transactions again when they lose a conflict, and commits them in a given order.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <set>
#include <string_view>

#include "cinnabar/node.hpp"

namespace cinnabar {

// It may run several times, so it should have no effect outside its transaction.
using TransactionBody = std::function<Result<void>(const Tid&)>;

// A participant adds one of these to the message of an error. As text, the advice reaches the owner
// also through a remote call or another language.
inline constexpr std::string_view kRetryCanHelp = "; a retry can help";
inline constexpr std::string_view kRetryCannotHelp = "; a retry cannot help";

// Returns whether the same work may succeed in a new transaction. The last advice in the message
// decides. Without any, it is true for `aborted`, `unavailable` and `timed_out`.
inline bool can_retry_help(const Error& error) {
    // npos + 1 is 0.
    const size_t can = error.message.rfind(kRetryCanHelp) + 1;
    const size_t cannot = error.message.rfind(kRetryCannotHelp) + 1;
    if (can != cannot) return can > cannot;
    return error.code == Errc::aborted || error.code == Errc::unavailable ||
           error.code == Errc::timed_out;
}

// Decides whether and when the work of one transaction is attempted again. Every form of
// run_transaction uses it, and so can a loop of the program's own. One thread at a time.
class RetrySchedule {
  public:
    // The patience counts from now.
    explicit RetrySchedule(std::chrono::milliseconds patience);

    // Returns a random pause before the next attempt. Its bound doubles with each call, from 0.2 to
    // 200 ms. Returns nothing unless the error is `aborted`, can_retry_help(), and patience is
    // left.
    std::optional<std::chrono::microseconds> pause_after(const Error& error, const Tid& failed);

  private:
    std::chrono::steady_clock::time_point start_;
    std::chrono::milliseconds patience_;
    std::chrono::microseconds pause_bound_;
};

// Runs `body` in a new transaction, attached to the calling thread, and commits. While either fails
// with `aborted` and can_retry_help(), it starts over after a random pause, until `patience` has
// passed. Every attempt has the age of the first (Node::retry). The commit is durable at return. An
// exception of `body` aborts the transaction and is passed on.
// Errors: those of the last attempt; as Transaction::confirm_reads, in place of the body's own.
// After `undecided`, the transaction may yet commit.
Result<void> run_transaction(Node& node, const TransactionBody& body,
                             std::chrono::milliseconds patience = std::chrono::seconds(60));

// It begins the work of one attempt, and calls `finish` with the result when that work has ended.
// Any thread may call `finish`, also within the body or after the node is gone, and only the first
// call counts. The attempt fails with `failed` if all copies of `finish` are destroyed without a
// call, or if the body throws anything but an Error.
using AsyncTransactionBody =
    std::function<void(const Tid&, std::function<void(Result<void>)> finish)>;

// run_transaction() without a thread (cinnabar/wait.hpp). The first attempt begins within the call,
// and later ones where completions run. The thread is attached only while `body` runs.
//
// A cancellation aborts the transaction, unless its commit has begun: `done` then receives the
// commit's result, or `cancelled` in place of a retry. `done` never runs before the attempt has
// called `finish`. So after a cancellation or the node's close, it may run within that call, which
// then passes on its exception. The node's destructor does not wait for `finish`.
// Errors for `done`: also as Transaction::commit_async; over_limit and unavailable, for a retry.
Result<PendingWait> run_transaction_async(
    Node& node, AsyncTransactionBody body, std::function<void(Result<void>)> done,
    std::chrono::milliseconds patience = std::chrono::seconds(60));

// Transactions run in parallel and commit in the order of their positions: 0, 1, 2 and so on. With
// participants that lock, the result is that of running them one after the other. Any thread may
// call it.
class CommitOrder {
  public:
    // As run_transaction(), but it commits only after the calls for all earlier positions have
    // returned, whatever their results. A failure or an exception also waits for its turn, so all
    // later calls wait for ever if a position is never run.
    // A transaction that has waited 100 ms for its turn may hold a lock that an earlier one needs.
    // It is then aborted, and run again in its turn.
    // Errors: also invalid_argument (the position has been used).
    Result<void> run(Node& node, uint64_t position, const TransactionBody& body,
                     std::chrono::milliseconds patience = std::chrono::seconds(60));

  private:
    class Turn;

    std::mutex mutex_;
    std::condition_variable advanced_;
    uint64_t next_ = 0;
    std::set<uint64_t> running_;
};

}  // namespace cinnabar
