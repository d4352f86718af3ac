#include "locks/turn_group.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar {

namespace {

// Without the index, a holder's list also grows with each repeated request.
constexpr size_t kUnindexedTurnsMax = size_t{1} << 16;

template <class T>
bool is_in(const std::vector<T>& set, const T& element) {
    return std::ranges::find(set, element) != set.end();
}
// Returns false if the set has the element already.
template <class T>
bool add_to(std::vector<T>& set, const T& element) {
    if (is_in(set, element)) return false;
    set.push_back(element);
    return true;
}

void add_turn(TurnHolder& holder, const void* table, const LockView& lock) {
    // An earlier call may have run out of memory between the two steps.
    if (holder.locks.size() > holder.tables.size()) holder.locks.pop_back();
    holder.locks.push_back(lock);
    holder.tables.push_back(table);
}

// A handler is taken to wait for the calls that it has made.
bool is_or_descends_from(const TurnHolder& holder, uint64_t id) {
    return holder.id == id || holder.lineage.contains(id);
}

Lineage lineage_of_child(TurnHolder& handler, NodeId callee) {
    add_to(handler.neighbours, callee);
    Lineage lineage = handler.lineage;
    lineage.add(handler.id);
    return lineage;
}

}  // namespace

bool Lineage::contains(uint64_t handler) const {
    return is_in(ancestors, handler);
}

void Lineage::add(uint64_t handler) {
    if (contains(handler)) return;
    if (ancestors.size() < kAncestorsMax)
        ancestors.push_back(handler);
    else
        is_complete = false;
}

// --- Holders ------------------------------------------------------------------------------------

void TurnGroup::clear() {
    CNB_CHECK(holders_.empty() && waiters_.empty(), {"holders", holders_.size()});
    granted_.clear();
    progress_ = 0;
    failure_.reset();
}

TurnHolder* TurnGroup::find(uint64_t id) const {
    const auto found = std::ranges::find(holders_, id, &TurnHolder::id);
    return found == holders_.end() ? nullptr : *found;
}

void TurnGroup::add(TurnHolder& handler, NodeId caller) {
    handler.parent = handler.lineage.parent();
    // It must not wait for an ancestor that it cannot name: a handler here whose call has come
    // straight back, or a handler at a node before its caller.
    if (!handler.lineage.is_complete)
        for (const TurnHolder* other : holders_)
            if (other->is_proxy != is_in(other->neighbours, caller)) handler.lineage.add(other->id);
    holders_.push_back(&handler);
}

void TurnGroup::remove(const TurnHolder& holder) {
    CNB_CHECK(holder.tables.empty(), {"turns", holder.tables.size()});
    ++progress_;
    std::erase(holders_, &holder);
    if (holder.is_proxy) proxies_.remove_if([&](const TurnHolder& one) { return &one == &holder; });
}

// For a thread it names only the ancestors that are certain. A wrong one would let the call race.
Lineage TurnGroup::lineage_of_call(TurnHolder* handler, NodeId callee) {
    if (handler != nullptr) return lineage_of_child(*handler, callee);
    Lineage common;
    const TurnHolder* previous = nullptr;
    bool is_one_chain = true;
    for (TurnHolder* const one : holders_) {
        if (!one->has_begun) continue;
        Lineage own = lineage_of_child(*one, callee);
        is_one_chain &= previous == nullptr || one->descends_from(*previous);
        previous = one;
        if (is_one_chain) {
            common = std::move(own);
            continue;
        }
        std::erase_if(common.ancestors, [&](uint64_t id) { return !own.contains(id); });
        common.is_complete &= own.is_complete;
        common.add(Lineage::kUnknownHandler);
    }
    return common;
}

// --- Granting and waiting -----------------------------------------------------------------------

template <class Visit>
bool TurnGroup::any_blocker(const TurnWaiter& waiter, const Visit& visit) const {
    const auto table = granted_.find(waiter.table);
    const TurnHolder& own = waiter.holder;
    return table != granted_.end() && table->second.any_conflict(waiter.lock, [&](TurnHolder* one) {
        return one != &own && !own.descends_from(*one) && !one->descends_from(own) && visit(*one);
    });
}

