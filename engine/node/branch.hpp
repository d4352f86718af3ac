// A branch is what a node knows of one transaction in addition to the protocol's state. The
// TransactionTable owns all branches, and the mutex of its shard protects each.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "cinnabar/node.hpp"
#include "commit/protocol.hpp"
#include "node/node_log.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

using Time = Executor::Clock::time_point;

// The timers of one transaction. They are stored in its branch, so that arming one does not
// allocate. Only the TimerQueue changes them.
class Timers {
  public:
    bool has_deadline() const { return deadline_ != Time::max(); }

  private:
    friend class TimerQueue;

    Time deadline_ = Time::max();
    Time retry_ = Time::max();
    uint32_t retries_ = 0;
};

// What one participant has done in one transaction.
struct Participation {
    ServiceId service;
    uint32_t enlistments = 0;       // The number of Work objects that are alive.
    Lsn enlisted_at = {};           // Those enlistments write no record below this LSN.
    std::vector<Lsn> records = {};  // The origins of the records of finished enlistments.
    uint64_t relocation_bytes = 0;  // An estimate of the space that copies of them need.
    uint32_t queued_request = 0;    // A prepare request that is not delivered yet; 0 if none.
    bool is_notified = false;       // The notification of the outcome has begun.

    // An enlistment reports its records only when it ends. Until then, it holds the log from
    // the current end on.
    void begin_enlistment(const NodeLog& log) {
        if (enlistments++ == 0) enlisted_at = log.appended();
    }
    void end_enlistment(std::vector<Lsn>&& written, uint64_t bytes) {
        --enlistments;
        relocation_bytes += bytes;
        if (records.empty())
            records = std::move(written);
        else
            records.insert(records.end(), written.begin(), written.end());
    }
};

struct Branch {
    explicit Branch(const Tid& id) : tid(id) {}

    const Tid tid;  // The owner reads it without a lock.
    Timers timers = {};
    std::vector<Participation> participations = {};
    Cost cost = {};
    std::optional<Time> since = {};  // Empty if the transaction was recovered from the log.
    NodeId client = {};              // The node whose call brought the transaction here.
    uint64_t key = 0;                // See Transport::draw_key.
    // When it began at another node, in microseconds of that node's calendar clock. 0: unknown.
    uint64_t began_us = 0;
    bool is_standing = false;  // It holds the client's resources until the session ends.
    // It holds resources of an earlier incarnation, which the protocol does not know of.
    bool has_inherited_resources = false;
    std::string operator_reason = {};

    // A branch is erased when the protocol has forgotten it and no owner refers to it.
    bool is_forgotten = false;
    bool has_owner = false;
    bool is_adopted = false;  // It was handed over to this process, which may not know that yet.
    std::optional<End> end = {};                  // The outcome, once it is durable.
    std::function<void(const End&)> on_end = {};  // Set while the owner waits for the outcome.
    // Meanwhile, this may point to where the owner receives Question::explain_abort.
    std::unique_ptr<Error>* abort_reason = nullptr;

    // Adds the participation if it does not exist yet.
    Participation& participation_of(ServiceId service) {
        const auto found = std::ranges::find(participations, service, &Participation::service);
        if (found != participations.end()) return *found;
        participations.reserve(commit::kUsualParticipants);
        return participations.emplace_back(Participation{.service = service});
    }

    // Adds a message that was sent or received to the cost.
    void count(const commit::Message& message) {
        const bool is_voting = std::holds_alternative<commit::Prepare>(message) ||
                               std::holds_alternative<commit::Voted>(message) ||
                               std::holds_alternative<commit::Commit>(message);
        ++(is_voting ? cost.votes : cost.outcome).messages;
    }
};

}  // namespace cinnabar::node
