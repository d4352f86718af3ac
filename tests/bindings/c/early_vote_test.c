// A participant is asked early only if it has declared that it can tell.
#include "expect.h"

#include <cinnabar_rpc.h>

static const char* const kAddress = "ipc://server.socket";

static cnb_participant* ledger;
static _Atomic int early_requests, final_requests;
static _Atomic int holds_only_locks;

static int32_t vote(void* context, cnb_tid tid, cnb_question* question) {
    (void)context, (void)tid;
    uint32_t is_early = 2;
    OK(cnb_question_is_early(question, &is_early));
    ++*(is_early ? &early_requests : &final_requests);
    if (holds_only_locks) return CNB_VOTE_ONLY_LOCKS;
    return is_early ? CNB_VOTE_NONE : CNB_VOTE_VOLATILE;
}

static void end(void* context, cnb_tid tid, uint32_t how) {
    (void)context, (void)tid;
    EXPECT(how == CNB_ENDING_COMMITTED);
}

static int32_t join(void* context, cnb_request* request, cnb_tid tid, cnb_bytes payload) {
    (void)context, (void)request, (void)payload;
    cnb_work* work = NULL;
    OK(cnb_participant_enter(ledger, tid, &work));
    return cnb_close(work);
}

// Commits one call to a server with these options, and returns the number of early requests.
static int commit_one_call(cnb_participant_options callbacks, cnb_rpc_options rpc) {
    cnb_node *server = NULL, *client = NULL;
    early_requests = final_requests = 0;
    OK(cnb_participant_open(&callbacks, &ledger));
    cnb_node_options own = {.size = sizeof own, .participants = &ledger, .participant_count = 1};
    OK(cnb_rpc_open("server.pool", &own, &rpc, &server));
    OK(cnb_rpc_handle(server, "join", join, NULL));
    OK(cnb_rpc_serve(server, kAddress, NULL));

    const cnb_peer peer = {kAddress, NULL};
    rpc.peers = &peer;
    rpc.peer_count = 1;
    own = (cnb_node_options){.size = sizeof own, .id = 2};
    OK(cnb_rpc_open("client.pool", &own, &rpc, &client));
    OK(cnb_rpc_wait_for(client, kAddress, 60000));
    cnb_transaction* transaction = NULL;
    cnb_tid tid;
    OK(cnb_transaction_begin(client, 0, &transaction, &tid));
    OK(cnb_rpc_call(client, tid, kAddress, "join", NULL, 0, 0, NULL, NULL));
    OK(cnb_transaction_commit(transaction));
    OK(cnb_node_drain(client, 60000));
    EXPECT(final_requests == 1);
    OK(cnb_close(client));
    OK(cnb_close(server));
    OK(cnb_close(ledger));
    return early_requests;
}

int main(void) {
    make_pool("server.pool");
    make_pool("client.pool");
    cnb_participant_options callbacks = {
        .size = sizeof callbacks, .name = "ledger", .vote = vote, .end = end};
    cnb_rpc_options rpc = {
        .size = sizeof rpc, .flags = CNB_RPC_PLAIN_TEXT, .early_vote = CNB_EARLY_VOTE_ALWAYS};
    EXPECT(commit_one_call(callbacks, rpc) == 0);
    callbacks.votes_early = 1;
    EXPECT(commit_one_call(callbacks, rpc) == 1);

    // The node defers the early vote of a participant that holds only locks.
    holds_only_locks = 1;
    EXPECT(commit_one_call(callbacks, rpc) == 1);
    holds_only_locks = 0;

    // An older program has the sizes of its release, and any bytes after them.
    cnb_participant_options old_callbacks = callbacks;
    old_callbacks.size = offsetof(cnb_participant_options, votes_early);
    EXPECT(commit_one_call(old_callbacks, rpc) == 0);
    cnb_rpc_options old_rpc = rpc;
    old_rpc.size = offsetof(cnb_rpc_options, early_vote);
    EXPECT(commit_one_call(callbacks, old_rpc) == 0);

    const cnb_early_vote named = {"join", CNB_EARLY_VOTE_OFF};
    rpc.early_votes = &named;
    rpc.early_vote_count = 1;
    EXPECT(commit_one_call(callbacks, rpc) == 0);

    cnb_node* node = NULL;
    rpc.early_vote = CNB_EARLY_VOTE_ALWAYS + 1;
    FAILS(INVALID_ARGUMENT, cnb_rpc_open(NULL, NULL, &rpc, &node));
    return 0;
}
