// The tracer executes each store itself. This program makes the same stores of many forms to its
// file and to ordinary memory, and fails if the bytes, registers or flags differ.
//
//   store_forms FILE
#define _DEFAULT_SOURCE  // NOLINT
#include <string.h>

#include "mapped_file.h"

enum { kPage = 4096, kFileBytes = 3 * kPage };

static const char kText[] =
    "A crash leaves a prefix of the stores to each cache line, and the lines are independent.";

// The instructions get a pointer in rdi, and may change every register that is named here. Each
// form ends with the flags in r8, and the result mixes them with the other registers.
#define RUN(instructions, offset)                                                           \
    do {                                                                                    \
        long rax = 0x1122334455667788, rbx = 3, rcx = 9, rdx = -5;                          \
        char* rdi = memory + (offset);                                                      \
        const char* rsi = kText;                                                            \
        __asm__ volatile("cmp %%rbx, %%rcx;" instructions "; lahf; seto %%al"               \
                         : "+a"(rax), "+b"(rbx), "+c"(rcx), "+d"(rdx), "+D"(rdi), "+S"(rsi) \
                         :                                                                  \
                         : "memory", "cc", "r12", "r13", "xmm1");                           \
        result = result * 31 + (unsigned long)(rax ^ rbx << 8 ^ rcx << 16 ^ rdx << 24) +    \
                 (unsigned long)(rdi - memory) + (unsigned long)(rsi - kText);              \
    } while (0)

static unsigned long store_integers(char* memory) {
    unsigned long result = 0;
    RUN("mov %%ah, (%%rdi)", 1);
    RUN("mov %%bx, 2(%%rdi,%%rbx,4)", 8);
    RUN("movl $-77, -4(%%rdi)", 40);
    RUN("mov %%rax, (%%rdi)", kPage - 3);
    RUN("mov %%rdi, %%r12; mov %%rdx, (%%r12)", 64);
    RUN("mov %%rdi, %%r13; mov %%rbx, (%%r13,%%rcx)", 72);
    RUN("add %%rdx, (%%rdi)", 64);
    RUN("stc; adcq $1, (%%rdi)", 96);
    RUN("sub %%ebx, (%%rdi); setb 5(%%rdi)", 104);
    RUN("shlq $1, (%%rdi)", 64);
    RUN("xchg %%rbx, (%%rdi)", 64);
    RUN("lock xadd %%rdx, (%%rdi)", 96);
    RUN("lock cmpxchg %%rbx, (%%rdi)", 96);
    RUN("xor %%eax, %%eax; xor %%edx, %%edx; lock cmpxchg16b (%%rdi)", 128);
    RUN("lock bts %%rdx, (%%rdi); setc %%bl; cmp %%rbx, %%rcx", 192);
    RUN("movnti %%rax, (%%rdi)", 200);
    RUN("rep stosq", 256);
    RUN("rep movsb", 2 * kPage - 4);
    RUN("std; rep stosw; cld", 400);
    RUN("movsq", 408);
    return result;
}

static unsigned long store_vectors(char* memory) {
    unsigned long result = 0;
    RUN("movups (%%rsi), %%xmm1; movups %%xmm1, 3(%%rdi); movq %%xmm1, %%rbx", 512);
    RUN("movups (%%rsi), %%xmm1; movntdq %%xmm1, (%%rdi); movhps %%xmm1, 16(%%rdi)", 576);
    RUN("pcmpeqb %%xmm1, %%xmm1; maskmovdqu %%xmm1, %%xmm1", 640);
    RUN("fld1; fldpi; fstpl (%%rdi); fstpt 16(%%rdi)", 704);
    if (__builtin_cpu_supports("avx"))
        RUN("vmovups (%%rsi), %%ymm1; vmovups %%ymm1, 48(%%rdi); vmovntdq %%ymm1, 128(%%rdi)", 768);
    if (__builtin_cpu_supports("avx512bw"))
        RUN("vmovups (%%rsi), %%zmm1; kmovq %%rax, %%k1; vmovdqu8 %%zmm1, 64(%%rdi)%{%%k1%};"
            "vmovntdq %%zmm1, 128(%%rdi); vzeroupper",
            1024);
    return result;
}

static unsigned long store_all(char* memory) {
    __asm__ volatile("clflush %0" : "+m"(*memory));
    const unsigned long result = store_integers(memory) + store_vectors(memory);
    for (volatile size_t length = 1; length < 3000; length = length * 3 / 2 + 1) {
        memset(memory + kPage + 8, (int)length, length);
        memcpy(memory + kPage + 8 + length % 7, kText, length % sizeof kText);
        memmove(memory + 2 * kPage + 100, memory + kPage + 9, length);
        memmove(memory + 2 * kPage + 108, memory + 2 * kPage + 100, length);
    }
    for (size_t at = 0; at < kFileBytes; at += 64)
        __asm__ volatile("clflushopt %0" : "+m"(memory[at]));
    __asm__ volatile("sfence" ::: "memory");
    return result;
}

int main(int argc, char** argv) {
    static _Alignas(kPage) char ordinary[kFileBytes];
    char* mapped = map_file(argv[argc - 1], kFileBytes);
    require(store_all(mapped) == store_all(ordinary), "the registers differ");
    require(memcmp(mapped, ordinary, kFileBytes) == 0, "the bytes differ");
    puts("done");
    return 0;
}
