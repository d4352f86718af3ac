// Finds the Go functions that have called the current C function through cgo.
//
// Go has no tables for unwinding, so backtrace() ends at its runtime's switch of stacks. But Go
// keeps frame pointers, and they lead back to the goroutine's stack.
#pragma once

#include <cstddef>
#include <vector>

namespace cinnabar::crash {

// Whether the program, or a library that it links, has Go's runtime.
bool has_go_runtime();

// `frames` is the calling thread's backtrace. If it ends in code without tables, this appends
// return addresses until there are `frames_max`. It does so only on x86-64.
void add_go_callers(std::vector<void*>& frames, size_t frames_max);

}  // namespace cinnabar::crash
