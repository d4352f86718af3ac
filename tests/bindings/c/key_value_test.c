// The key-value store: transactions, waits, snapshots and cursors.
#include "expect.h"

#include <cinnabar_kv.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <sys/wait.h>

static cnb_node* node;
static cnb_participant* store;

static int32_t open_node(const char* path, cnb_participant* other) {
    cnb_participant* const all[] = {store, other};
    const cnb_node_options options = {
        .size = sizeof options, .participants = all, .participant_count = other ? 2 : 1};
    return cnb_node_open(path, &options, &node);
}
static void open_store(const char* path) {
    if (access(path, F_OK) != 0) make_pool(path);
    OK(cnb_kv_open("store", &store));
    OK(open_node(path, NULL));
}
static void close_store(void) {
    OK(cnb_close(node));
    OK(cnb_close(store));
}
static cnb_tid begin(cnb_transaction** transaction) {
    cnb_tid tid;
    OK(cnb_transaction_begin(node, 0, transaction, &tid));
    return tid;
}
static void commit(cnb_transaction* transaction) {
    OK(cnb_transaction_commit(transaction));
    OK(cnb_close(transaction));
}

// Each key is one letter, and its value is the same letter.
static int32_t put_letters(void* letters, cnb_tid tid) {
    for (const char* key = letters; *key != '\0'; ++key) OK(cnb_kv_put(store, tid, key, 1, key, 1));
    return CNB_OK;
}
static void commit_letters(char* letters) {
    OK(cnb_run_transaction(node, 0, put_letters, letters));
}

// It collects the first letters of rows, and returns `at_c` for the key "c".
struct Seen {
    char letters[32];
    size_t count;
    int32_t at_c;
};
static int32_t see(void* context, cnb_bytes key, cnb_bytes value) {
    struct Seen* seen = context;
    const char letter = *(const char*)key.data;
    EXPECT(value.length == 1 && *(const char*)value.data == letter);
    seen->letters[seen->count++] = letter;
    return letter == 'c' ? seen->at_c : CNB_OK;
}
static void see_rows(struct Seen* seen, const cnb_kv_row* rows, size_t count) {
    for (size_t i = 0; i < count; ++i) see(seen, rows[i].key, rows[i].value);
}
static int snapshot_has(cnb_kv_snapshot* snapshot, const char* letters) {
    struct Seen seen = {0};
    OK(cnb_kv_snapshot_visit(snapshot, NULL, see, &seen));
    return strcmp(seen.letters, letters) == 0;
}

// --- Transactions -------------------------------------------------------------------------------

static void a_missing_key_differs_from_an_empty_value(void) {
    char* value = NULL;
    size_t length = 0;
    cnb_transaction* transaction = NULL;
    open_store("values");
    cnb_tid tid = begin(&transaction);
    OK(cnb_kv_put(store, tid, NULL, 0, NULL, 0));
    OK(cnb_kv_put(store, tid, "a\0b", 3, "\0\xff", 2));
    OK(cnb_kv_put(store, tid, "a", 1, "gone", 4));
    OK(cnb_kv_erase(store, tid, "a", 1));
    commit(transaction);
    OK(cnb_kv_checkpoint(store));
    close_store();

    open_store("values");
    tid = begin(&transaction);
    OK(cnb_kv_get(store, tid, NULL, 0, CNB_LOCK_SHARED, &value, &length));
    EXPECT(value != NULL && length == 0);
    free(value);
    OK(cnb_kv_get(store, tid, "a\0b", 3, CNB_LOCK_EXCLUSIVE, &value, &length));
    EXPECT(length == 2 && memcmp(value, "\0\xff", 3) == 0);
    free(value);
    EXPECT(cnb_kv_get(store, tid, "a", 1, CNB_LOCK_SHARED, &value, &length) == CNB_END);
    EXPECT(value == NULL && length == 0);
    OK(cnb_kv_get(store, tid, "", 0, CNB_LOCK_SHARED, NULL, NULL));
    commit(transaction);
    OK(cnb_kv_counters(store, &value));
    EXPECT(says(value, "{\"bytes\":5,\"oldest_snapshot_ms\":0,\"rows\":2,\"snapshots\":0}"));
    OK(cnb_node_counters(node, &value));
    EXPECT(says(value, "\"stores\":{\"store\":{\"bytes\":5,"));
    OK(cnb_node_metrics(node, &value));
    EXPECT(says(value, "cinnabar_store_rows{store=\"store\"} 2\n"));
    close_store();
}

