#include "verify/commit/member.hpp"

#include <chrono>
#include <utility>

#include "base/check.hpp"
#include "node/opening.hpp"
#include "verify/commit/cluster.hpp"

namespace cinnabar::cluster {

void Member::start() {
    ++lives_;
    has_failed_sync_ = false;
    ledger_ = std::make_unique<Ledger>(has_log() ? Keeps::records : Keeps::nothing,
                                       surroundings_of_ledger());
    auto opened = open();
    if (!opened) return cluster_.fail(*this, {}, "cannot be opened: " + opened.error().message);
    manager_ = std::move(*opened);
    is_restored_ = false;
    cluster_.say(*this, {}, "starts as incarnation " + text_of(life()));
}

Result<std::unique_ptr<node::Manager>> Member::open() {
    std::vector<Service*> services;
    if (cluster_.workload_) services = cluster_.workload_->make_participants(*this);
    services.insert(services.begin(), ledger_.get());
    const NodeOptions options{
        .id = id_,
        .restored = is_restored_,
        .services = std::move(services),
        .on_alarm = [this](const std::string& what) { cluster_.hear_alarm(*this, what); },
        .on_notice =
            [this](const std::string& what) { cluster_.network_->on_notice(*this, what); }};
    const node::Surroundings around{.executor = this,
                                    .transport = this,
                                    .decision_register = cluster_.decision_register(),
                                    .on_handed_over =
                                        [this](node::Branch& branch) {
                                            owned_[branch.tid] = &branch;
                                            cluster_.take_over(*this, branch.tid);
                                        },
                                    .last_life = static_cast<uint32_t>(1000 * lives_)};
    if (!has_log()) {
        const uint64_t name = 1000 * id_.value + lives_;  // nobody had it before
        return node::open_manager_without_log({{NodeId::kWithoutLog | name}, 1}, options, around);
    }
    Log log = disk_->open();
    disk_->on_fence([this] {
        cluster_.may_crash(*this, "a fence");
        cluster_.may_fail_sync(*this);
    });
    return node::open_manager(std::move(log), options, around);
}

void Member::die() {
    cluster_.visibility_.on_crash();
    if (has_log())
        disk_->lose_power(cluster_.world().random());
    else
        cluster_.truth().lose(id_);
    if (shared_force_) cluster_.take("fails before a shared force");
    is_dying_ = true;
}

void Member::fail_sync() {
    CNB_CHECK(cluster_.scenario().domain == Domain::page);
    disk_->fail_next_sync();
    has_failed_sync_ = true;
}

void Member::copy_pool() {
    if (is_up()) copy_ = disk_->copy(cluster_.world().random());
}

bool Member::restore_pool() {
    if (!is_up() || copy_.empty()) return false;
    cluster_.say(*this, {}, "its pool is lost and restored from a backup");
    cluster_.truth().restore(id_);
    die();
    disk_->restore(copy_);
    is_restored_ = true;
    return true;
}

void Member::bury() {
    is_dying_ = true;
    if (manager_) cluster_.network_->on_dying(*this);
    // A Manager closes only when the completions of its waits have run.
    if (manager_ && cluster_.workload_) manager_->waits().interrupt_all();
    run_due();
    // The owners go with the process.
    while (!owned_.empty()) {
        end(owned_.begin()->first, false);
        run_due();  // The abort may wait for a force of what the transaction has read.
    }
    manager_.reset();
    ledger_.reset();
    tasks_.clear();
    shared_force_ = nullptr;
    calls_.clear();
    peers_.clear();
    is_dying_ = false;
    awake_from_ = {};
}

std::function<void()> Member::in_this_life(std::function<void()> what) {
    return [this, life = lives_, what = std::move(what)] {
        if (lives_ == life && is_up()) what();
    };
}

void Member::when_awake(const std::function<void()>& what) {
    if (now() >= awake_from_) return what();
    cluster_.world().at(awake_from_, in_this_life([this, what] { when_awake(what); }));
}

void Member::work(const Tid& tid) {
    const uint32_t item = cluster_.truth().next_item();
    const bool is_made = ledger_->add(tid, item);
    cluster_.say(*this, tid,
                 (is_made ? "writes item " : "cannot write item ") + std::to_string(item));
}

// Where nothing is kept, nothing is to be read.
void Member::read(const Tid& tid, List list) {
    if (!has_log()) return;
    auto items = ledger_->read(tid, list);
    if (!items) return;
    cluster_.say(*this, tid, "reads " + std::to_string(items->size()) + " items");
    if (!is_dying_) cluster_.truth().read(id_, tid, list, std::move(*items));
}

bool Member::write_checkpoint() {
    const auto written = ledger_->write_checkpoint();
    if (!written && written.error().code != Errc::full && !has_failed_sync_)
        cluster_.fail(*this, {}, "no checkpoint: " + written.error().message);
    cluster_.say(*this, {}, written ? "writes a checkpoint" : written.error().message);
    return written.has_value();
}

void Member::operate(Outcome outcome) {
    std::vector<Tid> waiting;
    for (const auto& [tid, transaction] : manager_->machine().transactions())
        if (transaction.outcome() == Outcome::undecided && transaction.coordinator() != life())
            waiting.push_back(tid);
    for (const Tid& tid : waiting) {
        if (!is_up()) return;
        cluster_.truth().resolve(id_, tid);
        if (const commit::Transaction* transaction = manager_->machine().find(tid);
            transaction != nullptr &&
            transaction->parts().participant.vote() == Vote::volatile_state)
            cluster_.volatile_decisions_.emplace(id_, "transaction " + text_of(tid));
        if (manager_->operations().resolve(tid, outcome))
            cluster_.operated(*this, tid, outcome);
        else
            cluster_.truth().not_resolved(id_, tid);
    }
}

void Member::operate_where_nobody_knows() {
    std::vector<Tid> waiting;
    for (const auto& [tid, transaction] : manager_->machine().transactions())
        if (transaction.needs_operator()) waiting.push_back(tid);
    for (const Tid& tid : waiting) {
        const bool has_committed = cluster_.truth().outcome(tid) == Outcome::committed;
        const Outcome outcome = has_committed ? Outcome::committed : Outcome::aborted;
        cluster_.say(*this, tid,
                     "operator resolves it as other nodes did: " + std::string(name_of(outcome)));
        if (!is_up() || manager_->operations().resolve(tid, outcome)) continue;
        // The log is full: it takes room, and another attempt.
        write_checkpoint();
        run_at(now() + std::chrono::milliseconds(10), [this] { operate_where_nobody_knows(); });
    }
}

Ledger::Surroundings Member::surroundings_of_ledger() {
    return {.vote = [this](bool is_early) { return cluster_.draw_vote(is_early); },
            .make =
                [this](const Tid& tid, uint32_t item) {
                    if (!is_dying_) cluster_.truth().make(id_, tid, item);
                },
            .hear =
                [this](const Tid& tid, Ending how) {
                    // What a copy says of how it ended may be out of date.
                    const bool is_copy = !is_open() && cluster_.truth().is_of_copy(id_, tid);
                    if (!is_dying_ && !is_copy) cluster_.hear(*this, tid, how);
                },
            .complain =
                [this](const Tid& tid, const std::string& what) {
                    if (!has_failed_sync_) cluster_.fail(*this, tid, what);
                },
            .at_end =
                [this](const Tid& tid, std::function<void()> what) {
                    (void)manager_->participants().resources().on_end(
                        tid, ServiceClass::standard, "locks",
                        [what = std::move(what)](Ending) { what(); });
                },
            .draws_listener =
                [this] { return cluster_.world().chance(cluster_.scenario().services.listens); },
            .miss_outcome =
                [this](const Tid& tid) {
                    cluster_.take("a reader misses the outcome");
                    cluster_.say(*this, tid, "releases its locks without the outcome");
                },
            .declares_locks = cluster_.scenario().services.declares_locks,
            .unlocks_early = cluster_.scenario().services.unlock_early,
            .record_bytes = cluster_.scenario().services.record_bytes,
            .has_lock_free_readers = cluster_.scenario().services.has_lock_free_readers};
}

// --- other nodes --------------------------------------------------------------------------------

NodeLife Member::peer(NodeId id) const {
    const auto found = peers_.find(id);
    return found == peers_.end() ? NodeLife{} : found->second;
}

void Member::meet(NodeId id, const NodeLife& peer) {
    peers_[id] = peer;
    manager_->remote().peer_found(peer);
}

void Member::notice_loss(NodeId id) {
    const auto found = peers_.extract(id);
    if (!found) return;
    cluster_.say(*this, {}, "loses its session with " + text_of(found.mapped()));
    cluster_.visibility_.on_lost(id);
    manager_->remote().peer_lost(found.mapped());
    lose_calls(found.mapped());
}

// --- the owner's process ------------------------------------------------------------------------

// The age of a transaction chooses the victim of a deadlock, so it must not be the real clock's.
Tid Member::begin(std::chrono::milliseconds deadline) {
    const auto began_us = static_cast<uint64_t>(now().time_since_epoch() / microseconds(1)) + 1;
    node::Branch& branch = manager_->begin(deadline, cluster_.workload_ ? began_us : 0);
    owned_[branch.tid] = &branch;
    return branch.tid;
}

void Member::end(const Tid& tid, bool commit) {
    const auto heard = [this, tid](const End& end) {
        owned_.erase(tid);
        if (!is_dying_) cluster_.finish(*this, tid, end);
    };
    // It cannot commit while a call of which the caller heard nothing still runs here.
    if (!manager_->finish(*owned_.at(tid), commit, heard))
        CNB_CHECK(manager_->finish(*owned_.at(tid), false, heard).has_value());
}

void Member::commit_async(const Tid& tid) {
    const auto heard = [this, manager = manager_.get(), tid](const End& end) {
        manager->end_async_commit();
        if (!is_dying_) cluster_.finish(*this, tid, end);
    };
    if (!manager_->commit_async(*owned_.at(tid), heard, nullptr)) return end(tid, false);
    owned_.erase(tid);
}

bool Member::hand_over(const Tid& tid, NodeId to) {
    const NodeLife heir = cluster_.network_->peer(*this, to);
    if (!heir || !manager_->hand_over(*owned_.at(tid), heir)) return false;
    owned_.erase(tid);
    return true;
}

// --- calls --------------------------------------------------------------------------------------

void Member::expect(const commit::CallTag& call, Returned then) {
    calls_[{call.tid, call.callee.node, call.number}] = {call, std::move(then)};
}

void Member::call_returned(const commit::CallTag& call,
                           const std::optional<commit::ReplyTag>& reply) {
    const auto found = calls_.find({call.tid, call.callee.node, call.number});
    if (found == calls_.end()) return;  // it was given up
    const Returned then = std::move(found->second.second);
    calls_.erase(found);
    manager_->remote().call_returned(call, reply,
                                     cluster_.scenario().shares_forces()
                                         ? node::Services::elsewhere
                                         : node::Services::in_this_thread);
    if (is_up()) then(reply);
}

void Member::lose_calls(const NodeLife& callee) {
    std::vector<commit::CallTag> lost;
    for (const auto& [name, call] : calls_)
        if (std::get<NodeId>(name) == callee.node) lost.push_back(call.first);
    for (const commit::CallTag& call : lost)
        if (is_up()) call_returned(call, {});
}

// --- what the manager runs on -------------------------------------------------------------------

Time Member::now() const {
    return cluster_.world().now();
}

void Member::run_at(Time when, std::function<void()> task) {
    schedule(when, {.has_own_thread = true, .run = std::move(task)});
}

// A shared force begins a while later, so that packets and failures can come before it.
void Member::post(Lane lane, std::function<void()> job) {
    if (lane == Lane::completion && cluster_.workload_ && is_up())
        cluster_.workload_->on_wait_ended(*this);
    if (lane != Lane::force) return schedule(now(), {.run = std::move(job)});
    CNB_CHECK(!shared_force_);
    shared_force_ = std::move(job);
    cluster_.take(cluster_.scenario().domain == Domain::page ? "shares a sync" : "shares a fence");
    run_at(now() + cluster_.draw_delay(), [this] { run_shared_force(); });
}

RoundRole Member::role() const {
    return is_in_own_thread_ ? RoundRole::none : cluster_.scenario().role;
}

void Member::schedule(Time when, Task task) {
    tasks_.emplace(when, std::move(task));
    cluster_.world().at(when, in_this_life([this] { when_awake([this] { run_due(); }); }));
}

// A dead process runs its shared force at once, because a Manager closes only without one.
void Member::run_due() {
    for (;;) {
        if (is_dying_) run_shared_force();
        if (tasks_.empty() || tasks_.begin()->first > now()) return;
        const Task task = std::move(tasks_.extract(tasks_.begin()).mapped());
        const bool was_in_own_thread = std::exchange(is_in_own_thread_, task.has_own_thread);
        task.run();
        is_in_own_thread_ = was_in_own_thread;
    }
}

void Member::run_shared_force() {
    if (shared_force_) std::exchange(shared_force_, nullptr)();
}

void Member::send(NodeId to, const commit::Message& message, uint64_t key) {
    cluster_.may_crash(*this, "a message");
    if (!is_dying_) cluster_.send(*this, to, message, key);
    cluster_.may_crash(*this, "a message that was sent");
}

uint64_t Member::draw_key() {
    return cluster_.network_->draw_key();
}

uint64_t Member::proof_of(uint64_t key, NodeId sender) const {
    return cluster_.network_->proof_of(key, sender);
}

void Member::give_up(NodeId node) {
    cluster_.network_->give_up(*this, node);
}

void Member::reply(const commit::CallTag& call, const commit::ReplyTag& tag) {
    cluster_.may_crash(*this, "a reply");
    if (!is_dying_) cluster_.network_->reply(*this, call, tag);
    cluster_.may_crash(*this, "a reply that was sent");
}

}  // namespace cinnabar::cluster
