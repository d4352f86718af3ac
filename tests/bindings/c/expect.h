// What the tests in C share. Each runs in an empty folder of its own.
#pragma once
#define _GNU_SOURCE

#include <cinnabar.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static inline void expect_at(int is_so, const char* what, const char* file, int line) {
    if (is_so) return;
    fprintf(stderr, "%s:%d: not so: %s\nthe last error: %s\n", file, line, what,
            cnb_error_message());
    _exit(1);
}
#define EXPECT(what) expect_at((what) != 0, #what, CNB_HERE)
#define OK(call) EXPECT((call) == CNB_OK)
#define FAILS(error, call) EXPECT((call) == CNB_E_##error)

static inline int equals(cnb_bytes bytes, const char* text) {
    return bytes.length == strlen(text) && memcmp(bytes.data, text, bytes.length) == 0;
}

// Frees the report.
static inline int says(char* report, const char* what) {
    const int does = strstr(report, what) != NULL;
    if (!does) fprintf(stderr, "%s\n", report);
    free(report);
    return does;
}

static inline void make_pool(const char* path) {
    const cnb_create_options small = {sizeof small, 12 << 20, 64 << 10, 0};
    OK(cnb_log_create(path, &small));
}

static inline cnb_stream* open_stream(const char* path, uint32_t flags, cnb_log** log) {
    const cnb_open_options options = {.size = sizeof options, .emulate = CNB_EMULATE_CACHE_LINE};
    cnb_stream* stream;
    if (access(path, F_OK) != 0) make_pool(path);
    OK(cnb_log_open(path, &options, log));
    OK(cnb_stream_open(*log, "ore", CNB_STREAM_CREATE | flags, &stream));
    return stream;
}
