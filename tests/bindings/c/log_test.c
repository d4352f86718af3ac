// The log, from C11.
#include "expect.h"

#include <fcntl.h>
#include <sys/eventfd.h>

static void records_come_back(void) {
    cnb_log* log;
    cnb_stream* stream = open_stream("a", 0, &log);
    uint64_t first, second, last;
    size_t count;
    OK(cnb_stream_append(stream, "red", 3, NULL, &first));
    const cnb_append_options lazy = {sizeof lazy, CNB_APPEND_LAZY, 7, 9, first, NULL};
    OK(cnb_stream_gather(stream, (cnb_bytes[]){{"quick", 5}, {NULL, 0}, {"silver", 6}}, 3, &lazy,
                         &second));
    const int event = eventfd(0, EFD_NONBLOCK);
    OK(cnb_stream_signal_durable(stream, second, event));
    FAILS(TIMED_OUT, cnb_stream_wait_durable(stream, second, 60000000));
    EXPECT(eventfd_read(event, &last) != 0);
    OK(cnb_stream_force(stream, second));
    EXPECT(eventfd_read(event, &last) == 0);
    OK(cnb_stream_append_many(stream, "aabbcc", 6, 2, NULL, &count, &last));
    cnb_stream_state state = {.size = sizeof state};
    OK(cnb_stream_get_state(stream, &state));
    EXPECT(count == 3 && state.durable > last && state.records == 5 && state.forces == 3);
    OK(cnb_close(log));

    cnb_reader* reader;
    cnb_record record = {.size = sizeof record};
    OK(cnb_reader_open(open_stream("a", 0, &log), CNB_NO_LSN, CNB_UP_TO_DURABLE, &reader));
    OK(cnb_reader_next(reader, &record));
    EXPECT(equals(record.payload, "red") && record.lsn == first && record.forced);
    OK(cnb_reader_next(reader, &record));
    EXPECT(equals(record.payload, "quicksilver") && !record.forced && record.previous == first);
    EXPECT(record.service == 7 && record.kind == 9);
    for (int i = 0; i < 3; ++i) OK(cnb_reader_next(reader, &record));
    EXPECT(equals(record.payload, "cc") && cnb_reader_next(reader, &record) == CNB_END);
    OK(cnb_reader_position(reader, &first));
    EXPECT(first > last);
    FAILS(ALREADY_EXISTS, cnb_stream_open(log, "ore", CNB_STREAM_EXCLUSIVE, &stream));
    FAILS(NOT_FOUND, cnb_stream_open(log, "none", 0, &stream));
    EXPECT(stream == NULL && strstr(cnb_error_message(), "'none'"));
    OK(cnb_close(reader));
    OK(cnb_close(log));
}

static cnb_stream_state state_of(cnb_stream* stream) {
    cnb_stream_state state = {.size = sizeof state};
    OK(cnb_stream_get_state(stream, &state));
    return state;
}

static void a_batch_comes_back(void) {
    cnb_log* log;
    cnb_stream* stream = open_stream("batch", 0, &log);
    const char* texts[] = {"tin", "a record that is longer than the rest of its first line", "x"};
    cnb_bytes records[100];
    uint64_t lsns[100], last;
    for (int i = 0; i < 100; ++i) records[i] = (cnb_bytes){texts[i % 3], strlen(texts[i % 3])};
    const cnb_append_options tagged = {.size = sizeof tagged, .service = 7, .kind = 9};
    OK(cnb_stream_append_batch(stream, records, 100, &tagged, lsns, &last));
    EXPECT(last == lsns[99] && state_of(stream).durable > last && state_of(stream).forces == 1);

    cnb_reader* reader;
    cnb_record record = {.size = sizeof record};
    OK(cnb_reader_open(stream, CNB_NO_LSN, CNB_UP_TO_DURABLE, &reader));
    for (int i = 0; i < 100; ++i) {
        OK(cnb_reader_next(reader, &record));
        EXPECT(equals(record.payload, texts[i % 3]) && record.lsn == lsns[i]);
        EXPECT(record.service == 7 && record.kind == 9);
    }
    OK(cnb_close(reader));

    const cnb_append_options lazy = {.size = sizeof lazy, .flags = CNB_APPEND_LAZY};
    OK(cnb_stream_append_batch(stream, records, 2, &lazy, NULL, &last));
    EXPECT(state_of(stream).durable < last && state_of(stream).records == 102);
    OK(cnb_stream_append_batch(stream, records, 1, NULL, NULL, NULL));
    EXPECT(state_of(stream).durable > last);
    OK(cnb_close(log));
}

