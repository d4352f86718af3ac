#include "verify/commit/scale.hpp"

#include <algorithm>
#include <deque>
#include <numeric>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "verify/commit/scale_node.hpp"

namespace cinnabar::cluster {

namespace {

// Connects the nodes, and runs their clients.
class ScaleRun final : private ScaleNode::Outside {
  public:
    explicit ScaleRun(const ScaleOptions& options)
        : options_(options),
          register_id_{options.nodes + uint64_t{1}},
          warm_up_(kWarmUpOfClient * options.all_clients()),
          measured_(
              std::max<uint64_t>(options.transactions, kMeasuredOfClient * options.all_clients())),
          world_(options.seed),
          cores_(options.is_one_machine ? 1 : options.nodes, TimedCores(world_, options.cores)),
          register_(world_, options, options.is_one_machine ? &cores_.front() : nullptr,
                    [this](NodeId to, const commit::Message& answer) {
                        ++messages_;
                        node(to).step(commit::Received{{register_id_, 1}, answer});
                    }) {
        for (uint64_t id = 1; id <= options.nodes; ++id) {
            const commit::Options node{
                .self = {{id}, 1},
                .decision_register = options.has_register ? register_id_ : NodeId{}};
            nodes_.emplace_back(world_, static_cast<Outside&>(*this), node,
                                TimedLog(world_, cores_of({id}), options));
            register_.meet(node.self);
        }
    }

    ScaleResult run() {
        for (uint64_t client = 0; client < options_.all_clients(); ++client)
            begin({client / options_.clients + 1});
        while (world_.next(Time::max())) continue;
        CNB_CHECK(open_.empty() && register_.is_empty(), {"open", open_.size()});
        uint64_t forces = 0, requests = 0, syncs = 0;
        for (const ScaleNode& node : nodes_) {
            CNB_CHECK(node.is_idle());
            forces += node.forces();
            requests += node.log().requests();
            syncs += node.log().syncs();
        }
        const auto per_commit = [&](uint64_t count) {
            return static_cast<double>(count) / static_cast<double>(committed_);
        };
        // Little's law gives the rate without the error of a window that cuts a batch of commits.
        const double mean_us =
            std::accumulate(transaction_us_.begin(), transaction_us_.end(), 0.0) /
            static_cast<double>(measured_);
        return {.transactions = measured_,
                .commits_per_s = static_cast<double>(options_.all_clients()) * 1e6 / mean_us,
                .transaction_p50_us = percentile(transaction_us_, 50),
                .commit_p50_us = percentile(commit_us_, 50),
                .commit_p99_us = percentile(commit_us_, 99),
                .cpu_us = cpu_us_ / static_cast<double>(committed_) +
                          per_commit(requests) * options_.force_cpu_us,
                .messages = per_commit(messages_),
                .forces = per_commit(forces),
                .syncs = per_commit(syncs)};
    }

  private:
    static constexpr uint64_t kWarmUpOfClient = 4, kMeasuredOfClient = 8;

    struct Open {
        Time begun;
        Time commit_requested = {};
        std::vector<NodeId> called = {};
    };

    static double percentile(std::vector<double>& values, size_t percent) {
        std::ranges::sort(values);
        return values[values.size() * percent / 100];
    }
    double us_since(Time time) const {
        return std::chrono::duration<double, std::micro>(world_.now() - time).count();
    }
    ScaleNode& node(NodeId id) { return nodes_[id.value - 1]; }
    TimedCores& cores_of(NodeId id) { return cores_[options_.is_one_machine ? 0 : id.value - 1]; }

    // Charges half of the processor time to each end, with half a round trip between them.
    void transmit(NodeId from, NodeId to, double processor_us, Task arrive) {
        cpu_us_ += processor_us;
        Task receive = [this, to, processor_us, arrive = std::move(arrive)]() mutable {
            cores_of(to).run(processor_us / 2, std::move(arrive));
        };
        cores_of(from).run(processor_us / 2, [this, receive = std::move(receive)]() mutable {
            world_.at(later(world_.now(), options_.round_trip_us / 2), std::move(receive));
        });
    }

    void begin(NodeId coordinator) {
        const Tid tid = node(coordinator).begin();
        open_.emplace(tid, Open{world_.now()});
        call_or_commit(tid);
    }

    void call_or_commit(const Tid& tid) {
        const NodeId owner = tid.birth.node;
        Open& open = open_.at(tid);
        if (open.called.size() == options_.participants) {
            open.commit_requested = world_.now();
            return node(owner).step(commit::RequestCommit{tid});
        }
        NodeId callee = owner;
        while (callee == owner || std::ranges::find(open.called, callee) != open.called.end())
            callee = {world_.below(options_.nodes) + 1};
        open.called.push_back(callee);
        const commit::CallTag call = node(owner).make_call(tid, {callee, 1});
        transmit(owner, callee, options_.call_us / 2, [this, call] {
            node(call.callee.node)
                .handle(call, options_.votes_on_reply ? EarlyVote::always : EarlyVote::off);
        });
    }

    void reply(const commit::CallTag& call, const commit::ReplyTag& reply) override {
        transmit(call.callee.node, call.caller.node, options_.call_us / 2, [this, call, reply] {
            node(call.caller.node)
                .step(commit::CallReturned{call.tid, call.callee, call.number, reply});
            call_or_commit(call.tid);
        });
    }

    void send(const NodeLife& from, NodeId to, const commit::Message& message) override {
        ++messages_;
        if (to == register_id_) return send_to_register(from, message);
        transmit(from.node, to, options_.message_us, [this, from, to, message] {
            node(to).step(commit::Received{from, message});
        });
    }

    // A decision wakes threads, here and in etcd. That is taken to cost as much as a message.
    void send_to_register(const NodeLife& from, const commit::Message& message) {
        if (!std::holds_alternative<commit::Decide>(message)) return register_.send(from, message);
        cpu_us_ += options_.message_us;
        cores_of(from.node).run(options_.message_us,
                                [this, from, message] { register_.send(from, message); });
    }

    // The clients stop after the last measured commit, so every measured one ran under full load.
    void committed(const Tid& tid) override {
        const Open open = std::move(open_.extract(tid).mapped());
        if (++committed_ > warm_up_ + measured_) return;
        if (committed_ > warm_up_) {
            transaction_us_.push_back(us_since(open.begun));
            commit_us_.push_back(us_since(open.commit_requested));
        }
        begin(tid.birth.node);
    }

    const ScaleOptions& options_;
    const NodeId register_id_;
    const uint64_t warm_up_, measured_;
    World world_;
    std::vector<TimedCores> cores_;
    TimedRegister register_;
    std::deque<ScaleNode> nodes_;
    std::unordered_map<Tid, Open> open_;
    uint64_t committed_ = 0, messages_ = 0;
    double cpu_us_ = 0;
    std::vector<double> transaction_us_, commit_us_;
};

}  // namespace

ScaleResult simulate_scale(const ScaleOptions& options) {
    CNB_CHECK(options.participants > 0 && options.participants < options.nodes);
    CNB_CHECK(options.coordinators <= options.nodes);
    CNB_CHECK(options.clients > 0 && options.cores > 0 && options.call_us > 0);
    return ScaleRun(options).run();
}

}  // namespace cinnabar::cluster
