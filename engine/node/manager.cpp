#include "node/manager.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "base/crash_place.hpp"
#include "node/records.hpp"

namespace cinnabar::node {

namespace {

// Where a record that is appended under the lock leaves word of low space: the program is told
// without the lock.
thread_local std::vector<LowSpace>* low_space_held = nullptr;

// Longer deadlines are as good as none.
constexpr std::chrono::milliseconds kNever = std::chrono::hours(24 * 365);

}  // namespace

// Whoever appends may hold a lock of a service, and the program will make services release space.
void Manager::tell_low_space(const LowSpace& low) {
    if (low_space_held != nullptr) return low_space_held->push_back(low);
    Duties duties;
    duties.low_space.push_back(low);
    std::lock_guard lock(mutex_);
    leave_to_others(std::move(duties));
}

// Turns what the protocol asks for into duties.
class Manager::Turn final : public commit::Effects {
  public:
    Turn(Manager& manager, Duties& duties) : manager_(manager), duties_(duties) {}

    Answer answer;

    void begun(const Tid& tid) override { answer.begun = tid; }
    void refused(const Tid&, commit::Refusal why) override { answer.refusal = why; }

    std::optional<Lsn> append(const commit::Record& record) override {
        const bool is_of_none = std::holds_alternative<commit::WrittenOff>(record);
        if (is_of_none) manager_.branches_[tid_of(record)].tid = tid_of(record);
        Branch& branch = manager_.branches_.at(tid_of(record));
        const bool is_vote = std::holds_alternative<commit::Prepared>(record);
        if (is_vote && !manager_.make_room(branch, kOutcomeRecords, false)) return {};
        if (is_of_none) (void)manager_.make_room(branch, 1, true);
        const std::vector<std::byte> bytes = encode(record);
        const bool has_room = !branch.room.empty() && is_small(record);
        const auto lsn = manager_.append_own(kind_of(record), bytes, duties_,
                                             has_room ? &branch.room.back() : nullptr);
        if (!lsn) return {};
        if (has_room) branch.room.pop_back();
        manager_.note_outcome(record, *lsn);
        forces_ = &(is_vote ? branch.cost.votes : branch.cost.outcome).forces;
        branch.record =
            is_needed(record) ? std::optional(Needed{*lsn, bytes.size()}) : std::nullopt;
        return *lsn;
    }
    // What was written in this step.
    void force(Lsn lsn) override {
        ++*forces_;
        ++manager_.totals_.forces;
        wait_for(lsn);
    }

    void ask_vote(const Tid& tid, ServiceId service, uint32_t question, bool early) override {
        manager_.part_of(tid, service).unasked = question;
        duties_.asks.push_back({tid, service, question, early});
    }
    void end(const Tid& tid, ServiceId service, Ending how, Lsn after) override {
        wait_for(after);
        if (how != Ending::begins) manager_.part_of(tid, service).told = true;
        duties_.tells.push_back({tid, service, how});
    }
    void finished(const Tid& tid, Outcome outcome, Cause cause, Lsn after) override {
        wait_for(after);
        duties_.finishes.push_back({tid, {outcome, cause}});
        manager_.remember(tid, Outcome::undecided);  // until it is durable
    }
    void forgotten(const Tid& tid) override { manager_.close_branch(tid, duties_); }
    void alarm(const Tid& tid, const char* what) override {
        duties_.alarms.push_back("transaction " + text_of(tid) + ": " + what);
    }

    // Nothing forces a note that an acknowledgement waits for.
    void send(NodeId to, commit::Message message, Lsn after) override {
        manager_.count(message);
        ++manager_.totals_.sent[message.index()];
        if (std::holds_alternative<commit::Acknowledged>(message))
            return manager_.acknowledge(to, std::move(message), after);
        wait_for(after);
        if (auto* handed = std::get_if<commit::HandedOver>(&message))
            handed->time_left = manager_.time_left(handed->tid);
        const auto branch = manager_.branches_.find(subject_of(message));
        duties_.sends.push_back(
            {to, std::move(message), branch == manager_.branches_.end() ? 0 : branch->second.key});
    }
    void reply(const commit::CallTag& call, commit::ReplyTag reply, Lsn after) override {
        wait_for(after);
        duties_.replies.push_back({call, std::move(reply)});
    }
    void retry_later(const Tid& tid) override { manager_.retry(manager_.branches_.at(tid)); }
    // begin() and admit() say how long it may take.
    void watch_deadline(const Tid& tid) override {
        Branch& branch = manager_.branches_[tid];  // an owner may still hold that of its first time
        branch.tid = tid;
        branch.is_forgotten = false;
    }
    void tagged(const commit::CallTag& tag) override { answer.tag = tag; }
    void admitted(const commit::CallTag&) override {}
    void handed_over(const Tid& tid) override { manager_.adopt(manager_.branches_.at(tid)); }

