#include "crashkit/mapped/preload/instructions/registers.hpp"

#include <array>
#include <csignal>
#include <cstdint>
#include <cstring>

// The first 15 elements of `registers` are in the order of the lists below.
extern "C" void cinnabar_run_on_registers(greg_t* registers, const void* code);
extern "C" void cinnabar_run_on_stack(const void* argument, void (*function)(const void*),
                                      void* top);
static_assert(REG_R8 == 0 && REG_RDI == 8 && REG_RCX == 14 && REG_EFL == 17);

asm(R"(
    .pushsection .text
    .globl cinnabar_run_on_registers, cinnabar_run_on_stack
    .hidden cinnabar_run_on_registers, cinnabar_run_on_stack
cinnabar_run_on_registers:
    .irp name, rbx, rbp, r12, r13, r14, r15, rdi, rsi
    push %\name
    .endr
    mov %rdi, %rcx
    pushq 17 * 8(%rcx)
    popfq
    .set .Lslot, 0
    .irp name, r8, r9, r10, r11, r12, r13, r14, r15, rdi, rsi, rbp, rbx, rdx, rax, rcx
    mov .Lslot(%rcx), %\name
    .set .Lslot, .Lslot + 8
    .endr
    call *(%rsp)
    mov %rcx, (%rsp)
    mov 8(%rsp), %rcx
    .set .Lslot, 0
    .irp name, r8, r9, r10, r11, r12, r13, r14, r15, rdi, rsi, rbp, rbx, rdx, rax
    mov %\name, .Lslot(%rcx)
    .set .Lslot, .Lslot + 8
    .endr
    popq 14 * 8(%rcx)
    pushfq
    popq 17 * 8(%rcx)
    cld
    .irp name, rdi, r15, r14, r13, r12, rbp, rbx
    pop %\name
    .endr
    ret

cinnabar_run_on_stack:
    .cfi_startproc
    push %rbp
    .cfi_def_cfa_offset 16
    .cfi_offset rbp, -16
    mov %rsp, %rbp
    .cfi_def_cfa_register rbp
    mov %rdx, %rsp
    call *%rsi
    leave
    .cfi_def_cfa rsp, 8
    ret
    .cfi_endproc
    .popsection
)");

namespace cinnabar::crash::preload {

namespace {

// The kernel describes the saved state in the last bytes of its legacy part. The result is 0 if
// there is only that part.
uint32_t saved_components(const mcontext_t& context) {
    constexpr uint32_t kX87ToAvx512 = 0xE7;
    _fpx_sw_bytes description = {};
    std::memcpy(&description,
                reinterpret_cast<const char*>(context.fpregs + 1) - sizeof description,
                sizeof description);
    if (description.magic1 != FP_XSTATE_MAGIC1) return 0;
    return static_cast<uint32_t>(description.xstate_bv) & kX87ToAvx512;
}

// The compiler must keep nothing of its own in the registers that this replaces.
[[gnu::noinline, gnu::target("general-regs-only")]] void run_with_vectors(mcontext_t& context,
                                                                          const void* code,
                                                                          uint32_t components) {
    if (components == 0)
        asm volatile("fxrstor64 (%0)" : : "r"(context.fpregs) : "memory");
    else
        asm volatile("xrstor64 (%0)" : : "r"(context.fpregs), "a"(components), "d"(0) : "memory");
    cinnabar_run_on_registers(context.gregs, code);
    if (components == 0)
        asm volatile("fxsave64 (%0)" : : "r"(context.fpregs) : "memory");
    else
        asm volatile("xsave64 (%0)" : : "r"(context.fpregs), "a"(components), "d"(0) : "memory");
    const uint32_t no_exceptions = 0x1F80;
    asm volatile("fninit; ldmxcsr %0" : : "m"(no_exceptions));
}

}  // namespace

void run_on_registers(mcontext_t& context, const void* code, bool has_vectors) {
    if (has_vectors)
        run_with_vectors(context, code, saved_components(context));
    else
        cinnabar_run_on_registers(context.gregs, code);
}

// A nested signal would overwrite this one's frame on an alternate stack. The return from the
// handler enables that stack again.
void run_on_large_stack(const ucontext_t& context, const std::function<void()>& function) {
    alignas(64) static std::array<char, size_t{1} << 20> stack;
    const auto body = [&] {
        const stack_t none{nullptr, SS_DISABLE, 0};
        if (context.uc_stack.ss_size != 0) ::sigaltstack(&none, nullptr);
        function();
    };
    cinnabar_run_on_stack(
        &body, [](const void* argument) { (*static_cast<decltype(body)*>(argument))(); },
        stack.data() + stack.size());
}

}  // namespace cinnabar::crash::preload
