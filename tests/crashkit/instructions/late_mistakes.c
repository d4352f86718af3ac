// Counts up pairs of words, of which the second must never be ahead of the first. It persists
// through a wrapper, so only the call stack tells its places apart.
//
//   late_mistakes run FILE STEPS MISTAKES    Each letter of MISTAKES omits one pair's first flush.
//   late_mistakes check|spin FILE            The second hangs on a wrong pair.
//
// The pairs a and b change at each step, and the pair r only at the last one.
#define _DEFAULT_SOURCE  // NOLINT
#include <immintrin.h>
#include <string.h>

#include "mapped_file.h"

struct Pair {
    _Alignas(64) volatile long first;
    _Alignas(64) volatile long second;
};

enum { kPairs = 3, kFileBytes = 4096 };

static void flush_and_fence(volatile long* word) {
    _mm_clwb((void*)word);
    _mm_sfence();
}

static void persist_word(volatile long* word) {
    flush_and_fence(word);
}

static void persist(volatile long* word) {
    persist_word(word);
}

static void count(struct Pair* pair, int is_mistaken) {
    ++pair->first;
    if (!is_mistaken) persist(&pair->first);
    ++pair->second;
    persist(&pair->second);
}

static int check(const struct Pair* pairs, int spins) {
    for (int pair = 0; pair < kPairs; ++pair)
        while (pairs[pair].second > pairs[pair].first) {
            if (!spins) return puts("a second word is ahead"), 1;
            pause();
        }
    return 0;
}

int main(int argc, char** argv) {
    struct Pair* pairs = map_file(argv[2], kFileBytes);
    if (argc < 5) return check(pairs, strcmp(argv[1], "spin") == 0);
    for (long steps = atol(argv[3]); steps > 0; --steps) {
        count(&pairs[0], strchr(argv[4], 'a') != NULL);
        count(&pairs[1], strchr(argv[4], 'b') != NULL);
        if (steps == 1) count(&pairs[2], strchr(argv[4], 'r') != NULL);
    }
    return 0;
}
