// A map from transactions to their state, for a thread that usually runs one transaction at a time.
// The newest entry is kept outside of the hash table, and the memory of entries is reused.
//
// T has a default constructor, and a method clear() that restores that state. References stay valid
// until their entry is erased. The caller provides the locking.
#pragma once

#include <memory>
#include <unordered_map>
#include <utility>

#include "base/check.hpp"
#include "base/spare_nodes.hpp"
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
        if (has_newest_ && newest_tid_ == tid) return newest_.get();
        return older_.empty() ? nullptr : find_older(tid);
    }

    // Adds the entry if it does not exist.
    T& operator[](const Tid& tid) {
        if (T* const known = find(tid)) return *known;
        if (has_newest_ || !newest_) replace_newest();
        newest_tid_ = tid;
        has_newest_ = true;
        return *newest_;
    }

    // The entry must exist. The Tid is copied, because it may be part of the entry.
    void erase(Tid tid) {
        if (!has_newest_ || newest_tid_ != tid) return erase_older(tid);
        has_newest_ = false;
        newest_->clear();
    }

    bool empty() const { return !has_newest_ && older_.empty(); }
    // Calls `visit` with each Tid and its state. It must not add or erase an entry.
    template <class Visit>
    void for_each(const Visit& visit) {
        for (const auto& [tid, state] : older_) visit(tid, *state);
        if (has_newest_) visit(newest_tid_, *newest_);
    }

  private:
    [[gnu::noinline]] T* find_older(const Tid& tid) const {
        const auto found = older_.find(tid);
        return found == older_.end() ? nullptr : found->second.get();
    }
    // A spare node has a cleared value, and a new one has null.
    [[gnu::noinline]] void replace_newest() {
        if (has_newest_) spare_.find_or_add(older_, newest_tid_).swap(newest_);
        has_newest_ = false;
        if (!newest_) newest_ = std::make_unique<T>();
    }
    [[gnu::noinline]] void erase_older(const Tid& tid) {
        const auto entry = older_.find(tid);
        CNB_CHECK(entry != older_.end(), {"transaction", tid.sequence});
        entry->second->clear();
        spare_.erase(older_, entry);
    }

    bool has_newest_ = false;  // Otherwise `newest_` is null or cleared.
    Tid newest_tid_;
    std::unique_ptr<T> newest_;
    std::unordered_map<Tid, std::unique_ptr<T>> older_;
    SpareNodes<decltype(older_)> spare_;
};

// Empties a buffer for its next use. A large one gives its memory back.
template <class Buffer>
void clear_for_reuse(Buffer& buffer) {
    constexpr size_t kKeptBytesMax = 32 << 10;
    if (buffer.capacity() * sizeof(*buffer.data()) > kKeptBytesMax) Buffer().swap(buffer);
    buffer.clear();
}

}  // namespace cinnabar
