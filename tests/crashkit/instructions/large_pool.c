// Spreads a few jobs over a sparse pool, and counts each when it is durable. A faulty run does not
// flush them.
//
//   large_pool write right|faulty|synced BYTES FILE   `synced` uses fsync and no flush.
//   large_pool check FILE
//   large_pool scribble FILE   checks too, and leaves marks in pages that the workload never
//   writes. large_pool fill FILE       stores to every page.
#define _DEFAULT_SOURCE  // NOLINT
#include <immintrin.h>
#include <string.h>
#include <sys/stat.h>

#include "mapped_file.h"

enum { kJobs = 8, kPageWords = 512 };

static volatile long* pool;
static size_t words;

static volatile long* job(long number) {
    return &pool[words / kJobs * (size_t)number - 1];
}

static void persist(volatile long* word, int synced_file) {
    if (synced_file >= 0) return require(fsync(synced_file) == 0, "fsync");
    _mm_clwb((void*)word);
    _mm_sfence();
}

static void write_jobs(const char* how, const char* path) {
    const int synced_file = strcmp(how, "synced") == 0 ? open(path, O_RDWR) : -1;
    for (long number = 1; number <= kJobs; ++number) {
        *job(number) = number;
        if (strcmp(how, "right") == 0) persist(job(number), synced_file);
        pool[0] = number;
        persist(pool, synced_file);
        puts("done");
    }
}

static int check(void) {
    long acknowledged = 0;
    for (int letter = 0; (letter = getchar()) != EOF;) acknowledged += letter == '\n';
    if (pool[0] < acknowledged) return puts("the count is lost"), 1;
    for (long number = 1; number <= pool[0]; ++number)
        if (*job(number) != number) return puts("a job is counted and not there"), 1;
    return 0;
}

// The marks depend on the count, so a second recovery of the same image accepts them.
static int scribble(const char* path) {
    const long mark = pool[0] + 1;
    const size_t stored = words / 2 + kPageWords, written = words / 4 + kPageWords;
    if ((pool[stored] != 0 && pool[stored] != mark) ||
        (pool[written] != 0 && pool[written] != mark))
        return puts("the image has a mark of another recovery"), 1;
    pool[stored] = mark;
    const off_t offset = (off_t)(written * sizeof mark);
    require(pwrite(open(path, O_RDWR), &mark, sizeof mark, offset) == sizeof mark, "pwrite");
    return check();
}

int main(int count, char** arguments) {
    require(count == 3 || count == 5, "usage");
    const char* const path = arguments[count - 1];
    struct stat status = {0};
    require(count == 5 || stat(path, &status) == 0, path);
    const size_t bytes = count == 5 ? strtoull(arguments[3], 0, 10) : (size_t)status.st_size;
    pool = map_file(path, bytes);
    words = bytes / sizeof(long);
    if (count == 5) return write_jobs(arguments[2], path), 0;
    if (strcmp(arguments[1], "scribble") == 0) return scribble(path);
    if (strcmp(arguments[1], "fill") == 0)
        for (size_t word = 1; word < words; word += kPageWords) pool[word] = 1;
    return check();
}
