// Admission control: decides whether a client may bring a new transaction to this node.
//
// Owns the number of open transactions of each client, a Backlog for each method, the draining flag
// and the refusal counts. A mutex of its own protects them, and is taken after the node's.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "base/recycling.hpp"
#include "base/spinning_mutex.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/status.hpp"
#include "node/operator/reporter.hpp"
#include "node/remote/backlog.hpp"
#include "node/remote/earlier_passes.hpp"
#include "node/transport_types.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

// The names of Refused, which are labels of a metric.
inline constexpr std::string_view kRefusedNames[] = {"identity", "stranger", "malformed",
                                                     "limit",    "draining", "overload"};

class Admission {
  public:
    struct Rejection {
        Refused why;
        Errc code;
        std::string message;
    };

    // `transactions_max` is the limit for each client; 0 means that there is none.
    Admission(NodeId self, uint64_t transactions_max, const Executor& executor,
              const Reporter& reporter)
        : self_(self),
          transactions_max_(transactions_max),
          executor_(executor),
          reporter_(reporter) {}

    // The first call of a transaction. One without a method is not subject to overload.
    struct FirstCall {
        Tid tid;
        std::string_view method;
        Backlog::Time now;
        std::chrono::milliseconds time_left;
        uint32_t number = 1;  // It is higher if the earlier calls have left nothing here.
        std::chrono::milliseconds timeout{0};  // See Call.
    };
    // Counts another open transaction of the client, or returns why it may not have one.
    std::optional<Rejection> try_open(NodeId client, const FirstCall& call, BacklogPlace& place);
    void on_closed(NodeId client, const Tid& tid, const BacklogPlace& place);
    // The transaction has not begun after all.
    void on_refused(NodeId client, const BacklogPlace& place);
    void report(NodeCounters& counters) const;

    // --- These call the program, so the caller must not hold the node's mutex. ---

    // Rejects all new transactions from now on.
    void start_draining();
    // Counts a refusal, logs it as a notice, and returns it as an error.
    tl::unexpected<Error> refuse(Refused why, Errc code, const std::string& message);

  private:
    struct Refusals {
        uint64_t total = 0;
        uint32_t in_window = 0;
        Executor::Clock::time_point window_end;
    };

    bool try_enter_backlog(const FirstCall& call, BacklogPlace& place);
    Backlog* backlog_of(std::string_view method);
    void count_closed(NodeId client);

    const NodeId self_;
    const uint64_t transactions_max_;
    const Executor& executor_;
    const Reporter& reporter_;

    mutable SpinningMutex mutex_;
    std::map<NodeId, uint64_t, std::less<>, Recycling<std::pair<const NodeId, uint64_t>>>
        open_;  // A client without open transactions has no entry.
    std::map<std::string, Backlog, std::less<>> backlogs_;  // None is ever removed.
    EarlierPasses earlier_passes_;
    bool is_draining_ = false;
    std::array<Refusals, std::size(kRefusedNames)> refusals_;
};

}  // namespace cinnabar::node