static void expect_scan(cnb_kv_scan_options options, const char* letters) {
    struct Seen listed = {0}, visited = {0}, in_snapshot = {0}, by_cursor = {0};
    cnb_transaction* transaction = NULL;
    cnb_kv_snapshot* snapshot = NULL;
    cnb_kv_cursor* cursor = NULL;
    cnb_kv_row* rows = NULL;
    size_t count = 0;
    options.size = sizeof options;
    const cnb_tid tid = begin(&transaction);
    OK(cnb_kv_scan(store, tid, &options, &rows, &count));
    see_rows(&listed, rows, count);
    free(rows);
    OK(cnb_kv_visit(store, tid, &options, see, &visited));
    commit(transaction);
    OK(cnb_kv_snapshot_open(store, &snapshot));
    OK(cnb_kv_snapshot_visit(snapshot, &options, see, &in_snapshot));
    OK(cnb_kv_cursor_open(snapshot, &options, &cursor));
    for (; cnb_kv_cursor_next(cursor, &rows, &count) == CNB_OK; free(rows))
        see_rows(&by_cursor, rows, count);
    EXPECT(cnb_kv_cursor_next(cursor, &rows, &count) == CNB_END && rows == NULL && count == 0);
    OK(cnb_close(snapshot));
    FAILS(CLOSED, cnb_kv_cursor_next(cursor, NULL, NULL));
    EXPECT(strcmp(listed.letters, letters) == 0 && strcmp(visited.letters, letters) == 0);
    EXPECT(strcmp(in_snapshot.letters, letters) == 0 && strcmp(by_cursor.letters, letters) == 0);
}

static void all_scans_take_the_same_options(void) {
    const cnb_keys between = {{"c", 1}, {"f", 1}, CNB_KEYS_BETWEEN};
    const cnb_keys prefix = {.first = {"d", 1}, .extent = CNB_KEYS_PREFIX};
    open_store("scans");
    expect_scan((cnb_kv_scan_options){0}, "");
    commit_letters("abcdefghijklmnopqrst");
    expect_scan((cnb_kv_scan_options){0}, "abcdefghijklmnopqrst");
    expect_scan((cnb_kv_scan_options){.limit = 18, .reverse = 1}, "tsrqponmlkjihgfedc");
    expect_scan((cnb_kv_scan_options){.keys = &between, .mode = CNB_LOCK_EXCLUSIVE}, "cde");
    expect_scan((cnb_kv_scan_options){.keys = &prefix}, "d");

    cnb_transaction* transaction = NULL;
    const cnb_tid tid = begin(&transaction);
    struct Seen stopping = {.at_c = CNB_END}, failing = {.at_c = -7};
    OK(cnb_kv_visit(store, tid, NULL, see, &stopping));
    EXPECT(cnb_kv_visit(store, tid, NULL, see, &failing) == -7);
    EXPECT(stopping.count == 3 && failing.count == 3);
    close_store();
}

