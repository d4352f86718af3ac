#include "node/short/promotion.hpp"

#include <algorithm>
#include <utility>

#include "base/memory_shortage.hpp"

namespace cinnabar::node {

namespace {

// Drops the effects of a replayed event, and checks that the machine takes the short path's course.
class PastEffects final : public commit::Effects {
  public:
    PastEffects(Branch& branch, std::optional<Lsn> logged) : branch_(branch), logged_(logged) {}

    bool has_diverged() const { return has_diverged_; }

  private:
    std::optional<Lsn> append(const commit::Record&) override {
        has_diverged_ |= !logged_;
        return logged_;
    }
    void ask_vote(const Tid&, ServiceId service, uint32_t question, bool) override {
        branch_.participation_of(service).queued_request = question;
    }
    void refused(const Tid&, commit::Refusal) override { has_diverged_ = true; }
    void handed_over(const Tid&) override { has_diverged_ = true; }
    void forgotten(const Tid&) override { has_diverged_ = true; }
    void alarm(const Tid&, const char*) override { has_diverged_ = true; }
    void begun(const Tid&) override {}
    void tagged(const commit::CallTag&) override {}
    void admitted(const commit::CallTag&) override {}
    void force(Lsn) override {}
    void send(NodeId, commit::Message, Lsn) override {}
    void reply(const commit::CallTag&, commit::ReplyTag, Lsn) override {}
    void end(const Tid&, ServiceId, Ending, Lsn) override {}
    void finished(const Tid&, Outcome, Cause, Lsn) override {}
    void visible(const Tid&) override {}
    void watch_deadline(const Tid&) override {}
    void retry_later(const Tid&) override {}

