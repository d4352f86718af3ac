// Takes the place of pmemobj_create where that cannot work. It reads its UUIDs from /proc/sys,
// which systemd's ProcSubset=pid and some containers hide.
#pragma once

#include "os/file.hpp"

namespace cinnabar::pool {

bool can_pmemobj_create();

// Writes a pool without objects into a file of zeros. libpmemobj verifies it at the open.
Result<void> write_blank_pool(const os::File& file);

}  // namespace cinnabar::pool
