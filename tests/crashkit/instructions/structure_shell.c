// Reads operations on one of the three structures, and answers each. It checks nothing, and buffers
// its output. SOURCE is the structure's file, and NODE, TABLE or QUEUE says which one that is.
//
//   structure_shell FILE     reads lines "add N" and "ask N"
#define _DEFAULT_SOURCE  // NOLINT
#ifdef SOURCE
#define main own_main
#include SOURCE
#undef main
#endif

#include <string.h>

#include "mapped_file.h"

#if defined(NODE)

static int has(const long* keys, long key) {
    while (*keys != 0 && *keys < key) ++keys;
    return *keys == key;
}

static long add(void* file, long key) {
    const int is_new = !has(file, key);
    if (is_new) insert(file, key);
    return is_new;
}

static long ask(void* file, long key) {
    return has(file, key);
}

#elif defined(TABLE)

static long ask(void* file, long key) {
    const struct Slot* slot = find(file, slot_count(((struct Pool*)file)->doublings), key);
    return slot->key == key ? slot->value : 0;
}

static long add(void* file, long key) {
    const int is_new = ask(file, key) == 0;
    if (is_new) insert(file, key);
    return is_new;
}

#elif defined(QUEUE)

static long add(void* file, long value) {
    struct Queue* queue = file;
    const int has_room = queue->put.word - queue->taken.word < kJobs;
    if (has_room) put(queue, value);
    return has_room;
}

static void* take_in_thread(void* queue) {
    take(queue);
    return NULL;
}

// Returns the previous result, and takes a job if the number is odd.
static long ask(void* file, long number) {
    struct Queue* queue = file;
    const long result = queue->results[(queue->taken.word + kJobs - 1) % kJobs].word;
    pthread_t consumer = 0;
    if (number % 2 == 1 && queue->taken.word < queue->put.word)
        require(pthread_create(&consumer, NULL, take_in_thread, queue) == 0 &&
                    pthread_join(consumer, NULL) == 0,
                "a thread");
    return result;
}

#else
long add(void* file, long number);
long ask(void* file, long number);
#endif

int main(int argc, char** argv) {
    require(argc == 2, "one argument");
    void* file = map_file(argv[1], 1 << 18);
    char verb[4];
    for (long number = 0; scanf("%3s %ld", verb, &number) == 2;)
        printf("%ld\n", strcmp(verb, "add") == 0 ? add(file, number) : ask(file, number));
    return 0;
}
