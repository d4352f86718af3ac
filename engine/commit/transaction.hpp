// One transaction, as one node knows it: who called, whom it called, which services take part, what
// this node has voted, and how it ended. At its coordinator also: everybody's reports, and whom the
// outcome is owed to.
//
// The node's part moves through three stages:
//
//   working  handlers run, or may come
//   voting   nothing runs here, and the services are asked
//   voted    the vote is given; a new call leads back to working, and the vote is void
//
// and ends with an outcome. A voter of `volatile_state` or `recoverable` is *prepared*: from then
// on the coordinator alone can tell it the outcome.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "commit/effects.hpp"
#include "commit/protocol.hpp"
#include "commit/settle.hpp"

namespace cinnabar::commit {

struct Options {
    NodeLife self;
    // Has a log and a stable address, and comes back after a crash.
    bool can_coordinate = true;
    // Where this node has it decided whether a transaction commits; none: by its own log.
    NodeId decision_register = {};
    uint32_t rounds_max = 3;    // how often a node is asked for its vote in one transaction
    uint32_t tells_max = 16;    // how often who has no log is told the outcome again
    uint32_t ended_max = 4096;  // transactions that have ended, known by name
    uint32_t restored = 0;      // the last life before its log was restored from a copy

    // Is what that life of this node did, or heard later, perhaps not in the log?
    bool may_miss(const NodeLife& life) const;
    // Whom to ask how a transaction ended that this node knows nothing of, where that life of it
    // coordinated; nothing: it has aborted.
    std::optional<Answer> who_knows(const NodeLife& coordinator) const;
};

// Of a transaction, to the operator of a node whose log was restored.
inline constexpr const char* kNotInCopy =
    "has committed, and what this node did for it may not be in the copy that it was restored from";
inline constexpr const char* kToldOtherwise = "told another outcome than before";

// What a step of a transaction uses of its node.
struct Step {
    const Options& node;
    uint32_t& serial;  // of the node's last report
    Effects& out;
};

class Transaction {
  public:
    // It begins here.
    Transaction(const Tid& tid, const Options& node);
    // The first call of it has come.
    explicit Transaction(const CallTag& first);
    // It is handed over to this node, which was not called before.
    explicit Transaction(const HandedOver& message);
    // An earlier life of this node has voted, or has decided, and was not through with it.
    Transaction(const Prepared& record, Lsn lsn);
    Transaction(const Decided& record, const Options& node);
    // The decision register reminds this node of it, which may have noted the outcome until
    // `noted`.
    Transaction(const Decide& message, const Options& node, Lsn noted);
    Transaction(const Resolved& record, Lsn lsn);

    // Requests of the owner's process.
    void request_commit(const Step& step);
    void request_abort(bool by_owner, const Step& step);
    void hand_over(const NodeLife& to, const Step& step);
    void handed_over(const HandedOver& message, const Step& step);

    // Is it for that node to say this? If not, the message is not looked at.
    bool may_say(const NodeLife& from, bool is_insider, const Message& message,
                 const Options& node) const;

    // Calls. transaction_calls.cpp
    void enter(ServiceId service, ServiceClass role, const Step& step);
    void leave(ServiceId service, const Step& step);
    void make_call(const NodeLife& callee, bool can_coordinate, const Step& step);
    void call_returned(const NodeLife& callee, uint32_t number, const ReplyTag* reply,
                       const Step& step);
    void call_arrived(const CallTag& tag, ServiceId service, ServiceClass role, const Step& step);
    void handler_left(const CallTag& tag, ServiceId service, EarlyVote early, const Step& step);

    // The vote of this node. transaction_vote.cpp
    void prepare(const NodeLife& from, const Prepare& message, const Step& step);
    void vote_given(ServiceId service, uint32_t question, Vote vote, bool is_overruled,
                    const Step& step);

    // The decision, where this node coordinates. transaction_decide.cpp
    void voted(const NodeLife& from, const Voted& message, const Step& step);
    void commit_requested(const NodeLife& from, const Commit& message, const Step& step);

    // The end. transaction_end.cpp
    void ended(const NodeLife& from, const Ended& message, const Step& step);
    void end_done(ServiceId service, const Step& step);
    void acknowledged(const NodeLife& from, const Step& step);

    // Failures. transaction_failure.cpp
    void peer_lost(const NodeLife& peer, const Step& step);
    void peer_found(const NodeLife& peer, const Step& step);
    void unreached(NodeId node, const Step& step);
    void deadline_passed(const Step& step);
    void go_on(const Step& step);  // asks and tells again whatever is outstanding
    void inquired(const NodeLife& from, const Step& step);
    // By the decision register, of what this node has committed.
    void reminded(const NodeLife& from, const std::vector<Debt>& owed, const Step& step);
    void unanswered(const NodeLife& from, const Unanswered& message, const Step& step);

