// The lock manager's table of claims beside one on oneTBB's concurrent_hash_map. An iteration
// claims four keys that no other thread uses, and then removes the claims.
#include <benchmark/benchmark.h>
#include <tbb/concurrent_hash_map.h>

#include <algorithm>
#include <array>
#include <vector>

#include "services/locks/lock_manager.hpp"

namespace cinnabar::services {
namespace {

// A cell with one claim needs no allocation beside its entry.
class TbbClaims {
  public:
    template <class Objects>
    bool add(const Claim& claim, const Objects& objects) {
        Cells::accessor entry;
        if (cells_.insert(entry, claim.range.cell)) {
            entry->second.first = claim;
            return true;
        }
        Cell& cell = entry->second;
        if (objects(cell.first) || std::ranges::any_of(cell.others, objects)) return false;
        cell.others.push_back(claim);
        return true;
    }

    void remove(uint64_t number, const LockOwner& owner) {
        Cells::accessor entry;
        if (!cells_.find(entry, number)) return;
        Cell& cell = entry->second;
        std::erase_if(cell.others, [&](const Claim& other) { return other.owner == &owner; });
        if (cell.first.owner != &owner) return;
        if (cell.others.empty()) {
            cells_.erase(entry);
        } else {
            cell.first = cell.others.back();
            cell.others.pop_back();
        }
    }

  private:
    struct Cell {
        Claim first;
        std::vector<Claim> others;
    };
    using Cells = tbb::concurrent_hash_map<uint64_t, Cell>;

    Cells cells_{512};
};

template <class Table>
void four_claims(benchmark::State& state) {
    static Table table;
    const LockOwner owner;
    uint64_t next = static_cast<uint64_t>(state.thread_index()) << 40;
    while (state.KeepRunning()) {
        std::array<uint64_t, 4> cells = {};
        for (uint64_t& cell : cells) {
            cell = std::hash<std::string_view>()({reinterpret_cast<const char*>(&++next), 8});
            if (!table.add({&owner, {cell}}, [](const Claim&) { return true; }))
                state.SkipWithError("a free key was refused");
        }
        for (const uint64_t cell : cells) table.remove(cell, owner);
    }
}

BENCHMARK_TEMPLATE(four_claims, Claims)->ThreadRange(1, 2)->UseRealTime();
BENCHMARK_TEMPLATE(four_claims, TbbClaims)->ThreadRange(1, 2)->UseRealTime();

}  // namespace
}  // namespace cinnabar::services
