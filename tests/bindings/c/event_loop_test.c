// One thread is a client and a server: calls, late answers, cancellation, peers and a drain.
#include "expect.h"

#include <cinnabar_rpc.h>
#include <poll.h>
#include <semaphore.h>

static const char* const kAddress = "ipc://loop.socket";
static const cnb_tid kNoTid = {0, 0, 0};

typedef struct {
    sem_t reported;
    int32_t result;
    char text[64];
} Outcome;

static cnb_node *server, *client;
static cnb_responder* last_call;
static sem_t called;
static __thread int calls_in_this_thread;

static void report_reply(void* context, int32_t result, cnb_bytes reply) {
    Outcome* outcome = context;
    outcome->result = result;
    if (result < 0) reply = (cnb_bytes){cnb_error_message(), strlen(cnb_error_message())};
    snprintf(outcome->text, sizeof outcome->text, "%.*s", (int)reply.length,
             (const char*)reply.data);
    sem_post(&outcome->reported);
}
static void report(void* context, int32_t result) {
    report_reply(context, result, (cnb_bytes){"", 0});
}
static int32_t await(Outcome* outcome) {
    sem_wait(&outcome->reported);
    return outcome->result;
}
static void keep(void* context, cnb_responder* responder, cnb_tid tid, cnb_bytes payload) {
    (void)context, (void)tid;
    EXPECT(equals(payload, "question"));
    last_call = responder;
    ++calls_in_this_thread;
    sem_post(&called);
}
static cnb_responder* call(cnb_tid tid, Outcome* outcome) {
    OK(cnb_rpc_call_async(client, tid, kAddress, "later", "question", 8, 0, report_reply, outcome));
    sem_wait(&called);
    return last_call;
}
static void answer(void* responder) {
    OK(cnb_responder_respond(responder, CNB_OK, "answer", 6, 0));
}

static void a_handler_answers_once(Outcome* outcome) {
    uint64_t time_left_ms = 0, caller = 0;
    uint32_t is_gone = 1;
    cnb_responder* responder = call(kNoTid, outcome);
    OK(cnb_responder_get_state(responder, &time_left_ms, &is_gone));
    OK(cnb_responder_get_caller(responder, &caller, NULL));
    EXPECT(time_left_ms > 0 && !is_gone && caller != 0);
    OK(cnb_responder_within(responder, answer, responder));
    FAILS(ENDED, cnb_responder_respond(responder, CNB_OK, NULL, 0, 0));
    OK(cnb_close(responder));
    EXPECT(await(outcome) == CNB_OK && strcmp(outcome->text, "answer") == 0);
}

static void an_error_has_the_programs_code(Outcome* outcome) {
    for (uint32_t flags = 0; flags <= CNB_RESPOND_DOOM; ++flags) {
        cnb_transaction* transaction = NULL;
        cnb_tid tid;
        OK(cnb_transaction_begin(client, 0, &transaction, &tid));
        cnb_responder* responder = call(tid, outcome);
        OK(cnb_responder_respond(responder, CNB_PROGRAM_ERROR(404), "no seat", 7, flags));
        OK(cnb_close(responder));
        const int32_t result = await(outcome);
        EXPECT(CNB_PROGRAM_CODE(result) == 404 && strcmp(outcome->text, "no seat") == 0);
        EXPECT(cnb_transaction_commit(transaction) == (flags == 0 ? CNB_OK : CNB_E_ABORTED));
        OK(cnb_close(transaction));
    }
    OK(cnb_close(call(kNoTid, outcome)));
    EXPECT(await(outcome) == CNB_E_FAILED && strstr(outcome->text, "the handler") != NULL);
}

static void a_call_is_cancelled_by_its_context(Outcome* outcome) {
    cnb_responder* responder = call(kNoTid, outcome);
    EXPECT(cnb_node_cancel(client, (void*)&responder) == CNB_END);
    OK(cnb_node_cancel(client, outcome));
    EXPECT(await(outcome) == CNB_E_CANCELLED);
    for (uint32_t is_gone = 0; !is_gone; usleep(1000))
        OK(cnb_responder_get_state(responder, NULL, &is_gone));
    OK(cnb_close(responder));
}

// On a busy machine, the node's threads may take a call away from the loop.
static void a_loop_that_leads_runs_the_handler(Outcome* outcome) {
    struct pollfd work = {.events = POLLIN};
    OK(cnb_rpc_get_descriptor(server, &work.fd));
    while (calls_in_this_thread == 0) {
        while (cnb_rpc_run_round(server) != CNB_END) continue;
        OK(cnb_rpc_call_async(client, kNoTid, kAddress, "later", "question", 8, 0, report_reply,
                              outcome));
        EXPECT(poll(&work, 1, 60000) == 1);
        while (sem_trywait(&called) != 0) EXPECT(cnb_rpc_run_round(server) >= 0);
        answer(last_call);
        OK(cnb_close(last_call));
        OK(await(outcome));
    }
}

int main(void) {
    Outcome outcome;
    sem_init(&outcome.reported, 0, 0);
    sem_init(&called, 0, 0);
    const cnb_rpc_options options = {.size = sizeof options, .flags = CNB_RPC_PLAIN_TEXT};
    make_pool("loop");
    OK(cnb_rpc_open("loop", NULL, &options, &server));
    OK(cnb_rpc_open(NULL, NULL, &options, &client));
    OK(cnb_rpc_handle_async(server, "later", keep, NULL));
    OK(cnb_rpc_add_peer(client, kAddress, NULL));
    OK(cnb_rpc_wait_for_async(client, kAddress, 60000, report, &outcome));
    OK(cnb_rpc_serve(server, kAddress, NULL));
    OK(await(&outcome));
    a_handler_answers_once(&outcome);
    an_error_has_the_programs_code(&outcome);
    a_call_is_cancelled_by_its_context(&outcome);
    a_loop_that_leads_runs_the_handler(&outcome);

    OK(cnb_node_drain_async(server, 60000, report, &outcome));
    OK(await(&outcome));
    char* counters = NULL;
    OK(cnb_node_counters(server, &counters));
    EXPECT(strstr(counters, "\"committed\":1,") != NULL);
    free(counters);
    OK(cnb_node_metrics(server, &counters));
    EXPECT(strstr(counters, "cinnabar_outcomes_total{outcome=\"committed\"} 1\n") != NULL);
    free(counters);
    cnb_responder* unanswered = call(kNoTid, &outcome);
    OK(cnb_rpc_remove_peer(client, kAddress));
    OK(cnb_close(client));
    EXPECT(sem_trywait(&outcome.reported) == 0 && outcome.result == CNB_E_CLOSED);
    OK(cnb_close(unanswered));
    OK(cnb_close(server));
    return 0;
}
