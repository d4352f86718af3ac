#include "locks/handler_turns.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "locks/deadlock_detector.hpp"
#include "locks/lock_request.hpp"

namespace cinnabar {

namespace {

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
constexpr const char* kSharedWorker =
    "two of its calls use the same keys through the same worker thread, and cannot run in turn; "
    "give the worker all of a handler's work at once, or retry it: the node runs these handlers "
    "one at a time from now on";
constexpr const char* kStalled =
    "one of its calls has waited for keys of another for half of the time to its deadline, perhaps "
    "while holding a mutex that the other needs; remove that mutex, or retry it: the node runs "
    "these handlers one at a time from now on";
constexpr const char* kEndedWhileWaiting =
    "its deadline passed or it was aborted while one of its calls waited for another";

}  // namespace

constinit thread_local HandlerTurns::Handler* HandlerTurns::Handler::of_this_thread = nullptr;

OwnerKeys keys_of_current_handler() {
    const HandlerTurns::Handler* const handler = HandlerTurns::Handler::of_this_thread;
    if (handler == nullptr) return {};
    return {key_of(handler->tid_, handler->holder_.id), key_of(handler->tid_)};
}

// Holds a shard's mutex, and on demand that of the queues too.
class HandlerTurns::Guard {
  public:
    explicit Guard(Shard& shard) : shard_(shard.mutex) {}

    // The shard may change meanwhile.
    void lock_queues() {
        if (shard_) shard_.unlock();
        queues_ = LockQueue::lock();
        shard_.lock();
    }
    void unlock() {
        shard_.unlock();
        if (queues_) queues_.unlock();
    }

  private:
    LockQueue::Guard queues_;
    std::unique_lock<SpinningMutex> shard_;
};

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
    Guard guard(shard);
    TurnGroup* group = shard.groups.find(tid);
    if (group != nullptr && group->has_queues()) {
        guard.lock_queues();
        group = shard.groups.find(tid);
    }
    if (group == nullptr) return;
    TurnGroup::Sends sends;
    group->on_returned(from, returned, sends);
    if (group->empty()) shard.groups.erase(tid);
    send(tid, sends);
}