static void bad_arguments_are_refused_and_the_transaction_goes_on(void) {
    static char long_key[CNB_KV_KEY_BYTES_MAX + 1];
    const cnb_keys backwards = {{"b", 1}, {"a", 1}, CNB_KEYS_BETWEEN};
    const cnb_kv_scan_options options = {.size = sizeof options, .keys = &backwards};
    cnb_kv_snapshot* snapshot = NULL;
    cnb_transaction* transaction = NULL;
    FAILS(INVALID_ARGUMENT, cnb_kv_open(NULL, &store));
    OK(cnb_kv_open("store", &store));
    FAILS(FAILED, cnb_kv_snapshot_open(store, &snapshot));
    OK(cnb_close(store));
    open_store("refusals");
    const cnb_tid tid = begin(&transaction);
    FAILS(RECORD_TOO_LARGE, cnb_kv_put(store, tid, long_key, sizeof long_key, "", 0));
    OK(cnb_kv_put(store, tid, long_key, CNB_KV_KEY_BYTES_MAX, "", 0));
    FAILS(INVALID_ARGUMENT, cnb_kv_put(store, tid, "a", 1, NULL, 1));
    FAILS(INVALID_ARGUMENT, cnb_kv_get(store, tid, "a", 1, 2, NULL, NULL));
    FAILS(INVALID_ARGUMENT, cnb_kv_get_async(store, tid, "a", 1, 0, NULL, NULL));
    FAILS(INVALID_ARGUMENT, cnb_kv_scan(store, tid, &options, NULL, NULL));
    FAILS(INVALID_ARGUMENT, cnb_kv_scan(store, tid, &(cnb_kv_scan_options){0}, NULL, NULL));
    FAILS(INVALID_ARGUMENT, cnb_kv_visit(store, tid, NULL, NULL, NULL));
    FAILS(INVALID_ARGUMENT, cnb_state_checkpoint(store));
    commit(transaction);
    FAILS(NOT_FOUND, cnb_kv_get(store, tid, "a", 1, CNB_LOCK_SHARED, NULL, NULL));
    close_store();
}

static int32_t refuse_to_recover(void* context, const cnb_bytes* checkpoint, cnb_replay* replay) {
    (void)context, (void)checkpoint, (void)replay;
    return -1;
}
static void ignore_end(void* context, cnb_tid tid, uint32_t how) {
    (void)context, (void)tid, (void)how;
}

static void a_failed_open_leaves_no_rows(void) {
    const cnb_participant_options options = {.size = sizeof options,
                                             .name = "unwilling",
                                             .keeps_records = 1,
                                             .recover = refuse_to_recover,
                                             .end = ignore_end};
    cnb_participant* unwilling = NULL;
    cnb_kv_snapshot* snapshot = NULL;
    open_store("first");
    commit_letters("ab");
    close_store();
    OK(cnb_kv_open("store", &store));
    OK(cnb_participant_open(&options, &unwilling));
    EXPECT(open_node("first", unwilling) < 0);
    make_pool("second");
    OK(open_node("second", NULL));
    OK(cnb_kv_snapshot_open(store, &snapshot));
    EXPECT(snapshot_has(snapshot, ""));
    OK(cnb_close(snapshot));
    OK(cnb_close(unwilling));
    close_store();
}

// --- Waits --------------------------------------------------------------------------------------

static struct {
    sem_t reported;
    pthread_t thread;
    int32_t result;
    struct Seen seen;
} waiting;

static void report(void* context, int32_t result) {
    EXPECT(context == &waiting);
    waiting.thread = pthread_self();
    waiting.result = result;
    sem_post(&waiting.reported);
}
static void report_value(void* context, int32_t result, cnb_bytes value) {
    waiting.seen = (struct Seen){0};
    if (value.length > 0) see(&waiting.seen, value, value);
    report(context, result);
}
static void report_rows(void* context, int32_t result, const cnb_kv_row* rows, size_t count) {
    waiting.seen = (struct Seen){0};
    see_rows(&waiting.seen, rows, count);
    report(context, result);
}
static int32_t await(int32_t started) {
    OK(started);
    sem_wait(&waiting.reported);
    EXPECT(!pthread_equal(waiting.thread, pthread_self()));
    return waiting.result;
}