static void a_refused_batch_appends_nothing(void) {
    static char much[12 << 20];
    static cnb_bytes many[2000];
    cnb_log* log;
    cnb_stream* stream = open_stream("refused", CNB_STREAM_RESERVE, &log);
    const uint64_t end = state_of(stream).appended;
    uint64_t lsns[2] = {1, 1}, last = 1;
    cnb_bytes two[] = {{"ok", 2}, {much, sizeof much}};
    FAILS(FULL, cnb_stream_append_batch(stream, two, 2, NULL, lsns, &last));
    two[1].length = 0;
    FAILS(INVALID_ARGUMENT, cnb_stream_append_batch(stream, two, 2, NULL, lsns, &last));
    two[1] = (cnb_bytes){NULL, 1};
    FAILS(INVALID_ARGUMENT, cnb_stream_append_batch(stream, two, 2, NULL, lsns, &last));
    FAILS(INVALID_ARGUMENT, cnb_stream_append_batch(stream, two, 0, NULL, lsns, &last));
    FAILS(INVALID_ARGUMENT, cnb_stream_append_batch(stream, NULL, 2, NULL, lsns, &last));
    for (int i = 0; i < 2000; ++i) many[i] = (cnb_bytes){much, 8 << 10};
    FAILS(FULL, cnb_stream_append_batch(stream, many, 2000, NULL, NULL, &last));

    cnb_append_options unsupported[] = {{.flags = CNB_APPEND_CHECKPOINT}, {.previous = 64}, {0}};
    OK(cnb_stream_reserve(stream, 8, 1, 0, &unsupported[2].reservation));
    for (int i = 0; i < 3; ++i) {
        unsupported[i].size = sizeof unsupported[i];
        FAILS(INVALID_ARGUMENT,
              cnb_stream_append_batch(stream, two, 1, &unsupported[i], lsns, &last));
    }
    EXPECT(state_of(stream).appended == end && lsns[0] == 1 && last == 1);
    OK(cnb_close(log));
}

static void a_full_log_is_released(void) {
    static char much[12 << 20];
    cnb_log* log;
    cnb_stream* stream = open_stream("b", CNB_STREAM_RESERVE, &log);
    cnb_append_options reserved = {.size = sizeof reserved};
    cnb_append_options checkpoint = {.size = sizeof checkpoint, .flags = CNB_APPEND_CHECKPOINT};
    uint64_t kept, mark, found;
    size_t count;
    OK(cnb_log_add_service(log, "ore", "mine", CNB_HOLD_FROM_LOW_WATER, &checkpoint.service));
    OK(cnb_stream_append(stream, "kept", 4, NULL, &kept));
    OK(cnb_stream_reserve(stream, 1024, 1, 0, &reserved.reservation));
    FAILS(FULL, cnb_stream_append_many(stream, much, sizeof much, 1024, NULL, &count, NULL));
    EXPECT(count > 1000);
    OK(cnb_stream_append(stream, much, 1024, &reserved, NULL));
    OK(cnb_reservation_bytes_left(reserved.reservation, &found));
    EXPECT(found < 1024);
    OK(cnb_stream_append(stream, much, 1024, &checkpoint, &mark));
    uint64_t copy = kept;
    OK(cnb_stream_carry_forward(stream, &copy, 1, mark));
    OK(cnb_log_release(log, checkpoint.service, mark));
    OK(cnb_stream_locate(stream, kept, &found));
    EXPECT(found == copy && copy > mark);
    OK(cnb_log_find_service(log, "mine", NULL, &found));
    EXPECT(found == mark);
    OK(cnb_stream_append(stream, much, 1024, NULL, NULL));
    OK(cnb_log_remove_service(log, checkpoint.service));
    FAILS(PINNED, cnb_log_remove_stream(log, "ore"));
    OK(cnb_close(stream));
    OK(cnb_log_remove_stream(log, "ore"));
    char* json;
    OK(cnb_log_info(log, &json));
    EXPECT(says(json, "\"services\":[],\"streams\":[]"));
    OK(cnb_log_metrics(log, &json));
    EXPECT(says(json, "\ncinnabar_log_failed 0\n"));
    OK(cnb_close(log));
    FAILS(CLOSED, cnb_log_metrics(log, &json));
}

