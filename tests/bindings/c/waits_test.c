// One thread follows a stream, waits for locks and commits, and never blocks in the library.
#include "expect.h"

#include <semaphore.h>
#include <stdatomic.h>

enum { kWaitsMax = 65536 };

typedef struct {
    atomic_int result, reports;
    char message[256];
} Outcome;

static sem_t reported;

static void report(void* context, int32_t result) {
    Outcome* outcome = context;
    snprintf(outcome->message, sizeof outcome->message, "%s", cnb_error_message());
    outcome->result = result;
    ++outcome->reports;
    sem_post(&reported);
}
static int32_t await(Outcome* outcome) {
    while (outcome->reports == 0) sem_wait(&reported);
    EXPECT(atomic_exchange(&outcome->reports, 0) == 1);
    return outcome->result;
}
static int is_pending(const Outcome* outcome) {
    usleep(20000);
    return outcome->reports == 0;
}

// --- Following ----------------------------------------------------------------------------------

static cnb_log* followed;
static Outcome closing;

static void read_and_close(void* reader, int32_t result) {
    cnb_record record = {.size = sizeof record};
    OK(result);
    OK(cnb_reader_next(reader, &record));
    EXPECT(equals(record.payload, "news"));
    OK(cnb_close(reader));
    report(&closing, cnb_close(followed));
}

static void a_follower_is_told_of_a_record(void) {
    cnb_stream* stream = open_stream("followed", 0, &followed);
    cnb_reader* reader = NULL;
    Outcome outcome = {0};
    OK(cnb_reader_open(stream, CNB_NO_LSN, CNB_UP_TO_DURABLE, &reader));
    FAILS(INVALID_ARGUMENT, cnb_reader_wait_async(reader, -1, NULL, NULL));
    OK(cnb_reader_wait_async(reader, 1000, report, &outcome));
    EXPECT(await(&outcome) == CNB_END);
    OK(cnb_reader_wait_async(reader, -1, report, &outcome));
    OK(cnb_reader_cancel_wait(reader));
    EXPECT(await(&outcome) == CNB_E_CANCELLED);
    OK(cnb_reader_wait_async(reader, -1, read_and_close, reader));
    EXPECT(is_pending(&closing));
    OK(cnb_stream_append(stream, "news", 4, NULL, NULL));
    EXPECT(await(&closing) == CNB_E_BUSY);
    OK(cnb_close(followed));
}

static void waits_have_a_limit_and_end_with_the_log(void) {
    static cnb_reader* readers[kWaitsMax + 1];
    static Outcome outcomes[kWaitsMax + 1];
    cnb_stream* stream = open_stream("crowded", 0, &followed);
    for (int i = 0; i <= kWaitsMax; ++i) {
        OK(cnb_reader_open(stream, CNB_NO_LSN, CNB_UP_TO_DURABLE, &readers[i]));
        EXPECT(cnb_reader_wait_async(readers[i], -1, report, &outcomes[i]) ==
               (i < kWaitsMax ? CNB_OK : CNB_E_OVER_LIMIT));
    }
    OK(cnb_close(readers[0]));
    EXPECT(await(&outcomes[0]) == CNB_E_CLOSED && strstr(outcomes[0].message, "is closed"));
    OK(cnb_reader_wait_async(readers[kWaitsMax], -1, report, &outcomes[kWaitsMax]));
    OK(cnb_stream_append(stream, "news", 4, NULL, NULL));
    for (int i = 1; i <= kWaitsMax; ++i) OK(cnb_close(readers[i]));
    OK(cnb_close(followed));
    for (int i = 1; i <= kWaitsMax; ++i) EXPECT(outcomes[i].reports == 1);
}

// --- Locks and commits --------------------------------------------------------------------------

static cnb_node* node;
static cnb_participant* state;
static atomic_int value;
static const cnb_keys kKey = {.first = {"k", 1}};

static int32_t apply(void* context, const cnb_bytes* fields, size_t count) {
    (void)context, (void)count;
    value = *(const unsigned char*)fields->data;
    return CNB_OK;
}
static int32_t save(void* context, cnb_snapshot* snapshot) {
    (void)context;
    return cnb_snapshot_add(snapshot, &(cnb_bytes){(char[]){(char)value}, 1}, 1);
}
static void open_node(void) {
    const cnb_state_options own = {sizeof own, "store", apply, save, NULL, NULL};
    OK(cnb_state_open(&own, &state));
    const cnb_node_options options = {
        .size = sizeof options, .participants = &state, .participant_count = 1};
    OK(cnb_node_open("node", &options, &node));
}
static void close_node(void) {
    OK(cnb_close(node));
    OK(cnb_close(state));
}
static cnb_transaction* begin_locking(cnb_tid* tid, Outcome* locked) {
    cnb_transaction* transaction = NULL;
    OK(cnb_transaction_begin(node, 60000, &transaction, tid));
    char name = 'k';
    OK(cnb_state_lock_async(state, *tid, &(cnb_keys){.first = {&name, 1}}, CNB_LOCK_EXCLUSIVE,
                            report, locked));
    *(volatile char*)&name = 0;  // The call has copied it.
    return transaction;
}

