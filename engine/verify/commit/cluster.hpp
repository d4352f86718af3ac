// Simulated nodes, the network between them, and the transactions that run over them, with faults.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "commit/decision_register.hpp"
#include "verify/commit/member.hpp"
#include "verify/commit/network.hpp"
#include "verify/commit/scenario.hpp"
#include "verify/commit/truth.hpp"
#include "verify/commit/visibility.hpp"
#include "verify/commit/workload.hpp"
#include "verify/commit/world.hpp"

namespace cinnabar::cluster {

// These are the longest times in microseconds, in the usual case.
inline constexpr uint64_t kNotice = 20'000;  // Until an end notices that a session is gone.
inline constexpr uint64_t kAway = 20'000;    // Until a session or a node is there again.
inline constexpr uint64_t kPause = 50'000;   // A node stands still, or what it sends does.

struct Counts {
    uint64_t messages = 0, crashes = 0, cuts = 0;
    std::map<std::string, uint64_t> paths = {};  // that were taken, by name
};
// Those that a campaign has to take: else it has not seen what it is for.
std::vector<std::string> rare_paths();

class Cluster {
  public:
    // The disks are wiped.
    Cluster(World& world, std::span<const std::unique_ptr<Disk>> disks, const Scenario& scenario);

    // Until nothing happens any more, or the time is over.
    void run(Time until);
    // From now on all nodes come back, and find each other.
    void end_faults();
    // These are gone, until they are brought back.
    void take_away(std::span<const NodeId> nodes);
    void bring_back(std::span<const NodeId> except = {});
    // Whatever is left waits for somebody who is away.
    void check_who_waits();
    // All nodes have been up and connected for a second: none may still wait for an outcome.
    void check_outcomes_are_known();
    // Nothing moves any more: all have forgotten all, and hold what they should.
    void check();
    // Every heuristic mismatch must still be listed, and its coordinator must have heard of it. An
    // operator then forgets them.
    void forget_mismatches();
    // Each node writes a checkpoint and commits one more transaction: no log is full for ever.
    void go_on_everywhere();
    // Power fails everywhere, and all begin again.
    void restart_all();

    uint64_t crash_points() const { return crash_points_; }
    const Counts& counts() const { return counts_; }
    Truth& truth() { return truth_; }
    World& world() { return world_; }

    // For the network.
    std::span<const std::unique_ptr<Member>> members() const { return members_; }
    Member& member(NodeId id) { return *members_[id.value - 1]; }
    // Returns the place of the node with this id, or 0 if no node has it any more.
    NodeId place_of(NodeId name) const;
    const Faults& faults() const { return faults_; }
    const Scenario& scenario() const { return scenario_; }
    microseconds draw_delay();
    // Does the work of an owner or a handler, and makes its calls. `done` is called after the last.
    void do_job(Member& member, const Tid& tid, const Job& job, std::function<void()> done);
    void may_crash(Member& member, const char* where);
    void may_operate(Member& member);
    void fail(const Member& member, const Tid& tid, const std::string& what);
    void say(const Member& member, const Tid& tid, const std::string& what);
    void take(const std::string& path) { ++counts_.paths[path]; }
    void count_cut() { ++counts_.cuts; }

  private:
    friend class Member;
    static constexpr NodeId kRegister{1'000'000};
    struct Task {
        Tid tid;
        const Job* job = nullptr;
        size_t next = 0;
        size_t open = 0;  // calls
        std::function<void()> done;
    };

    // What members ask and tell.
    NodeId decision_register() const { return scenario_.registers ? kRegister : NodeId{}; }
    void send(Member& from, NodeId name, const commit::Message& message, uint64_t key);
    void hear(Member& member, const Tid& tid, Ending how);
    void hear_alarm(Member& member, const std::string& what);
    void check_visible(const Member& owner, const Tid& tid);
    void operated(Member& member, const Tid& tid, Outcome outcome);
    void finish(Member& member, const Tid& tid, const End& end);
    void take_over(Member& owner, const Tid& tid);
    Vote draw_vote(bool is_early);
    void may_fail_sync(Member& member);

    bool may_lose_outcomes() const;
    void meet_register(Member& member);
    void ask_register(Member& from, const commit::Message& message);
    void answer_from_register(Member& to, const commit::Message& message);
    void begin(const Planned& planned);
    void plan_restore(const Restore& restore);
    void start(Member& member);
    void bury_the_dead();
    void end(Member& owner, const Planned& planned, const Tid& tid);
    void work_on_ledger(Member& member, const Tid& tid, const Job& job, std::function<void()> done);
    void go_on(Member& member, const std::shared_ptr<Task>& task);
    void call(Member& member, const std::shared_ptr<Task>& task, const Job& job);

    World& world_;
    const Scenario& scenario_;
    Faults faults_;
    double votes_abort_;
    Truth truth_;
    Visibility visibility_;
    const std::unique_ptr<Network> network_;    // It outlives the members.
    const std::unique_ptr<Workload> workload_;  // So does this, which may be null.
    std::vector<std::unique_ptr<Member>> members_;
    std::set<NodeId> away_;
    // The alarms about heuristic mismatches, by the participant and the start of the text.
    std::set<std::pair<NodeId, std::string>> mismatches_, mismatches_reported_;
    // An operator has decided these after a volatile vote, so a restart forgets their mismatches.
    std::set<std::pair<NodeId, std::string>> volatile_decisions_;
    std::set<std::pair<NodeId, Tid>> votes_of_readers_;  // By the node that they were sent to.
    commit::DecisionRegister register_;
    Time register_away_until_;
    uint64_t crash_points_ = 0;
    Counts counts_;
};

}  // namespace cinnabar::cluster
