// What is known of all transactions by somebody who sees everything: which items were made where,
// and what everybody was told of the end. Items of a committed transaction must all be there, and
// of an aborted one none; and nobody may hear another outcome than the others.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cinnabar/vote.hpp"

namespace cinnabar::cluster {

using Items = std::set<uint32_t>;
using ItemsByTid = std::map<Tid, Items>;

// Each item of a node stands in one of its lists.
using List = uint32_t;
inline constexpr List kLists = 8;
inline List list_of(uint32_t item) {
    return item % kLists;
}

class Truth {
  public:
    uint32_t next_item() { return ++items_; }
    void make(NodeId node, const Tid& tid, uint32_t item) { fates_[tid].made[node].insert(item); }
    void begin(const Tid& tid) { fates_[tid].began = ++clock_; }
    // The owner's commit has returned.
    void report_commit(const Tid& tid) { fates_[tid].reported = ++clock_; }
    void hear(NodeId node, const Tid& tid, Outcome outcome);
    // A node without a log has crashed; or was forgotten before it heard.
    void lose(NodeId node);
    void lose(NodeId node, const Tid& tid) { fates_[tid].made.erase(node); }
    // The node's pool is restored from a copy: of what it made before, anything may be there.
    void restore(NodeId node);
    // Was the transaction there before that?
    bool is_of_copy(NodeId node, const Tid& tid) const;
    // An operator decides for a node: it keeps all items of the transaction there, or none. Where
    // that does not fit what others do, it must hear so.
    void resolve(NodeId node, const Tid& tid) { resolved_[{node, tid}] = false; }
    void not_resolved(NodeId node, const Tid& tid) { resolved_.erase({node, tid}); }
    // False: no operator has decided on the transaction that the alarm is about.
    bool hear_of_damage(NodeId node, const std::string& alarm);
    // What a transaction has read.
    void read(NodeId node, const Tid& tid, List list, Items items) {
        fates_[tid].read.push_back({node, list, std::move(items)});
    }
    // What a node holds when everything has ended.
    void compare(NodeId node, const ItemsByTid& kept);
    // Of another transaction, one that has committed has read nothing if that has aborted, and else
    // all that it could have met, or nothing.
    void compare_reads();
    // The committed transactions must be strictly serialisable: one order explains all their reads
    // and writes, and in it each comes after those whose commits had returned when it began.
    void check_serial_order();

    // The first thing that must never be, and the transaction that it is about, if one.
    struct Wrong {
        std::string what;  // empty: nothing
        Tid tid = {};
        explicit operator bool() const { return !what.empty(); }
    };
    const Wrong& wrong() const { return wrong_; }
    void fail(const Tid& tid, const std::string& what) {
        if (!wrong_) wrong_ = {what, tid};
    }

    Outcome outcome(const Tid& tid) const;
    uint64_t count(Outcome outcome) const;

  private:
    struct Reading {
        NodeId node;
        List list = 0;
        Items items;
    };
    struct Fate {
        Outcome outcome = Outcome::undecided;  // that somebody heard
        std::map<NodeId, Items> made;
        std::vector<Reading> read;
        uint64_t began = 0, reported = UINT64_MAX;  // These are times of `clock_`.
    };
    static bool must_precede(const Fate& first, const Fate& second);
    Items made_since_restored(NodeId node, const Items& items) const;
    void compare_reads(const Tid& reader, const Fate& reads, const Tid& writer, const Fate& wrote);
    std::map<Tid, Fate> fates_;
    std::map<std::pair<NodeId, Tid>, bool> resolved_;  // and damage was heard of
    struct Before {
        uint32_t last_item = 0;
        std::set<Tid> transactions;
    };
    std::map<NodeId, Before> restored_;
    uint32_t items_ = 0;
    uint64_t clock_ = 0;
    Wrong wrong_;
};

}  // namespace cinnabar::cluster
