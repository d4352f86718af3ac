// Logged state and retries, with a store of one byte for each key of one byte.
#include "expect.h"

#include <pthread.h>
#include <stdatomic.h>

static struct {
    cnb_node* node;
    cnb_participant* self;
    char values[128];
    int saves, releases;
    int32_t take_result, save_result;
} store;

static cnb_keys key(const char* name) {
    return (cnb_keys){.first = {name, 1}};
}

// A record is one field, such as "a1".
static int32_t put(cnb_tid tid, const char* record) {
    const cnb_keys keys = key(record);
    return cnb_state_write(store.self, tid, &keys, &(cnb_bytes){record, 2}, 1);
}
static int32_t put_in_body(void* record, cnb_tid tid) {
    return put(tid, record);
}
static int32_t apply(void* context, const cnb_bytes* fields, size_t count) {
    EXPECT(context == &store && count == 1);
    const unsigned char* record = fields->data;
    store.values[record[0]] = (char)record[1];
    return CNB_OK;
}
static void add_all(const char* values, cnb_snapshot* snapshot) {
    for (int name = 'a'; name <= 'z'; ++name)
        OK(cnb_snapshot_add(snapshot, &(cnb_bytes){(char[]){(char)name, values[name]}, 2}, 1));
}
static int32_t save(void* context, cnb_snapshot* snapshot) {
    EXPECT(context == &store);
    ++store.saves;
    add_all(store.values, snapshot);
    return CNB_OK;
}

// A `take_result` of CNB_END declines to make a copy.
static int32_t take_copy(void* context, void** copy) {
    EXPECT(context == &store);
    if (store.take_result == CNB_OK)
        *copy = memcpy(malloc(sizeof store.values), store.values, sizeof store.values);
    return store.take_result;
}
static void* commit_meanwhile(void* record) {
    OK(cnb_run_transaction(store.node, 0, put_in_body, record));
    return NULL;
}
static int32_t save_copy(void* context, void* copy, cnb_snapshot* snapshot) {
    EXPECT(context == &store);
    pthread_t other = 0;
    pthread_create(&other, NULL, commit_meanwhile, "m1");
    pthread_join(other, NULL);
    if (store.save_result == CNB_OK) add_all(copy, snapshot);
    return store.save_result;
}
static void release_copy(void* context, void* copy) {
    EXPECT(context == &store);
    ++store.releases;
    free(copy);
}

static void restart(void) {
    OK(cnb_close(store.node));
    OK(cnb_close(store.self));
    memset(&store, 0, sizeof store);
    const cnb_state_options own = {sizeof own, "store", apply, save, NULL, &store};
    OK(cnb_state_open(&own, &store.self));
    FAILS(INVALID_ARGUMENT, cnb_state_use_snapshots(store.self, take_copy, save_copy, NULL));
    OK(cnb_state_use_snapshots(store.self, take_copy, save_copy, release_copy));
    const cnb_node_options options = {
        .size = sizeof options, .participants = &store.self, .participant_count = 1};
    OK(cnb_node_open("pool", &options, &store.node));
    FAILS(INVALID_ARGUMENT,
          cnb_state_use_snapshots(store.self, take_copy, save_copy, release_copy));
}

static void expect_records(void* expected, const cnb_fields* own, size_t count) {
    EXPECT(strlen(expected) == 2 * count);
    for (size_t i = 0; i < count; ++i)
        EXPECT(own[i].count == 1 && memcmp(own[i].fields->data, (char*)expected + 2 * i, 2) == 0);
}

static int32_t read_own_records(void* context, cnb_tid tid) {
    (void)context;
    const cnb_keys a = key("a"), c = key("c");
    OK(put(tid, "a1"));
    OK(put(tid, "b2"));
    OK(put(tid, "a3"));
    OK(cnb_state_read(store.self, tid, &a, expect_records, "a1b2a3"));
    OK(cnb_state_read_after(store.self, tid, &a, CNB_LOCK_SHARED, 1, expect_records, "b2a3"));
    OK(cnb_state_read_after(store.self, tid, &a, CNB_LOCK_SHARED, SIZE_MAX, expect_records, ""));
    OK(cnb_state_look_up(store.self, tid, &a, CNB_LOCK_SHARED, expect_records, "a1a3"));
    OK(cnb_state_look_up(store.self, tid, &c, CNB_LOCK_SHARED, expect_records, ""));
    FAILS(INVALID_ARGUMENT, cnb_state_look_up(store.self, tid, &a, 2, expect_records, ""));
    FAILS(INVALID_ARGUMENT, cnb_state_look_up(store.self, tid, &a, CNB_LOCK_SHARED, NULL, NULL));
    return CNB_OK;
}

