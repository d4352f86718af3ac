// Creates the libpmemobj pools of the baselines.
#pragma once

#include <libpmemobj.h>

#include <cerrno>
#include <cstddef>

namespace cinnabar::bench {

// As pmemobj_create. Since PMDK 2.1 that refuses a device that does not count unsafe shutdowns,
// unless the check is off. The check takes no part in a transaction.
inline PMEMobjpool* create_object_pool(const char* path, const char* layout, size_t bytes) {
    int before = 0, off = 0;
    pmemobj_ctl_get(nullptr, "sds.at_create", &before);
    pmemobj_ctl_set(nullptr, "sds.at_create", &off);
    PMEMobjpool* const pool = pmemobj_create(path, layout, bytes, 0600);
    const int number = errno;
    pmemobj_ctl_set(nullptr, "sds.at_create", &before);
    errno = number;
    return pool;
}

}  // namespace cinnabar::bench
