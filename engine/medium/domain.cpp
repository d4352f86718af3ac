#include "medium/domain.hpp"

#include <libpmem.h>
#include <sys/mman.h>

#if defined(__x86_64__)
#include <cpuid.h>
#else
#include <sys/auxv.h>
#endif

#include <string_view>

namespace cinnabar::medium {

Domain find_domain(int descriptor, size_t alignment_bytes) {
    void* const page =
        ::mmap(nullptr, alignment_bytes, PROT_READ, MAP_SHARED_VALIDATE | MAP_SYNC, descriptor, 0);
    if (page == MAP_FAILED) return Domain::page;
    ::munmap(page, alignment_bytes);
    return pmem_has_auto_flush() == 1 ? Domain::byte : Domain::cache_line;
}

bool libpmem_pretends(const void* mapped) {
    return pmem_is_pmem(mapped, 1) != 0;
}

#if defined(__x86_64__)

FlushInstruction best_flush_instruction() {
    constexpr unsigned kClflushoptBit = 1u << 23;
    constexpr unsigned kClwbBit = 1u << 24;
    unsigned eax = 0, ebx = 0, ecx = 0, edx = 0;
    if (__get_cpuid_count(7, 0, &eax, &ebx, &ecx, &edx) == 0) return FlushInstruction::clflush;
    if ((ebx & kClwbBit) != 0) return FlushInstruction::clwb;
    return (ebx & kClflushoptBit) != 0 ? FlushInstruction::clflushopt : FlushInstruction::clflush;
}

std::string_view flush_instruction() {
    switch (best_flush_instruction()) {
        case FlushInstruction::clwb: return "clwb";
        case FlushInstruction::clflushopt: return "clflushopt";
        case FlushInstruction::clflush: return "clflush";
    }
    return "unknown";
}

#else

FlushInstruction best_flush_instruction() {
    return (::getauxval(AT_HWCAP) & HWCAP_DCPOP) != 0 ? FlushInstruction::dc_cvap
                                                      : FlushInstruction::dc_cvac;
}

std::string_view flush_instruction() {
    return best_flush_instruction() == FlushInstruction::dc_cvap ? "dc cvap" : "dc cvac";
}

// A forcer also flushes lines that other threads have published. An acquire load orders later loads
// and stores but not cache maintenance, so a full barrier comes first.
void flush_with_libpmem(const std::byte* from, size_t length) {
    asm volatile("dmb ish" ::: "memory");
    pmem_flush(from, length);
}

// libpmem 1.12 drains with a dmb, which orders accesses. Only a dsb waits for cache maintenance.
void drain_with_libpmem() {
    pmem_drain();
    asm volatile("dsb sy" ::: "memory");
}

#endif

}  // namespace cinnabar::medium