// It marks the first record's converted fields, so a second conversion of them shows.
struct Reads {
    char expected[1024];
    int conversions;
};
static void count_conversions(void* context, const cnb_fields* own, size_t count) {
    struct Reads* const reads = context;
    expect_records(reads->expected, own, count);
    reads->conversions += own->fields->length == 2;
    memcpy((void*)(uintptr_t)&own->fields->length, &(size_t){1}, sizeof(size_t));
}
static int32_t update_often(void* context, cnb_tid tid) {
    (void)context;
    struct Reads of_key[2] = {0}, all = {0};
    for (size_t i = 0; i < 400; ++i) {
        const char record[] = {(char)('x' + i % 2), (char)('0' + i % 7)};
        const cnb_keys keys = key(record);
        OK(put(tid, record));
        memcpy(all.expected + 2 * i, record, 2);
        memcpy(of_key[i % 2].expected + i / 2 * 2, record, 2);
        OK(cnb_state_look_up(store.self, tid, &keys, CNB_LOCK_SHARED, count_conversions,
                             &of_key[i % 2]));
        OK(cnb_state_read(store.self, tid, &keys, count_conversions, &all));
    }
    EXPECT(of_key[0].conversions < 70 && of_key[1].conversions < 70 && all.conversions < 70);
    return CNB_OK;
}

// Can another transaction read the key before its deadline?
static int is_readable(const cnb_keys* keys, uint32_t deadline_ms) {
    cnb_transaction* reader = NULL;
    cnb_tid tid;
    OK(cnb_transaction_begin(store.node, deadline_ms, &reader, &tid));
    const int32_t result = cnb_state_read(store.self, tid, keys, expect_records, "");
    OK(cnb_close(reader));
    return result == CNB_OK;
}
static int32_t announce_writes(void* context, cnb_tid tid) {
    (void)context;
    const cnb_keys a = key("a"), b = key("b");
    OK(cnb_state_look_up(store.self, tid, &a, CNB_LOCK_SHARED, expect_records, ""));
    OK(cnb_state_read(store.self, tid, &b, expect_records, ""));
    EXPECT(is_readable(&a, 0) && is_readable(&b, 0));
    OK(cnb_state_look_up(store.self, tid, &a, CNB_LOCK_EXCLUSIVE, expect_records, ""));
    OK(cnb_state_read_after(store.self, tid, &b, CNB_LOCK_EXCLUSIVE, 0, expect_records, ""));
    EXPECT(!is_readable(&a, 20) && !is_readable(&b, 20));
    return CNB_OK;
}

static void a_snapshot_is_saved_while_transactions_commit(void) {
    OK(cnb_run_transaction(store.node, 0, put_in_body, "s1"));
    OK(cnb_state_checkpoint(store.self));
    EXPECT(store.releases == 1 && store.saves == 0);
    store.save_result = -1;
    FAILS(FAILED, cnb_state_checkpoint(store.self));
    store.take_result = -1;
    FAILS(FAILED, cnb_state_checkpoint(store.self));
    EXPECT(store.releases == 2);
    restart();
    EXPECT(store.values['s'] == '1' && store.values['m'] == '1');
    store.take_result = CNB_END;
    OK(cnb_state_checkpoint(store.self));
    EXPECT(store.releases == 0 && store.saves == 1);
}

// --- Retries ------------------------------------------------------------------------------------

static cnb_transaction* younger;
static cnb_tid younger_tid;
static atomic_int attempts;

