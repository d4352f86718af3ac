// Writes the header, the lanes and the heap's header of a libpmemobj pool without objects.
//
// pmemobj_create cannot do that everywhere: it needs /proc/sys, and since PMDK 2.1 a device that
// counts unsafe shutdowns. The pool lacks the features of device_checks.hpp, so every libpmemobj
// opens it on every device.
#pragma once

#include "os/file.hpp"

namespace cinnabar::pool {

// The file has its final size, and holds zeros. Errors: io, disk_full.
Result<void> write_blank_pool(const os::File& file);

}  // namespace cinnabar::pool