static void waits_report_outside_the_call_and_can_be_cancelled(void) {
    cnb_transaction *holder = NULL, *waiter = NULL;
    sem_init(&waiting.reported, 0, 0);
    open_store("waits");
    const cnb_tid held = begin(&holder), tid = begin(&waiter);
    OK(await(cnb_kv_put_async(store, held, "a", 1, "a", 1, report, &waiting)));
    OK(await(cnb_kv_put_async(store, tid, "b", 1, "b", 1, report, &waiting)));
    OK(await(cnb_kv_put_async(store, tid, "c", 1, "c", 1, report, &waiting)));
    OK(await(cnb_kv_erase_async(store, tid, "c", 1, report, &waiting)));
    EXPECT(await(cnb_kv_get_async(store, tid, "c", 1, 0, report_value, &waiting)) == CNB_END);
    OK(await(cnb_kv_get_async(store, tid, "b", 1, 0, report_value, &waiting)));
    EXPECT(strcmp(waiting.seen.letters, "b") == 0);

    OK(cnb_kv_scan_async(store, tid, NULL, report_rows, &waiting));
    FAILS(CANCELLED, await(cnb_node_cancel(node, &waiting)));
    OK(cnb_kv_put_async(store, tid, "a", 1, "wrong", 5, report, &waiting));
    FAILS(CANCELLED, await(cnb_node_cancel(node, &waiting)));
    OK(cnb_kv_scan_async(store, tid, NULL, report_rows, &waiting));
    OK(await(cnb_transaction_commit(holder)));
    EXPECT(strcmp(waiting.seen.letters, "ab") == 0);
    FAILS(NOT_FOUND, await(cnb_kv_get_async(store, held, "a", 1, 0, report_value, &waiting)));

    OK(cnb_kv_get_async(store, begin(&holder), "b", 1, 0, report_value, &waiting));
    close_store();
    EXPECT(sem_trywait(&waiting.reported) == 0 && waiting.result < 0);
}

// --- Snapshots ----------------------------------------------------------------------------------

static void a_snapshot_keeps_its_moment_and_outlives_its_node(void) {
    cnb_kv_snapshot* snapshot = NULL;
    cnb_kv_cursor* cursor = NULL;
    char* value = NULL;
    size_t count = 0;
    open_store("snapshots");
    commit_letters("a");
    OK(cnb_kv_snapshot_open(store, &snapshot));
    OK(cnb_kv_cursor_open(snapshot, NULL, &cursor));
    commit_letters("b");
    EXPECT(cnb_kv_snapshot_get(snapshot, "b", 1, &value, NULL) == CNB_END && value == NULL);
    OK(cnb_kv_snapshot_renew(snapshot));
    commit_letters("c");
    close_store();
    FAILS(CLOSED, cnb_kv_snapshot_renew(snapshot));
    EXPECT(snapshot_has(snapshot, "ab"));
    OK(cnb_kv_cursor_next(cursor, NULL, &count));
    EXPECT(count == 1);
    OK(cnb_kv_snapshot_get(snapshot, "b", 1, &value, NULL));
    EXPECT(says(value, "b"));
    if (fork() == 0) {
        FAILS(FORKED, cnb_kv_snapshot_get(snapshot, "b", 1, NULL, NULL));
        OK(cnb_close(snapshot));
        _exit(0);
    }
    int status = -1;
    EXPECT(wait(&status) > 0 && status == 0);
    OK(cnb_close(snapshot));
}

static atomic_int reads;

static void* read_and_renew(void* snapshot) {
    for (;; ++reads) {
        struct Seen seen = {0};
        int32_t result = cnb_kv_snapshot_visit(snapshot, NULL, see, &seen);
        if (result == CNB_E_CLOSED) return NULL;
        EXPECT(result == CNB_OK && strcmp(seen.letters, "abcdefgh") == 0);
        result = cnb_kv_snapshot_renew(snapshot);
        EXPECT(result == CNB_OK || result == CNB_E_CLOSED);
    }
}

static void threads_share_a_snapshot_while_everything_closes(void) {
    pthread_t threads[3];
    cnb_kv_snapshot* snapshot = NULL;
    open_store("shared");
    commit_letters("abcdefgh");
    OK(cnb_kv_snapshot_open(store, &snapshot));
    for (int i = 0; i < 3; ++i) pthread_create(&threads[i], NULL, read_and_renew, snapshot);
    for (int i = 0; i < 2000 || reads < 2000; ++i) commit_letters("abcdefgh");
    close_store();
    OK(cnb_close(snapshot));
    for (int i = 0; i < 3; ++i) pthread_join(threads[i], NULL);
}

int main(void) {
    a_missing_key_differs_from_an_empty_value();
    all_scans_take_the_same_options();
    bad_arguments_are_refused_and_the_transaction_goes_on();
    a_failed_open_leaves_no_rows();
    waits_report_outside_the_call_and_can_be_cancelled();
    a_snapshot_keeps_its_moment_and_outlives_its_node();
    threads_share_a_snapshot_while_everything_closes();
}
