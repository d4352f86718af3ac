// Two nodes in one process: calls, errors of handlers, breadcrumbs, and closing during a call.
#include "expect.h"

#include <cinnabar_rpc.h>
#include <pthread.h>
#include <semaphore.h>

static const char* const kAddress = "ipc://server.socket";
static const cnb_tid kNoTid = {0, 0, 0};

static cnb_node *server, *client;
static cnb_participant* ledger;
static sem_t ended, reclaimed, begun, gate;
static uint32_t last_ending;

static void on_end(void* context, cnb_tid tid, uint32_t how) {
    (void)context, (void)tid;
    last_ending = how;
    sem_post(&ended);
}

static void post(void* semaphore) {
    sem_post(semaphore);
}

// The payload says how the handler ends, after it has joined the transaction.
static int32_t work(void* context, cnb_request* request, cnb_tid tid, cnb_bytes payload) {
    EXPECT(context == (void*)&ledger);
    cnb_work* joined = NULL;
    uint64_t caller = 0;
    OK(cnb_participant_enter(ledger, tid, &joined));
    if (equals(payload, "write and refuse")) OK(cnb_work_note_write(joined));
    OK(cnb_close(joined));
    OK(cnb_request_get_caller(request, &caller, NULL));
    EXPECT(caller == 2);
    if (equals(payload, "last error")) return cnb_node_remove_participant(server, "unknown");
    OK(cnb_request_reply(request, payload.data, payload.length));
    if (equals(payload, "doom")) OK(cnb_request_doom(request));
    return equals(payload, "succeed") ? CNB_OK : equals(payload, "crash") ? -1 : CNB_E_LOCKED;
}

static int32_t hold(void* context, cnb_request* request, cnb_tid tid, cnb_bytes payload) {
    (void)payload;
    EXPECT(tid.sequence == 0);
    OK(cnb_request_client(request, &tid));
    OK(cnb_breadcrumb_user(server, tid, "a thing", post, &reclaimed, NULL));
    char* path = NULL;
    OK(cnb_breadcrumb_temporary_file(server, tid, context, &path, NULL));
    OK(cnb_request_reply(request, path, strlen(path)));
    free(path);
    return CNB_OK;
}

static int32_t block(void* context, cnb_request* request, cnb_tid tid, cnb_bytes payload) {
    (void)context, (void)request, (void)tid, (void)payload;
    sem_post(&begun);
    sem_wait(&gate);
    return CNB_OK;
}

static void open_nodes(void) {
    make_pool("server.pool");
    make_pool("client.pool");
    const cnb_participant_options callbacks = {
        .size = sizeof callbacks, .name = "ledger", .role = CNB_STANDARD, .end = on_end};
    OK(cnb_participant_open(&callbacks, &ledger));
    cnb_node_options own = {.size = sizeof own, .participants = &ledger, .participant_count = 1};
    cnb_rpc_options rpc = {.size = sizeof rpc};
    FAILS(INVALID_ARGUMENT, cnb_rpc_open("server.pool", &own, &rpc, &server));
    rpc.flags = CNB_RPC_PLAIN_TEXT;
    OK(cnb_rpc_open("server.pool", &own, &rpc, &server));
    OK(cnb_rpc_handle(server, "work", work, (void*)&ledger));
    OK(cnb_rpc_handle(server, "hold", hold, "."));
    OK(cnb_rpc_handle(server, "block", block, NULL));
    FAILS(ALREADY_EXISTS, cnb_rpc_handle(server, "block", block, NULL));
    OK(cnb_rpc_serve(server, kAddress, NULL));

    own = (cnb_node_options){.size = sizeof own, .id = 2};
    const cnb_peer peer = {kAddress, NULL};
    rpc.peers = &peer;
    rpc.peer_count = 1;
    OK(cnb_rpc_open("client.pool", &own, &rpc, &client));
    OK(cnb_rpc_wait_for(client, kAddress, 60000));
}

