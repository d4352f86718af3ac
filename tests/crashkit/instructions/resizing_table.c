// A hash table with linear probing that doubles when it is half full. It persists with clflushopt,
// which it spells as older programs do.
//
//   resizing_table insert FILE [KEYS]    prints each key when it is durable
//   resizing_table check FILE            reads those keys, and looks them up
#define _DEFAULT_SOURCE  // NOLINT
#include <string.h>

#include "mapped_file.h"

#define FLUSH(at) __asm__ volatile(".byte 0x66; clflush %0" : "+m"(*(volatile char*)(at)))
#define FENCE() __asm__ volatile("sfence" ::: "memory")

enum { kFirstSlots = 8, kSlotsPerLine = 4, kDefaultKeys = 10 };

struct Slot {
    volatile long key;  // It is 0 in a free slot.
    volatile long value;
};

// The table with N slots begins at slots[N].
struct Pool {
    volatile long doublings;
    long unused[7];
    struct Slot slots[];
};

static long slot_count(long doublings) {
    return (long)kFirstSlots << doublings;
}

static long value_of(long key) {
    return key * 1000 + 7;
}

// Returns the key's slot, or the free one that it would get.
static struct Slot* find(struct Pool* pool, long count, long key) {
    struct Slot* table = &pool->slots[count];
    long at = key * 2654435761 % count;
    while (table[at].key != 0 && table[at].key != key) at = (at + 1) % count;
    return &table[at];
}

static void grow(struct Pool* pool) {
    const long count = slot_count(pool->doublings);
    for (const struct Slot* old = &pool->slots[count]; old < &pool->slots[2 * count]; ++old)
        if (old->key != 0) *find(pool, 2 * count, old->key) = *old;
    for (long at = 2 * count; at < 4 * count; at += kSlotsPerLine) {
        FLUSH(&pool->slots[at]);
    }
    FENCE();
    ++pool->doublings;
    FLUSH(&pool->doublings);
    FENCE();
}

static void insert(struct Pool* pool, long key) {
    if (2 * key > slot_count(pool->doublings)) grow(pool);
    struct Slot* slot = find(pool, slot_count(pool->doublings), key);
    slot->value = value_of(key);
    slot->key = key;
    FLUSH(slot);
    FENCE();
}

static int check(struct Pool* pool, size_t bytes) {
    const long count = slot_count(pool->doublings);
    for (const struct Slot* slot = &pool->slots[count]; slot < &pool->slots[2 * count]; ++slot)
        if (slot->key != 0 && slot->value != value_of(slot->key))
            return printf("key %ld has a wrong value\n", slot->key), 1;
    // The next growth would bring such a key back.
    for (const struct Slot* slot = &pool->slots[2 * count];
         slot < &pool->slots[4 * count] && (const char*)(slot + 1) <= (char*)pool + bytes; ++slot)
        if (slot->key != 0 && find(pool, count, slot->key)->key == 0)
            return printf("key %ld is only in the next table\n", slot->key), 1;
    for (long key = 0; scanf("%ld", &key) == 1;)
        if (find(pool, count, key)->key != key) return printf("key %ld is lost\n", key), 1;
    return 0;
}

int main(int argc, char** argv) {
    if (strcmp(argv[1], "check") == 0) {
        const size_t bytes = (size_t)lseek(open(argv[2], O_RDONLY), 0, SEEK_END);
        return check(map_file(argv[2], bytes), bytes);
    }
    const long keys = argc > 3 ? atol(argv[3]) : kDefaultKeys;
    struct Pool* pool = map_file(argv[2], ((size_t)keys * 8 * sizeof(struct Slot) | 4095) + 1);
    for (long key = 1; key <= keys; ++key) {
        insert(pool, key);
        printf("%ld\n", key);
    }
    return 0;
}
