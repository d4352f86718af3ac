// The flush and the fence of one_job.c, in a shared library.
#include <stdbool.h>

void persist_in_library(volatile long* word, bool has_fence) {
    __asm__ volatile("clwb %0" : "+m"(*word));
    if (has_fence) __asm__ volatile("sfence" ::: "memory");
}
