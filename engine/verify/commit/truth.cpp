#include "verify/commit/truth.hpp"

#include <algorithm>

namespace cinnabar::cluster {

void Truth::hear(NodeId node, const Tid& tid, Outcome outcome) {
    if (resolved_.contains({node, tid})) return;
    Fate& fate = fates_[tid];
    if (fate.outcome == Outcome::undecided) fate.outcome = outcome;
    if (fate.outcome != outcome)
        fail(tid, "node " + text_of(node) + " learns that transaction " + text_of(tid) + " has " +
                      std::string(name_of(outcome)) + ", but another node learned that it has " +
                      std::string(name_of(fate.outcome)));
}

void Truth::lose(NodeId node) {
    for (auto& [tid, fate] : fates_) fate.made.erase(node);
}

bool Truth::hear_of_damage(NodeId node, const std::string& alarm) {
    for (auto& [where, was_heard_of] : resolved_)
        if (where.first == node && alarm.starts_with("transaction " + text_of(where.second) + ":"))
            return was_heard_of = true;
    return false;
}

Items Truth::made_since_restored(NodeId node, const Items& items) const {
    const auto restored = restored_.find(node);
    if (restored == restored_.end()) return items;
    return {items.upper_bound(restored->second.last_item), items.end()};
}

void Truth::restore(NodeId node) {
    Before& before = restored_[node];
    before.last_item = items_;
    for (const auto& [tid, fate] : fates_) before.transactions.insert(tid);
}

bool Truth::is_of_copy(NodeId node, const Tid& tid) const {
    const auto restored = restored_.find(node);
    return restored != restored_.end() && restored->second.transactions.contains(tid);
}

void Truth::compare(NodeId node, const ItemsByTid& all_kept) {
    static const Items none;
    ItemsByTid kept;
    for (const auto& [tid, items] : all_kept) kept[tid] = made_since_restored(node, items);
    const auto count = [](const Items& items) { return std::to_string(items.size()); };
    for (const auto& [tid, fate] : fates_) {
        const auto made = fate.made.find(node);
        const auto found = kept.find(tid);
        const Items expected = fate.outcome == Outcome::committed && made != fate.made.end()
                                   ? made_since_restored(node, made->second)
                                   : none;
        const Items& there = found == kept.end() ? none : found->second;
        const auto resolved = resolved_.find({node, tid});
        if (resolved != resolved_.end() && made != fate.made.end()) {
            if (resolved->second) continue;  // also where it had voted on a part alone
            if (!there.empty() && there != made->second)
                fail(tid, "node " + text_of(node) +
                              " holds only part of a transaction that an operator resolved");
            // Of some nobody but him ever heard.
            if (fate.outcome == Outcome::undecided || there == expected) continue;
        }
        if (there != expected)
            fail(tid, "transaction " + text_of(tid) + " has " + std::string(name_of(fate.outcome)) +
                          ", but node " + text_of(node) + " holds " + count(there) +
                          " of its items, not " + count(expected));
    }
}

void Truth::compare_reads() {
    for (const auto& [reader, reads] : fates_)
        if (reads.outcome == Outcome::committed && !reads.read.empty())
            for (const auto& [writer, wrote] : fates_)
                if (writer != reader && wrote.outcome != Outcome::undecided)
                    compare_reads(reader, reads, writer, wrote);
}

void Truth::compare_reads(const Tid& reader, const Fate& reads, const Tid& writer,
                          const Fate& wrote) {
    uint32_t met = 0, missed = 0;
    for (const Reading& reading : reads.read) {
        const auto made = wrote.made.find(reading.node);
        if (made == wrote.made.end()) continue;
        for (const uint32_t item : made->second)
            if (list_of(item) == reading.list) reading.items.contains(item) ? ++met : ++missed;
    }
    const std::string name = "transaction " + text_of(reader) + " has read ";
    if (wrote.outcome == Outcome::aborted && met > 0)
        fail(reader, name + "what " + text_of(writer) + " wrote, which has aborted");
    if (wrote.outcome == Outcome::committed && met > 0 && missed > 0)
        fail(reader, name + std::to_string(met) + " items of " + text_of(writer) +
                         ", but has missed " + std::to_string(missed));
}

// Items are numbered in the order in which they were made.
bool Truth::must_precede(const Fate& first, const Fate& second) {
    const auto has_made = [](const Fate& writer, NodeId node, List list, const auto& matches) {
        const auto made = writer.made.find(node);
        return made != writer.made.end() && std::ranges::any_of(made->second, [&](uint32_t item) {
                   return list_of(item) == list && matches(item);
               });
    };
    if (first.reported < second.began) return true;
    for (const Reading& reading : second.read) {
        const auto was_seen = [&](uint32_t item) { return reading.items.contains(item); };
        if (has_made(first, reading.node, reading.list, was_seen)) return true;
    }
    for (const Reading& reading : first.read) {
        const auto was_missed = [&](uint32_t item) { return !reading.items.contains(item); };
        if (has_made(second, reading.node, reading.list, was_missed)) return true;
    }
    for (const auto& [node, items] : first.made)
        for (const uint32_t own : items)
            if (has_made(second, node, list_of(own), [own](uint32_t item) { return item > own; }))
                return true;
    return false;
}

// It takes transactions that no other one has to precede, until only cycles are left.
void Truth::check_serial_order() {
    struct Vertex {
        Tid tid;
        const Fate* fate = nullptr;
        std::vector<Vertex*> successors = {};
        size_t predecessors = 0;
    };
    std::vector<Vertex> graph;
    for (const auto& [tid, fate] : fates_)
        if (fate.outcome == Outcome::committed) graph.push_back({tid, &fate});
    std::vector<Vertex*> ready;
    for (Vertex& second : graph) {
        for (Vertex& first : graph) {
            if (&first == &second || !must_precede(*first.fate, *second.fate)) continue;
            first.successors.push_back(&second);
            ++second.predecessors;
        }
        if (second.predecessors == 0) ready.push_back(&second);
    }
    while (!ready.empty()) {
        const Vertex* const taken = ready.back();
        ready.pop_back();
        for (Vertex* next : taken->successors)
            if (--next->predecessors == 0) ready.push_back(next);
    }
    const Vertex* oldest = nullptr;
    for (const Vertex& left : graph)
        if (left.predecessors != 0 && (oldest == nullptr || left.fate->began < oldest->fate->began))
            oldest = &left;
    if (oldest != nullptr)
        fail(oldest->tid,
             "transaction " + text_of(oldest->tid) + " has no place in a serial order");
}

Outcome Truth::outcome(const Tid& tid) const {
    const auto fate = fates_.find(tid);
    return fate == fates_.end() ? Outcome::undecided : fate->second.outcome;
}

uint64_t Truth::count(Outcome outcome) const {
    return static_cast<uint64_t>(std::ranges::count_if(
        fates_, [&](const auto& entry) { return entry.second.outcome == outcome; }));
}

}  // namespace cinnabar::cluster