static void damage_has_a_position(void) {
    static char file[12 << 20];
    const int pool = open("a", O_RDWR);
    EXPECT(read(pool, file, sizeof file) > 0);
    const off_t at = (char*)memmem(file, sizeof file, "quicksilver", 11) - file;
    EXPECT(pwrite(pool, "Q", 1, at) == 1);
    uint64_t lsn, offset, length;
    FAILS(CORRUPT, cnb_log_copy("a", "saved", 0, NULL));
    cnb_error_position(&lsn, &offset, &length);
    EXPECT(lsn == 128 && (uint64_t)at - offset < length);
    char* json;
    OK(cnb_log_salvage("a", "saved", 0, &json));
    EXPECT(says(json, "\"gaps\":[{\"begin\":128"));
    cnb_log* log;
    size_t damaged;
    OK(cnb_log_open("a", &(cnb_open_options){.size = sizeof(cnb_open_options), .read_only = 1},
                    &log));
    OK(cnb_log_check(log, &damaged, &json));
    EXPECT(damaged == 1 && says(json, "corrupt_sum"));
    OK(cnb_close(log));
}

static void a_large_record_comes_back_in_pieces(void) {
    static char data[1000000];
    for (size_t i = 0; i < sizeof data; ++i) data[i] = (char)(i % 251);
    cnb_log* log;
    cnb_stream* stream = open_stream("large", 0, &log);
    const cnb_append_options tagged = {.size = sizeof tagged, .kind = 9};
    cnb_record_writer* writer;
    uint64_t lsn, bytes;
    OK(cnb_stream_begin_record(stream, NULL, &writer));
    OK(cnb_record_writer_write(writer, data, sizeof data));
    OK(cnb_close(writer));  // This abandons the record.
    OK(cnb_stream_begin_record(stream, &tagged, &writer));
    for (size_t at = 0; at < sizeof data; at += 1000)
        OK(cnb_record_writer_write(writer, data + at, 1000));
    OK(cnb_record_writer_finish(writer, &lsn));
    FAILS(ENDED, cnb_record_writer_finish(writer, NULL));

    cnb_reader* reader;
    cnb_record record = {.size = sizeof record};
    OK(cnb_reader_open(stream, CNB_NO_LSN, CNB_UP_TO_DURABLE, &reader));
    OK(cnb_reader_next_in_pieces(reader, &record, &bytes));
    EXPECT(record.lsn == lsn && record.kind == 9 && bytes == sizeof data &&
           record.payload.length < bytes);
    size_t at = 0;
    int32_t result = CNB_OK;
    for (cnb_bytes piece = record.payload; result == CNB_OK;
         result = cnb_reader_next_piece(reader, &piece)) {
        EXPECT(memcmp(piece.data, data + at, piece.length) == 0);
        at += piece.length;
    }
    EXPECT(result == CNB_END && at == sizeof data);
    OK(cnb_reader_at(reader, lsn, &record));
    EXPECT(record.payload.length == sizeof data && memcmp(record.payload.data, data, at) == 0);
    OK(cnb_close(reader));
    OK(cnb_close(log));
}

