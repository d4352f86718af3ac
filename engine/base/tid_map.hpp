// A map from transactions to their state, for a thread that usually runs one transaction at a time.
// The newest entry is found without hashing, and the memory of an erased entry serves the next one.
//
// T has a default constructor, and a method clear() that restores that state. References stay valid
// until their entry is erased. The caller provides the locking.
#pragma once

#include <unordered_map>
#include <utility>

#include "base/check.hpp"
#include "cinnabar/tid.hpp"

namespace cinnabar {

template <class T>
class TidMap {
  public:
    TidMap() = default;
    TidMap(const TidMap&) = delete;
    TidMap& operator=(const TidMap&) = delete;

    // Returns null if there is no entry.
    T* find(const Tid& tid) const {
        if (newest_ != nullptr && newest_->first == tid) return &newest_->second;
        if (entries_.empty()) return nullptr;
        const auto found = entries_.find(tid);
        return found == entries_.end() ? nullptr : const_cast<T*>(&found->second);
    }

    // Adds the entry if it does not exist.
    T& operator[](const Tid& tid) {
        if (T* const known = find(tid)) return *known;
        if (spare_.empty()) return (newest_ = &*entries_.try_emplace(tid).first)->second;
        spare_.key() = tid;
        return (newest_ = &*entries_.insert(std::move(spare_)).position)->second;
    }

    // The entry must exist. The Tid is copied, because it may be part of the entry.
    void erase(Tid tid) {
        if (newest_ != nullptr && newest_->first == tid) newest_ = nullptr;
        spare_ = entries_.extract(tid);
        CNB_CHECK(!spare_.empty(), {"transaction", tid.sequence});
        spare_.mapped().clear();
    }

    bool empty() const { return entries_.empty(); }
    auto begin() { return entries_.begin(); }
    auto end() { return entries_.end(); }

  private:
    using Entries = std::unordered_map<Tid, T>;

    Entries entries_;
    typename Entries::value_type* newest_ = nullptr;
    typename Entries::node_type spare_;
};

// Empties a buffer for its next use. A large one gives its memory back.
template <class Buffer>
void clear_for_reuse(Buffer& buffer) {
    constexpr size_t kKeptBytesMax = 32 << 10;
    if (buffer.capacity() * sizeof(buffer[0]) > kKeptBytesMax) Buffer().swap(buffer);
    buffer.clear();
}

}  // namespace cinnabar
