// A program of libpmemlog, linked to the real one. It obeys its words, and says all that it sees.
#define _GNU_SOURCE
#include <errno.h>
#include <libpmemlog.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static PMEMlogpool* pool;
static unsigned char bytes[(8 << 20) + 251];  // byte n of a log is n % 251

struct Walk {
    size_t chunks, stop, length, last, wrong;
};
static int look(const void* chunk, size_t length, void* state) {
    struct Walk* walk = state;
    walk->wrong += memcmp(chunk, bytes + walk->length, length) != 0;
    walk->length += walk->last = length;
    return ++walk->chunks != walk->stop;
}

static int append(size_t length) {
    return pmemlog_append(pool, bytes + pmemlog_tell(pool) % 251, length);
}
static int append_within(const void* chunk, size_t length, void* result) {
    return *(int*)result = pmemlog_append(pool, chunk, length), 0;
}

static int obey(const char* verb, const char* path, size_t a, size_t b) {
    int result = 0;
    if (!strcmp(verb, "create")) return (pool = pmemlog_create(path, a, 0640)) ? 0 : -1;
    if (!strcmp(verb, "open")) return (pool = pmemlog_open(path)) ? 0 : -1;
    if (!strcmp(verb, "second")) return pmemlog_open(path) ? 0 : -1;
    if (!strcmp(verb, "check")) return pmemlog_check(path);
    if (!strcmp(verb, "nbyte")) return (int)pmemlog_nbyte(pool);
    if (!strcmp(verb, "tell")) return (int)pmemlog_tell(pool);
    if (!strcmp(verb, "append")) return append(a);
    if (!strcmp(verb, "version")) return pmemlog_check_version((unsigned)a, (unsigned)b) == NULL;
    if (!strcmp(verb, "user")) return setegid((gid_t)a) || setuid((uid_t)a) ? -1 : 0;
    if (!strcmp(verb, "close")) return pool ? pmemlog_close(pool), 0 : 0;
    if (!strcmp(verb, "rewind")) return pmemlog_rewind(pool), 0;
    if (!strcmp(verb, "why")) return puts(pmemlog_errormsg()), 0;
    if (!strcmp(verb, "within")) return pmemlog_walk(pool, 0, append_within, &result), result;
    if (!strcmp(verb, "appendv")) {
        unsigned char* const next = bytes + pmemlog_tell(pool) % 251;
        return pmemlog_appendv(pool, (struct iovec[]){{next, a}, {next, 0}, {next + a, b}}, 3);
    }
    if (!strcmp(verb, "fill")) {
        while (append(a) == 0) continue;
        return -1;
    }
    if (strcmp(verb, "walk") != 0) abort();
    struct Walk walk = {.stop = b};
    pmemlog_walk(pool, a, look, &walk);
    printf("%zu chunks, the last of %zu, %zu wrong: ", walk.chunks, walk.last, walk.wrong);
    return (int)walk.length;
}

// PATH VERB[:A[:B]]...
int main(int argc, char** argv) {
    setlinebuf(stdout);
    for (size_t i = 0; i < sizeof bytes; ++i) bytes[i] = (unsigned char)(i % 251);
    for (int i = 2; i < argc; ++i) {
        char verb[10];
        size_t a = 0, b = 0;
        sscanf(argv[i], "%9[a-z]:%zu:%zu", verb, &a, &b);
        const int result = obey(verb, argv[1], a, b);
        result < 0 ? puts(strerrorname_np(errno)) : printf("%d\n", result);
    }
}