std::vector<TurnHolder*> TurnGroup::blockers_of(const TurnWaiter& waiter) const {
    std::vector<TurnHolder*> blockers;
    any_blocker(waiter, [&](TurnHolder& blocker) {
        add_to(blockers, &blocker);
        return false;
    });
    return blockers;
}

void TurnGroup::index_turns(TurnHolder& holder) {
    for (; holder.indexed < holder.tables.size(); ++holder.indexed)
        granted_[holder.tables[holder.indexed]].add(&holder,
                                                    holder.locks[holder.indexed].to_lock());
}

bool TurnGroup::try_grant(TurnHolder& holder, const void* table, const LockView& lock) {
    const size_t count = holder.tables.size();
    if (holders_.size() == 1 && count < kUnindexedTurnsMax) {
        if (count == 0 || holder.tables.back() != table || !holder.locks[count - 1].covers(lock))
            add_turn(holder, table, lock);
        return true;
    }
    index_turns(*holders_.front());  // No other holder can have been alone.
    const Lock wanted = lock.to_lock();
    if (granted_[table].covers(&holder, wanted)) return true;
    if (any_blocker({holder, table, wanted}, [](const TurnHolder&) { return true; })) return false;
    add_turn(holder, table, lock);
    index_turns(holder);
    return true;
}

template <class Test>
void TurnGroup::dismiss(const Test& test, const Result<void>& verdict) {
    waiters_.remove_if([&](TurnWaiter* waiter) {
        if (!test(*waiter)) return false;
        waiter->verdict = verdict;
        waiter->on_verdict();
        return true;
    });
}

void TurnGroup::grant_waiters() {
    dismiss(
        [this](TurnWaiter& waiter) {
            if (any_blocker(waiter, [](const TurnHolder&) { return true; })) return false;
            add_turn(waiter.holder, waiter.table, LockView::of(waiter.lock.keys, waiter.lock.mode));
            index_turns(waiter.holder);
            return true;
        },
        {});
}

void TurnGroup::enqueue(TurnWaiter& waiter) {
    if (failure_)
        waiter.verdict = fail(*failure_);
    else
        waiters_.push_back(&waiter);
}

void TurnGroup::withdraw(const TurnWaiter& waiter, const Error& error) {
    dismiss([&](const TurnWaiter& one) { return &one == &waiter; }, fail(error));
}

void TurnGroup::fail_waiters(const Error& error) {
    failure_ = error;
    dismiss([](const TurnWaiter&) { return true; }, fail(error));
}

// --- Inheritance --------------------------------------------------------------------------------

void TurnGroup::release(TurnHolder& handler, NodeId caller, Sends& sends) {
    handler.takes_turns = false;
    if (!waiters_.empty())
        dismiss([&](const TurnWaiter& waiter) { return &waiter.holder == &handler; }, {});
    if (handler.tables.empty() && handler.keepers.empty()) return;
    pass_turns(handler,
               handler.parent == Lineage::kUnknownHandler
                   ? nearest_ancestor(handler)
                   : heir_with_id(handler.parent, handler, caller),
               sends);
}

// There is none if the lineage names handlers that are not related, because it is unknown which of
// them is the caller.
TurnHolder* TurnGroup::nearest_ancestor(const TurnHolder& holder) const {
    TurnHolder* nearest = nullptr;
    for (TurnHolder* const other : holders_) {
        if (!other->takes_turns || other->is_proxy || !holder.descends_from(*other)) continue;
        if (nearest != nullptr && !other->descends_from(*nearest)) return nullptr;
        nearest = other;
    }
    return nearest;
}

// It adds a proxy for an heir that does not run here. The source will say when that has returned.
TurnHolder* TurnGroup::heir_with_id(uint64_t id, const TurnHolder& child, NodeId source) {
    if (id == Lineage::kUnknownHandler || id == child.id) return nullptr;
    TurnHolder* heir = find(id);
    if (heir == nullptr) {
        const std::vector<uint64_t>& all = child.lineage.ancestors;
        Lineage lineage{{all.begin(), std::ranges::find(all, id)}, child.lineage.is_complete};
        holders_.reserve(holders_.size() + 1);
        heir = holders_.emplace_back(&proxies_.emplace_back());
        heir->id = id;
        heir->lineage = std::move(lineage);
        heir->began_us = child.began_us;
        heir->is_proxy = true;
    }
    if (heir->is_proxy) add_to(heir->neighbours, source);
    return heir->takes_turns ? heir : nullptr;
}

