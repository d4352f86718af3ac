#include "store_workload.hpp"

#include <algorithm>
#include <array>
#include <utility>

namespace cinnabar::cluster {

namespace {

using Rows = KeyValueStore::Rows;
using Value = KeyValueStore::Value;

// They are in the order of StoreWorkload::Call.
constexpr std::array kReadNames = {"get", "scan", "get_async", "scan_async"};

std::string key_of(uint64_t number) {
    return {static_cast<char>('a' + number)};
}

Rows rows_in(const KeyValueStore::Snapshot& snapshot) {
    Rows rows;
    snapshot.scan(KeyRange::all(), [&](std::string_view key, std::string_view value) {
        rows.emplace_back(key, value);
        return true;
    });
    return rows;
}

node::Branch* branch_of(Member& member, const Tid& tid) {
    return member.manager().driver().targets().table.find_branch(tid);
}

// LSN 0 is durable.
bool is_durable(Member& member, Lsn commit) {
    return commit.value == 0 || commit < member.manager().node_log().durable();
}

}  // namespace

std::vector<std::string> early_release_paths() {
    std::vector<std::string> paths = {"a commit ends early",
                                      "an early commit is lost",
                                      "an early commit survives without its owner's knowledge",
                                      "an exclusive read sees an early commit",
                                      "a handler's exclusive read waits for an early commit",
                                      "an abort follows a read of an early commit",
                                      "a shared read fails with the sync",
                                      "a vote waits for an early commit",
                                      "a vote is asked after the sync has failed",
                                      "a waiting vote is aborted",
                                      "a direct commit follows an early one",
                                      "a snapshot is taken beside an early commit",
                                      "a checkpoint includes an early commit",
                                      "a promotion follows an early end",
                                      "a promotion interrupts an early end",
                                      "readers commit without a record",
                                      "a sync fails"};
    for (const std::string call : kReadNames)
        for (const char* change : {"put", "erase"})
            paths.push_back("a shared " + call + " waits for an early " + change);
    return paths;
}

// It votes in the same event as the store, and so can tell whether the store's vote has to wait.
class StoreWorkload::Witness final : public Service {
  public:
    explicit Witness(std::function<void(const Tid&)> on_vote)
        : Service("witness", ServiceClass::two_phase, Keeps::nothing),
          on_vote_(std::move(on_vote)) {}

    void enlist(const Tid& tid) { (void)enter(tid); }

  private:
    std::optional<Vote> vote(const Question& question) override {
        if (question.is_early()) return Vote::none;
        on_vote_(question.tid());
        return Vote::only_locks;
    }
    void end(const Tid& /*tid*/, Ending /*how*/) override {}

    const std::function<void(const Tid&)> on_vote_;
};

struct StoreWorkload::Incarnation {
    struct Change {
        Lsn commit;
        bool is_erase = false;
    };
    struct Part {
        std::map<std::string, bool> written;  // It says for each key whether it was erased.
        Lsn seen;                             // The last early commit under its exclusive locks.
        Lsn read;                             // The last one that it has read there.
        bool is_running = false, is_vote_waiting = false;
    };

    explicit Incarnation(std::function<void(const Tid&)> on_vote) : witness(std::move(on_vote)) {}

    KeyValueStore store{"store"};
    Witness witness;
    std::map<Tid, Part> parts;
    std::map<std::string, Change> early_changes;  // The last one of each key.
    Lsn last_early_commit;
    std::optional<KeyValueStore::Snapshot> snapshot;
    Rows rows_of_snapshot;
    std::set<Tid> due;  // Each later snapshot must include these.
};

struct StoreWorkload::Site {
    explicit Site(Member& at) : member(at) {}

