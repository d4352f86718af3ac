#include "locks/handler_turns.hpp"

#include <algorithm>
#include <condition_variable>
#include <utility>

#include "base/check.hpp"
#include "wait/blocking.hpp"

namespace cinnabar {

namespace {

// A waiter looks this often for a new cycle, and for the end of its transaction.
constexpr std::chrono::milliseconds kTurnCheckInterval{100};
// A call from a thread of the program waits this long for a handler that may be its caller.
constexpr std::chrono::milliseconds kPatienceOfUnknownCall{1000};
constexpr size_t kStalledNamesMax = 64;
// A node cannot have more unanswered calls than this, and each deadlock takes two.
constexpr size_t kRememberedDeadlocksMax = 65536;
constexpr size_t kCallsBetweenSweeps = 256;

constexpr const char* kCycleAtOneNode =
    "two of its calls each wait for keys that the other has used, so they cannot run in turn; use "
    "keys in one order, and read with an exclusive lock before a write, or retry it with "
    "run_transaction, which then runs its handlers one at a time";
constexpr const char* kCycleAcrossNodes =
    "its calls are in a deadlock across nodes: each waits for keys that the other has used; use "
    "nodes and keys in one order, or wait for the first call before starting the second";
constexpr const char* kCycleThroughThread =
    "a call from a thread of the program waits for keys of a handler that may have started that "
    "thread; call from the handler's own thread, or retry it with run_transaction, which then runs "
    "its handlers one at a time";
constexpr const char* kStalled =
    "one of its calls has waited for keys of another for half of the time to its deadline, perhaps "
    "while holding a mutex that the other needs; remove that mutex, or retry it: the node runs "
    "these handlers one at a time from now on";
constexpr const char* kEndedWhileWaiting =
    "its deadline passed or it was aborted while one of its calls waited for another";

}  // namespace

constinit thread_local HandlerTurns::Handler* HandlerTurns::Handler::of_this_thread = nullptr;

// --- Other nodes --------------------------------------------------------------------------------

Lineage HandlerTurns::lineage_of_call(const Tid& tid, NodeId callee, bool is_owned_here) {
    if (Handler* const handler = Handler::current(tid)) {
        const std::lock_guard guard(handler->shard_.mutex);
        return handler->has_ended_ ? Lineage()
                                   : handler->group_->lineage_of_call(&handler->holder_, callee);
    }
    if (is_owned_here) return {};
    Shard& shard = shards_.of(tid);
    const std::lock_guard guard(shard.mutex);
    TurnGroup* const group = shard.groups.find(tid);
    return group == nullptr ? Lineage() : group->lineage_of_call(nullptr, callee);
}

bool HandlerTurns::keeps_turns(const Tid& tid) {
    Shard& shard = shards_.of(tid);
    if (!shard.has_had_proxies) return false;
    const std::lock_guard guard(shard.mutex);
    const TurnGroup* const group = shard.groups.find(tid);
    return group != nullptr && group->has_proxies();
}

void HandlerTurns::add_keeper(const Tid& tid, const Lineage& lineage_of_call, NodeId callee) {
    const uint64_t handler = lineage_of_call.parent();
    if (handler == Lineage::kUnknownHandler) return;
    Shard& shard = shards_.of(tid);
    const std::lock_guard guard(shard.mutex);
    TurnGroup* const group = shard.groups.find(tid);
    if (group == nullptr || !group->add_keeper(handler, callee))
        host_.send(callee, tid, HandlerReturned{handler});
}

void HandlerTurns::send(const Tid& tid, const TurnGroup::Sends& sends) const {
    for (const auto& [to, message] : sends) host_.send(to, tid, message);
}

void HandlerTurns::on_returned(NodeId from, const Tid& tid, const HandlerReturned& returned) {
    Shard& shard = shards_.of(tid);
    const std::lock_guard guard(shard.mutex);
    TurnGroup* const group = shard.groups.find(tid);
    if (group == nullptr) return;
    TurnGroup::Sends sends;
    group->on_returned(from, returned, sends);
    if (group->empty()) shard.groups.erase(tid);
    send(tid, sends);
}

// If a reply was lost, its caller does not know of the proxy. The probe for that proxy ends it.
void HandlerTurns::on_probe(NodeId from, const Tid& tid, DeadlockProbe probe) {
    Shard& shard = shards_.of(tid);
    Guard guard(shard.mutex);
    const TurnGroup* const group = shard.groups.find(tid);
    if (group == nullptr || !group->knows(probe.awaited.front()))
        host_.send(from, tid, HandlerReturned{probe.awaited.front()});
    if (group == nullptr) return;
    TurnGroup::Sends sends;
    const bool is_deadlock = group->follow(std::move(probe), host_.id(), sends);
    send(tid, sends);
    if (!is_deadlock) return;
    note_deadlock(group->began_us(), Serial::siblings);
    abort(tid, kCycleAcrossNodes, guard);
}

// A proxy outlives its transaction if a reply or a session was lost.
void HandlerTurns::sweep(Shard& shard, Guard& guard) {
    std::vector<Tid> tids;
    shard.groups.for_each([&](const Tid& tid, const TurnGroup& group) {
        if (group.has_proxies()) tids.push_back(tid);
    });
    shard.calls_until_sweep = kCallsBetweenSweeps;
    guard.unlock();
    const size_t in_use =
        std::erase_if(tids, [this](const Tid& tid) { return host_.is_undecided(tid); });
    guard.lock();
    shard.calls_until_sweep += in_use;
    for (const Tid& tid : tids) {
        TurnGroup* const group = shard.groups.find(tid);
        if (group == nullptr) continue;
        group->drop_proxies();
        if (group->empty()) shard.groups.erase(tid);
    }
}

// --- Deadlocks and their retries ----------------------------------------------------------------

// The transaction is doomed before any waiter returns, because a handler may ignore the error.
void HandlerTurns::abort(const Tid& tid, const std::string& why, Guard& guard) {
    guard.unlock();
    host_.doom(tid);
    guard.lock();
    if (TurnGroup* const group = shards_.of(tid).groups.find(tid))
        group->fail_waiters(
            fail(Errc::aborted, "transaction " + text_of(tid) + " must abort: " + why).value());
}

HandlerTurns::Serial HandlerTurns::serial_of(const TurnHolder& handler) {
    if (!has_history_) return Serial::none;
    const std::lock_guard guard(history_mutex_);
    const auto known = deadlocked_.find(handler.began_us);
    if (known != deadlocked_.end()) return known->second;
    return std::ranges::count(stalled_names_, handler.name) != 0 ? Serial::siblings : Serial::none;
}

void HandlerTurns::note_deadlock(uint64_t began_us, Serial serial) {
    if (began_us == 0) return;
    const std::lock_guard guard(history_mutex_);
    const auto [known, is_new] = deadlocked_.emplace(began_us, serial);
    known->second = std::max(known->second, serial);
    if (is_new) deadlock_order_.push_back(began_us);
    if (deadlock_order_.size() > kRememberedDeadlocksMax) {
        deadlocked_.erase(deadlock_order_.front());
        deadlock_order_.pop_front();
    }
    has_history_ = true;
}

void HandlerTurns::note_stall(uint64_t name) {
    const std::lock_guard guard(history_mutex_);
    if (name == 0 || std::ranges::count(stalled_names_, name) != 0) return;
    stalled_names_.push_back(name);
    if (stalled_names_.size() > kStalledNamesMax) stalled_names_.pop_front();
    has_history_ = true;
}

// --- The start and the end of a handler ---------------------------------------------------------

HandlerTurns::Handler::Handler(HandlerTurns& turns, Call call)
    : turns_(turns),
      shard_(turns.shards_.of(call.tid)),
      tid_(call.tid),
      caller_(call.caller),
      depth_(call.lineage.ancestors.size()),
      holder_{.id = call.id,
              .lineage = std::move(call.lineage),
              .began_us = call.began_us,
              .name = call.name.empty() ? 0 : std::hash<std::string_view>()(call.name),
              .takes_turns = call.takes_turns} {
    serial_ = turns.serial_of(holder_);
    Guard guard(shard_.mutex);
    if (depth_ != 0) {
        shard_.has_had_proxies = true;
        if (shard_.calls_until_sweep-- == 0) turns_.sweep(shard_, guard);
    }
    constexpr size_t kSpareListsMax = 64;
    shard_.spare_lists.reserve(kSpareListsMax);
    if (!shard_.spare_lists.empty()) {
        std::tie(holder_.locks, holder_.tables) = std::move(shard_.spare_lists.back());
        shard_.spare_lists.pop_back();
    }
    group_ = &shard_.groups[tid_];
    group_->add(holder_, caller_);
}

// The wait comes before any code of the program, so the handler holds none of its mutexes. After a
// cycle through other nodes only siblings wait: with more, a new cycle would be likely.
std::optional<Lock> HandlerTurns::Handler::first_turn() const {
    if (serial_ == Serial::none) return {};
    if (serial_ == Serial::all) return kAllKeys.to_lock();
    return Lock{text_of(caller_) + " " + std::to_string(depth_)};
}

Result<void> HandlerTurns::Handler::attach() {
    of_this_thread = this;
    const std::optional<Lock> turn = first_turn();
    Result<void> done =
        turn ? take_turn(nullptr, LockView::of(turn->keys, turn->mode)) : Result<void>();
    holder_.has_begun.store(true, std::memory_order_relaxed);
    return done;
}

HandlerTurns::Handler::~Handler() {
    end();
    if (of_this_thread == this) of_this_thread = nullptr;
}

void HandlerTurns::Handler::end() {
    if (has_ended_.exchange(true)) return;
    const std::lock_guard guard(shard_.mutex);
    release_turns();
    group_->remove(holder_);
    if (group_->empty()) shard_.groups.erase(tid_);
    if (shard_.spare_lists.size() == shard_.spare_lists.capacity()) return;
    holder_.locks.clear();
    clear_for_reuse(holder_.tables);
    shard_.spare_lists.emplace_back(std::move(holder_.locks), std::move(holder_.tables));
}

void HandlerTurns::Handler::give_up_turns() {
    if (has_ended_) return;
    const std::lock_guard guard(shard_.mutex);
    if (!has_ended_) release_turns();
}

void HandlerTurns::Handler::release_turns() {
    TurnGroup::Sends sends;
    group_->release(holder_, caller_, sends);
    turns_.send(tid_, sends);
}

// --- Waiting ------------------------------------------------------------------------------------

bool HandlerTurns::Handler::try_take_turn(const void* table, const LockView& lock) {
    const std::lock_guard guard(shard_.mutex);
    return !holder_.takes_turns || group_->try_grant(holder_, table, lock);
}

Result<void> HandlerTurns::Handler::take_turn(const void* table, const LockView& lock) {
    if (try_take_turn(table, lock)) return {};
    announce_blocking();
    std::condition_variable_any woken;
    Watch watch{lock.to_lock(), {holder_, table, watch.lock}};
    watch.waiter.on_verdict = [&] { woken.notify_one(); };
    Guard guard(shard_.mutex);
    enqueue(watch, guard);
    while (!woken.wait_for(guard, kTurnCheckInterval,
                           [&] { return watch.waiter.verdict.has_value(); }))
        check(watch, guard);
    return std::move(watch.waiter.verdict).value();
}

// The task for its next check owns it until the verdict.
struct HandlerTurns::Handler::Unattended {
    Unattended(Handler& handler, const void* table, const Lock& lock, const detail::Waits& tasks)
        : owner(handler.owner_.lock()),
          waits(tasks),
          watch{lock, {handler.holder_, table, watch.lock}} {}

