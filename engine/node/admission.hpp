// Admission control: decides whether a client may bring a new transaction to this node.
//
// Owns the number of open transactions of each client, the draining flag and the refusal counts.
// The node's mutex protects all of it.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "cinnabar/status.hpp"
#include "node/reporter.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

// Why a session, a call or a message was refused. The names are labels of a metric.
enum class Refused : uint8_t { identity, stranger, malformed, limit, draining };
inline constexpr std::string_view kRefusedNames[] = {"identity", "stranger", "malformed", "limit",
                                                     "draining"};

class Admission {
  public:
    struct Rejection {
        Refused why;
        Errc code;
        std::string message;
    };

    // `transactions_max` is the limit for each client; 0 means that there is none.
    Admission(NodeId self, uint64_t transactions_max, std::mutex& mutex, const Executor& executor,
              const Reporter& reporter)
        : self_(self),
          transactions_max_(transactions_max),
          mutex_(mutex),
          executor_(executor),
          reporter_(reporter) {}

    // --- The caller holds the node's mutex. ---

    // Returns nothing if the client may open another transaction.
    std::optional<Rejection> check(NodeId client) const;
    void on_opened(NodeId client) { ++open_[client]; }
    void on_closed(NodeId client);
    void report(NodeCounters& counters) const;

    // --- These take the node's mutex, and call the program after they have released it. ---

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

    const NodeId self_;
    const uint64_t transactions_max_;
    std::mutex& mutex_;
    const Executor& executor_;
    const Reporter& reporter_;

    std::map<NodeId, uint64_t> open_;  // A client without open transactions has no entry.
    bool is_draining_ = false;
    std::array<Refusals, std::size(kRefusedNames)> refusals_;
};

}  // namespace cinnabar::node