    // An operator, and the truth behind him. transaction_operator.cpp
    void resolve(Outcome outcome, const Step& step);
    void forget(const Step& step);
    void write_off(NodeId node, const Step& step);

    const Tid& tid() const { return tid_; }
    Outcome outcome() const { return outcome_; }
    const Cause& cause() const { return cause_; }
    const NodeLife& coordinator() const { return coordinator_; }
    const NodeLife& owner() const { return owner_; }
    const Cause& doom() const { return doom_; }
    bool is_prepared() const {
        return stage_ == Stage::voted &&
               (vote_ == Vote::volatile_state || vote_ == Vote::recoverable);
    }
    bool is_committing() const { return committing_; }
    bool is_orphaned() const { return orphaned_; }
    // An operator has decided, and the coordinator has not said yet.
    bool is_resolved() const { return resolved_; }
    // What it knows of itself, and then of others.
    std::vector<Report> known() const;
    // Who is asked for a vote, and has not answered.
    std::vector<NodeId> asked() const;
    // Those that work, think about their vote, or are being told.
    std::vector<ServiceId> busy_services() const;
    // It is bound by its vote, and its coordinator cannot say any more.
    bool needs_operator() const { return unknowable_ && outcome_ == Outcome::undecided; }
    // To whom the outcome is owed.
    const std::vector<Debt>& owed() const { return owed_; }
    // Whose word it waits for: how it ends, whether an operator was right, or that the outcome has
    // come there.
    std::vector<NodeId> awaited(NodeId decision_register) const;
    // Nothing is left to do for it here.
    bool is_over() const { return over_; }
    // Others may yet say something that would begin it anew.
    bool may_come_again(const Options& node) const {
        return tid_.birth != node.self || !heard_.empty() || !former_owners_.empty() ||
               node.decision_register.value != 0;
    }
    // A call has begun it here, under the Tid of one that `named` has coordinated and forgotten.
    bool is_namesake(const NodeLife& named, const Options& node) const {
        return life_ == node.self && (coordinator_ ? coordinator_ : node.self) != named;
    }
    bool has_service(ServiceId id) const;
    bool has_called(NodeId node) const;
    // Does the service still owe the answer to this question?
    bool is_asked(ServiceId service, uint32_t question) const;
    // May it answer `none`? Its vote rides on a reply, or something has come since it was asked.
    bool may_wait(ServiceId service) const;
    // The record in which this node, a voter, noted the outcome. 0: it needed none.
    Lsn noted() const { return vote_lsn_; }
    // It was bound to it, on record, and has heard that it has aborted.
    bool has_undone() const {
        const bool is_on_record = vote_lsn_.value != 0 || outcome_lsn_.value != 0;
        return outcome_ == Outcome::aborted && ending_ == Ending::aborted && is_on_record;
    }
    std::string dump() const;

  private:
    enum class Stage : uint8_t { working, voting, voted };
    enum class Place : uint8_t { nowhere, log, decision_register };

    struct Service {
        ServiceId id;
        ServiceClass role = ServiceClass::two_phase;
        Vote vote = Vote::none;
        uint32_t working = 0;   // handlers and visits that have not left
        uint32_t question = 0;  // that it has not answered yet; 0: none
        bool voided = false;    // what it is asked or told is: something has come since
        bool answered = false;  // with this vote, in this round
        bool told = false;      // of the end
        bool through = false;
    };
    struct Callee {
        NodeLife node;
        CallSet calls = {};  // that left something behind, or were not answered
        uint32_t last = 0;   // number given away
        uint32_t open = 0;
    };
    struct Asked {
        NodeId node;
        uint32_t rounds = 0;
        bool open = false;
    };

    bool leads(const Step& step) const {
        return !deciding_ && (coordinator_ ? coordinator_ == step.node.self : owned_);
    }
    // Only others can say how it ends: it is bound, or its owner has asked another node to commit.
    bool awaits_outcome() const {
        return deciding_ || is_prepared() || (owned_ && committing_ && stage_ == Stage::voted);
    }
    bool idle() const { return running_ == 0 && open_ == 0; }
    // Who may work for it, or call others: its owner until the end is asked for, a handler, and a
    // service that is voting.
    bool may_work() const {
        return outcome_ == Outcome::undecided && !expired_ &&
               (running_ > 0 || stage_ == Stage::voting || (owned_ && !committing_));
    }
    // An owner who has not asked for commit waits for nobody.
    bool awaits_end() const { return stage_ == Stage::voted && (!owned_ || committing_); }
    std::string dump_services() const;
    bool has_role(ServiceClass role) const;
    void admit(ServiceId service, ServiceClass role, const Step& step);
    void count_out(ServiceId service);
    ServiceId find_blocking() const;

