// Replaces malloc by one that allocates in the mapped file and persists its state, under a lock.
// It fails if the tester allocates there, and hangs if that happens inside of an allocation.
//
//   pool_allocator FILE
#define _DEFAULT_SOURCE  // NOLINT
#include <string.h>

#include "mapped_file.h"

enum { kFileBytes = 65536, kAlignment = 16 };

struct Heap {
    size_t used;
    _Alignas(kAlignment) char bytes[];
};

static _Alignas(kAlignment) char before_main[1 << 20];
static struct Heap* heap = (struct Heap*)before_main;
static int is_locked;

void* malloc(size_t size) {
    while (__sync_lock_test_and_set(&is_locked, 1) != 0) continue;
    void* block = &heap->bytes[heap->used];
    heap->used += (size + kAlignment - 1) / kAlignment * kAlignment;
    __asm__ volatile("clwb %0; sfence" : "+m"(heap->used));
    __sync_lock_release(&is_locked);
    return block;
}

void* calloc(size_t nmemb, size_t size) {
    return malloc(nmemb * size);
}

void* realloc(void* ptr, size_t size) {
    return ptr == NULL ? malloc(size) : memmove(malloc(size), ptr, size);
}

void free(void* ptr) {
    (void)ptr;
}

int main(int argc, char** argv) {
    struct Heap* const in_file = map_file(argv[argc - 1], kFileBytes);
    heap = in_file;
    for (int count = 0; count < 3; ++count) *(volatile char*)malloc(kAlignment) = 1;
    heap = (struct Heap*)before_main;
    require(in_file->used == (size_t)3 * kAlignment, "another allocation");
    puts("done");
    return 0;
}