    const std::shared_ptr<void> owner;
    const detail::Waits& waits;
    Watch watch;
};

detail::SteppedWait::Withdraw HandlerTurns::Handler::await_turn(const void* table, const Lock& lock,
                                                                const detail::Waits& waits,
                                                                detail::SteppedWait::Next next) {
    const auto wait = std::make_shared<Unattended>(*this, table, lock, waits);
    TurnWaiter& waiter = wait->watch.waiter;
    waiter.on_verdict = [&waits, &waiter, next = std::move(next)]() mutable {
        waits.run_soon(
            [next = std::move(next), verdict = waiter.verdict.value()] { next(verdict); });
    };
    Guard guard(shard_.mutex);
    enqueue(wait->watch, guard);
    check_later(wait);
    return [this, wait](const Error& error) {
        const std::lock_guard again(shard_.mutex);
        if (!wait->watch.waiter.verdict) group_->withdraw(wait->watch.waiter, error);
    };
}

void HandlerTurns::Handler::check_later(const std::shared_ptr<Unattended>& wait) {
    if (wait->watch.waiter.verdict) return;
    wait->waits.run_at(wait->waits.now() + kTurnCheckInterval, [this, wait] {
        Guard guard(shard_.mutex);
        if (!wait->watch.waiter.verdict) check(wait->watch, guard);
        check_later(wait);
    });
}

// The group exists as long as the waiter has no verdict.
void HandlerTurns::Handler::enqueue(Watch& watch, Guard& guard) {
    TurnWaiter& waiter = watch.waiter;
    if (!holder_.takes_turns ||
        group_->try_grant(holder_, waiter.table, LockView::of(watch.lock.keys, watch.lock.mode)))
        waiter.verdict.emplace();
    else
        group_->enqueue(waiter);
    if (waiter.verdict) return waiter.on_verdict();
    watch.progress = group_->progress();
    if (group_->waits_for_itself(waiter)) give_up(kCycleAtOneNode, guard);
}

void HandlerTurns::Handler::give_up(const char* why, Guard& guard) {
    turns_.note_deadlock(holder_.began_us, Serial::all);
    turns_.abort(tid_, why, guard);
}

void HandlerTurns::Handler::check(Watch& watch, Guard& guard) {
    guard.unlock();
    const bool is_undecided = turns_.host_.is_undecided(tid_);
    const std::chrono::milliseconds time_left = turns_.host_.time_left(tid_);
    guard.lock();
    if (watch.waiter.verdict) return;
    if (!is_undecided) return turns_.abort(tid_, kEndedWhileWaiting, guard);
    const bool has_advanced =
        std::exchange(watch.progress, group_->progress()) != group_->progress();
    watch.stalled = has_advanced ? std::chrono::milliseconds() : watch.stalled + kTurnCheckInterval;
    const std::vector<TurnHolder*> blockers = group_->blockers_of(watch.waiter);
    probe(blockers);
    if (serial_ != Serial::all) {  // Otherwise neither suspicion would change the next retry.
        if (watch.stalled >= kPatienceOfUnknownCall &&
            holder_.lineage.contains(Lineage::kUnknownHandler) &&
            std::ranges::any_of(blockers, [](auto* one) { return !one->neighbours.empty(); }))
            return give_up(kCycleThroughThread, guard);
        if (watch.stalled >= time_left) {
            turns_.note_stall(holder_.name);
            for (const TurnHolder* blocker : blockers) turns_.note_stall(blocker->name);
            return give_up(kStalled, guard);
        }
    }
    if (group_->waits_for_itself(watch.waiter)) give_up(kCycleAtOneNode, guard);
}

// Many waiters for one holder share a probe.
void HandlerTurns::Handler::probe(const std::vector<TurnHolder*>& blockers) {
    const auto now = std::chrono::steady_clock::now();
    TurnGroup::Sends sends;
    for (TurnHolder* const blocker : blockers) {
        if (now < blocker->probed_at + kTurnCheckInterval) continue;
        blocker->probed_at = now;
        group_->follow({{blocker->id}}, turns_.host_.id(), sends);
    }
    turns_.send(tid_, sends);
}

}  // namespace cinnabar
