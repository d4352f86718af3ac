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
// A cycle through other nodes is suspected after these times, which grow fourfold with each retry.
constexpr std::chrono::milliseconds kPatienceIfLikely{1000}, kPatienceIfPossible{4000};
constexpr unsigned kPatienceStepsMax = 5;

constexpr const char* kCycleAtOneNode =
    "two of its calls each wait for keys that the other has used, so they cannot run in turn; use "
    "keys in one order, and read with an exclusive lock before a write, or retry it with "
    "run_transaction, which then runs its handlers one at a time";
constexpr const char* kCycleAcrossNodes =
    "one of its calls waits for keys of another, which waits for a further node, and this may be a "
    "deadlock across nodes; wait for the first call before starting the second, or retry it with "
    "run_transaction, which then waits longer";
constexpr const char* kStalled =
    "one of its calls has waited for keys of another for half of the time to its deadline, perhaps "
    "while holding a mutex that the other needs; remove that mutex, or retry it with "
    "run_transaction, which then runs its handlers one at a time";
constexpr const char* kEndedWhileWaiting =
    "its deadline passed or it was aborted while one of its calls waited for another";

}  // namespace

constinit thread_local HandlerTurns::Handler* HandlerTurns::Handler::of_this_thread = nullptr;

// --- Lineages -----------------------------------------------------------------------------------

bool Lineage::contains(uint64_t handler) const {
    return std::ranges::find(ancestors, handler) != ancestors.end();
}

void Lineage::add(uint64_t handler) {
    if (contains(handler)) return;
    if (ancestors.size() < kAncestorsMax)
        ancestors.push_back(handler);
    else
        is_complete = false;
}

Lineage HandlerTurns::lineage_of_call(const Tid& tid, NodeId callee, bool is_owned_here) {
    if (Handler* const handler = Handler::current(tid)) {
        const std::lock_guard guard(handler->shard_.mutex);
        return handler->lineage_of_call(callee);
    }
    if (is_owned_here) return {};
    Shard& shard = shards_.of(tid);
    const std::lock_guard guard(shard.mutex);
    Group* const group = shard.groups.find(tid);
    return group == nullptr ? Lineage() : group->lineage_of_unknown_handler(callee);
}

Lineage HandlerTurns::Handler::lineage_of_call(NodeId callee) {
    if (!has_called(callee)) callees_.push_back(callee);
    Lineage lineage = call_.lineage;
    lineage.add(call_.id);
    return lineage;
}

// It names only the ancestors that are certain. A wrong one would let the call race with it.
Lineage HandlerTurns::Group::lineage_of_unknown_handler(NodeId callee) {
    std::optional<Lineage> common;
    const Handler* previous = nullptr;
    bool is_one_chain = true;
    for (Handler* const handler : running) {
        if (!handler->has_begun_) continue;
        Lineage own = handler->lineage_of_call(callee);
        is_one_chain &= previous == nullptr || handler->descends_from(*previous);
        previous = handler;
        if (is_one_chain) {
            common = std::move(own);
            continue;
        }
        std::erase_if(common->ancestors, [&](uint64_t id) { return !own.contains(id); });
        common->is_complete &= own.is_complete;
        common->add(Lineage::kUnknownHandler);
    }
    return common.value_or(Lineage());
}

// --- The handlers of one transaction ------------------------------------------------------------

