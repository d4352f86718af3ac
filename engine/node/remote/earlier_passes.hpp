// Remembers the transactions that have most recently left a Backlog.
//
// A node forgets a transaction whose call has left nothing behind. Its next call may be for the
// same handler or for another one, and only this table can tell. The table has a fixed size, so a
// transaction can be displaced by a later one. Its further calls then count in no Backlog.
//
// The caller guards it.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>

#include "cinnabar/tid.hpp"
#include "node/remote/backlog.hpp"

namespace cinnabar::node {

class EarlierPasses {
  public:
    void remember(const Tid& tid, const Backlog& backlog, const Backlog::Passes& passes) {
        const size_t hash = std::hash<Tid>()(tid);
        slots_[hash >> kShift] = {hash, &backlog, passes};
    }

    std::optional<Backlog::Passes> find(const Tid& tid, const Backlog& backlog) const {
        const size_t hash = std::hash<Tid>()(tid);
        const Slot& slot = slots_[hash >> kShift];
        if (slot.hash != hash || slot.backlog != &backlog) return {};
        return slot.passes;
    }

  private:
    struct Slot {
        size_t hash = 0;
        const Backlog* backlog = nullptr;
        Backlog::Passes passes = {};
    };
    static constexpr int kIndexBits = 10;
    // The hash of a Tid is a product, whose high bits are mixed best.
    static constexpr int kShift = std::numeric_limits<size_t>::digits - kIndexBits;

    std::array<Slot, size_t{1} << kIndexBits> slots_;
};

}  // namespace cinnabar::node
