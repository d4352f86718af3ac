// A shared library of one_job.c, which has a flush and a fence. It can also map the file before
// main() begins, and store to it after main() has returned.
#define _DEFAULT_SOURCE  // NOLINT
#include <stdbool.h>

#include "mapped_file.h"

volatile long* early_pool;
void (*at_unload)(void);

void persist_in_library(volatile long* word, bool has_fence) {
    __asm__ volatile("clwb %0" : "+m"(*word));
    if (has_fence) __asm__ volatile("sfence" ::: "memory");
}

__attribute__((constructor)) static void load(void) {
    const char* path = getenv("EARLY_POOL");
    if (path != NULL) early_pool = map_file(path, 4096);
}

__attribute__((destructor)) static void unload(void) {
    if (at_unload != NULL) at_unload();
}
