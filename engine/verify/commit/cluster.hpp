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
#include "verify/commit/scenario.hpp"
#include "verify/commit/truth.hpp"
#include "verify/commit/world.hpp"

namespace cinnabar::cluster {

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
    void bring_back();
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

  private:
    friend class Member;
    using Pair = std::pair<NodeId, NodeId>;
    static constexpr NodeId kRegister{1'000'000};
    struct Session {
        bool is_up = false;
        uint64_t number = 0;  // what was sent over an earlier one is lost
        // From the first node to the other, and back: until then all is lost.
        Time silent_until[2] = {};
        bool has_lost_data = false;  // A real session then breaks, sooner or later.
    };
    struct Task {
        Tid tid;
        const Job* job = nullptr;
        size_t next = 0;
        size_t open = 0;  // calls
        std::function<void()> done;
    };

    // What members ask and tell.
    const Services& services() const { return scenario_.services; }
    NodeId decision_register() const { return scenario_.registers ? kRegister : NodeId{}; }
    void may_crash(Member& member, const char* where);
    void send(Member& from, NodeId name, const commit::Message& message);
    void reply(Member& from, const commit::CallTag& call, const commit::ReplyTag& tag);
    void hear(Member& member, const Tid& tid, Ending how);
    void hear_alarm(Member& member, const std::string& what);
    void may_operate(Member& member);
    void operated(Member& member, const Tid& tid, Outcome outcome);
    void finish(Member& owner, const Tid& tid, const End& end);
    void take_over(Member& owner, const Tid& tid);
    Vote draw_vote(bool is_early);
    void fail(const Member& member, const Tid& tid, const std::string& what);
    void say(const Member& member, const Tid& tid, const std::string& what);

    bool may_lose_outcomes() const;
    void take(const std::string& path) { ++counts_.paths[path]; }
    Member& member(NodeId id) { return *members_[id.value - 1]; }
    // The place of whoever calls itself so; nothing: nobody does any more.
    NodeId place_of(NodeId name) const;
    Session& session(NodeId a, NodeId b) { return sessions_[std::minmax(a, b)]; }
    microseconds draw_delay();
    void carry(NodeId from, NodeId to, const std::function<void(Member&)>& deliver);
    bool is_lost(NodeId from, NodeId to);
    void meet_register(Member& member);
    void ask_register(Member& from, const commit::Message& message);
    void answer_from_register(Member& to, const commit::Message& message);
    void isolate(NodeId id);
    void connect(NodeId a, NodeId b);
    void cut(NodeId a, NodeId b);
    void begin(const Planned& planned);
    void plan_restore(const Restore& restore);
    void start(Member& member);
    void bury_the_dead();
    void end(Member& owner, const Planned& planned, const Tid& tid);
    static void work(Member& member, const Tid& tid, const Job& job);
    void go_on(Member& member, const std::shared_ptr<Task>& task);
    void call(Member& member, const std::shared_ptr<Task>& task, const Job& job);
    void answer(Member& callee, const node::Call& call, const Job& job);

    World& world_;
    const Scenario& scenario_;
    Faults faults_;
    double votes_abort_;
    Truth truth_;
    std::vector<std::unique_ptr<Member>> members_;
    std::set<NodeId> away_;
    // The alarms about heuristic mismatches, by the participant and the start of the text.
    std::set<std::pair<NodeId, std::string>> mismatches_, mismatches_reported_;
    std::map<Pair, Session> sessions_;
    commit::DecisionRegister register_;
    Time register_away_until_;
    uint64_t crash_points_ = 0;
    Counts counts_;
};

}  // namespace cinnabar::cluster
