#include "verify/commit/cluster.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

#include "commit/describe.hpp"
#include "verify/commit/message_network.hpp"

namespace cinnabar::cluster {

namespace {

// Of whatever travels: as a rule, and now and then.
constexpr uint64_t kDelay = 500, kLongDelay = 5000;

}  // namespace

std::vector<std::string> rare_paths() {
    return {"aborts: deadline",
            "aborts: log_full",
            "aborts: node_lost",
            "aborts: refused",
            "aborts: unsettled",
            "an operator was wrong",
            "keeps a heuristic mismatch",
            "answers dropped",
            "answers forgotten",
            "answers in_progress",
            "fails while it opens",
            "refuses a call",
            "restarts bound by a vote",
            "restarts owing an outcome",
            "is handed over",
            "stands still",
            "shares a fence",
            "shares a sync",
            "fails before a shared force",
            "a client hears no outcome",
            "the register is out of reach",
            "a copy misses a vote",
            "waits for who is away",
            "writes off a node",
            "nobody knows the outcome"};
}

Cluster::Cluster(World& world, std::span<const std::unique_ptr<Disk>> disks,
                 const Scenario& scenario)
    : world_(world),
      scenario_(scenario),
      faults_(scenario.faults),
      votes_abort_(scenario.services.votes_abort),
      network_(scenario.make_network ? scenario.make_network(*this)
                                     : std::make_unique<MessageNetwork>(*this)),
      workload_(scenario.make_workload ? scenario.make_workload(*this) : nullptr) {
    const auto add = [&](Disk* disk) {
        members_.push_back(std::make_unique<Member>(*this, NodeId{members_.size() + 1}, disk));
    };
    for (const auto& disk : disks) {
        disk->wipe(scenario.services.segments);
        add(disk.get());
    }
    for (uint32_t i = 0; i < scenario.clients; ++i) add(nullptr);
    for (const auto& member : members_) start(*member);
    for (const Planned& planned : scenario.transactions)
        world_.at(planned.when, [this, &planned] { begin(planned); });
    for (const At& checkpoint : scenario.checkpoints)
        world_.at(checkpoint.when, [&one = member(checkpoint.node)] {
            if (one.is_up() && one.has_log()) one.write_checkpoint();
        });
    for (const At& crash : scenario.crashes)
        world_.at(crash.when, [this, &one = member(crash.node)] {
            if (!one.is_up()) return;
            say(one, {}, "power fails");
            one.die();
        });
    if (scenario.restore) plan_restore(*scenario.restore);
}

void Cluster::plan_restore(const Restore& restore) {
    Member& one = member(restore.node);
    world_.at(restore.copied, [&one] { one.copy_pool(); });
    world_.at(restore.restored, [this, &one] {
        if (one.restore_pool()) take("a pool is restored");
    });
}

void Cluster::run(Time until) {
    while (!truth_.wrong() && world_.next(until)) bury_the_dead();
}

void Cluster::bury_the_dead() {
    for (const auto& one : members_) {
        Member& member = *one;
        if (!member.is_dying()) continue;
        member.bury();
        ++counts_.crashes;
        network_->on_death(member);
        // It may be there again before others notice.
        const uint64_t away = world_.chance(0.5) ? kAway : kAway / 20;
        world_.after(microseconds(world_.below(away)), [&] {
            if (!member.is_up() && !away_.contains(member.id())) start(member);
        });
    }
}

void Cluster::start(Member& member) {
    member.start();
    meet_register(member);
    if (member.is_up())
        for (const auto& [tid, transaction] : member.manager().machine().transactions())
            take(transaction.outcome() == Outcome::undecided ? "restarts bound by a vote"
                                                             : "restarts owing an outcome");
    network_->on_start(member);
    if (workload_ && member.is_up()) workload_->on_start(member);
}

void Cluster::end_faults() {
    faults_ = {};
    votes_abort_ = 0;
    register_away_until_ = {};
    say(*members_.front(), {}, "fault injection ends; all nodes restart");
    for (const auto& member : members_) meet_register(*member);
    network_->end_faults();
}

void Cluster::take_away(std::span<const NodeId> nodes) {
    away_ = {nodes.begin(), nodes.end()};
    for (const NodeId id : nodes) {
        say(member(id), {}, "goes offline");
        if (member(id).is_up()) member(id).die();
    }
    bury_the_dead();
}

void Cluster::bring_back(std::span<const NodeId> except) {
    away_ = {except.begin(), except.end()};
    for (const auto& member : members_)
        if (!member->is_up() && !away_.contains(member->id())) start(*member);
}

void Cluster::check_who_waits() {
    const auto is_there = [this](NodeId name) {
        const NodeId place = place_of(name);
        return name == kRegister || (place.value != 0 && member(place).is_up());
    };
    for (const auto& member : members_) {
        if (!member->is_up()) continue;
        for (const auto& [tid, transaction] : member->manager().machine().transactions()) {
            const std::vector<NodeId> awaited = transaction.awaited(decision_register());
            // A node that is not in doubt cannot tell which node it waits for.
            if (awaited.empty() && transaction.holds_services() && !transaction.needs_operator())
                continue;
            if (transaction.is_mismatch()) continue;
            const bool asks_register = std::ranges::find(awaited, kRegister) != awaited.end();
            if (asks_register || std::ranges::all_of(awaited, is_there))
                return fail(*member, tid,
                            "is blocked although the nodes that know the outcome are up: " +
                                transaction.dump());
            take("waits for who is away");
        }
    }
}

void Cluster::check_outcomes_are_known() {
    for (const auto& member : members_) {
        if (!member->is_up()) return fail(*member, {}, "is not running");
        for (const auto& [tid, transaction] : member->manager().machine().transactions())
            if (transaction.is_resolved() ||
                (transaction.holds_services() && !transaction.needs_operator()))
                return fail(*member, tid,
                            "still waits for the outcome although all nodes are connected: " +
                                transaction.dump());
    }
}

void Cluster::restart_all() {
    for (const auto& member : members_)
        if (member->is_up()) member->die();
    bury_the_dead();
}

// The register keeps a commit for as long as its coordinator keeps a mismatch with it.
void Cluster::check() {
    bool coordinator_mismatches = false;
    for (const auto& member : members_) {
        if (!member->is_up()) return fail(*member, {}, "is not running");
        const node::ShardedMachine& machine = member->manager().machine();
        for (const auto& [tid, transaction] : machine.transactions())
            if (!transaction.is_mismatch())
                fail(*member, tid, "still holds a transaction: " + machine.dump());
            else if (transaction.coordinator().node == member->id())
                coordinator_mismatches = true;
        if (!member->ledger().is_at_rest())
            fail(*member, {}, "has not notified its participant of an outcome");
        if (truth_.wrong()) return;
        truth_.compare(member->id(), member->ledger().kept());
        if (const auto& wrong = truth_.wrong())
            return say(*member, wrong.tid, "VIOLATION: " + wrong.what);
    }
    network_->check();
    if (workload_) workload_->check();
    if (register_.is_owing() && !coordinator_mismatches)
        fail(*members_.front(), {},
             "is up, but the register has pending acknowledgements: " + register_.dump());
    const bool is_history_whole = !counts_.paths.contains("an operator decides") &&
                                  !counts_.paths.contains("writes off a node") &&
                                  !counts_.paths.contains("a pool is restored");
    if (!is_history_whole) return;
    truth_.compare_reads();
    if (scenario_.services.declares_locks) truth_.check_serial_order();
}

void Cluster::forget_mismatches() {
    for (const auto& member : members_) {
        if (!member->is_up()) return;
        for (const TransactionStatus& status : member->manager().operations().transactions()) {
            const std::pair name(member->id(), "transaction " + text_of(status.tid));
            mismatches_.erase(name);
            take("keeps a heuristic mismatch");
            if (status.coordinator != member->id() && !mismatches_reported_.contains(name))
                return fail(*member, status.tid, "has not reported a heuristic mismatch");
            if (!member->manager().operations().forget(status.tid))
                return fail(*member, status.tid, "cannot forget a heuristic mismatch");
        }
    }
    if (!mismatches_.empty() && !scenario_.restore)
        fail(member(mismatches_.begin()->first), {},
             "no longer lists the heuristic mismatch of " + mismatches_.begin()->second);
}

void Cluster::go_on_everywhere() {
    for (const auto& member : members_) {
        if (!member->is_up()) return;
        if (member->has_log() && !member->write_checkpoint())
            return fail(*member, {}, "has no space for a checkpoint");
        const Tid tid = member->begin(std::chrono::seconds(1));
        member->work(tid);
        member->end(tid, true);
        if (truth_.outcome(tid) != Outcome::committed)
            return fail(*member, tid, "cannot commit any more");
    }
}

// --- the network --------------------------------------------------------------------------------

microseconds Cluster::draw_delay() {
    return microseconds(50 + world_.below(world_.chance(0.9) ? kDelay : kLongDelay));
}

NodeId Cluster::place_of(NodeId name) const {
    if (name.has_log()) return name;
    for (const auto& member : members_)
        if (member->is_up() && member->life().node == name) return member->id();
    return {};
}

// It never fails, but may be slow or out of reach. It also hears what was said long ago; its
// answers reach the life that asked.
void Cluster::ask_register(Member& from, const commit::Message& message) {
    if (world_.chance(10 * faults_.silence)) {
        take("the register is out of reach");
        register_away_until_ = world_.now() + microseconds(world_.below(20 * kPause));
    }
    if (world_.now() < register_away_until_ || world_.chance(faults_.loss)) return;
    const uint64_t slow = world_.chance(0.1) ? 50 : 1;
    world_.after(slow * draw_delay(), [this, life = from.life(), &from, message] {
        say(from, {}, "the register receives: " + commit::describe(message));
        const auto answer = register_.receive(life, message);
        if (answer && from.is_up() && from.life() == life) answer_from_register(from, *answer);
    });
}

void Cluster::answer_from_register(Member& to, const commit::Message& message) {
    if (world_.now() < register_away_until_ || world_.chance(faults_.loss)) return;
    world_.after(draw_delay(), to.in_this_life([this, &to, message] {
        to.when_awake([this, &to, message] {
            say(to, std::visit([](const auto& one) { return one.tid; }, message),
                "received from the register: " + commit::describe(message));
            to.manager().remote().receive({kRegister, 1}, message);
        });
    }));
}

void Cluster::meet_register(Member& member) {
    if (!scenario_.registers || !member.is_up()) return;
    const auto unpaid_of = register_.meet(member.life());
    if (!unpaid_of) return fail(member, {}, "runs as an incarnation that has ended");
    for (const commit::Decide& unpaid : *unpaid_of) answer_from_register(member, unpaid);
}

void Cluster::send(Member& from, NodeId name, const commit::Message& message, uint64_t key) {
    if (name == kRegister) return ask_register(from, message);
    ++counts_.messages;
    if (const auto* answer = std::get_if<commit::Unanswered>(&message))
        take("answers " + std::string(commit::name_of(answer->answer)));
    if (const auto* voted = std::get_if<commit::Voted>(&message))
        for (const commit::Report& report : voted->reports)
            if (report.only_locks && report.vote == Vote::volatile_state)
                votes_of_readers_.emplace(name, voted->tid);
    network_->send(from, name, message, key);
}

// --- transactions -------------------------------------------------------------------------------

void Cluster::begin(const Planned& planned) {
    Member& owner = member(planned.job.node);
    if (!owner.is_up()) return;
    const Tid tid = owner.begin(planned.deadline);
    say(owner, tid, "begins");
    truth_.begin(tid);
    visibility_.on_begin(tid);
    do_job(owner, tid, planned.job, [this, &owner, &planned, tid] { end(owner, planned, tid); });
}

void Cluster::end(Member& owner, const Planned& planned, const Tid& tid) {
    if (!planned.heir || !owner.hand_over(tid, *planned.heir)) {
        if (!planned.commits) return owner.end(tid, false);
        const auto commit = [&] {
            if (scenario_.shares_forces() && world_.chance(scenario_.async_commits))
                return owner.commit_async(tid);
            owner.end(tid, true);
        };
        return workload_ ? workload_->around_commit(owner, tid, commit) : commit();
    }
    take("is handed over");
    say(owner, tid, "transfers ownership to node " + text_of(*planned.heir));
}

// It works on, and commits.
void Cluster::take_over(Member& owner, const Tid& tid) {
    if (owner.is_dying()) return;
    say(owner, tid, "is now the owner");
    owner.work(tid);
    owner.end(tid, true);
}

void Cluster::do_job(Member& member, const Tid& tid, const Job& job, std::function<void()> done) {
    if (!workload_) return work_on_ledger(member, tid, job, std::move(done));
    workload_->work(member, tid, [this, &member, tid, &job, done = std::move(done)] {
        work_on_ledger(member, tid, job, done);
    });
}

void Cluster::work_on_ledger(Member& member, const Tid& tid, const Job& job,
                             std::function<void()> done) {
    for (const List list : job.reads) member.read(tid, list);
    for (uint32_t i = 0; i < job.items; ++i) member.work(tid);
    go_on(member, std::make_shared<Task>(Task{tid, &job, 0, 0, std::move(done)}));
}

void Cluster::go_on(Member& member, const std::shared_ptr<Task>& task) {
    if (!member.is_up()) return;
    if (task->next < task->job->calls.size())
        call(member, task, task->job->calls[task->next++]);
    else if (task->open == 0)
        task->done();
}

// One that fails is left out: the transaction will find out.
void Cluster::call(Member& member, const std::shared_ptr<Task>& task, const Job& job) {
    const auto on_return = [this, &member, task] {
        --task->open;
        go_on(member, task);
    };
    if (!network_->call(member, task->tid, job, on_return)) return go_on(member, task);
    ++task->open;
    if (task->job->at_once) go_on(member, task);
}

// --- what members tell --------------------------------------------------------------------------

void Cluster::may_crash(Member& member, const char* where) {
    if (member.is_dying()) return;
    const uint64_t point = crash_points_++;
    if (!faults_.crashes_at.contains(point) && !world_.chance(faults_.crash)) return;
    if (!member.is_open()) take("fails while it opens");
    say(member, {}, std::string("power fails at ") + where + ", point " + std::to_string(point));
    member.die();
}

// A scenario without this fault draws no number for it.
void Cluster::may_fail_sync(Member& member) {
    if (faults_.sync == 0 || !member.is_up() || !world_.chance(faults_.sync)) return;
    take("a sync fails");
    say(member, {}, "a sync fails");
    member.fail_sync();
    world_.after(microseconds(world_.below(kAway)), member.in_this_life([this, &member] {
        say(member, {}, "power fails");
        member.die();
    }));
}

// These alone may ever come: that an operator was wrong, or may have been; and of restored pools.
void Cluster::hear_alarm(Member& member, const std::string& what) {
    if (member.is_dying()) return;
    const auto says = [&](std::string_view words) { return what.find(words) != std::string::npos; };
    if (member.has_failed_sync() && says("(simulated)")) return;
    const bool is_restored = counts_.paths.contains("a pool is restored");
    const bool is_written_off = counts_.paths.contains("writes off a node");
    if (counts_.paths.contains("a second node has an id") && says("have the same id")) return;
    if (is_restored && says("restored from")) return take("a copy misses a vote");
    if ((is_restored || is_written_off) && says("an operator has to decide")) {
        take("nobody knows the outcome");
        return world_.after(draw_delay(),
                            member.in_this_life([&] { member.operate_where_nobody_knows(); }));
    }
    const std::string subject = what.substr(0, what.find(':'));
    if (says("has not applied it by its deadline")) {
        take("gives up waiting for an apply");
        return visibility_.on_given_up(subject);
    }
    if (says("reports a heuristic mismatch")) {
        const size_t from = what.find("node ") + 5;
        const NodeId reporter = parse_node(what.substr(from, what.find(' ', from) - from)).value();
        mismatches_reported_.emplace(reporter, subject);
        return;
    }
    if (says("an operator decided against") && member.has_log() &&
        !volatile_decisions_.contains({member.id(), subject}))
        mismatches_.emplace(member.id(), subject);
    const bool is_damage = truth_.hear_of_damage(member.id(), what);
    if (!says("an operator decided") && !(is_damage && says("contradicts an earlier")))
        return fail(member, {}, "alarm: " + what);
    take("an operator was wrong");
}

void Cluster::may_operate(Member& member) {
    if (!member.is_up() || !world_.chance(faults_.operate)) return;
    // A register that forgets has nobody to ask for the truth (COMMIT.md).
    const NodeId lost{1 + world_.below(scenario_.nodes)};
    if (!scenario_.registers && world_.chance(0.3)) {
        if (member.manager().operations().write_off(lost)) {
            take("writes off a node");
            say(member, {}, "an operator forgets dead node " + text_of(lost));
        }
        return;
    }
    member.operate(world_.chance(0.5) ? Outcome::committed : Outcome::aborted);
}

void Cluster::operated(Member& member, const Tid& tid, Outcome outcome) {
    take("an operator decides");
    say(member, tid, "operator decides: " + std::string(name_of(outcome)));
}

// A register keeps no outcome for an owner that has not prepared, and an operator may forget a
// coordinator.
bool Cluster::may_lose_outcomes() const {
    return scenario_.registers || scenario_.faults.operate > 0 || scenario_.restore.has_value();
}

void Cluster::finish(Member& member, const Tid& tid, const End& end) {
    if (end.cause) take("aborts: " + std::string(name_of(end.cause.reason)));
    if (workload_) workload_->on_outcome(member, tid, end.outcome);
    if (end.outcome == Outcome::undecided && end.cause.reason != Reason::deadline &&
        !may_lose_outcomes() && !member.has_failed_sync())
        return fail(member, tid, "reports 'undecided' to the owner before the deadline");
    if (end.outcome == Outcome::committed && end.cost.forces() == 0 && !scenario_.registers &&
        votes_of_readers_.contains({member.id(), tid}))
        take("readers commit without a record");
    if (end.outcome == Outcome::committed) truth_.report_commit(tid);
    if (end.outcome == Outcome::committed) check_visible(member, tid);
    if (end.outcome == Outcome::committed) hear(member, tid, Ending::committed);
    if (end.outcome == Outcome::aborted) hear(member, tid, Ending::aborted);
}

// An owner that has lost its coordinator may learn the outcome from the register, which waits for
// no node.
void Cluster::check_visible(const Member& owner, const Tid& tid) {
    if (!scenario_.services.has_lock_free_readers || scenario_.faults.operate > 0 ||
        (scenario_.registers && !visibility_.is_due(tid, owner.id())))
        return;
    for (const auto& member : members_) {
        if (!member->has_log() || !member->is_up() || !visibility_.is_due(tid, member->id()))
            continue;
        if (member->ledger().has_open_items(tid))
            return fail(*member, tid, "has not applied a commit that has returned");
        if (member.get() != &owner && member->ledger().kept().contains(tid))
            take("a commit that has returned is visible at another node");
    }
}

void Cluster::hear(Member& member, const Tid& tid, Ending how) {
    say(member, tid, "notified: " + std::string(name_of(how)));
    if (how == Ending::lost) {
        if (member.has_log() || !may_lose_outcomes())
            return fail(member, tid, "is not notified of an outcome");
        take("a client hears no outcome");
        return truth_.lose(member.id(), tid);
    }
    const bool was_wrong{truth_.wrong()};
    truth_.hear(member.id(), tid, how == Ending::committed ? Outcome::committed : Outcome::aborted);
    if (truth_.wrong() && !was_wrong) say(member, tid, "VIOLATION: " + truth_.wrong().what);
}

Vote Cluster::draw_vote(bool is_early) {
    if (world_.chance(votes_abort_)) return Vote::abort;
    if (is_early && world_.chance(scenario_.services.votes_later)) return Vote::none;
    return Vote::recoverable;
}

void Cluster::fail(const Member& member, const Tid& tid, const std::string& what) {
    if (member.is_dying() || truth_.wrong()) return;  // what follows says nothing new
    truth_.fail(tid, "node " + text_of(member.id()) + " " + what);
    say(member, tid, "VIOLATION: " + what);
}

void Cluster::say(const Member& member, const Tid& tid, const std::string& what) {
    world_.say(member.id(), tid, what);
}

}  // namespace cinnabar::cluster
