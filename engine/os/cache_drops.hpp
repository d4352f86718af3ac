// Tells a reader that the library may have dropped pages of a file from the page cache.
#pragma once

#include <atomic>
#include <cstdint>

namespace cinnabar::os {

// It rises before and after each SyncOwner::drop_cache of this process. Other processes cannot drop
// a page that this one has mapped.
extern constinit std::atomic<uint64_t> cache_drops;

}  // namespace cinnabar::os
