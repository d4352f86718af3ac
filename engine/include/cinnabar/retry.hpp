// Runs transactions again when they lose a conflict, and commits them in a given order.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <set>

#include "cinnabar/node.hpp"

namespace cinnabar {

// It may run several times, so it should have no effect outside its transaction.
using TransactionBody = std::function<Result<void>(const Tid&)>;

// Runs `body` in a new transaction, attached to the calling thread, and commits. While either fails
// with `aborted`, it starts over after a random pause, until `patience` has passed. The commit is
// durable at return. An exception of `body` aborts the transaction and is passed on.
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
