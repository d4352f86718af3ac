// A queue in which one thread puts jobs with non-temporal stores, and another takes them and keeps
// their results.
//
//   two_thread_queue insert FILE    prints "put N" and "took N" when they are durable
//   two_thread_queue check FILE     reads those lines, and checks the queue
#define _DEFAULT_SOURCE  // NOLINT
#include <immintrin.h>
#include <pthread.h>
#include <sched.h>
#include <string.h>

#include "mapped_file.h"

enum { kJobs = 4, kFileBytes = 4096 };

struct Line {
    _Alignas(64) volatile long long word;
};

struct Queue {
    struct Line put, taken;
    struct Line jobs[kJobs], results[kJobs];
};

// A locked instruction would be a fence, and would hide a missing one.
static volatile long durable_jobs = 0;

// The jobs and their results are rings.
static void put(struct Queue* queue, long long value) {
    const long long job = queue->put.word;
    _mm_stream_si64((long long*)&queue->jobs[job % kJobs].word, value);
    _mm_sfence();
    queue->put.word = job + 1;
    _mm_clwb((void*)&queue->put);
    _mm_mfence();
}

static void take(struct Queue* queue) {
    const long long job = queue->taken.word;
    queue->results[job % kJobs].word = 2 * queue->jobs[job % kJobs].word;
    _mm_clwb((void*)&queue->results[job % kJobs]);
    _mm_sfence();
    queue->taken.word = job + 1;
    _mm_clflush((void*)&queue->taken);
}

static void produce(struct Queue* queue) {
    for (long job = 0; job < kJobs; ++job) {
        put(queue, 100 + job);
        printf("put %ld\n", job + 1);
        durable_jobs = job + 1;
    }
}

static void* consume(void* queue) {
    for (long job = 0; job < kJobs; ++job) {
        while (durable_jobs <= job) sched_yield();
        take(queue);
        printf("took %ld\n", job + 1);
    }
    return NULL;
}

static int check(const struct Queue* queue) {
    if (queue->taken.word > queue->put.word) return puts("more jobs were taken than put"), 1;
    for (long job = 0; job < queue->put.word; ++job)
        if (queue->jobs[job].word != 100 + job) return puts("a job is counted and not there"), 1;
    for (long job = 0; job < queue->taken.word; ++job)
        if (queue->results[job].word != 2 * (100 + job)) return puts("a result is lost"), 1;
    char verb[8];
    for (long count = 0; scanf("%7s %ld", verb, &count) == 2;)
        if (count > (strcmp(verb, "put") == 0 ? queue->put : queue->taken).word)
            return printf("'%s %ld' is lost\n", verb, count), 1;
    return 0;
}

int main(int argc, char** argv) {
    require(argc == 3, "two arguments");
    struct Queue* queue = map_file(argv[2], kFileBytes);
    if (strcmp(argv[1], "check") == 0) return check(queue);
    pthread_t consumer = 0;
    require(pthread_create(&consumer, NULL, consume, queue) == 0, "pthread_create");
    produce(queue);
    return pthread_join(consumer, NULL);
}
