// What a signal handler needs assembly for: to run code on the registers of the interrupted thread,
// and to leave that thread's stack.
#pragma once

#include <ucontext.h>

#include <functional>

namespace cinnabar::crash::preload {

// Calls `code` with the registers and flags of the context, except for the stack pointer, and saves
// them there again. With `has_vectors` that includes the x87, vector and mask registers.
void run_on_registers(mcontext_t& context, const void* code, bool has_vectors);

// The workload's stack may be too small for unwinding and decoding. There is one large stack,
// which belongs to the holder of the RecordingLock. A backtrace leads back from it.
void run_on_large_stack(const ucontext_t& context, const std::function<void()>& function);

}  // namespace cinnabar::crash::preload
