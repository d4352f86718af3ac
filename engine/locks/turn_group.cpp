#include "locks/turn_group.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"

namespace cinnabar {

namespace {

// A holder's list also grows with each repeated request.
constexpr size_t kListedTurnsMax = size_t{1} << 16;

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

Lineage lineage_of_child(TurnHolder& handler, NodeId callee) {
    add_to(handler.neighbours, callee);
    Lineage lineage = handler.lineage;
    lineage.add(handler.id);
    return lineage;
}

}  // namespace

// --- Holders ------------------------------------------------------------------------------------

void TurnGroup::clear() {
    CNB_CHECK(holders_.empty(), {"holders", holders_.size()});
    queues_.clear();
    progress_ = 0;
    failure_.reset();
}

TurnHolder* TurnGroup::find(uint64_t id) const {
    const auto found = std::ranges::find(holders_, id, &TurnHolder::id);
    return found == holders_.end() ? nullptr : *found;
}

void TurnGroup::add(const Tid& tid, TurnHolder& handler, NodeId caller) {
    tid_ = tid;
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

bool TurnGroup::try_list(TurnHolder& holder, const void* table, const LockView& lock) {
    const auto needs_queue = [&](const TurnHolder* other) {
        return !holder.is_related_to(*other) || other->tables.size() >= kListedTurnsMax;
    };
    holder.has_asked = true;
    if (has_queues() || std::ranges::any_of(holders_, needs_queue)) return false;
    const size_t count = holder.tables.size();
    if (count == 0 || holder.tables.back() != table || !holder.locks[count - 1].covers(lock))
        add_turn(holder, table, lock);
    return true;
}

LockQueue& TurnGroup::queue_for(const void* table) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const bool is_first = !has_queues();
    LockQueue& queue = queues_.try_emplace(table, LockTable::kPatience).first->second;
    if (!is_first) return queue;
    for (TurnHolder* const holder : holders_) {
        for (size_t i = 0; i < holder->tables.size(); ++i)
            queue_for(holder->tables[i]).grant({{}, tid_}, holder->locks[i].to_lock(), holder);
        holder->tables.clear();
    }
    return queue;
}

std::vector<LockQueue::Waiter*> TurnGroup::waiters() const {
    std::vector<LockQueue::Waiter*> all;
    for (const auto& [table, queue] : queues_)
        std::ranges::copy(queue.waiters_of(tid_), std::back_inserter(all));
    return all;
}

bool TurnGroup::fail_waiters(const Error& error) {
    if (failure_) return false;
    failure_ = error;
    for (LockQueue::Waiter* const waiter : waiters()) waiter->table.withdraw(*waiter, error);
    return true;
}

// --- Inheritance --------------------------------------------------------------------------------

void TurnGroup::release(TurnHolder& handler, NodeId caller, Sends& sends) {
    handler.takes_turns = false;
    if (!std::exchange(handler.has_asked, false) && handler.keepers.empty()) return;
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
    for (auto& [table, queue] : queues_) queue.pass_on({tid_, &holder}, heir);
    if (heir != nullptr) {
        heir->has_asked = true;
        for (size_t i = 0; i < holder.tables.size(); ++i)
            add_turn(*heir, holder.tables[i], holder.locks[i]);
    }
    holder.tables.clear();
    for (const NodeId keeper : std::exchange(holder.keepers, {})) {
        if (heir != nullptr) add_to(heir->keepers, keeper);
        sends.push_back({keeper, HandlerReturned{holder.id, heir != nullptr ? heir->id : 0}});
    }
}

bool TurnGroup::add_keeper(uint64_t handler, NodeId keeper) const {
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
    const std::vector<LockQueue::Waiter*> all = waiters();
    bool is_cycle = false;
    for (size_t next = 0; next < awaited.size(); ++next) {  // NOLINT(modernize-loop-convert)
        for (const LockQueue::Waiter* waiter : all) {
            if (!waiter->handler->is_within(awaited[next])) continue;
            for (const uint64_t blocker : waiter->table.handlers_for(*waiter)) {
                is_cycle |= blocker == awaited.front();
                add_to(awaited, blocker);
            }
        }
    }
    return is_cycle;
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
        const auto is_awaited = [&](uint64_t id) { return holder->is_within(id); };
        if (holder->neighbours.empty() || std::ranges::none_of(probe.awaited, is_awaited)) continue;
        for (const NodeId node : holder->neighbours)
            if (add_to(probe.informed, node)) targets.push_back(node);
    }
    for (const NodeId node : targets) sends.push_back({node, probe});
    return probe.has_found_cycle;
}

}  // namespace cinnabar