void HandlerTurns::Group::clear() {
    CNB_CHECK(running.empty() && waiters.empty(), {"handlers", running.size()});
    granted.clear();
    ended = 0;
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
        if (handler.callees_.empty()) continue;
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
    : turns_(turns),
      shard_(turns.shards_.of(call.tid)),
      call_(std::move(call)),
      history_(turns.history_of(call_.began_us)) {
    const std::lock_guard guard(shard_.mutex);
    group_ = &shard_.groups[call_.tid];
    // It may be a call that has come straight back, and must not wait for its caller.
    if (!call_.lineage.is_complete)
        for (const Handler* other : group_->running)
            if (other->has_called(call_.caller)) call_.lineage.add(other->call_.id);
    group_->running.push_back(this);
}

// The wait comes before any code of the program, so the handler holds none of its mutexes.
Result<void> HandlerTurns::Handler::attach() {
    of_this_thread = this;
    Result<void> done = history_.runs_serially ? take_turn(nullptr, kAllKeys) : Result<void>();
    has_begun_.store(true, std::memory_order_relaxed);
    return done;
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

HandlerTurns::History HandlerTurns::history_of(uint64_t began_us) {
    if (!has_any_deadlocked_) return {};
    const std::lock_guard guard(deadlocked_mutex_);
    const auto known = std::ranges::find(deadlocked_, began_us, &History::began_us);
    return known == deadlocked_.end() ? History() : *known;
}

// Running serially would make a cycle through other nodes more likely.
void HandlerTurns::note_deadlock(const History& history, uint64_t began_us, bool is_local) {
    if (began_us == 0) return;
    const std::lock_guard guard(deadlocked_mutex_);
    std::erase_if(deadlocked_, [&](const History& one) { return one.began_us == began_us; });
    deadlocked_.push_back({began_us, history.deadlocks + 1, history.runs_serially || is_local});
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
    return !call_.takes_turns || try_grant(table, lock);
}

Result<void> HandlerTurns::Handler::take_turn(const void* table, const LockView& lock) {
    if (try_take_turn(table, lock)) return {};
    announce_blocking();
    Guard guard(shard_.mutex);
    if (!call_.takes_turns || try_grant(table, lock)) return {};
    const Lock wanted = lock.to_lock();
    Waiter waiter{*this, table, wanted};
    group_->waiters.push_back(&waiter);
    wait(waiter, guard);
    return std::move(waiter.verdict).value();
}

// --- Waiting ------------------------------------------------------------------------------------

// Returns nothing unless the awaited handler's calls could be waiting for this one's ancestors.
std::optional<std::chrono::milliseconds> HandlerTurns::Handler::patience_with(
    const Handler& awaited) const {
    const Lineage& own = call_.lineage;
    const bool has_other_ancestors =
        !own.is_complete || std::ranges::any_of(own.ancestors, [&](uint64_t id) {
            return id == Lineage::kUnknownHandler || !awaited.call_.lineage.contains(id);
        });
    if (awaited.callees_.empty() || !has_other_ancestors) return {};
    const unsigned factor = 1U << 2 * std::min(history_.deadlocks, kPatienceStepsMax);
    return factor * (awaited.has_called(call_.caller) ? kPatienceIfLikely : kPatienceIfPossible);
}

// The group exists as long as the waiter has no verdict.
void HandlerTurns::Handler::wait(Waiter& waiter, Guard& guard) {
    const Transactions& transactions = turns_.transactions_;
    const auto give_up = [&](bool is_local, const char* why) {
        turns_.note_deadlock(history_, call_.began_us, is_local);
        abort(why, guard);
    };
    uint64_t ended = group_->ended;
    for (std::chrono::milliseconds stalled{0};;) {
        auto patience = std::chrono::milliseconds::max();
        for (const Handler* awaited : group_->awaited_by(waiter)) {
            if (awaited == this) return give_up(true, kCycleAtOneNode);
            patience = std::min(patience, patience_with(*awaited).value_or(patience));
        }
        if (waiter.woken.wait_for(guard, kTurnCheckInterval,
                                  [&] { return waiter.verdict.has_value(); }))
            return;

        guard.unlock();
        const bool is_undecided = transactions.is_undecided(call_.tid);
        const bool is_calling = transactions.has_open_calls(call_.tid);
        const std::chrono::milliseconds time_left = transactions.time_left(call_.tid);
        guard.lock();
        if (waiter.verdict) return;
        if (!is_undecided) return abort(kEndedWhileWaiting, guard);
        const bool has_advanced = std::exchange(ended, group_->ended) != group_->ended;
        stalled = has_advanced ? std::chrono::milliseconds() : stalled + kTurnCheckInterval;
        // If the handlers run serially, a thread of the program can only be working for one.
        if (is_calling && stalled >= patience)
            return give_up(call_.lineage.contains(Lineage::kUnknownHandler), kCycleAcrossNodes);
        if (stalled >= time_left && !history_.runs_serially) return give_up(true, kStalled);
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
