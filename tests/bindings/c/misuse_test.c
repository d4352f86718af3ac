// Handles that are closed, another's or none; sizes; threads; fork.
#include "expect.h"

#include <pthread.h>
#include <sys/wait.h>

static int32_t append_to(void* stream) {
    return cnb_stream_append(stream, "x", 1, NULL, NULL);
}

static void handles(void) {
    cnb_log *log, *again;
    cnb_stream* stream = open_stream("a", 0, &log);
    cnb_reader* reader;
    FAILS(INVALID_ARGUMENT, append_to(NULL));
    FAILS(INVALID_ARGUMENT, append_to(log));
    FAILS(CLOSED, append_to(&stream));
    OK(cnb_close(NULL));
    OK(cnb_reader_open(stream, CNB_NO_LSN, 0, &reader));
    FAILS(PINNED, cnb_close(log));
    OK(append_to(stream));
    OK(cnb_close(reader));
    OK(cnb_close(log));
    open_stream("a", 0, &again);  // in the same slots
    FAILS(CLOSED, cnb_close(log));
    FAILS(CLOSED, append_to(stream));
    FAILS(CLOSED, cnb_reader_next(reader, NULL));
    OK(cnb_close(again));
}

static void arguments(void) {
    cnb_log* log;
    cnb_stream* stream = open_stream("b", 0, &log);
    struct {
        cnb_append_options known;
        uint64_t later;
    } options = {{.size = sizeof options}, 0};
    OK(cnb_stream_append(stream, "x", 1, &options.known, NULL));
    options.later = 1;
    FAILS(UNSUPPORTED_VERSION, cnb_stream_append(stream, "x", 1, &options.known, NULL));
    const cnb_append_options wrong[] = {{.size = 0},
                                        {.size = sizeof *wrong - 1},
                                        {.size = SIZE_MAX},
                                        {.size = sizeof *wrong, .flags = 4}};
    for (int i = 0; i < 4; ++i)
        FAILS(INVALID_ARGUMENT, cnb_stream_append(stream, "x", 1, &wrong[i], NULL));
    FAILS(INVALID_ARGUMENT, cnb_stream_append(stream, NULL, 1, NULL, NULL));
    FAILS(INVALID_ARGUMENT,
          cnb_stream_gather(stream, (cnb_bytes[]){{"x", SIZE_MAX}, {"xx", 2}}, 2, NULL, NULL));
    FAILS(INVALID_ARGUMENT, cnb_stream_append_many(stream, "xxx", 3, 2, NULL, NULL, NULL));
    FAILS(INVALID_ARGUMENT, cnb_stream_open(log, "ore", 0, NULL));
    cnb_reader* reader;
    FAILS(INVALID_ARGUMENT, cnb_reader_open(stream, 0, 2, &reader));
    cnb_stream_state state = {.size = 8};
    FAILS(INVALID_ARGUMENT, cnb_stream_get_state(stream, &state));
    state.size = sizeof state;
    OK(cnb_stream_get_state(stream, &state));
    EXPECT(state.records == 1);
    OK(cnb_close(log));
}

static void* append_once(void* stream) {
    EXPECT(*cnb_error_message() == 0);
    FAILS(WRONG_THREAD, append_to(stream));
    return NULL;
}
static void* append_until_closed(void* stream) {
    int32_t result;
    do result = append_to(stream);
    while (result == CNB_OK || result == CNB_E_FULL);
    FAILS(CLOSED, result);
    return NULL;
}
static void* wait_until_closed(void* stream) {
    FAILS(CLOSED, cnb_stream_wait_durable(stream, 64, -1));
    return NULL;
}

static void threads(void) {
    pthread_t others[3];
    cnb_log* log;
    cnb_stream* stream = open_stream("c", 0, &log);
    const cnb_append_options lazy = {.size = sizeof lazy, .flags = CNB_APPEND_LAZY};
    OK(cnb_stream_append(stream, "x", 1, &lazy, NULL));
    pthread_create(others, NULL, append_once, stream);
    pthread_join(*others, NULL);
    pthread_create(others, NULL, wait_until_closed, stream);
    usleep(70000);
    OK(cnb_close(log));
    pthread_join(*others, NULL);
    for (unsigned round = 0; round < 30; ++round) {
        unlink("d");
        stream = open_stream("d", CNB_STREAM_MANY_WRITERS, &log);
        for (int i = 0; i < 3; ++i) pthread_create(&others[i], NULL, append_until_closed, stream);
        usleep(100 * round);
        OK(cnb_close(log));
        for (int i = 0; i < 3; ++i) pthread_join(others[i], NULL);
    }
}

