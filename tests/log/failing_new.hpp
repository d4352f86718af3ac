// A program with failing_new.cpp can make one call of operator new find no memory.
#pragma once

#include <cstddef>

// The allocation of this thread that lowers it to 0 fails.
extern constinit thread_local size_t allocations_until_failure;