// If a reply was lost, its caller does not know of the proxy. The probe for that proxy ends it.
void HandlerTurns::on_probe(NodeId from, const Tid& tid, DeadlockProbe probe) {
    Shard& shard = shards_.of(tid);
    Guard guard(shard);
    guard.lock_queues();
    const TurnGroup* const group = shard.groups.find(tid);
    if (group == nullptr || group->find(probe.awaited.front()) == nullptr)
        host_.send(from, tid, HandlerReturned{probe.awaited.front()});
    if (group == nullptr) return;
    TurnGroup::Sends sends;
    const bool is_deadlock = group->follow(std::move(probe), host_.id(), sends);
    send(tid, sends);
    if (!is_deadlock) return;
    note_deadlock(group->began_us(), Serial::siblings);
    guard.unlock();
    abort(tid, kCycleAcrossNodes);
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
    guard.lock_queues();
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
void HandlerTurns::abort(const Tid& tid, std::string_view why) {
    host_.doom(tid);
    const auto failure =
        fail(Errc::aborted, "transaction " + text_of(tid) + " must abort: " + std::string(why));
    Guard guard(shards_.of(tid));
    guard.lock_queues();
    TurnGroup* const group = shards_.of(tid).groups.find(tid);
    if (group != nullptr && group->fail_waiters(failure.value()) && why != kEndedWhileWaiting)
        host_.deadlocks().on_deadlock_of_handlers();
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
      holder_{{call.id, std::move(call.lineage)}} {
    holder_.began_us = call.began_us;
    holder_.name = call.name.empty() ? 0 : std::hash<std::string_view>()(call.name);
    holder_.takes_turns = call.takes_turns;
    serial_ = turns.serial_of(holder_);
    Guard guard(shard_);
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
    group_->add(tid_, holder_, caller_);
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
    Guard guard(shard_);
    release_turns(guard);
    group_->remove(holder_);
    if (std::exchange(group_, nullptr)->empty()) shard_.groups.erase(tid_);
    if (shard_.spare_lists.size() == shard_.spare_lists.capacity()) return;
    holder_.locks.clear();
    clear_for_reuse(holder_.tables);
    shard_.spare_lists.emplace_back(std::move(holder_.locks), std::move(holder_.tables));
}

void HandlerTurns::Handler::give_up_turns() {
    if (has_ended_) return;
    Guard guard(shard_);
    if (!has_ended_) release_turns(guard);
}

void HandlerTurns::Handler::release_turns(Guard& guard) {
    if (group_->has_queues()) guard.lock_queues();
    if (group_ == nullptr) return;  // Another thread has ended the handler meanwhile.
    TurnGroup::Sends sends;
    group_->release(holder_, caller_, sends);
    turns_.send(tid_, sends);
}

// --- Waiting ------------------------------------------------------------------------------------

// The handler and its group exist as long as the request has no verdict.
class HandlerTurns::Request final : public LockRequest {
  public:
    Request(Handler& handler, const void* table, Lock lock, const Next& next)
        : LockRequest(handler.group_->queue_for(table), {{}, handler.tid_}, std::move(lock),
                      handler.turns_.host_.deadlocks(), handler.turns_.host_.waits(), next),
          turns_(handler.turns_),
          handler_(handler),
          progress_(handler.group_->progress()) {}

  private:
    using Clock = Executor::Clock;

    void check(LockQueue::Guard& guard) override {
        const Tid& tid = waiter().age.tid;
        const char* why = kEndedWhileWaiting;
        if (turns_.host_.is_undecided(tid)) {
            why = find_deadlock(turns_.host_.time_left(tid));
            if (why == nullptr) return turns_.workers_.inspect(guard, turns_.host_.deadlocks());
            turns_.note_deadlock(handler_.holder_.began_us, Serial::all);
        }
        guard.unlock();
        turns_.abort(tid, why);
    }

    // Returns the cause, or null.
    const char* find_deadlock(std::chrono::milliseconds time_left) {
        if (!LockQueue::cycle_through(waiter()).empty()) return kCycleAtOneNode;
        const std::lock_guard guard(handler_.shard_.mutex);
        const std::chrono::milliseconds stalled = measure_stall();
        std::vector<TurnHolder*> blockers;
        for (const uint64_t id : waiter().table.handlers_for(waiter()))
            blockers.push_back(handler_.group_->find(id));
        probe(blockers);
        if (handler_.serial_ == Serial::all) return nullptr;  // A retry would be the same.
        if (stalled >= kPatienceOfUnknownCall &&
            handler_.holder_.lineage.contains(Lineage::kUnknownHandler) &&
            std::ranges::any_of(blockers, [](auto* one) { return !one->neighbours.empty(); }))
            return kCycleThroughThread;
        const bool is_through_worker = is_deadlocked_worker(blockers);
        if (!is_through_worker && stalled < std::max(time_left, DeadlockDetector::kRepeatInterval))
            return nullptr;
        turns_.note_stall(handler_.holder_.name);
        for (const TurnHolder* blocker : blockers) turns_.note_stall(blocker->name);
        return is_through_worker ? kSharedWorker : kStalled;
    }

    bool is_deadlocked_worker(const std::vector<TurnHolder*>& blockers) {
        if (!waiter().blocks_thread) return false;
        std::vector<OwnerKey> holders;
        holders.reserve(blockers.size());
        for (const TurnHolder* blocker : blockers)
            holders.push_back(key_of(handler_.tid_, blocker->id));
        return turns_.workers_.update(thread_, std::move(holders));
    }

    // Returns how long no handler has returned. A pause of the process does not count.
    std::chrono::milliseconds measure_stall() {
        const Clock::time_point before = std::exchange(checked_at_, turns_.host_.waits().now());
        stalled_ +=
            std::min<Clock::duration>(checked_at_ - before, DeadlockDetector::kRepeatInterval);
        const uint64_t progress = handler_.group_->progress();
        if (std::exchange(progress_, progress) != progress) stalled_ = {};
        return std::chrono::floor<std::chrono::milliseconds>(stalled_);
    }

    // Many requests for one holder share a probe.
    void probe(const std::vector<TurnHolder*>& blockers) {
        TurnGroup::Sends sends;
        for (TurnHolder* const blocker : blockers) {
            if (checked_at_ < blocker->probed_at + DeadlockDetector::kRepeatInterval / 2) continue;
            blocker->probed_at = checked_at_;
            handler_.group_->follow({{blocker->id}}, turns_.host_.id(), sends);
        }
        turns_.send(handler_.tid_, sends);
    }

    HandlerTurns& turns_;
    Handler& handler_;
    const pthread_t thread_ = ::pthread_self();
    uint64_t progress_;
    Clock::time_point checked_at_ = turns_.host_.waits().now();
    Clock::duration stalled_{0};
};

bool HandlerTurns::Handler::try_acquire(LockQueue::Waiter& waiter) const {
    waiter.handler = &holder_;
    return waiter.table.covers(waiter.owner(), waiter.lock) || waiter.table.try_acquire(waiter);
}

bool HandlerTurns::Handler::try_take_turn(const void* table, const LockView& lock) {
    Guard guard(shard_);
    if (!holder_.takes_turns || group_->try_list(holder_, table, lock)) return true;
    const Lock wanted = lock.to_lock();
    guard.lock_queues();
    if (!holder_.takes_turns) return true;
    LockQueue::Waiter waiter{group_->queue_for(table), {{}, tid_}, wanted, nullptr, {}};
    return try_acquire(waiter);
}

std::shared_ptr<HandlerTurns::Request> HandlerTurns::Handler::enqueue(
    const void* table, Lock lock, const detail::SteppedWait::Next& next) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Guard guard(shard_);
    guard.lock_queues();
    if (!holder_.takes_turns) return nullptr;
    CNB_CHECK(holder_.has_asked, {"handler", holder_.id});
    auto request = std::make_shared<Request>(*this, table, std::move(lock), next);
    LockQueue::Waiter& waiter = request->waiter();
    if (try_acquire(waiter)) return nullptr;
    waiter.table.enqueue(waiter);
    if (const std::optional<Error>& failure = group_->failure())
        waiter.table.withdraw(waiter, *failure);
    else if (!LockQueue::cycle_through(waiter).empty())
        waiter.wake();
    return request;
}

Result<void> HandlerTurns::Handler::take_turn(const void* table, const LockView& lock) {
    if (try_take_turn(table, lock)) return {};
    // The node starts more threads of its own as needed, so no handler depends on one of those.
    std::optional<BlockedWorkers::Entry> worker;
    if (!turns_.host_.waits().executor().is_own_thread())
        worker.emplace(turns_.workers_, OwnerKeys{key_of(tid_, holder_.id), key_of(tid_)});
    const auto request = enqueue(table, lock.to_lock(), nullptr);
    return request ? request->sleep() : Result<void>();
}

detail::SteppedWait::Withdraw HandlerTurns::Handler::await_turn(
    const void* table, const Lock& lock, const detail::SteppedWait::Next& next) {
    if (const auto request = enqueue(table, lock, next)) return request->withdrawal();
    turns_.host_.waits().run_soon([next] { next({}); });
    return [](const Error&) {};
}

}  // namespace cinnabar