static void a_live_reader_sees_a_batch_and_its_truncation(void) {
    cnb_log *log, *live;
    cnb_stream *stream = open_stream("live", 0, &log), *followed;
    cnb_reader* reader;
    char* json;
    const cnb_open_options read_only = {.size = sizeof read_only, .read_only = 1};
    OK(cnb_log_open("live", &read_only, &live));
    OK(cnb_log_info(live, &json));
    EXPECT(says(json, "\"has_writer\":true"));
    OK(cnb_stream_open(live, "ore", 0, &followed));
    OK(cnb_reader_open(followed, CNB_NO_LSN, CNB_UP_TO_DURABLE, &reader));
    EXPECT(cnb_reader_wait(reader, 0) == CNB_END);
    EXPECT(cnb_reader_next_within(reader, 60000000, NULL) == CNB_END);

    const cnb_append_options atomic = {.size = sizeof atomic, .flags = CNB_APPEND_ATOMIC};
    uint64_t lsns[3];
    OK(cnb_stream_append_batch(stream, (cnb_bytes[]){{"a", 1}, {"b", 1}, {"c", 1}}, 3, &atomic,
                               lsns, NULL));
    EXPECT(lsns[0] == 128);  // The frame that makes the batch atomic comes first.
    struct {
        cnb_record known;
        uint64_t later;
    } many[4] = {{.known.size = sizeof *many, .later = 7}};
    size_t count;
    OK(cnb_reader_wait(reader, -1));
    FAILS(INVALID_ARGUMENT, cnb_reader_next_many(reader, &many->known, 0, &count));
    OK(cnb_reader_next_many(reader, &many->known, 4, &count));
    EXPECT(count == 3 && many[0].later == 7 && equals(many[2].known.payload, "c"));

    cnb_record record = {.size = sizeof record};
    OK(cnb_stream_truncate_after(stream, lsns[0]));
    OK(cnb_stream_append(stream, "d", 1, NULL, NULL));
    FAILS(DISCARDED, cnb_reader_next_within(reader, -1, &record));
    OK(cnb_reader_next_within(reader, -1, &record));
    for (int i = 0; i < 2; ++i) {
        OK(cnb_reader_previous(reader, &record));
        EXPECT(equals(record.payload, i == 0 ? "d" : "a"));
    }
    EXPECT(cnb_reader_previous(reader, &record) == CNB_END);
    OK(cnb_close(reader));
    OK(cnb_close(live));
    OK(cnb_close(log));
}

static void a_pool_grows_and_is_restored(void) {
    static char much[1 << 20];
    const cnb_create_options growing = {sizeof growing, 12 << 20, 64 << 10, 32 << 20};
    OK(cnb_log_create("growing", &growing));
    cnb_log* log;
    cnb_stream* stream = open_stream("growing", 0, &log);
    uint16_t service;
    uint64_t lsns[13], oldest;
    char* text;
    OK(cnb_log_add_service(log, "ore", "mine", CNB_HOLD_FROM_LOW_WATER, &service));
    OK(cnb_log_set_archive(log, "archive"));
    OK(cnb_log_get_archive(log, &text));
    EXPECT(says(text, "/archive"));
    OK(cnb_log_copy("growing", "backup", 0, NULL));
    for (int i = 0; i < 13; ++i) OK(cnb_stream_append(stream, much, sizeof much, NULL, &lsns[i]));
    FAILS(INVALID_ARGUMENT, cnb_log_grow(log, 12 << 20));
    OK(cnb_log_grow(log, 40 << 20));
    OK(cnb_log_info(log, &text));
    EXPECT(says(text, "\"pool_bytes\":41943040"));
    OK(cnb_log_release(log, service, lsns[4]));
    OK(cnb_stream_oldest(stream, &oldest));
    EXPECT(oldest <= lsns[0]);
    const cnb_restore_options two = {.size = sizeof two, .until = lsns[1]};
    OK(cnb_log_restore("backup", "archive", "restored", &two, &text));
    EXPECT(says(text, "\"records\":2"));
    OK(cnb_log_set_archive(log, NULL));
    OK(cnb_stream_oldest(stream, &oldest));
    EXPECT(oldest == lsns[4]);
    OK(cnb_close(log));
}