static void transactions_take_turns_on_one_key(void) {
    Outcome locked[4] = {0}, committed = {0};
    cnb_tid tids[4];
    make_pool("node");
    open_node();
    cnb_transaction* first = begin_locking(&tids[0], &locked[0]);
    OK(await(&locked[0]));
    cnb_transaction* impatient = begin_locking(&tids[1], &locked[1]);
    cnb_transaction* second = begin_locking(&tids[2], &locked[2]);
    EXPECT(is_pending(&locked[1]) && is_pending(&locked[2]));
    FAILS(INVALID_ARGUMENT, cnb_state_lock_async(state, tids[0], &kKey, 2, report, &locked[0]));
    OK(cnb_close(impatient));
    EXPECT(await(&locked[1]) < 0);

    OK(cnb_state_write(state, tids[0], &kKey, &(cnb_bytes){"1", 1}, 1));
    OK(cnb_transaction_commit_async(first, report, &committed));
    OK(cnb_close(first));
    OK(await(&committed));
    OK(await(&locked[2]));
    EXPECT(value == '1');
    OK(cnb_state_write_async(state, tids[2], &kKey, &(cnb_bytes){"2", 1}, 1, report, &locked[2]));
    OK(await(&locked[2]));
    begin_locking(&tids[3], &locked[3]);
    OK(cnb_transaction_commit_async(second, report, &committed));
    close_node();
    EXPECT(committed.reports == 1 && committed.result == CNB_OK && locked[3].reports == 1);
    value = 0;
    open_node();
    EXPECT(value == '2');

    locked[3].reports = 0;
    begin_locking(&tids[0], &locked[0]);
    OK(await(&locked[0]));
    begin_locking(&tids[3], &locked[3]);
    EXPECT(is_pending(&locked[3]));
    alarm(50);  // The close does not wait for a deadline.
    close_node();
    EXPECT(locked[3].reports == 1);
}

static void a_write_waits_for_its_lock_without_blocking(void) {
    Outcome locked = {0}, written = {0};
    cnb_tid holder_tid, writer_tid;
    cnb_transaction* writer = NULL;
    open_node();
    cnb_transaction* holder = begin_locking(&holder_tid, &locked);
    OK(await(&locked));
    OK(cnb_transaction_begin(node, 60000, &writer, &writer_tid));
    char field = '3';
    OK(cnb_state_write_async(state, writer_tid, &kKey, &(cnb_bytes){&field, 1}, 1, report,
                             &written));
    *(volatile char*)&field = 0;  // The call has copied it.
    EXPECT(is_pending(&written));
    OK(cnb_close(holder));
    OK(await(&written));
    OK(cnb_transaction_commit_async(writer, report, &written));
    OK(await(&written));
    OK(cnb_close(writer));
    close_node();
    EXPECT(value == '3');
}

static _Thread_local int is_in_call;

static void report_outside_of_call(void* context, int32_t result) {
    EXPECT(!is_in_call);
    report(context, result);
}

// The second round fails, because the transaction has ended.
static void a_caller_may_hold_its_mutex_around_a_lock_or_a_write(void) {
    Outcome locked = {0}, written = {0};
    cnb_tid tid;
    cnb_transaction* transaction = NULL;
    open_node();
    OK(cnb_transaction_begin(node, 60000, &transaction, &tid));
    for (int round = 0; round < 2; ++round) {
        is_in_call = 1;
        OK(cnb_state_lock_async(state, tid, &kKey, CNB_LOCK_EXCLUSIVE, report_outside_of_call,
                                &locked));
        OK(cnb_state_write_async(state, tid, &kKey, &(cnb_bytes){"4", 1}, 1, report_outside_of_call,
                                 &written));
        is_in_call = 0;
        EXPECT((await(&locked) < 0) == round && (await(&written) < 0) == round);
        OK(cnb_transaction_abort(transaction));
    }
    close_node();
}

// --- Retries ------------------------------------------------------------------------------------