static char large[100000];

static void* read_until_closed(void* reader) {
    FAILS(CLOSED, cnb_reader_next_within(reader, -1, NULL));
    return NULL;
}
static void* write_until_closed(void* writer) {
    const int32_t result = cnb_record_writer_write(writer, large, sizeof large);
    EXPECT(result == CNB_OK || result == CNB_E_CLOSED);
    return NULL;
}

// The calls wait for a record that is never finished, on handles that are newer than its writer.
static void closing_ends_calls_that_wait(void) {
    pthread_t others[3];
    cnb_log* log;
    cnb_stream *stream = open_stream("waits", CNB_STREAM_MANY_WRITERS, &log), *newer;
    cnb_record_writer *first, *second;
    cnb_reader* reader;
    OK(cnb_stream_begin_record(stream, NULL, &first));
    OK(cnb_record_writer_write(first, large, sizeof large));
    OK(cnb_stream_open(log, "ore", 0, &newer));
    OK(cnb_stream_begin_record(newer, NULL, &second));
    OK(cnb_reader_open(stream, CNB_NO_LSN, CNB_UP_TO_DURABLE, &reader));
    pthread_create(&others[0], NULL, read_until_closed, reader);
    pthread_create(&others[1], NULL, write_until_closed, second);
    pthread_create(&others[2], NULL, append_until_closed, newer);
    usleep(70000);
    alarm(60);
    OK(cnb_close(reader));
    OK(cnb_close(log));
    for (int i = 0; i < 3; ++i) pthread_join(others[i], NULL);
    alarm(0);
    FAILS(CLOSED, cnb_record_writer_finish(first, NULL));
}

static void options_of_an_older_size(void) {
    cnb_create_options options = {24, 12 << 20, 64 << 10, 32 << 20};
    cnb_log* log;
    char* json;
    OK(cnb_log_create("older", &options));
    open_stream("older", 0, &log);
    OK(cnb_log_info(log, &json));
    EXPECT(says(json, "\"max_pool_bytes\":0,"));
    OK(cnb_close(log));
    options.size = 28;
    FAILS(INVALID_ARGUMENT, cnb_log_create("between", &options));
}

static int low_space_calls;
static void close_when_low(void* log, const char* stream, uint32_t left, const char* holder) {
    EXPECT(strcmp(stream, "ore") == 0 && left < 1000 && *holder != 0);
    FAILS(BUSY, cnb_close(*(cnb_log**)log));
    ++low_space_calls;
}

static void closing_within_a_call(void) {
    cnb_log* log;
    cnb_stream* stream;
    const cnb_open_options options = {.size = sizeof options,
                                      .low_space_segments = 1000,
                                      .on_low_space = close_when_low,
                                      .context = &log};
    OK(cnb_log_open("a", &options, &log));
    OK(cnb_stream_open(log, "ore", 0, &stream));
    while (low_space_calls == 0) OK(append_to(stream));
    OK(cnb_close(log));
}

static void a_forked_child(void) {
    cnb_log* log;
    cnb_stream* stream = open_stream("e", CNB_STREAM_RESERVE, &log);
    cnb_reservation* reservation;
    cnb_node* node;
    cnb_transaction* transaction;
    OK(cnb_stream_reserve(stream, 8, 1, 0, &reservation));
    OK(cnb_node_open(NULL, NULL, &node));
    OK(cnb_transaction_begin(node, 0, &transaction, NULL));
    usleep(100000);  // a sanitizer's locks must be free
    if (fork() == 0) {
        FAILS(FORKED, append_to(stream));
        FAILS(FORKED, cnb_stream_get_state(stream, NULL));
        FAILS(FORKED, cnb_transaction_commit(transaction));
        OK(cnb_close(log));
        OK(cnb_close(node));
        OK(append_to(open_stream("f", 0, &log)));
        _exit(0);
    }
    int status;
    EXPECT(wait(&status) > 0 && status == 0);
    OK(append_to(stream));
    OK(cnb_transaction_commit(transaction));
    OK(cnb_close(log));
    OK(cnb_close(node));
}

int main(void) {
    handles();
    arguments();
    threads();
    closing_ends_calls_that_wait();
    options_of_an_older_size();
    closing_within_a_call();
    a_forked_child();
}