    Member& member;
    StoreHistory history;
    std::set<Tid> returned;    // Their owners were here, have written here, and heard `committed`.
    std::set<Tid> unreported;  // They have ended early, and their owners have heard no outcome.
    std::unique_ptr<Incarnation> now;
};

struct StoreWorkload::Step {
    Call call = Call::write;
    KeyRange keys;
    ScanOptions options = {.mode = LockMode::exclusive};
    Value value = {};
    bool locks_first = false;
};

struct StoreWorkload::Script {
    Site& site;
    Tid tid;
    std::vector<Step> steps;
    std::function<void()> done;
    size_t next = 0;
    std::optional<Incarnation::Change> awaited = {};  // The current read must wait for this.
    Lsn read_exclusively = {};                        // The current read sees this early commit.
};

StoreWorkload::StoreWorkload(Cluster& cluster)
    : cluster_(cluster),
      world_(cluster.world()),
      keys_(1 + world_.below(6)),
      disturbance_(static_cast<double>(world_.below(4)) / 10) {
    const auto faulty =
        static_cast<uint64_t>(cluster.scenario().safe_from.time_since_epoch() / microseconds(1));
    for (uint64_t i = world_.below(100); i > 0; --i)
        world_.at(Time{} + microseconds(world_.below(faulty)), [this] {
            Site& site = *sites_.at({1 + world_.below(cluster_.scenario().nodes)});
            if (!site.member.is_up()) return;
            if (world_.chance(0.1)) return write_checkpoint(site);
            take_snapshot(site, world_.chance(0.5));
            cluster_.may_crash(site.member, "a snapshot");
        });
}

StoreWorkload::~StoreWorkload() = default;

StoreWorkload::Site& StoreWorkload::site_of(const Member& member) {
    return *sites_.at(member.id());
}

std::vector<Service*> StoreWorkload::make_participants(Member& member) {
    if (!member.has_log()) return {};
    std::unique_ptr<Site>& place = sites_[member.id()];
    if (!place) place = std::make_unique<Site>(member);
    place->now = std::make_unique<Incarnation>([this, &site = *place](const Tid& tid) {
        Incarnation::Part& part = site.now->parts[tid];
        if (!site.member.is_up() || !part.written.empty() || is_durable(site.member, part.seen))
            return;
        part.is_vote_waiting = true;
        cluster_.take(site.member.has_failed_sync() ? "a vote is asked after the sync has failed"
                                                    : "a vote waits for an early commit");
    });
    return {&place->now->store, &place->now->witness};
}

// A commit that another node or a register has decided can be in doubt here after a restart, even
// if its owner was here.
void StoreWorkload::on_start(Member& member) {
    if (!member.has_log()) return;
    Site& site = site_of(member);
    for (const Tid& tid : site.returned) {
        if (member.manager().driver().targets().table.is_undecided(tid))
            cluster_.take("a commit that has returned is in doubt after a restart");
        else
            site.now->due.insert(tid);
    }
    const std::set<Tid> recovered = take_snapshot(site, false);
    for (const Tid& tid : std::exchange(site.unreported, {}))
        cluster_.take(recovered.contains(tid)
                          ? "an early commit survives without its owner's knowledge"
                          : "an early commit is lost");
}

// --- Reads and writes ---------------------------------------------------------------------------

StoreWorkload::Step StoreWorkload::draw_read(LockMode mode) {
    const uint64_t first = world_.below(keys_);
    Step step{static_cast<Call>(world_.below(kReadNames.size())), key_of(first), {.mode = mode}};
    if (step.call == Call::scan || step.call == Call::scan_async) {
        step.keys.end = key_of(first + 1 + world_.below(3));
        step.options.reverse = world_.chance(0.3);
        if (world_.chance(0.3)) step.options.limit = 1 + world_.below(2);
    }
    step.locks_first = step.call == Call::get || step.call == Call::scan || world_.chance(0.5);
    return step;
}

// A long value is appended at once, and a short one with the commit record.
StoreWorkload::Step StoreWorkload::draw_write(const std::string& key) {
    Step step{.keys = key};
    if (world_.chance(0.3)) return step;
    step.value = std::to_string(++values_) + std::string(world_.chance(0.05) ? 5000 : 1, ' ');
    return step;
}

std::vector<StoreWorkload::Step> StoreWorkload::draw_steps(const Tid& tid) {
    const Step receipt{.keys = StoreHistory::receipt_of(tid), .value = ""};
    const auto any_write = [this] { return draw_write(key_of(world_.below(keys_))); };
    const Step exclusive = draw_read(LockMode::exclusive), shared = draw_read(LockMode::shared);
    switch (world_.below(10)) {
        case 0: return {shared, receipt, any_write()};
        case 1: return {receipt, any_write(), any_write(), shared};
        case 2: return {receipt, any_write()};
        case 3: return {shared, draw_read(LockMode::shared)};
        case 4: return {shared};
        case 5:
        case 6: return {exclusive};
        default: return {exclusive, receipt, draw_write(exclusive.keys.begin)};
    }
}

// A call that has timed out may still run here.
void StoreWorkload::work(Member& member, const Tid& tid, std::function<void()> done) {
    if (!member.has_log()) return done();
    Site& site = site_of(member);
    if (std::exchange(site.now->parts[tid].is_running, true)) return done();
    if (world_.chance(disturbance_ / 2) && tid.birth == member.life()) promote(site, tid);
    go_on(std::make_shared<Script>(Script{site, tid, draw_steps(tid), std::move(done)}), true);
}

void StoreWorkload::go_on(const Running& script, bool has_succeeded) {
    Site& site = script->site;
    if (!site.member.is_up()) return;
    if (!has_succeeded || script->next == script->steps.size()) {
        site.now->parts[script->tid].is_running = false;
        return script->done();
    }
    const Step& step = script->steps[script->next++];
    script->awaited.reset();
    script->read_exclusively = {};
    if (step.call == Call::write) return write(script, step);
    if (!step.locks_first) return read(script, step);
    const auto on_locked = [this, script, &step](const Result<void>& locked) {
        if (!locked || !script->site.member.is_up()) return go_on(script, false);
        note_dependency(script, step);
        read(script, step);
    };
    if (!site.now->store.lock_async(script->tid, step.keys, step.options.mode, on_locked))
        go_on(script, false);
}

void StoreWorkload::write(const Running& script, const Step& step) {
    const auto on_written = [this, script, &step](const Result<void>& written) {
        Site& site = script->site;
        const Tid& tid = script->tid;
        const std::string& key = step.keys.begin;
        if (!written || !site.member.is_up()) return go_on(script, false);
        site.now->parts[tid].written[key] = !step.value;
        if (key == StoreHistory::receipt_of(tid)) {
            site.history.add_receipt(tid);
        } else {
            cluster_.say(site.member, tid,
                         step.value ? "puts " + key + "=" + std::to_string(std::stoul(*step.value))
                                    : "erases " + key);
            site.history.add({tid, site.member.life().incarnation, key, step.value});
            note_dependency(script, step);
        }
        go_on(script, true);
    };
    KeyValueStore& store = script->site.now->store;
    if (!(step.value ? store.put_async(script->tid, step.keys.begin, *step.value, on_written)
                     : store.erase_async(script->tid, step.keys.begin, on_written)))
        go_on(script, false);
}

void StoreWorkload::read(const Running& script, const Step& step) {
    const Tid& tid = script->tid;
    const StoreHistory::Read begun{.tid = tid,
                                   .incarnation = script->site.member.life().incarnation,
                                   .keys = step.keys,
                                   .options = step.options,
                                   .begun = script->site.history.writes()};
    const auto on_rows = [this, script, &step, begun](Result<Rows> rows) {
        Member& member = script->site.member;
        if (!member.is_up()) return;
        if (!rows && script->awaited && member.has_failed_sync())
            cluster_.take("a shared read fails with the sync");
        if (!rows) return go_on(script, false);
        if (script->awaited && is_durable(member, script->awaited->commit))
            cluster_.take(std::string("a shared ") + kReadNames.at(static_cast<size_t>(step.call)) +
                          " waits for an early " + (script->awaited->is_erase ? "erase" : "put"));
        check_exclusive_read(*script);
        cluster_.say(member, script->tid, "reads from key " + step.keys.begin + " on");
        StoreHistory::Read read = begun;
        read.rows = std::move(*rows);
        read.ended = script->site.history.writes();
        script->site.history.add(std::move(read));
        cluster_.may_crash(member, "a read");
        go_on(script, true);
    };
    const auto on_value = [on_rows, &key = step.keys.begin](Result<Value> value) {
        on_rows(value.map([&](const Value& one) { return one ? Rows{{key, *one}} : Rows{}; }));
    };
    KeyValueStore& store = script->site.now->store;
    const LockMode mode = step.options.mode;
    if (step.call == Call::get) return on_value(store.get(tid, step.keys.begin, mode));
    if (step.call == Call::scan) return on_rows(store.scan(tid, step.keys, step.options));
    if (!(step.call == Call::get_async ? store.get_async(tid, step.keys.begin, mode, on_value)
                                       : store.scan_async(tid, step.keys, step.options, on_rows)))
        go_on(script, false);
}

// A handler's reply waits for nothing, so its read must. An owner's end is checked later.
void StoreWorkload::check_exclusive_read(const Script& script) {
    Member& member = script.site.member;
    const node::Branch* const branch = branch_of(member, script.tid);
    if (script.read_exclusively.value == 0) return;
    if (branch != nullptr && branch->has_owner) {
        Lsn& read = script.site.now->parts[script.tid].read;
        read = std::max(read, script.read_exclusively);
    } else if (is_durable(member, script.read_exclusively)) {
        cluster_.take("a handler's exclusive read waits for an early commit");
    } else {
        cluster_.fail(member, script.tid, "gives a handler a commit that can still be lost");
    }
}

// The transaction has the step's lock. This notes which early commits the step meets.
void StoreWorkload::note_dependency(const Running& script, const Step& step) {
    Incarnation& now = *script->site.now;
    Incarnation::Part& part = now.parts[script->tid];
    if (step.options.limit) return;
    for (const auto& [key, change] : now.early_changes) {
        if (key < step.keys.begin || key >= step.keys.end.value() ||
            is_durable(script->site.member, change.commit))
            continue;
        if (step.options.mode == LockMode::exclusive)
            part.seen = std::max(part.seen, change.commit);
        if (step.call == Call::write || part.written.contains(key)) continue;
        if (step.options.mode == LockMode::shared) {
            script->awaited = change;
        } else {
            cluster_.take("an exclusive read sees an early commit");
            script->read_exclusively = std::max(script->read_exclusively, change.commit);
            now.witness.enlist(script->tid);
        }
    }
}

// --- Commits ------------------------------------------------------------------------------------

void StoreWorkload::around_commit(Member& owner, const Tid& tid,
                                  const std::function<void()>& commit) {
    if (!owner.has_log()) return commit();
    Site& site = site_of(owner);
    const Incarnation::Part& part = site.now->parts[tid];
    const node::Branch& branch = *branch_of(owner, tid);
    const bool follows_directly = (branch.is_root() || !branch.is_short()) &&
                                  !part.written.empty() && !is_durable(owner, part.seen);
    if (follows_directly) cluster_.take("a direct commit follows an early one");
    const std::optional<Tid> outer = std::exchange(committing_, tid);
    commit();
    committing_ = outer;
    if (!owner.is_up()) return;
    if (const node::Branch* const after = branch_of(owner, tid);
        after != nullptr && std::ranges::any_of(after->participations,
                                                [](const auto& one) { return one.path.has_ended; }))
        note_early_end(site, tid);
    if (world_.chance(disturbance_))
        world_.after(microseconds(world_.below(200)),
                     owner.in_this_life([this, &site, tid] { disturb(site, tid); }));
}

// Call it only if the store has been notified. Returns whether that was early.
bool StoreWorkload::note_early_end(Site& site, const Tid& tid) {
    const node::Branch* const branch = branch_of(site.member, tid);
    if (branch == nullptr || !branch->is_short()) return false;
    const Lsn commit = branch->path.commit_record.value_or(Lsn{});
    if (is_durable(site.member, commit)) return false;
    if (!site.unreported.insert(tid).second) return true;
    cluster_.take("a commit ends early");
    cluster_.say(site.member, tid, "ends early");
    site.now->last_early_commit = std::max(site.now->last_early_commit, commit);
    for (const auto& [key, is_erase] : site.now->parts[tid].written)
        site.now->early_changes[key] = {commit, is_erase};
    return true;
}

// Within a commit, the store has released a lock that another transaction waits for. Another
// thread could promote the committing transaction at this moment.
void StoreWorkload::on_wait_ended(Member& member) {
    if (!committing_ || committing_->birth != member.life()) return;
    Site& site = site_of(member);
    if (!note_early_end(site, *committing_) || !world_.chance(disturbance_)) return;
    cluster_.take("a promotion interrupts an early end");
    promote(site, *committing_);
}

void StoreWorkload::on_outcome(Member& owner, const Tid& tid, Outcome outcome) {
    if (!owner.has_log()) return;
    Site& site = site_of(owner);
    const Incarnation::Part& part = site.now->parts[tid];
    if (outcome == Outcome::aborted && part.is_vote_waiting)
        cluster_.take("a waiting vote is aborted");
    if (outcome == Outcome::aborted && part.read.value != 0 && !owner.has_failed_sync()) {
        cluster_.take("an abort follows a read of an early commit");
        if (!is_durable(owner, part.read))
            cluster_.fail(owner, tid,
                          "reports an abort that has read a commit which can still be lost");
    }
    if (outcome != Outcome::committed) return;
    site.unreported.erase(tid);
    if (part.written.empty()) return;
    site.returned.insert(tid);
    site.now->due.insert(tid);
    if (world_.chance(disturbance_)) take_snapshot(site, world_.chance(0.5));
}

// --- Promotions, checkpoints and snapshots ------------------------------------------------------

void StoreWorkload::disturb(Site& site, const Tid& tid) {
    if (world_.chance(0.5)) return write_checkpoint(site);
    const node::Branch* const branch = branch_of(site.member, tid);
    if (branch == nullptr) return;
    const bool is_early = branch->is_short() && site.unreported.contains(tid);
    promote(site, tid);
    if (!is_early) return;
    cluster_.take("a promotion follows an early end");
    const std::vector<TransactionStatus> open = site.member.manager().operations().transactions();
    if (std::ranges::count(open, tid, &TransactionStatus::tid) == 0)
        cluster_.fail(site.member, tid, "has forgotten a commit before its force");
}

// Node::outcome promotes the transaction, and its answer must be true.
void StoreWorkload::promote(Site& site, const Tid& tid) {
    cluster_.say(site.member, tid, "is promoted");
    const Outcome outcome = site.member.manager().outcome(tid).value_or(Outcome::undecided);
    if (outcome != Outcome::undecided) cluster_.truth().hear(site.member.id(), tid, outcome);
}

// Later writes would hide a wrong checkpoint, so power often fails after one.
void StoreWorkload::write_checkpoint(Site& site) {
    Member& member = site.member;
    const bool has_early_commit = !is_durable(member, site.now->last_early_commit);
    const Result<void> written = site.now->store.write_checkpoint();
    if (!written && !member.has_failed_sync())
        cluster_.fail(member, {}, "has no checkpoint of its store: " + written.error().message);
    if (!written || !member.is_up()) return;
    cluster_.say(member, {}, "writes a checkpoint of its store");
    if (has_early_commit) cluster_.take("a checkpoint includes an early commit");
    if (!world_.chance(20 * cluster_.faults().crash)) return;
    cluster_.say(member, {}, "power fails");
    member.die();
}

std::set<Tid> StoreWorkload::take_snapshot(Site& site, bool renews) {
    Incarnation& now = *site.now;
    if (now.snapshot && rows_in(*now.snapshot) != now.rows_of_snapshot)
        cluster_.fail(site.member, {}, "has changed the rows of a snapshot");
    if (!is_durable(site.member, now.last_early_commit))
        cluster_.take("a snapshot is taken beside an early commit");
    if (renews && now.snapshot)
        CNB_CHECK(now.snapshot->renew().has_value());
    else
        now.snapshot = now.store.snapshot().value();
    cluster_.say(site.member, {}, renews ? "renews a snapshot" : "takes a snapshot");
    now.rows_of_snapshot = rows_in(*now.snapshot);
    const std::set<Tid>& included = site.history.add_snapshot(now.rows_of_snapshot);
    for (const Tid& tid : now.due)
        if (!included.contains(tid))
            cluster_.fail(site.member, tid, "has a snapshot that lacks a commit");
    return now.due = included;
}

// The stores say how each writer has ended. That must agree with what any owner or ledger has
// heard.
void StoreWorkload::check() {
    Truth& truth = cluster_.truth();
    for (const auto& [id, site] : sites_) {
        const std::set<Tid> kept = take_snapshot(*site, false);
        for (const Tid& tid : site->history.writers())
            truth.hear(id, tid, kept.contains(tid) ? Outcome::committed : Outcome::aborted);
    }
    for (const auto& [id, site] : sites_)
        if (const Truth::Wrong wrong = site->history.judge(truth))
            cluster_.fail(site->member, wrong.tid, "has a store in which " + wrong.what);
}

}  // namespace cinnabar::cluster
