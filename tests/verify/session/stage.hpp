// Simulated nodes without faults, for cases that follow a script. The last node has no log.
#pragma once

#include <gtest/gtest.h>

#include <deque>
#include <optional>

#include "verify/session/session_network.hpp"

namespace cinnabar::cluster {

class Stage : public testing::Test {
  protected:
    using Reach = SessionNetwork::Reach;
    static constexpr uint64_t kClient = 5;

    Stage() {
        static const std::filesystem::path folder = testing::TempDir();
        world_.tell_story();
        for (uint64_t id = 1; id < kClient; ++id) {
            const std::string name =
                "stage." + std::to_string(::getpid()) + "." + std::to_string(id);
            disks_.push_back(std::make_unique<Disk>(files_.emplace_back(folder / name)));
        }
    }
    void TearDown() override {
        if (cluster_ && cluster_->truth().wrong()) ADD_FAILURE() << cluster_->truth().wrong().what;
        if (HasFailure())
            for (const Line& line : world_.story()) std::cout << text_of(line) << "\n";
        cluster_.reset();
        disks_.clear();
        for (const auto& file : files_) std::filesystem::remove(file);
    }

    // Each node is configured with the addresses that `peers` pairs it with. It can reach the
    // others as `otherwise` says.
    void open(const std::vector<std::pair<uint64_t, uint64_t>>& peers,
              Reach otherwise = Reach::open, SimulatedNode::Options options = {}) {
        options.mishaps = 0;
        scenario_.make_network = [&](Cluster& cluster) {
            auto made = std::make_unique<SessionNetwork>(cluster, scenario_, Topology::full);
            network_ = made.get();
            made->options = options;
            for (uint64_t from = 1; from <= kClient; ++from)
                for (uint64_t to = 1; to <= kClient; ++to)
                    if (from != to) made->set_reach({from}, {to}, otherwise);
            for (const auto& [from, to] : peers) made->set_reach({from}, {to}, Reach::configured);
            return made;
        };
        cluster_.emplace(world_, disks_, scenario_);
        settle();
    }
    // By default that is long enough to notice a dead node.
    void settle(microseconds time = std::chrono::seconds(12)) {
        const Time end = world_.now() + time;
        world_.at(end, [] {});
        cluster_->run(end);
    }
    void stop(std::vector<NodeId> nodes) {
        nodes.insert(nodes.end(), away_.begin(), away_.end());
        cluster_->take_away(away_ = nodes);
    }
    void start(uint64_t id) {
        std::erase(away_, NodeId{id});
        cluster_->bring_back(away_);
        settle();
    }

    Cluster& cluster() { return cluster_.value(); }
    SessionNetwork& network() const { return *network_; }
    Member& member(uint64_t id) { return cluster().member({id}); }
    Disk& disk(uint64_t id) { return *disks_.at(id - 1); }
    ipc::Peers& peers(uint64_t id) { return network_->node_of(member(id)).peers(); }
    NodeCounters counters(uint64_t id) { return member(id).manager().operations().counters(); }
    std::vector<TransactionStatus> transactions(uint64_t id) {
        return member(id).manager().operations().transactions();
    }
    size_t commits_at(uint64_t id) { return member(id).ledger().kept().size(); }
    bool has_said(uint64_t id, std::string_view text) const {
        return std::ranges::any_of(world_.story(), [&](const Line& line) {
            return line.node == NodeId{id} && line.what.find(text) != std::string::npos;
        });
    }

    // Begins a transaction at the job's node, and returns when its calls have.
    Tid work(Job job) {
        const Job& kept = jobs_.emplace_back(std::move(job));
        Member& owner = cluster().member(kept.node);
        const Tid tid = owner.begin(kLongDeadline);
        work_more(tid, kept);
        return tid;
    }
    void work_more(const Tid& tid, Job job) {
        const Job& kept = jobs_.emplace_back(std::move(job));
        cluster().do_job(cluster().member(kept.node), tid, kept, [] {});
        settle(kCallTimeout);
    }
    Outcome commit(const Tid& tid) {
        cluster().member(cluster().place_of(tid.birth.node)).end(tid, true);
        settle();
        return cluster().truth().outcome(tid);
    }

  private:
    World world_{1};
    Scenario scenario_{.nodes = kClient - 1, .clients = 1};
    std::vector<std::filesystem::path> files_;
    std::vector<std::unique_ptr<Disk>> disks_;
    std::deque<Job> jobs_;
    std::vector<NodeId> away_;
    SessionNetwork* network_ = nullptr;
    std::optional<Cluster> cluster_;
};

// Node 1 calls node 2, which calls 3, which calls 4.
inline Job down_the_chain() {
    return {{1}, 1, {{{2}, 1, {{{3}, 1, {{{4}}}}}}}};
}

}  // namespace cinnabar::cluster
