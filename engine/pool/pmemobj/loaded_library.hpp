// What only some builds of libpmemobj have. It is looked up when this library is loaded, because
// dlsym takes the loader's lock, which an open must not wait for while it holds a ForkBarrier.
#pragma once

namespace cinnabar::pool {

struct LoadedLibrary {
    // These two are null before PMDK 2.1.
    int (*get_log_threshold)(int threshold, int* level);
    int (*set_log_threshold)(int threshold, int level);
    bool has_ndctl;
};

// It has only zeros for a static constructor that runs before its own.
extern const LoadedLibrary kLoadedLibrary;

}  // namespace cinnabar::pool
