// Finds stores outside declared ranges, by comparing the regions with a copy of their committed
// content. Any thread may call it.
#pragma once

#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "services/memory_changes.hpp"
#include "services/regions.hpp"

namespace cinnabar::services {

class StoreChecker {
  public:
    explicit StoreChecker(const Regions& regions);

    // The transaction may change the range from now on.
    void open(const Tid& tid, uint64_t begin, uint64_t end);
    // Accepts what its open ranges hold now, and no further change.
    void seal(const Tid& tid);
    // Opens its sealed ranges again, for an abort.
    void reopen(const Tid& tid);
    // Seals its ranges, and forgets the transaction.
    void close(const Tid& tid);
    // Undoes all other changes, and throws invalid_argument with the address of the first.
    void check();

  private:
    std::span<char> in_copy(uint64_t address, uint64_t bytes);

    const Regions& regions_;
    std::mutex mutex_;
    std::vector<std::string> copies_;
    std::map<Tid, RangeSet> open_, sealed_;
};

}  // namespace cinnabar::services
