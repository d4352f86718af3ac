// What a mapping really is, and how this processor writes a cache line back.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "cinnabar/types.hpp"

namespace cinnabar::medium {

// The domain of a shared mapping of this file: persistent memory (byte or cache line) only if the
// kernel grants it synchronous page faults; page otherwise. The descriptor may be read-only.
//
// libpmemobj maps with such faults wherever they are granted. libpmem is not asked: of a mapping
// that it did not make itself pmem_is_pmem always says no, and an environment variable makes it
// pretend.
//
// A DAX device can only be mapped in multiples of `alignment_bytes`.
Domain find_domain(int descriptor, size_t alignment_bytes = 1);

// Was libpmem told by its environment (PMEM_IS_PMEM_FORCE) to take any mapping for persistent
// memory? Asked with one that is none. Then libpmemobj flushes it, and writes no page back.
bool libpmem_pretends(const void* mapped);

#if defined(__x86_64__)
// clwb keeps the line in the cache, clflushopt does not, clflush also waits for the one before it.
enum class FlushInstruction : uint8_t { clflush, clflushopt, clwb };
#else
// dc cvac cleans a line to the point of coherency, and dc cvap to the point of persistence.
enum class FlushInstruction : uint8_t { dc_cvac, dc_cvap };

// Starts to write the range back. libpmem chooses the instruction.
void flush_with_libpmem(const std::byte* from, size_t length);

// Waits until the flushes of this thread are complete.
void drain_with_libpmem();
#endif

// The best one that the processor has.
FlushInstruction best_flush_instruction();

// Its name.
std::string_view flush_instruction();

}  // namespace cinnabar::medium
