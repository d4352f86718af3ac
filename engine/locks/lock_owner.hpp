// The vertices of the waits-for graph: transactions, and the handlers within them.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "cinnabar/tid.hpp"

namespace cinnabar {

// The handlers that led to a call. It travels with the call.
struct Lineage {
    // It stands for one of several handlers, when a thread of the program has called for it.
    static constexpr uint64_t kUnknownHandler = 0;
    static constexpr size_t kAncestorsMax = 1024;

    std::vector<uint64_t> ancestors = {};  // The parent is last.
    // False if some are unknown, because the call came by way of a node of release 0.3.0 or older.
    bool is_complete = true;

    bool contains(uint64_t handler) const {
        return std::ranges::find(ancestors, handler) != ancestors.end();
    }
    void add(uint64_t handler) {
        if (contains(handler)) return;
        if (ancestors.size() < kAncestorsMax)
            ancestors.push_back(handler);
        else
            is_complete = false;
    }
    uint64_t parent() const { return ancestors.empty() ? kUnknownHandler : ancestors.back(); }
};

// A handler's place among the calls of its transaction.
struct NestedOwner {
    uint64_t id = 0;
    Lineage lineage = {};

    bool descends_from(const NestedOwner& other) const { return lineage.contains(other.id); }
    bool is_within(uint64_t handler) const { return id == handler || lineage.contains(handler); }
    bool is_related_to(const NestedOwner& other) const {
        return this == &other || descends_from(other) || other.descends_from(*this);
    }
};

// The owners in one table are either transactions, or handlers of one transaction.
struct OwnerId {
    Tid tid;
    const NestedOwner* handler = nullptr;

    // Returns whether this owner must wait for the other's locks.
    bool competes_with(const OwnerId& other) const {
        return handler == nullptr ? tid != other.tid : !handler->is_related_to(*other.handler);
    }
    // Returns whether this owner waits whenever the other one does. A handler is taken to wait for
    // the calls that it has made.
    bool includes(const OwnerId& other) const {
        if (handler == nullptr || other.handler == nullptr) return *this == other;
        return tid == other.tid && other.handler->is_within(handler->id);
    }
    friend bool operator==(const OwnerId&, const OwnerId&) = default;

    struct Hash {
        size_t operator()(const OwnerId& owner) const {
            return std::hash<Tid>()(owner.tid) ^ std::hash<const void*>()(owner.handler);
        }
    };
};

}  // namespace cinnabar
