// A sorted node in a mapped file, which persists by its own instructions. An insert shifts the
// larger keys, so a crash may leave one key twice, but loses none.
//
//   sorted_node insert FILE    prints each key when it is durable
//   sorted_node check FILE     reads those keys, and looks for them in the node
#define _DEFAULT_SOURCE  // NOLINT
#include <fcntl.h>
#include <immintrin.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { kFileBytes = 4096, kKeys = 12, kKeysPerLine = 8 };

// A zero follows the last key. The stores to one cache line become durable in their order.
static void insert(volatile long* keys, long key) {
    int at = 0;
    while (keys[at] != 0) ++at;
    for (; at > 0 && keys[at - 1] > key; --at) {
        keys[at] = keys[at - 1];
        if (at % kKeysPerLine == 0) {    // The next store goes to another line.
            _mm_clwb((void*)&keys[at]);  // Try it without this flush.
            _mm_sfence();
        }
    }
    keys[at] = key;
    _mm_clwb((void*)&keys[at]);
    _mm_sfence();
}

static int check(const long* keys) {
    for (long key = 0; scanf("%ld", &key) == 1;) {
        int at = 0;
        while (keys[at] != 0 && keys[at] < key) ++at;
        if (keys[at] != key) return printf("key %ld is lost\n", key), 1;
    }
    return 0;
}

int main(int argc, char** argv) {
    if (argc != 3) return fputs("usage: sorted_node insert|check FILE\n", stderr), 3;
    const int file = open(argv[2], O_RDWR | O_CREAT, 0600);
    if (file < 0 || ftruncate(file, kFileBytes) != 0) return perror(argv[2]), 3;
    long* keys = mmap(NULL, kFileBytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (keys == MAP_FAILED) return perror(argv[2]), 3;
    if (strcmp(argv[1], "check") == 0) return check(keys);
    for (long key = kKeys; key > 0; --key) {
        insert(keys, key);
        printf("%ld\n", key);
    }
    return 0;
}
