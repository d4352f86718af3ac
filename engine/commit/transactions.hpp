// The transactions of one state machine.
#pragma once

#include <map>
#include <optional>

#include "base/tid_map.hpp"
#include "commit/transaction.hpp"

namespace cinnabar::commit {

class Transactions {
  public:
    // Returns null if there is none. A transaction does not move.
    Transaction* find(const Tid& tid) const {
        Entry* const entry = entries_.find(tid);
        return entry != nullptr && entry->transaction ? &*entry->transaction : nullptr;
    }
    bool contains(const Tid& tid) const { return find(tid) != nullptr; }

    // It does nothing if the transaction exists.
    template <class... Arguments>
    void try_emplace(const Tid& tid, const Arguments&... arguments) {
        if (auto& own = entries_[tid].transaction; !own) own.emplace(arguments...);
    }
    void erase(const Tid& tid) {
        if (contains(tid)) entries_.erase(tid);
    }

    // The machine visits them in this order, so that equal states have equal effects.
    std::map<Tid, const Transaction&> sorted() const {
        std::map<Tid, const Transaction&> all;
        entries_.for_each([&](const Tid& tid, const Entry& entry) {
            if (entry.transaction) all.emplace(tid, *entry.transaction);
        });
        return all;
    }

  private:
    struct Entry {
        std::optional<Transaction> transaction;
        void clear() { transaction.reset(); }
    };

    TidMap<Entry> entries_;
};

}  // namespace cinnabar::commit
