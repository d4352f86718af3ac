// libpmemobj cannot close a pool whose file was overwritten, so its memory for that pool leaks.
#pragma once

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/lsan_interface.h>
#endif

namespace cinnabar {

// The leak checker ignores what this thread allocates while the object exists.
#ifdef __SANITIZE_ADDRESS__
using ExpectedLeaks = __lsan::ScopedDisabler;
#else
struct ExpectedLeaks {};
#endif

}  // namespace cinnabar
