// Several nodes' machines with logs, services and a network, where everything that can happen next
// is an action that the test chooses: a message arrives, a log becomes durable, a node crashes. A
// value: a test copies it to try all actions in turn.
//
// Services: each call to one leaves an item there. An item is volatile, until the service votes
// recoverable and writes its items down. When a transaction has committed, all items that it ever
// made must be there; when it has aborted, none.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "commit/decision_register.hpp"
#include "commit/machine.hpp"

namespace cinnabar::commit {

// A call to a service, and the calls that its handler makes in turn. The first one is the owner's
// own work, without a call.
struct Work {
    uint64_t node = 0;
    Vote vote = Vote::recoverable;
    EarlyVote early = EarlyVote::off;
    ServiceClass role = ServiceClass::two_phase;
    std::vector<Work> calls = {};
};

struct Plan {
    std::vector<uint64_t> without_log;  // node numbers
    Work work;                          // of the one transaction
    bool aborts = false;                // its owner aborts it at the end
    bool slow_votes = false;            // services answer later: an action of its own
    bool registers = false;             // nodes have it decided in a register
    std::vector<Work> heirs = {};       // whom it is handed over to, one after the other
    bool parallel = false;              // the calls of one Work leave at once
    bool late = false;                  // messages outlive their link, and reach the next life
    std::vector<Work> joins = {};       // whose calls services may make while they vote
    uint32_t tells_max = 1;             // of Options
    NodeId declines = {};               // has a log, and coordinates nothing
};

// What may still go wrong.
struct Faults {
    int crashes = 0;
    int cuts = 0;       // of a link: both ends lose each other, and what was under way
    int deadlines = 0;  // that pass before anything forces them to
    int repeats = 0;    // of a message
    int losses = 0;     // of a message, while the link stands
    int restores = 0;   // of a node's log, from any earlier state of it
    int joins = 0;
    int dooms = 0;  // by a service that works
    int meets = 0;  // a node and the register anew, while both live
    bool operator==(const Faults&) const = default;
};

class Cluster {
  public:
    Cluster(const Plan& plan, Faults faults);

    // What can happen next, in words that act() understands.
    std::vector<std::string> actions() const;
    void act(const std::string& action);
    // Lets everything arrive and become durable that can, until nothing moves by itself.
    void run();
    // The number, for an action, of the first packet that can arrive and that says `words`.
    std::optional<size_t> find(const std::string& words) const;
    // No more faults: nodes come back, everything arrives, time passes. False: something is left.
    bool settle_down();

    // The first thing that must never be; empty: nothing.
    const std::string& wrong() const { return wrong_; }
    std::string state() const;
    // How it ended for the owner's process; nothing: it never heard.
    std::optional<Outcome> result() const { return result_; }
    // What happened, a line each.
    const std::vector<std::string>& story() const { return story_; }
    uint64_t messages() const { return messages_; }
    std::map<uint64_t, uint64_t> forces() const;
    // Was somebody who had work for it told `lost`, though it has committed?
    bool has_lost_work() const { return truth_ == Outcome::committed && lost_; }
    // Did its owner commit while a call was open?
    bool was_hasty() const { return hasty_; }
    void tell_story(bool on) { telling_ = on; }

  private:
    friend class Outputs;

    struct Call {
        CallTag tag;
        const Work* work = nullptr;
    };
    struct Failed {};  // a call that came to nothing
    struct Answered {
        CallTag call;
        std::variant<ReplyTag, Failed> reply;
    };
    struct Lost {};
    struct Found {};
    struct Packet {
        NodeLife from;
        uint64_t to = 0;
        std::variant<Message, Call, Answered, Lost, Found> content;
    };
    struct Told {
        Tid tid;
        ServiceId service;
        Ending how = Ending::committed;
    };
    struct Held {  // until the log is durable so far
        uint64_t after = 0;
        std::variant<Packet, Told, Outcome> what;
    };
    // What a service wrote down before it voted.
    struct Items {
        Tid tid;
        std::set<int> items;
    };
    struct Question {
        Tid tid;
        ServiceId service;
        uint32_t number = 0;
        bool early = false;
    };
    struct Task {  // a handler, or the owner's process
        std::optional<CallTag> call;
        const Work* work = nullptr;
        size_t next = 0;
        std::vector<CallTag> waits_for = {};
        bool joins = false;  // of a service that votes
    };
    struct Node {
        NodeLife life;
        bool up = true;
        std::optional<Machine> machine;
        std::vector<std::variant<Record, Items>> log;
        size_t durable = 0;
        size_t forced = 0;
        uint64_t forces = 0;
        uint32_t restored = 0;  // its last life before it was; 0: never
        std::vector<Held> held;
        bool log_full = false;
        std::optional<Question> question;  // that its service has not answered
        std::vector<Task> tasks;
        std::map<Tid, std::set<int>> items;  // of transactions under way
        std::set<Tid> deadlines;
        std::set<Tid> retries;
    };

    void step(Node& node, const Event& event);
    void start(Node& node);
    void meet_register(const Node& node);
    void ask_register(const Packet& packet);
    void run_tasks(Node& node);
    bool run_task(Node& node, size_t at);
    void release(Node& node);
    void tell_service(Node& node, const Told& told);
    void deliver(size_t at);
    Event answer(Node& node);
    void visit(Node& node, const Work& work);
    void leave_item(Node& node, const Work& work);
    void deliver_call(Node& node, const Call& call);
    void hand_over(Node& node);
    void lose_peer(Node& node, const NodeLife& peer);
    void crash(Node& node, size_t survives);
    void become_another(Node& node);
    void restore(Node& node, size_t copied);
    bool was_restored() const;
    void restart(Node& node);
    void cut(Node& one, Node& other);
    static std::string text_of(const Packet& packet);
    static bool is_notice(const Packet& packet);
    bool can_deliver(size_t at) const;
    void fail(const std::string& what);
    void judge(uint64_t node, Outcome outcome, const std::set<int>& items);
    const Work* work_at(const Work& work, uint64_t node) const;
    const Work* work_of(uint64_t node) const;
    void say(const std::string& line);

    std::shared_ptr<const Plan> plan_;
    Faults faults_;
    std::map<uint64_t, Node> nodes_;
    std::vector<Packet> packets_;
    DecisionRegister register_;
    Tid tid_;
    std::optional<Outcome> result_;
    std::optional<Outcome> truth_;  // the first outcome that anybody acted on
    bool lost_ = false;
    bool hasty_ = false;
    size_t hand_overs_ = 0;
    bool may_owe_ = false;  // the register: a message between it and a node was lost
    int items_made_ = 0;
    std::map<uint64_t, std::set<int>> made_;  // by node, ever
    std::map<uint64_t, std::set<int>> kept_;  // by node, committed
    std::string wrong_;
    uint64_t messages_ = 0;
    bool telling_ = false;
    std::vector<std::string> story_;
};

}  // namespace cinnabar::commit
