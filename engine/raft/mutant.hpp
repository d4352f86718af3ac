// Deliberate faults of the Raft log store, each of which a test must notice. They exist only in a
// build with CINNABAR_RAFT_MUTANTS.
#pragma once

#include <cstdint>

namespace cinnabar::raft {

enum class Mutant : uint8_t {
    none,
    batch_not_atomic,
    write_not_forced,
    completion_before_force,
    member_not_forced,
    only_copies_forced,         // A release that copies nothing forces nothing.
    release_before_force,       // The copies, and what replaced the other items, may be lost.
    relocated_entry_truncates,  // It is written as an ordinary entry.
    relocated_bounds_stale,     // They keep their old last index.
    dead_item_relocated,
};

#ifdef CINNABAR_RAFT_MUTANTS
inline Mutant switched_on = Mutant::none;
inline bool mutant(Mutant which) {
    return which == switched_on;
}
#else
constexpr bool mutant(Mutant which) {
    return which == Mutant::none;
}
#endif

}  // namespace cinnabar::raft
