// Shares SIGSEGV with the workload. The workload sets and reads its own action as usual, and gets
// every signal that is not the tracer's. It cannot block the signal, because the kernel kills a
// process that faults then.
#pragma once

#include <ucontext.h>

#include <csignal>
#include <cstdint>

namespace cinnabar::crash::preload {

// It returns whether the fault was the tracer's. It is not called before catch_faults().
using FaultHandler = bool (*)(const siginfo_t& signal, ucontext_t& context);
void set_fault_handler(FaultHandler handler);

// Installs the handler, unless that is done. The caller holds the RecordingLock.
void catch_faults();

// For a set of blocked signals in the kernel's form.
uint64_t kernel_mask_without_faults(uint64_t mask);

}  // namespace cinnabar::crash::preload