  private:
    void wait_for(Lsn lsn) { duties_.after = std::max(duties_.after, lsn); }
    // No longer than an outcome, and owes nobody anything: for this room is kept.
    static bool is_small(const commit::Record& record) {
        const auto* outcome = std::get_if<commit::Decided>(&record);
        return std::holds_alternative<commit::Resolved>(record) ||
               std::holds_alternative<commit::WrittenOff>(record) ||
               std::holds_alternative<commit::Withdrawn>(record) ||
               (outcome != nullptr && outcome->owed.empty());
    }
    // By a restart.
    static bool is_needed(const commit::Record& record) {
        const auto* decided = std::get_if<commit::Decided>(&record);
        return std::holds_alternative<commit::Prepared>(record) ||
               std::holds_alternative<commit::Resolved>(record) ||
               std::holds_alternative<commit::WrittenOff>(record) ||
               (decided != nullptr && !decided->owed.empty());
    }

    Manager& manager_;
    Duties& duties_;
    uint32_t* forces_ = nullptr;  // where one for the last record counts
};

// The protocol is through with it.
void Manager::close_branch(const Tid& tid, Duties& duties) {
    const commit::Transaction& transaction = *find(tid);
    const auto found = branches_.find(tid);
    Branch& branch = found->second;
    const bool has_aborted = transaction.outcome() == Outcome::aborted && !branch.is_standing;
    totals_.committed += transaction.outcome() == Outcome::committed;
    totals_.aborted += has_aborted;
    const NodeId client = std::exchange(branch.client, {});
    if (client.value != 0 && !branch.is_standing) {
        if (--open_by_client_.at(client) == 0) open_by_client_.erase(client);
        if (has_aborted && transaction.coordinator() == life_) aborted_for_others_.add(tid);
    }
    if (branch.has_inherited) duties.tells.push_back({tid, trail_.delayed().id_, Ending::lost});
    branch.is_forgotten = true;
    if (!branch.has_owner) branches_.erase(found);
}

// Whoever is bound by a vote must be able to write the outcome down, also into a full log.
// `also_if_full`: out of what is kept back for a restart.
Result<void> Manager::make_room(Branch& branch, size_t records, bool also_if_full) {
    while (branch.room.size() < records) {
        auto room =
            also_if_full ? stream_->reserve_again(kOutcomeBytes) : stream_->reserve(kOutcomeBytes);
        if (!room) return fail(std::move(room.error()));
        branch.room.push_back(std::move(*room));
    }
    return {};
}

// --- events and what follows --------------------------------------------------------------------

// Under the lock, as all that takes duties to add to.
Manager::Answer Manager::step(const commit::Event& event, Duties& duties) {
    Turn turn(*this, duties);
    machine_->step(event, turn);
    return turn.answer;
}

Result<Lsn> Manager::append_in_step(std::span<const Bytes> pieces, const AppendOptions& options,
                                    Duties& duties) {
    low_space_held = &duties.low_space;
    auto lsn = stream_->append(pieces, options);
    low_space_held = nullptr;
    return lsn;
}

const commit::Transaction* Manager::find(const Tid& tid) const {
    const auto found = machine_->transactions().find(tid);
    return found == machine_->transactions().end() ? nullptr : &found->second;
}

bool Manager::is_undecided(const Tid& tid) const {
    const commit::Transaction* transaction = find(tid);
    return transaction != nullptr && transaction->outcome() == Outcome::undecided;
}

// An owner who commits hears it when all services have; one whose transaction aborts, at once.
void Manager::carry_out(Duties duties) {
    std::vector<Duties::Finish> committed;
    while (!duties.empty()) duties = carry_out_once(duties, committed);
    for (const Duties::Finish& finish : committed) end(finish);
}

void Manager::carry_out(Duties duties, Services called) {
    if (called == Services::in_this_thread || (duties.asks.empty() && duties.tells.empty()))
        carry_out(std::move(duties));
    else
        leave_to_others(std::move(duties));
}

void Manager::bring(const commit::Event& event, Services called) {
    Duties duties;
    {
        std::lock_guard lock(mutex_);
        step(event, duties);
    }
    carry_out(std::move(duties), called);
}

// Returns what follows from the services' answers.
Duties Manager::carry_out_once(const Duties& duties, std::vector<Duties::Finish>& committed) {
    for (const std::string& what : duties.alarms) alarm(what);
    if (duties.release)
        if (const auto done = release_own(Due::when_it_is); !done) alarm(done.error().message);
    if (options_.log.on_low_space)
        for (const LowSpace& low : duties.low_space)
            executor_.run_soon([this, low] { options_.log.on_low_space(low); });
    // Where the log fails, nobody hears what may not be so: services keep what they have until the
    // log is opened again.
    bool is_durable = true;
    if (duties.after.value != 0) {
        crash_place("force");
        is_durable = stream_->force(duties.after).has_value();
        crash_place("forced");
    }
    for (Duties::Finish finish : duties.finishes) {
        if (!is_durable) finish.end = {Outcome::undecided, {Reason::log_failed, life_.node}};
        if (finish.end.outcome == Outcome::committed)
            committed.push_back(finish);
        else
            end(finish);
    }
    Duties next;
    if (!is_durable) return next;
    for (const Duties::Send& send : duties.sends) transport_.send(send.to, send.message, send.key);
    for (const Duties::Reply& reply : duties.replies) transport_.reply(reply.call, reply.tag);
    send_acknowledgements();
    for (const Duties::Tell& news : duties.tells) {
        tell(news);
        std::lock_guard lock(mutex_);
        step(commit::EndDone{news.tid, news.service}, next);
    }
    for (const Duties::Ask& asked : duties.asks) {
        if (!take_question(asked, next)) continue;
        const auto given = ask(asked);
        if (!given) continue;  // it answers later
        std::lock_guard lock(mutex_);
        take_vote(*given, next);
    }
    return next;
}

// For threads of the program that hold locks of services, and for the watchdog, which must not
// wait.
void Manager::leave_to_others(Duties duties) {
    if (duties.empty()) return;
    executor_.run_soon([this, duties = std::move(duties)] { carry_out(duties); });
}

// False: while another service was asked, the deadline has passed, or another call has come.
bool Manager::take_question(const Duties::Ask& asked, Duties& duties) {
    std::lock_guard lock(mutex_);
    if (!branches_.contains(asked.tid)) return false;
    Participation& part = part_of(asked.tid, asked.service);
    if (part.unasked != asked.question) return false;
    part.unasked = 0;
    if (part.working > 0) {  // it works for it again: it is asked when it is through
        step(commit::VoteGiven{asked.tid, asked.service, asked.question, Vote::none}, duties);
        return false;
    }
    return true;
}

std::optional<commit::VoteGiven> Manager::ask(const Duties::Ask& asked) {
    commit::VoteGiven given{asked.tid, asked.service, asked.question, Vote::none, true};
    if (service_at(asked.service) == nullptr) {  // it has voted, and is in this node no more
        given.vote = Vote::recoverable;
        given.is_overruled = false;
        return given;
    }
    Service& service = *service_at(asked.service);
    const auto complain = [&](const std::string& what) {
        alarm("service '" + service.name() + "' threw" + what + " when it was asked to vote on " +
              text_of(asked.tid) + ": the transaction aborts");
    };
    try {
        const auto vote =
            service.vote(Question(gate_, asked.tid, asked.service, asked.question, asked.early));
        if (!vote) return {};
        given.vote = *vote;
        given.is_overruled = false;
    } catch (const std::exception& thrown) {
        complain(" (" + std::string(thrown.what()) + ")");
    } catch (...) {
        complain("");
    }
    return given;
}

// Records and vote have to fit: what was written for a transaction is there after a crash if it has
// committed, and nothing else is.
void Manager::take_vote(commit::VoteGiven given, Duties& duties) {
    const commit::Transaction* transaction = find(given.tid);
    if (transaction == nullptr || !transaction->is_asked(given.service, given.question)) return;
    const Service* const service = service_at(given.service);
    if (service == nullptr) {  // its earlier vote stands
        step(given, duties);
        return;
    }
    const bool has_records = !part_of(given.tid, given.service).records.empty();
    const char* wrong = nullptr;
    if (given.vote == Vote::none && !given.is_overruled && !transaction->may_wait(given.service))
        wrong = "votes none";
    if (given.vote == Vote::recoverable && service->keeps_ == Keeps::nothing)
        wrong = "keeps no records and votes recoverable";
    if ((given.vote == Vote::read_only || given.vote == Vote::volatile_state) && has_records)
        wrong = "has written records and does not vote recoverable";
    if (wrong != nullptr) {
        given.is_overruled = true;
        duties.alarms.push_back("service '" + service->name() + "' " + wrong + ": transaction " +
                                text_of(given.tid) + " aborts");
    }
    // Who keeps records undoes in end() alone. Calls may come while it votes, and nobody could say
    // which of its records a refusal has undone.
    given.is_overruled |= given.vote == Vote::abort && service->keeps_ == Keeps::records;
    step(given, duties);
}

void Manager::tell(const Duties::Tell& news) {
    // A service of an earlier life, which this one runs without, finds the outcome in the log.
    if (service_at(news.service) == nullptr) return;
    Service& service = *service_at(news.service);
    const auto complain = [&](const std::string& what) {
        alarm("service '" + service.name() + "' threw" + what +
              " when it was told that transaction " + text_of(news.tid) + " is " +
              std::string(name_of(news.how)));
    };
    try {
        service.end(news.tid, news.how);
    } catch (const std::exception& thrown) {
        complain(" (" + std::string(thrown.what()) + ")");
    } catch (...) {
        complain("");
    }
}

void Manager::alarm(const std::string& what) const {
    ++alarms_;
    if (options_.on_alarm) options_.on_alarm(what);
}

// --- the owner ----------------------------------------------------------------------------------

Branch& Manager::begin(std::optional<std::chrono::milliseconds> deadline) {
    const Time now = executor_.now();
    const Time until = now + std::min(deadline.value_or(options_.deadline), kNever);
    Duties duties;
    std::lock_guard lock(mutex_);
    Branch& branch = branches_.at(step(commit::Begin{}, duties).begun);
    branch.since = now;
    branch.deadline = until;
    branch.has_owner = true;
    look_at(until);
    return branch;
}

Result<void> Manager::finish(Branch& branch, bool commit, std::function<void(const End&)> then) {
    Duties duties;
    const Tid tid = branch.tid;
    std::optional<End> ended;
    {
        std::lock_guard lock(mutex_);
        const Answer answer = commit ? step(commit::RequestCommit{tid}, duties)
                                     : step(commit::RequestAbort{tid}, duties);
        if (answer.refusal == commit::Refusal::calls_open)
            return fail(Errc::working, "transaction " + text_of(tid) +
                                           " cannot commit while a service works for it: end "
                                           "every Work first");
        ended = branch.end;
        // Another node was asked to commit, and decides: an owner who gives up waits no longer.
        if (!ended && !commit && answer.refusal && is_undecided(tid))
            ended = {Outcome::undecided, {Reason::unknown, life_.node}};
        if (ended)
            release_owner(branch);
        else
            branch.on_end = std::move(then);
    }
    carry_out(std::move(duties));
    if (ended) then(*ended);
    return {};
}

Result<End> Manager::finish(Branch& branch, bool commit) {
    std::optional<End> end;
    auto asked = finish(branch, commit, [&](const End& heard) {
        std::lock_guard lock(mutex_);
        end = heard;
        ended_.notify_all();
    });
    if (!asked) return fail(std::move(asked.error()));
    std::unique_lock lock(mutex_);
    ended_.wait(lock, [&] { return end.has_value(); });
    return *end;
}

Result<void> Manager::hand_over(Branch& branch, const NodeLife& to) {
    if (to == life_)
        return fail(Errc::invalid_argument,
                    "transaction " + text_of(branch.tid) + " is this node's already");
    Duties duties;
    {
        std::lock_guard lock(mutex_);
        const auto refusal = step(commit::HandOver{branch.tid, to}, duties).refusal;
        if (refusal) return fail(refusal_of(branch.tid, *refusal));
        release_owner(branch);
    }
    carry_out(std::move(duties));
    return {};
}

// Under the lock.
void Manager::adopt(Branch& branch) {
    if (!on_handed_over_) return;
    branch.has_owner = branch.is_adopted = true;
    executor_.run_soon([this, &branch] { on_handed_over_(branch); });
}

void Manager::end(const Duties::Finish& finish) {
    std::function<void(const End&)> on_end;
    End end;
    {
        std::lock_guard lock(mutex_);
        if (finish.end.outcome != Outcome::undecided) remember(finish.tid, finish.end.outcome);
        const auto found = branches_.find(finish.tid);
        if (found == branches_.end()) return;  // at the deadline it has heard that nobody knew
        Branch& branch = found->second;
        branch.end = finish.end;
        branch.end->cost = branch.cost;
        if (!branch.on_end) return;  // the owner has not asked yet
        on_end = std::move(branch.on_end);
        end = *branch.end;
        release_owner(branch);
    }
    on_end(end);
}

// Of a transaction that is not known here, nobody asks what it costs.
void Manager::count(const commit::Message& message) {
    const auto found = branches_.find(subject_of(message));
    if (found == branches_.end()) return;
    const bool is_vote = std::holds_alternative<commit::Prepare>(message) ||
                         std::holds_alternative<commit::Voted>(message) ||
                         std::holds_alternative<commit::Commit>(message);
    Cost& cost = found->second.cost;
    ++(is_vote ? cost.votes : cost.outcome).messages;
}

void Manager::release_owner(Branch& branch) {
    branch.has_owner = false;
    branch.on_end = {};
    if (branch.is_forgotten) branches_.erase(branch.tid);
}

void Manager::remember(const Tid& tid, Outcome outcome) {
    ends_[tid.sequence % kEndsMax] = {tid, outcome};
}

Result<Outcome> Manager::outcome(const Tid& tid) {
    std::lock_guard lock(mutex_);
    if (operated_.contains(tid) && find(tid) == nullptr)
        return fail(Errc::not_found, "an operator has decided transaction " + text_of(tid) +
                                         " for this node: ask its coordinator");
    if (const auto& [last, end] = ends_[tid.sequence % kEndsMax]; tid && last == tid) return end;
    if (std::ranges::find(committed_before_, tid) != committed_before_.end())
        return Outcome::committed;
    if (const commit::Transaction* transaction = find(tid)) return transaction->outcome();
    if (machine_->has_committed(tid)) return Outcome::committed;
    if (aborted_for_others_.contains(tid)) return Outcome::aborted;
    return fail(Errc::not_found, "nothing is known of transaction " + text_of(tid) +
                                     ": it has not committed here, or too long ago");
}

Error Manager::error_of(const Tid& tid, const End& end) const {
    if (end.outcome == Outcome::undecided)
        return {Errc::undecided,
                "transaction " + text_of(tid) + " may have committed or not: " +
                    (end.cause.reason == Reason::log_failed
                         ? "the log has failed, and says so when it is opened again"
                         : "the node that decides was not heard in time"),
                std::nullopt, std::nullopt};
    std::string why(name_of(end.cause.reason));
    if (end.cause.node != life_.node)
        why = cinnabar::text_of(end.cause);
    else if (const Service* service = service_at(end.cause.service))
        why += ", service '" + service->name() + "'";
    return {Errc::aborted, "transaction " + text_of(tid) + " has aborted: " + why, std::nullopt,
            std::nullopt};
}

// Under the lock. An owner may still hold what the protocol is through with.
Error Manager::refusal_of(const Tid& tid, commit::Refusal refusal) const {
    const std::string name = "transaction " + text_of(tid);
    if (refusal == commit::Refusal::unknown && !branches_.contains(tid))
        return {Errc::not_found, "no " + name + " is under way here", {}, {}};
    if (refusal == commit::Refusal::log_full)
        return {Errc::full, "the log has no room for what was decided of " + name, {}, {}};
    if (refusal == commit::Refusal::undecided)
        return {Errc::undecided, "nobody knows yet how " + name + " ends: decide it first", {}, {}};
    if (refusal == commit::Refusal::calls_open)
        return {
            Errc::working, name + " is worked for here, or has a call open: wait for that", {}, {}};
    if (refusal == commit::Refusal::unnamed)
        return {Errc::invalid_argument,
                "nobody coordinates " + name + " yet: call a node that has a log",
                {},
                {}};
    if (refusal == commit::Refusal::restarted)
        return {
            Errc::aborted, name + " can only abort: a node has lost what it did for it", {}, {}};
    return {Errc::ended, name + " has ended, or is about to", {}, {}};
}

// --- the end -------------------------------------------------------------------------------------

Manager::~Manager() {
    gate_->close();
    threads_.reset();  // once they have done what is due
    for (const auto& [tid, branch] : branches_) {
        const bool every_transaction_is_destroyed_before_its_node =
            !branch.has_owner || branch.is_adopted;
        CNB_CHECK(every_transaction_is_destroyed_before_its_node, {"transaction", tid.sequence});
        const bool every_work_is_destroyed_before_its_node =
            std::ranges::none_of(branch.participations, &Participation::working);
        CNB_CHECK(every_work_is_destroyed_before_its_node, {"transaction", tid.sequence});
    }
    for (Service* service : services_)
        if (service != nullptr) service->manager_ = nullptr;
}

}  // namespace cinnabar::node