    void go_on_voting(const Step& step);
    void start_vote(bool early, const Step& step);
    bool ask_services(const Step& step);
    void finish_vote(const Step& step);
    void take_vote(const Step& step);
    bool write_vote(const Step& step);
    void refuse_vote(Reason reason, const Step& step);
    void reopen(const Step& step);
    Vote strongest_vote() const;
    Report counts() const;
    Report report(const Step& step);
    std::vector<Report> pass_reports(const Step& step);
    void answer_held(bool released, const Step& step);

    void coordinate(const Step& step);
    void decide_commit(const Step& step);
    void have_it_decided(const Step& step);
    void decided(Outcome outcome, const Step& step);
    std::vector<Debt> debts(const Step& step) const;
    bool write_outcome(Outcome outcome, const Step& step);
    void tell_commit(const Step& step);

    void abort(Cause cause, const NodeLife& told_by, const Step& step);
    std::vector<NodeLife> who_hears_of_an_abort(bool decides, const Step& step) const;
    void conclude(Outcome outcome, Cause cause, const Step& step);
    void forget_debts(const Step& step);
    void owe(const NodeLife& told_by, const Step& step);
    void end_services(const Step& step);

    bool has_owned(const NodeLife& node) const {
        return std::ranges::find(former_owners_, node) != former_owners_.end();
    }
    bool was_called_by(const NodeLife& node) const {
        return std::ranges::find(heard_, node, &Edge::node) != heard_.end();
    }
    bool has_told_calls(const NodeLife& peer) const;
    bool has_undurable_calls(const NodeLife& peer) const;
    void lose_superior(const NodeLife& peer, const Step& step);
    void conclude_lost(const Step& step);
    void tell_again(const Debt& debt, const Step& step) const;
    void ask_coordinator(const Step& step);
    void learn_truth(const NodeLife& from, const Ended& message, const Step& step);
    void decide_for_all(Outcome outcome, const Step& step);
    void write_off_debts(std::vector<Debt> left, const Step& step);
    void need_operator(const Step& step);
    void never_learn_truth(const Step& step);

    Tid tid_;
    NodeLife coordinator_;  // none: not named yet
    bool knows_ = true;     // that it coordinates: others may ask it
    NodeLife owner_;        // whose process may commit, as far as this node knows
    std::vector<NodeLife> former_owners_;
    bool owned_ = false;       // by this node's process
    bool committing_ = false;  // its owner has asked for it; known here and at the coordinator

    std::vector<Edge> heard_;  // calls that have come
    uint32_t running_ = 0;     // handlers and visits, of all services
    std::vector<Callee> made_;
    uint32_t open_ = 0;
    std::vector<Service> services_;
    Cause doom_;             // it can only abort
    bool expired_ = false;   // its deadline has passed: nobody calls here any more
    bool orphaned_ = false;  // a caller is lost

    Stage stage_ = Stage::working;
    NodeLife life_;        // in which the calls were heard: an earlier one after a restart
    uint32_t serial_ = 0;  // of its last report
    bool early_ = false;   // it is for a reply: services need not be ready
    Vote vote_ = Vote::none;
    Lsn vote_lsn_;               // of the record that binds this node to its vote
    bool was_bound_ = false;     // perhaps by one that was withdrawn since
    NodeLife asked_by_;          // who waits for the vote, beside
    std::vector<CallTag> held_;  // those whose replies it rides on

    Reports reports_;  // of others, until they are passed on; all, at the coordinator
    std::vector<Asked> asked_;
    std::vector<NodeLife> inquirers_;  // who heard `in_progress`: no report may name them

    Outcome outcome_ = Outcome::undecided;
    Cause cause_;
    Ending ending_ = Ending::aborted;  // what services are told
    Lsn outcome_lsn_;                  // of the coordinator's record
    std::vector<Debt> owed_;           // who must still acknowledge
    uint32_t tells_ = 0;               // how often they were told again
    Place debts_in_ = Place::nowhere;  // on record
    bool deciding_ = false;            // the decision register is asked
    uint32_t unanswered_ = 0;          // questions to the coordinator
    NodeId owing_;                     // to whom this node owes an acknowledgement
    bool lost_there_ = false;          // the coordinator has said that it cannot know
    bool unknowable_ = false;          // nor can anybody else
    bool resolved_ = false;            // by an operator, and the coordinator has not said yet
    bool over_ = false;
};

}  // namespace cinnabar::commit
