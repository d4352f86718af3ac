#include "base/handler_turns.hpp"

#include <algorithm>
#include <utility>

#include "base/blocking.hpp"
#include "base/check.hpp"

namespace cinnabar {

namespace {

// A waiter looks this often for a new cycle, and for the end of its transaction.
constexpr std::chrono::milliseconds kTurnCheckInterval{100};
// Without the index, a handler's list also grows with each repeated request.
constexpr size_t kUnindexedTurnsMax = size_t{1} << 16;
constexpr size_t kDeadlockedMax = 64;

}  // namespace

constinit thread_local HandlerTurns::Handler* HandlerTurns::Handler::of_this_thread = nullptr;

// --- Lineages -----------------------------------------------------------------------------------

bool Lineage::contains(uint64_t handler) const {
    return std::ranges::any_of(
        ancestors, [&](uint64_t ancestor) { return (ancestor ^ handler) <= kHoldsTurn; });
}

void Lineage::add(uint64_t handler) {
    if (contains(handler)) return;
    if (ancestors.size() < kAncestorsMax)
        ancestors.push_back(handler);
    else
        is_complete = false;
}

Lineage HandlerTurns::lineage_of_call(const Tid& tid, bool is_owned_here) {
    Lineage lineage;
    if (Handler* const handler = Handler::current(tid)) {
        const std::lock_guard guard(handler->shard_.mutex);
        handler->describe_in(lineage);
    } else if (!is_owned_here) {
        Shard& shard = shards_.of(tid);
        const std::lock_guard guard(shard.mutex);
        if (const Group* const group = shard.groups.find(tid))
            for (Handler* const running : group->running) running->describe_in(lineage);
    }
    return lineage;
}

void HandlerTurns::Handler::describe_in(Lineage& lineage) {
    has_called_ = true;
    lineage.is_complete &= call_.lineage.is_complete;
    if (lineage.ancestors.empty())
        lineage.ancestors = call_.lineage.ancestors;
    else
        for (const uint64_t ancestor : call_.lineage.ancestors) lineage.add(ancestor);
    lineage.add(call_.id | (tables_.empty() ? 0 : Lineage::kHoldsTurn));
}

// --- The handlers of one transaction ------------------------------------------------------------

void HandlerTurns::Group::clear() {
    CNB_CHECK(running.empty() && waiters.empty(), {"handlers", running.size()});
    granted.clear();
    ended = 0;
    is_serial = false;
}

template <class Visit>
bool HandlerTurns::Group::any_blocker(const Waiter& waiter, const Visit& visit) const {
    const auto table = granted.find(waiter.table);
    const Handler& own = waiter.handler;
    return table != granted.end() && table->second.any_conflict(waiter.lock, [&](Handler* holder) {
        return holder != &own && !own.descends_from(*holder) && !holder->descends_from(own) &&
               visit(*holder);
    });
}

// Returns the handlers that the waiter waits for, directly or not. A handler is taken to wait for
// the calls that it has made.
auto HandlerTurns::Group::awaited_by(const Waiter& waiter) const -> std::vector<const Handler*> {
    std::vector<const Handler*> awaited;
    const auto add = [&](const Handler& handler) {
        if (std::ranges::find(awaited, &handler) == awaited.end()) awaited.push_back(&handler);
        return false;
    };
    any_blocker(waiter, add);
    for (size_t next = 0; next < awaited.size(); ++next) {  // NOLINT(modernize-loop-convert)
        const Handler& handler = *awaited[next];
        for (const Waiter* other : waiters)
            if (&other->handler == &handler) any_blocker(*other, add);
        if (!handler.has_called_) continue;
        for (const Handler* other : running)
            if (other->descends_from(handler)) add(*other);
    }
    return awaited;
}

template <class Test>
void HandlerTurns::Group::dismiss(const Test& test, const Result<void>& verdict) {
    waiters.remove_if([&](Waiter* waiter) {
        if (!test(*waiter)) return false;
        waiter->verdict = verdict;
        waiter->woken.notify_one();
        return true;
    });
}

void HandlerTurns::Group::grant_waiters() {
    dismiss(
        [this](Waiter& waiter) {
            if (any_blocker(waiter, [](const Handler&) { return true; })) return false;
            waiter.handler.add_turn(waiter.table, LockView::of(waiter.lock.keys, waiter.lock.mode));
            waiter.handler.index_turns();
            return true;
        },
        {});
}

// --- The start and the end of a handler ---------------------------------------------------------

HandlerTurns::Handler::Handler(HandlerTurns& turns, Call call)
    : turns_(turns), shard_(turns.shards_.of(call.tid)), call_(std::move(call)) {
    const bool is_retry = turns_.has_deadlocked(call_.began_us);
    const std::lock_guard guard(shard_.mutex);
    group_ = &shard_.groups[call_.tid];
    group_->is_serial |= is_retry && group_->running.empty();
    // It may be a call that has come back, and would then wait for its caller for ever.
    if (!call_.lineage.is_complete)
        for (const Handler* other : group_->running)
            if (other->has_called_) call_.lineage.add(other->call_.id);
    group_->running.push_back(this);
}

HandlerTurns::Handler::~Handler() {
    end();
    if (of_this_thread == this) of_this_thread = nullptr;
}

void HandlerTurns::Handler::end() {
    if (has_ended_.exchange(true)) return;
    const std::lock_guard guard(shard_.mutex);
    std::erase(group_->running, this);
    ++group_->ended;
    release_turns();
    if (group_->running.empty()) shard_.groups.erase(call_.tid);
}

void HandlerTurns::Handler::give_up_turns() {
    if (has_ended_) return;
    const std::lock_guard guard(shard_.mutex);
    if (!has_ended_) release_turns();
}

void HandlerTurns::Handler::release_turns() {
    call_.takes_turns = false;
    if (!group_->waiters.empty())
        group_->dismiss([this](const Waiter& waiter) { return &waiter.handler == this; }, {});
    for (size_t i = 0; i < indexed_; ++i)
        group_->granted.at(tables_[i]).remove(this, locks_[i].to_lock().keys);
    if (Handler* const heir = find_heir()) {
        for (size_t i = 0; i < tables_.size(); ++i) heir->add_turn(tables_[i], locks_[i]);
        heir->index_turns();
    }
    tables_.clear();
    indexed_ = 0;
    if (!group_->waiters.empty()) group_->grant_waiters();
}

// Returns the nearest ancestor. There is none if the lineage names handlers that are not related,
// because it is unknown which of them is the caller.
HandlerTurns::Handler* HandlerTurns::Handler::find_heir() const {
    Handler* heir = nullptr;
    for (Handler* const other : group_->running) {
        if (!other->call_.takes_turns || !descends_from(*other)) continue;
        if (heir != nullptr && !other->descends_from(*heir)) return nullptr;
        heir = other;
    }
    return heir;
}

bool HandlerTurns::has_deadlocked(uint64_t began_us) {
    if (!has_any_deadlocked_) return false;
    const std::lock_guard guard(deadlocked_mutex_);
    return began_us != 0 && std::ranges::find(deadlocked_, began_us) != deadlocked_.end();
}

void HandlerTurns::note_deadlock(uint64_t began_us) {
    const std::lock_guard guard(deadlocked_mutex_);
    deadlocked_.push_back(began_us);
    if (deadlocked_.size() > kDeadlockedMax) deadlocked_.pop_front();
    has_any_deadlocked_ = true;
}

// --- Turns --------------------------------------------------------------------------------------

void HandlerTurns::Handler::add_turn(const void* table, const LockView& lock) {
    if (locks_.size() > tables_.size()) locks_.pop_back();  // An earlier call ran out of memory.
    locks_.push_back(lock);
    tables_.push_back(table);
}

void HandlerTurns::Handler::index_turns() {
    for (; indexed_ < tables_.size(); ++indexed_)
        group_->granted[tables_[indexed_]].add(this, locks_[indexed_].to_lock());
}

bool HandlerTurns::Handler::try_grant(const void* table, const LockView& lock) {
    if (group_->running.size() == 1 && tables_.size() < kUnindexedTurnsMax) {
        if (tables_.empty() || tables_.back() != table || !locks_[tables_.size() - 1].covers(lock))
            add_turn(table, lock);
        return true;
    }
    group_->running.front()->index_turns();  // No other handler can have run alone.
    const Lock wanted = lock.to_lock();
    if (group_->granted[table].covers(this, wanted)) return true;
    if (group_->any_blocker({*this, table, wanted}, [](const Handler&) { return true; }))
        return false;
    add_turn(table, lock);
    index_turns();
    return true;
}

bool HandlerTurns::Handler::try_take_turn(const void* table, const LockView& lock) {
    const std::lock_guard guard(shard_.mutex);
    if (!call_.takes_turns) return true;
    return group_->is_serial ? try_grant(nullptr, kAllKeys) : try_grant(table, lock);
}

Result<void> HandlerTurns::Handler::take_turn(const void* table, const LockView& lock) {
    if (try_take_turn(table, lock)) return {};
    announce_blocking();
    Guard guard(shard_.mutex);
    if (!call_.takes_turns) return {};
    const Lock wanted = (group_->is_serial ? kAllKeys : lock).to_lock();
    Waiter waiter{*this, group_->is_serial ? nullptr : table, wanted};
    if (try_grant(waiter.table, LockView::of(wanted.keys, wanted.mode))) return {};
    group_->waiters.push_back(&waiter);
    wait(waiter, guard);
    return std::move(waiter.verdict).value();
}

// --- Waiting ------------------------------------------------------------------------------------

// True if the awaited handler's call could be waiting for a turn of one of this one's ancestors.
bool HandlerTurns::Handler::may_close_remote_cycle(const Handler& awaited) const {
    return awaited.has_called_ && std::ranges::any_of(call_.lineage.ancestors, [&](uint64_t id) {
               return (id & Lineage::kHoldsTurn) != 0 && !awaited.call_.lineage.contains(id);
           });
}

// The group exists as long as the waiter has no verdict.
void HandlerTurns::Handler::wait(Waiter& waiter, Guard& guard) {
    const Transactions& transactions = turns_.transactions_;
    const auto has_verdict = [&] { return waiter.verdict.has_value(); };
    uint64_t ended = group_->ended;
    for (std::chrono::milliseconds stalled{0};;) {
        const std::vector<const Handler*> awaited = group_->awaited_by(waiter);
        if (std::ranges::find(awaited, this) != awaited.end()) {
            turns_.note_deadlock(call_.began_us);
            return abort(
                "two of its calls each wait for keys that the other has used, so they cannot run "
                "in turn; use keys in one order, and read with an exclusive lock before a write, "
                "or retry it with run_transaction, which then runs its handlers one at a time",
                guard);
        }
        const bool is_suspect = std::ranges::any_of(
            awaited, [this](const Handler* other) { return may_close_remote_cycle(*other); });
        if (waiter.woken.wait_for(guard, kTurnCheckInterval, has_verdict)) return;

        guard.unlock();
        const bool is_undecided = transactions.is_undecided(call_.tid);
        const bool may_be_cycle = is_suspect && transactions.has_open_calls(call_.tid);
        guard.lock();
        if (has_verdict()) return;
        if (!is_undecided)
            return abort(
                "its deadline passed or it was aborted while one of its calls waited for "
                "another",
                guard);
        const bool has_advanced = std::exchange(ended, group_->ended) != group_->ended;
        stalled = may_be_cycle && !has_advanced ? stalled + kTurnCheckInterval : stalled.zero();
        if (stalled >= kPatience)
            return abort(
                "one of its calls waits for keys of another, which waits for a further node, and "
                "this may be a deadlock across nodes; wait for the first call before starting the "
                "second",
                guard);
    }
}

// The transaction is doomed before any waiter returns, because a handler may ignore the error.
void HandlerTurns::Handler::abort(const std::string& why, Guard& guard) {
    const Tid tid = call_.tid;
    guard.unlock();
    turns_.transactions_.doom(tid);
    guard.lock();
    if (Group* const group = shard_.groups.find(tid))
        group->dismiss([](const Waiter&) { return true; },
                       fail(Errc::aborted, "transaction " + text_of(tid) + " must abort: " + why));
}

}  // namespace cinnabar
