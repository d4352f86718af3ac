// Chooses the victims where a deadlock may exist that the waits-for graph cannot show. The rule is
// wait-die (Rosenkrantz, Stearns and Lewis, 1978): a transaction waits only for younger ones.
//
// It applies to a distributed transaction that has waited for its table's patience, in three cases:
//   1. Searches keep losing the trail of a transaction that it waits for, directly or not. A single
//      report is not enough, because that transaction may just have ended.
//   2. Such a transaction has been *idle* for as long, and the waiter occupies a thread at the same
//      node. An idle transaction runs the program's code and makes no call of the library, so it
//      may be waiting for that thread, or for a mutex that the thread holds.
//   3. It blocks the program's event loop, which any holder may need.
//
// This class keeps the reports of the latest searches. It has no thread and reads no clock.
#pragma once

#include <chrono>
#include <map>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "locks/lock_probe.hpp"

namespace cinnabar {

class WaitDie {
  public:
    using Time = std::chrono::steady_clock::time_point;
    // A holder must be idle for so many times the patience if the occupied thread is replaceable.
    static constexpr int kPatiencesForReplaceableThread = 10;

    // A request of a distributed transaction that has waited for its patience.
    struct Request {
        TransactionAge age;
        uint64_t number = 0;
        std::chrono::milliseconds patience{};
        std::chrono::microseconds repeat_interval{};
        bool blocks_loop = false;
        OccupiedThreads threads = {};
        std::vector<TransactionAge> holders = {};
    };
    struct Victim {
        Tid tid;
        uint64_t request = 0;
        std::string why;
    };

    void on_lost(const SearchReport& report, Time now);
    void on_idle(const SearchReport& report, std::chrono::milliseconds idle_for, Time now);
    void forget_before(Time time);

    bool has_reports() const { return !lost_.empty() || !idle_.empty(); }
    // If this is false, the request is no victim, whatever its holders are.
    bool may_concern(const Request& request) const;
    std::vector<Victim> victims_among(std::span<const Request> requests) const;

  private:
    struct Entry {
        SearchReport report;
        Time first, last;
        std::chrono::milliseconds idle_for{};
    };
    // By the holder, and then by the transaction that was found.
    using Entries = std::map<std::pair<Tid, Tid>, Entry>;

    template <class Test>
    static const SearchReport* find(const Entries& entries, const Request& request,
                                    const Test& test);
    static bool may_need_thread(const Entry& idle, const Request& request);

    Entries lost_, idle_;
};

}  // namespace cinnabar