static void check_handler(const char* how, int32_t result, const char* text, int commits) {
    cnb_transaction* transaction = NULL;
    cnb_tid tid;
    char* reply = NULL;
    size_t length = 0;
    OK(cnb_transaction_begin(client, 0, &transaction, &tid));
    EXPECT(cnb_rpc_call(client, tid, kAddress, "work", how, strlen(how), 0, &reply, &length) ==
           result);
    EXPECT(strstr(result == CNB_OK ? reply : cnb_error_message(), text) != NULL);
    EXPECT(length == (result == CNB_OK ? strlen(how) : 0));
    free(reply);
    EXPECT(cnb_transaction_commit(transaction) == (commits ? CNB_OK : CNB_E_ABORTED));
    sem_wait(&ended);
    EXPECT(last_ending == (commits ? CNB_COMMITTED : CNB_ABORTED));
    OK(cnb_close(transaction));
}

static void* call_until_closed(void* unused) {
    FAILS(CLOSED, cnb_rpc_call(client, kNoTid, kAddress, "block", NULL, 0, 0, NULL, NULL));
    return unused;
}

static void take_reply(void* call, int32_t result) {
    cnb_bytes reply = {"none", 4};
    OK(result);
    OK(cnb_call_wait(call, 0, &reply));
    EXPECT(reply.length == 0);
    OK(cnb_close(call));
    sem_post(&ended);
}

static void keep_result(void* place, int32_t result) {
    *(int32_t*)place = result;
}

int main(void) {
    sem_t* const all[] = {&ended, &reclaimed, &begun, &gate};
    for (int index = 0; index < 4; ++index) sem_init(all[index], 0, 0);
    open_nodes();
    check_handler("succeed", CNB_OK, "succeed", 1);
    check_handler("refuse", CNB_E_LOCKED, "refuse", 1);
    check_handler("write and refuse", CNB_E_LOCKED, "refuse", 0);
    check_handler("last error", CNB_E_NOT_FOUND, "unknown", 1);
    check_handler("doom", CNB_E_LOCKED, "doom", 0);
    check_handler("crash", CNB_E_FAILED, "crash", 0);

    cnb_call* call = NULL;
    cnb_bytes reply;
    OK(cnb_rpc_start_call(client, kNoTid, kAddress, "block", NULL, 0, 0, 0, &call));
    sem_wait(&begun);
    EXPECT(cnb_call_wait(call, 1, &reply) == CNB_END);
    sem_post(&gate);
    for (int round = 0; round < 2; ++round) OK(cnb_call_wait(call, 0, &reply));
    OK(cnb_close(call));

    OK(cnb_rpc_start_call(client, kNoTid, kAddress, "block", NULL, 0, 0, 1, &call));
    OK(cnb_call_wait_async(call, take_reply, call));
    sem_wait(&begun);
    EXPECT(sem_trywait(&ended) != 0);
    sem_post(&gate);
    sem_wait(&ended);

    char* path = NULL;
    OK(cnb_rpc_call(client, kNoTid, kAddress, "hold", NULL, 0, 0, &path, NULL));
    EXPECT(access(path, F_OK) == 0);
    OK(cnb_node_drain(client, 60000));
    pthread_t waiting = 0;
    pthread_create(&waiting, NULL, call_until_closed, NULL);
    sem_wait(&begun);
    int32_t result = CNB_OK;
    OK(cnb_rpc_start_call(client, kNoTid, kAddress, "block", NULL, 0, 0, 1, &call));
    OK(cnb_call_wait_async(call, keep_result, &result));
    sem_wait(&begun);
    OK(cnb_close(client));
    EXPECT(result == CNB_E_CLOSED);
    pthread_join(waiting, NULL);
    sem_post(&gate);
    sem_post(&gate);
    sem_wait(&reclaimed);
    EXPECT(access(path, F_OK) != 0);
    free(path);
    OK(cnb_close(server));
    OK(cnb_close(ledger));

    OK(cnb_node_open(NULL, NULL, &server));
    FAILS(INVALID_ARGUMENT, cnb_rpc_serve(server, kAddress, NULL));
    OK(cnb_close(server));
    return 0;
}