static void begin_younger(void) {
    usleep(1000);  // Ages have the resolution of a clock, and may be equal without this.
    OK(cnb_transaction_begin(store.node, 0, &younger, &younger_tid));
}
static void* lose_the_deadlock(void* unused) {
    FAILS(ABORTED, put(younger_tid, "x0"));
    EXPECT(cnb_can_retry_help(CNB_E_ABORTED, cnb_error_message()));
    OK(cnb_close(younger));
    return unused;
}
static void win_a_deadlock(cnb_tid tid) {
    OK(put(tid, "x1"));
    OK(put(younger_tid, "y0"));
    pthread_t other = 0;
    pthread_create(&other, NULL, lose_the_deadlock, NULL);
    OK(put(tid, "y1"));
    pthread_join(other, NULL);
}
static int32_t win_at_the_third_attempt(void* context, cnb_tid tid) {
    (void)context;
    if (++attempts == 1) begin_younger();
    if (attempts < 3) return CNB_E_ABORTED;
    win_a_deadlock(tid);
    return CNB_OK;
}

static void a_retry_keeps_its_age(void) {
    OK(cnb_run_transaction(store.node, 0, win_at_the_third_attempt, NULL));
    EXPECT(attempts == 3 && store.values['x'] == '1' && store.values['y'] == '1');

    cnb_transaction *failed = NULL, *again = NULL;
    cnb_tid tid;
    OK(cnb_transaction_begin(store.node, 0, &failed, NULL));
    begin_younger();
    OK(cnb_transaction_abort(failed));
    OK(cnb_transaction_retry(store.node, failed, 0, &again, &tid));
    OK(cnb_close(failed));
    win_a_deadlock(tid);
    OK(cnb_transaction_commit(again));
    FAILS(CLOSED, cnb_transaction_retry(store.node, failed, 0, &again, &tid));
}

static int32_t fail_with(void* result, cnb_tid tid) {
    ++attempts;
    (void)put(tid, "f1");
    return *(int32_t*)result;
}
static int32_t close_the_node(void* context, cnb_tid tid) {
    (void)context, (void)tid;
    return cnb_close(store.node);
}

static void other_errors_abort_and_are_returned(void) {
    FAILS(INVALID_ARGUMENT, cnb_run_transaction(store.node, 0, NULL, NULL));
    FAILS(BUSY, cnb_run_transaction(store.node, 0, close_the_node, NULL));
    EXPECT(strstr(cnb_error_message(), "a callback cannot wait"));
    // The message of an earlier call is not taken for the body's.
    int32_t results[] = {CNB_E_BUSY, CNB_E_TIMED_OUT, -1, INT32_MIN};
    for (size_t i = 0; i < sizeof results / sizeof *results; ++i) {
        attempts = 0;
        EXPECT(cnb_run_transaction(store.node, 0, fail_with, &results[i]) == results[i]);
        EXPECT(attempts == 1 && strstr(cnb_error_message(), "a callback returned -"));
    }
    FAILS(ABORTED, cnb_run_transaction(store.node, 5, fail_with, &(int32_t){CNB_E_ABORTED}));
    EXPECT(store.values['f'] == 0);
    EXPECT(cnb_can_retry_help(CNB_E_TIMED_OUT, NULL) && !cnb_can_retry_help(CNB_E_IO, "") &&
           !cnb_can_retry_help(CNB_E_ABORTED, "no; a retry cannot help") &&
           !cnb_can_retry_help(CNB_OK, "; a retry can help"));
}

static void* retry_until_closed(void* unused) {
    FAILS(CLOSED, cnb_run_transaction(store.node, 0, fail_with, &(int32_t){CNB_E_ABORTED}));
    return unused;
}
static void closing_the_node_ends_the_retries(void) {
    attempts = 0;
    pthread_t other = 0;
    pthread_create(&other, NULL, retry_until_closed, NULL);
    while (attempts < 2) usleep(1000);
    OK(cnb_close(store.node));
    pthread_join(other, NULL);
}

int main(void) {
    make_pool("pool");
    restart();
    OK(cnb_run_transaction(store.node, 0, read_own_records, NULL));
    EXPECT(store.values['a'] == '3' && store.values['b'] == '2');
    OK(cnb_run_transaction(store.node, 0, announce_writes, NULL));
    OK(cnb_run_transaction(store.node, 0, update_often, NULL));
    a_snapshot_is_saved_while_transactions_commit();
    a_retry_keeps_its_age();
    other_errors_abort_and_are_returned();
    closing_the_node_ends_the_retries();
}