// It adds 1 to the value. Its first attempts lose a conflict.
typedef struct {
    Outcome outcome;
    int losses, attempts;
    cnb_tid tid;
    cnb_attempt* attempt;
    char seen;
} Increment;

static void finish_attempt(void* context, int32_t result) {
    Increment* increment = context;
    if (result == CNB_OK && increment->attempts <= increment->losses) result = CNB_E_ABORTED;
    const int32_t finished = cnb_attempt_finish(increment->attempt, result, cnb_error_message());
    EXPECT(finished == CNB_OK || finished == CNB_E_CLOSED);
}
static void look(void* context, const cnb_fields* own, size_t count) {
    (void)own;
    EXPECT(count == 0);
    ((Increment*)context)->seen = (char)value;
}
static void write_next(void* context, int32_t result) {
    Increment* increment = context;
    const cnb_bytes next = {(char[]){(char)(increment->seen + 1)}, 1};
    if (result == CNB_OK)
        result =
            cnb_state_write_async(state, increment->tid, &kKey, &next, 1, finish_attempt, context);
    if (result < 0) finish_attempt(context, result);
}
static void begin_attempt(void* context, cnb_tid tid, cnb_attempt* attempt) {
    Increment* increment = context;
    ++increment->attempts;
    increment->tid = tid;
    increment->attempt = attempt;
    OK(cnb_state_look_up_async(state, tid, &kKey, CNB_LOCK_EXCLUSIVE, look, write_next, context));
}
static void keep_attempt(void* context, cnb_tid tid, cnb_attempt* attempt) {
    (void)tid;
    ((Increment*)context)->attempt = attempt;
}

static void transactions_are_retried_without_a_thread(void) {
    Increment all[20] = {0};
    open_node();
    const int before = value;
    for (int i = 0; i < 20; ++i) {
        all[i].losses = i % 3;
        OK(cnb_run_transaction_async(node, 0, begin_attempt, report, &all[i]));
    }
    for (int i = 0; i < 20; ++i) {
        OK(await(&all[i].outcome));
        EXPECT(all[i].attempts == i % 3 + 1);
        FAILS(CLOSED, cnb_attempt_finish(all[i].attempt, CNB_OK, NULL));
    }
    EXPECT(value == before + 20);
    FAILS(INVALID_ARGUMENT, cnb_run_transaction_async(node, 0, NULL, report, all));
    FAILS(INVALID_ARGUMENT, cnb_run_transaction_async(node, 0, begin_attempt, NULL, all));
    FAILS(INVALID_ARGUMENT, cnb_state_look_up_async(state, all->tid, &kKey, 0, NULL, report, all));
    close_node();
}

static void an_attempt_ends_with_an_error_a_cancellation_or_a_close(void) {
    Increment one = {0}, waiting = {0};
    Outcome locked = {0};
    cnb_tid tid;
    open_node();
    OK(cnb_run_transaction_async(node, 0, keep_attempt, report, &one));
    OK(cnb_attempt_finish(one.attempt, CNB_PROGRAM_ERROR(7), "no funds"));
    EXPECT(await(&one.outcome) == CNB_PROGRAM_ERROR(7) && strstr(one.outcome.message, "no funds"));
    OK(cnb_run_transaction_async(node, 0, keep_attempt, report, &one));
    OK(cnb_close(one.attempt));
    EXPECT(await(&one.outcome) == CNB_E_FAILED);

    begin_locking(&tid, &locked);
    OK(await(&locked));
    OK(cnb_run_transaction_async(node, 0, begin_attempt, report, &waiting));
    OK(cnb_node_cancel(node, &waiting));
    EXPECT(await(&waiting.outcome) == CNB_E_CANCELLED && waiting.seen == 0);

    OK(cnb_run_transaction_async(node, 0, begin_attempt, report, &waiting));
    OK(cnb_run_transaction_async(node, 0, keep_attempt, report, &one));
    close_node();
    EXPECT(one.outcome.reports == 1 && one.outcome.result == CNB_E_CLOSED);
    EXPECT(waiting.outcome.reports == 1 && waiting.outcome.result == CNB_E_CLOSED);
}

int main(void) {
    sem_init(&reported, 0, 0);
    a_follower_is_told_of_a_record();
    waits_have_a_limit_and_end_with_the_log();
    transactions_take_turns_on_one_key();
    a_write_waits_for_its_lock_without_blocking();
    a_caller_may_hold_its_mutex_around_a_lock_or_a_write();
    transactions_are_retried_without_a_thread();
    an_attempt_ends_with_an_error_a_cancellation_or_a_close();
}
