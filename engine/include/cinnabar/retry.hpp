// Runs transactions again when they lose a conflict, and commits them in a given order.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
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

// Runs `body` in a new transaction, attached to the calling thread, and commits. While either fails
// with `aborted` and can_retry_help(), it starts over after a random pause, until `patience` has
// passed. Every attempt has the age of the first (Node::retry). The commit is durable at return. An
// exception of `body` aborts the transaction and is passed on.
// Errors: those of the last attempt. After `undecided`, the transaction may yet commit.
Result<void> run_transaction(Node& node, const TransactionBody& body,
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