    Branch& branch_;
    const std::optional<Lsn> logged_;
    bool has_diverged_ = false;
};

}  // namespace

void Promotion::promote(const Tid& tid) const {
    if (Branch* const branch = to_.table.find_branch(tid)) promote(*branch);
}

void Promotion::promote_all() const {
    for (Branch& branch : to_.table.branches()) promote(branch);
}

void Promotion::promote_distributed() const {
    for (Branch& branch : to_.table.branches())
        if (branch.is_root() || branch.is_leaf()) promote(branch);
}

void Promotion::promote(Branch& branch) const {
    if (!branch.is_short() || branch.is_forgotten) return;
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const ShortState::Stage stage = branch.path.stage;
    branch.path.move_to(ShortState::Stage::promoted);
    branch.is_leaf() ? replay_leaf(branch, stage) : replay_owner(branch, stage);
}

void Promotion::replay(Branch& branch, const commit::Event& event, Actions* actions,
                       std::optional<Lsn> logged) const {
    if (actions != nullptr) return void(stepper_.step(event, *actions, logged));
    PastEffects past(branch, logged);
    to_.table.machine().of(branch.tid).step(event, past);
    CNB_CHECK(!past.has_diverged(), {"transaction", branch.tid.sequence}, {"event", event.index()});
}

void Promotion::replay_owner(Branch& branch, ShortState::Stage stage) const {
    using Stage = ShortState::Stage;
    const Tid& tid = branch.tid;
    replay(branch, commit::Begin{tid, branch.is_root() ? &branch.root().calls : nullptr});
    replay_finished_work(branch);
    if (stage == Stage::working) return replay_open_work(branch);

    if (stage != Stage::awaits_votes && stage != Stage::awaits_acks)
        branch.resumed = std::make_unique<Actions>();
    Actions* const actions = branch.resumed.get();
    if (stage == Stage::aborted) {
        replay(branch, commit::RequestAbort{tid}, actions);
    } else {
        replay(branch, commit::RequestCommit{tid}, actions, branch.path.commit_record);
        replay_votes(branch, actions, branch.path.commit_record);
    }
    replay_notifications(branch, actions);
    if (!branch.is_root() || !branch.root().is_announced) return;
    for (const commit::Report& leaf : branch.root().calls.reports())
        if (leaf.has_lock_free_readers &&
            std::ranges::count(branch.root().pending_applies, leaf.node.node) == 0)
            replay(branch, commit::Received{leaf.node, commit::Applied{tid}}, actions);
    if (actions != nullptr) return actions->sends.clear();
    for (const commit::Report& leaf : branch.root().calls.reports())
        if (std::ranges::count(branch.root().pending_acks, leaf.node, &commit::Debt::node) == 0)
            replay(branch, commit::Received{leaf.node, commit::Acknowledged{tid}});
}

void Promotion::replay_leaf(Branch& branch, ShortState::Stage stage) const {
    using Stage = ShortState::Stage;
    const commit::CallTag call = replay_calls(branch);
    if (stage == Stage::working) return replay_open_work(branch);

    LeafState& leaf = branch.leaf();
    if (stage != Stage::replied) leaf.resumed = std::make_unique<Actions>();
    Actions* const of_vote = stage == Stage::voting ? leaf.resumed.get() : nullptr;
    if (leaf.poll == LeafState::Poll::early)
        replay(branch, commit::HandlerLeft{call, {}, EarlyVote::leaf, true}, of_vote);
    else
        replay(branch, commit::HandlerLeft{call, {}, EarlyVote::off, true});
    if (leaf.poll == LeafState::Poll::requested)
        replay(branch, commit::Received{call.caller, commit::Prepare{branch.tid, call.caller}},
               of_vote);
    replay_votes(branch, of_vote, leaf.prepare_record);
    if (stage != Stage::committed) return;
    const commit::Ended outcome{branch.tid, Outcome::committed, {}, to_.self(), leaf.wants_applied};
    replay(branch, commit::Received{call.caller, outcome}, leaf.resumed.get(),
           branch.path.commit_record);
    replay_notifications(branch, leaf.resumed.get());
}

// Leaves at least one handler running, and returns the call that has returned last. The machine
// only counts handlers. Of the votes on earlier replies, it keeps only that one was logged.
commit::CallTag Promotion::replay_calls(Branch& branch) const {
    constexpr Lsn kWithdrawnRecord{1};
    const Tid& tid = branch.tid;
    const LeafState& leaf = branch.leaf();
    commit::CallTag call{tid, tid.birth, to_.self(), leaf.first_call, tid.birth};
    replay(branch, commit::CallArrived{call, {}, ServiceClass::stateless});
    replay_finished_work(branch);
    uint32_t running = 1;
    if (leaf.has_withdrawn) {
        replay(branch, commit::HandlerLeft{call, {}, EarlyVote::leaf, true});
        --running;
        for (Participation& part : branch.participations)
            if (const uint32_t request = std::exchange(part.queued_request, 0))
                replay(branch, commit::VoteGiven{tid, part.service, request, Vote::recoverable},
                       nullptr, kWithdrawnRecord);
    }
    for (; call.number != leaf.last_call; ++running) {
        ++call.number;
        replay(branch, commit::CallArrived{call, {}, ServiceClass::stateless}, nullptr,
               kWithdrawnRecord);
    }
    for (; running > std::max(leaf.handlers, 1U); --running)
        replay(branch, commit::HandlerLeft{call, {}, EarlyVote::off, true});
    call.number = leaf.returned_call;
    return call;
}

void Promotion::replay_finished_work(Branch& branch) const {
    for (const Participation& part : branch.participations) {
        replay(branch, commit::Enter{branch.tid, part.service, part.path.role});
        replay(branch, commit::Leave{branch.tid, part.service});
    }
}

// At a later stage, an enlistment stands only for Question::append.
void Promotion::replay_open_work(Branch& branch) const {
    for (const Participation& part : branch.participations)
        for (uint32_t i = 0; i < part.enlistments; ++i)
            replay(branch, commit::Enter{branch.tid, part.service, part.path.role});
}

// A request that the short path has delivered is no longer queued, and keeps its own number too.
void Promotion::replay_votes(Branch& branch, Actions* actions, std::optional<Lsn> logged) const {
    const Tid& tid = branch.tid;
    // A vote is outstanding while records are attached, so the transaction can still be doomed.
    if (auto done = branch.log_attached(to_.log); !done) {
        // As for a refused commit record: there may be room when the owner tries again.
        if (done.error().code == Errc::full) done.error().code = Errc::aborted;
        branch.explain_abort(std::move(done.error()));
        replay(branch, commit::RequestAbort{tid, false}, actions);
    }
    for (Participation& part : branch.participations) {
        if (!part.path.is_asked) continue;
        part.path.request = std::exchange(part.queued_request, 0);
        if (part.path.has_answered)
            replay(branch,
                   commit::VoteGiven{tid, part.service, part.path.request, part.path.vote, false,
                                     to_.participants.has_lock_free_readers(part.service)},
                   actions, logged);
    }
}

void Promotion::replay_notifications(Branch& branch, Actions* actions) const {
    for (const bool delayed : {false, true})
        for (const Participation& part : branch.participations)
            if (part.path.is_notified && part.path.has_ended &&
                (part.path.role == ServiceClass::delayed) == delayed)
                replay(branch, commit::EndDone{branch.tid, part.service}, actions);
    if (actions == nullptr) return;
    actions->notifications.erase_if([&](const Actions::Notify& one) {
        return branch.participation_of(one.service).path.is_notified;
    });
}

void Promotion::take_vote(commit::VoteGiven vote, Actions& actions) const {
    promote(vote.tid);
    const commit::Transaction* transaction = to_.table.find(vote.tid);
    if (transaction == nullptr) return;
    const Participation& part = to_.table.branch(vote.tid).participation_of(vote.service);
    vote.question = part.request_in_machine(vote.question);
    const commit::Parts& parts = transaction->parts();
    if (!parts.services.is_asked(vote.service, vote.question)) return;
    const bool may_defer =
        vote.vote == Vote::none && parts.participant.may_defer(vote.service, parts.services);
    if (auto alarm = to_.participants.check_vote(vote, part.has_records(), may_defer))
        actions.alarms.push_back(std::move(*alarm));
    vote.has_lock_free_readers = to_.participants.has_lock_free_readers(vote.service);
    stepper_.step(vote, actions);
}

}  // namespace cinnabar::node