static void a_lost_file_is_rebuilt_from_the_other(void) {
    const cnb_open_options reading = {.size = sizeof reading, .read_only = 1};
    cnb_log* log;
    char* text;
    make_pool("twin");
    FAILS(INVALID_ARGUMENT, cnb_log_repair("twin", 0, NULL));
    FAILS(INVALID_ARGUMENT, cnb_log_repair(NULL, 0, NULL));
    FAILS(INVALID_ARGUMENT, cnb_log_set_mirror(NULL, "mirror", 0));
    OK(cnb_log_set_mirror("twin", "mirror", 0));
    OK(cnb_stream_append(open_stream("twin", 0, &log), "ore", 3, NULL, NULL));
    OK(cnb_log_get_mirror(log, &text));
    EXPECT(says(text, "/mirror"));
    OK(cnb_close(log));

    EXPECT(unlink("twin") == 0);
    FAILS(MIRROR_LOST, cnb_log_open("mirror", NULL, &log));
    OK(cnb_log_open("mirror", &reading, &log));
    OK(cnb_log_info(log, &text));
    EXPECT(says(text, "\"mirror_error\":{\"code\":\"mirror_lost\""));
    OK(cnb_close(log));
    OK(cnb_log_repair("mirror", 0, &text));
    EXPECT(says(text, "/twin\""));

    OK(cnb_log_set_mirror("twin", NULL, 0));
    OK(cnb_log_open("twin", NULL, &log));
    OK(cnb_log_info(log, &text));
    EXPECT(says(text, "\"mirror\":\"\""));
    OK(cnb_close(log));
}

static void count_result(void* context, int32_t result) {
    *(int*)context += result == CNB_OK ? 1 : 1000;
}

static void forces_complete_without_a_waiting_thread(void) {
    cnb_log* log;
    cnb_stream* stream;
    uint64_t lsn;
    int results[2] = {0};
    const cnb_append_options lazy = {.size = sizeof lazy, .flags = CNB_APPEND_LAZY};
    make_pool("async");
    // A program that was compiled before the struct grew.
    cnb_open_options options = {.size = offsetof(cnb_open_options, force_lazy_within_ms),
                                .force_lazy_within_ms = UINT64_MAX};
    OK(cnb_log_open("async", &options, &log));
    OK(cnb_stream_open(log, "s", CNB_STREAM_CREATE, &stream));
    OK(cnb_stream_append(stream, "a", 1, &lazy, &lsn));
    OK(cnb_stream_request_force(stream, lsn));
    OK(cnb_stream_wait_durable(stream, lsn, -1));
    OK(cnb_stream_append(stream, "b", 1, &lazy, &lsn));
    OK(cnb_stream_force_async(stream, lsn, count_result, &results[0]));
    FAILS(NEVER_APPENDED, cnb_stream_force_async(stream, lsn + 64, count_result, &results[1]));
    FAILS(INVALID_ARGUMENT, cnb_stream_force_async(stream, lsn, NULL, NULL));
    OK(cnb_close(log));
    EXPECT(results[0] == 1 && results[1] == 0);
    options.size = sizeof options;
    FAILS(INVALID_ARGUMENT, cnb_log_open("async", &options, &log));
}

int main(void) {
    EXPECT(cnb_abi_version() == CNB_ABI_VERSION && CNB_NO_LSN == UINT64_MAX);
    records_come_back();
    forces_complete_without_a_waiting_thread();
    a_batch_comes_back();
    a_refused_batch_appends_nothing();
    a_full_log_is_released();
    damage_has_a_position();
    a_large_record_comes_back_in_pieces();
    a_live_reader_sees_a_batch_and_its_truncation();
    a_pool_grows_and_is_restored();
    a_lost_file_is_rebuilt_from_the_other();
}