void TurnGroup::pass_turns(TurnHolder& holder, TurnHolder* heir, Sends& sends) {
    for (size_t i = 0; i < holder.indexed; ++i)
        granted_.at(holder.tables[i]).remove(&holder, holder.locks[i].to_lock().keys);
    if (heir != nullptr) {
        for (size_t i = 0; i < holder.tables.size(); ++i)
            add_turn(*heir, holder.tables[i], holder.locks[i]);
        index_turns(*heir);
    }
    holder.tables.clear();
    holder.indexed = 0;
    for (const NodeId keeper : std::exchange(holder.keepers, {})) {
        if (heir != nullptr) add_to(heir->keepers, keeper);
        sends.push_back({keeper, HandlerReturned{holder.id, heir != nullptr ? heir->id : 0}});
    }
    if (!waiters_.empty()) grant_waiters();
}

bool TurnGroup::add_keeper(uint64_t handler, NodeId keeper) {
    TurnHolder* const holder = find(handler);
    if (holder == nullptr || holder->is_proxy || !holder->takes_turns) return false;
    add_to(holder->keepers, keeper);
    return true;
}

void TurnGroup::on_returned(NodeId from, const HandlerReturned& returned, Sends& sends) {
    TurnHolder* const proxy = find(returned.handler);
    if (proxy == nullptr || !proxy->is_proxy || !is_in(proxy->neighbours, from)) return;
    pass_turns(*proxy, heir_with_id(returned.heir, *proxy, from), sends);
    remove(*proxy);
}

void TurnGroup::drop_proxies() {
    for (Sends needless; !proxies_.empty();) {
        pass_turns(proxies_.front(), nullptr, needless);
        remove(proxies_.front());
    }
}

// --- Deadlocks ----------------------------------------------------------------------------------

// Adds the handlers that these wait for here, directly or not. Returns whether any waits for the
// first.
bool TurnGroup::add_awaited(std::vector<uint64_t>& awaited) const {
    bool is_cycle = false;
    for (size_t next = 0; next < awaited.size(); ++next) {  // NOLINT(modernize-loop-convert)
        for (const TurnWaiter* waiter : waiters_) {
            if (!is_or_descends_from(waiter->holder, awaited[next])) continue;
            any_blocker(*waiter, [&](const TurnHolder& blocker) {
                is_cycle |= blocker.id == awaited.front();
                add_to(awaited, blocker.id);
                return false;
            });
        }
    }
    return is_cycle;
}

bool TurnGroup::waits_for_itself(const TurnWaiter& waiter) const {
    std::vector<uint64_t> awaited;
    for (const TurnHolder* blocker : blockers_of(waiter)) awaited.push_back(blocker->id);
    add_awaited(awaited);
    return std::ranges::any_of(awaited,
                               [&](uint64_t id) { return is_or_descends_from(waiter.holder, id); });
}

// A probe ends, because each hop either adds a handler or informs one more node.
bool TurnGroup::follow(DeadlockProbe probe, NodeId self, Sends& sends) const {
    CNB_CHECK(!probe.awaited.empty());
    const size_t known = probe.awaited.size();
    const bool is_first_to_find = add_awaited(probe.awaited) && !probe.has_found_cycle;
    probe.has_found_cycle |= is_first_to_find;
    if (is_first_to_find || probe.awaited.size() > known) probe.informed.clear();
    add_to(probe.informed, self);
    std::vector<NodeId> targets;
    for (const TurnHolder* holder : holders_) {
        const auto is_awaited = [&](uint64_t id) { return is_or_descends_from(*holder, id); };
        if (holder->neighbours.empty() || std::ranges::none_of(probe.awaited, is_awaited)) continue;
        for (const NodeId node : holder->neighbours)
            if (add_to(probe.informed, node)) targets.push_back(node);
    }
    for (const NodeId node : targets) sends.push_back({node, probe});
    return probe.has_found_cycle;
}

}  // namespace cinnabar
