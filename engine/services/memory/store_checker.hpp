// Finds stores outside declared ranges, by comparing the regions with a copy of their committed
// content. Any thread may call it.
//
// A comparison cannot tell which transaction made a store. So the store is undone, and every
// transaction that can have made it fails.
#pragma once

#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "services/memory/memory_changes.hpp"
#include "services/memory/regions.hpp"

namespace cinnabar::services {

class StoreChecker {
  public:
    explicit StoreChecker(const Regions& regions);

    // An earlier store is not blamed on this edit, if another one can have made it.
    void begin_edit(const Tid& tid);
    // As open(), but it throws invalid_argument if the range has been changed already.
    void declare(const Tid& tid, uint64_t begin, uint64_t end);
    // The transaction may change the range from now on.
    void open(const Tid& tid, uint64_t begin, uint64_t end);
    // Accepts what its open ranges hold now, and no further change.
    void seal(const Tid& tid);
    // Opens its sealed ranges again, for an abort.
    void reopen(const Tid& tid);
    // Seals its ranges, and forgets the transaction.
    void close(const Tid& tid);
    // Undoes all other changes. Throws invalid_argument with the address of one that the
    // transaction can have made.
    void check(const Tid& tid);

  private:
    // The caller holds the mutex.
    void undo_stores(const Tid& finder, uint64_t from = 0, uint64_t to = UINT64_MAX);
    void blame(const Tid& finder, uint64_t address);
    void require_blameless(const Tid& tid) const;
    std::span<char> in_copy(uint64_t address, uint64_t bytes);

    const Regions& regions_;
    std::mutex mutex_;
    std::vector<std::string> copies_;
    std::map<Tid, RangeSet> open_, sealed_;
    std::set<Tid> editing_;
    std::map<Tid, std::string> blamed_;
};

}  // namespace cinnabar::services
