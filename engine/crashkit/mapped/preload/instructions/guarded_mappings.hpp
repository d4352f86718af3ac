// Makes the workload's mappings of the file read-only, so that each store faults. The handler then
// stores through an alias, which is a second mapping of the same pages. A page is therefore never
// writable for the other threads.
//
// Except in may_overlap(), the caller holds the RecordingLock.
#pragma once

#include <atomic>
#include <functional>

#include "crashkit/mapped/preload/instructions/instruction.hpp"
#include "crashkit/mapped/record/process_mappings.hpp"

namespace cinnabar::crash::preload {

class GuardedMappings {
  public:
    struct Guarded {
        AddressRange range;
        uintptr_t to_offset = 0;  // These two are added to an address, modulo 2 to the 64th.
        uintptr_t to_alias = 0;   // It is 0 if the workload itself has made the mapping read-only.
        int protection = 0;       // As the workload has set it.
        std::string file;         // The device and inode.
    };
    static constexpr AddressRange kEverything{0, UINTPTR_MAX};

    // Adds the shared mappings that are wanted and new. Returns false if the system refuses.
    bool guard(const std::function<bool(const ProcessMapping&)>& is_wanted);
    // The pages of the range become writable again, unless another mapping has replaced them.
    void release(AddressRange range, bool is_replaced = false);
    void release_all_but(const std::string& file);
    // It changes whenever pages become writable.
    uint64_t releases() const { return releases_; }

    // Returns the mapping that has the whole range, or null. It is valid until the next change.
    const Guarded* find(AddressRange range) const;
    bool overlaps(AddressRange range) const;
    bool may_overlap(AddressRange range) const { return range.overlaps({lowest_, highest_}); }

  private:
    std::vector<Guarded> all_;
    uint64_t releases_ = 0;
    std::atomic<uintptr_t> lowest_ = UINTPTR_MAX;
    std::atomic<uintptr_t> highest_ = 0;
};

}  // namespace cinnabar::crash::preload
