// One node of the scale simulation: the real state machine, a timed log, and a participant that
// votes `recoverable`. Nothing fails here, so a refusal or an alarm is a bug, and no timer is set.
#pragma once

#include <cstdint>
#include <optional>
#include <utility>

#include "commit/machine.hpp"
#include "verify/commit/scale_devices.hpp"

namespace cinnabar::cluster {

class ScaleNode final : private commit::Effects {
  public:
    // What leaves a node. Each is called in an event of its own, once its record is durable.
    class Outside {
      public:
        virtual ~Outside() = default;
        virtual void send(const NodeLife& from, NodeId to, const commit::Message& message) = 0;
        virtual void reply(const commit::CallTag& call, const commit::ReplyTag& reply) = 0;
        virtual void committed(const Tid& tid) = 0;
    };

    ScaleNode(World& world, Outside& outside, const commit::Options& options, TimedLog log)
        : world_(world),
          outside_(outside),
          life_(options.self),
          machine_(options),
          log_(std::move(log)) {}

    void step(const commit::Event& event) { machine_.step(event, *this); }
    Tid begin();
    commit::CallTag make_call(const Tid& tid, const NodeLife& callee);
    // Admits the call, logs the participant's record, and replies.
    void handle(const commit::CallTag& call, EarlyVote early);

    bool is_idle() const { return machine_.transactions().empty(); }
    uint64_t forces() const { return forces_; }
    const TimedLog& log() const { return log_; }

  private:
    void after_force(Lsn lsn, Task then);
    void flush_later(Lsn lsn);

    void begun(const Tid& tid) override { begun_ = tid; }
    void tagged(const commit::CallTag& tag) override { tagged_ = tag; }
    void admitted(const commit::CallTag&) override {}
    void refused(const Tid& tid, commit::Refusal why) override;
    void handed_over(const Tid&) override {}
    void visible(const Tid&) override {}
    std::optional<Lsn> append(const commit::Record&) override { return log_.append(); }
    void force(Lsn lsn) override;
    void send(NodeId to, commit::Message message, Lsn after) override;
    void reply(const commit::CallTag& call, commit::ReplyTag reply, Lsn after) override;
    void ask_vote(const Tid& tid, ServiceId service, uint32_t question, bool early) override;
    void end(const Tid& tid, ServiceId service, Ending how, Lsn after) override;
    void finished(const Tid& tid, Outcome outcome, Cause cause, Lsn after) override;
    void watch_deadline(const Tid&) override {}
    void retry_later(const Tid&) override {}
    void forgotten(const Tid&) override {}
    void alarm(const Tid& tid, const char* what) override;

    World& world_;
    Outside& outside_;
    const NodeLife life_;
    commit::Machine machine_;
    TimedLog log_;
    Tid begun_;
    commit::CallTag tagged_;
    uint64_t forces_ = 0;
    std::optional<Lsn> flush_;  // What the scheduled flush for acknowledgements will force.
};

}  // namespace cinnabar::cluster
