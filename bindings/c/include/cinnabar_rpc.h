// cinnabar for C: transactions between nodes, and PostgreSQL as a participant. The conventions of
// cinnabar.h hold here, and each call is the one of the C++ headers that its comment names.
//
// Link -lcinnabar_rpc *in place of* -lcinnabar (CMake: cinnabar::c_rpc; pkg-config:
// cinnabar-c-rpc). It has all of cinnabar.h too, and it loads OpenSSL, libpq and, for a gRPC
// address or etcd, gRPC.
#ifndef CINNABAR_RPC_H
#define CINNABAR_RPC_H

#include "cinnabar.h"

// NOLINTBEGIN(modernize-use-using, readability-identifier-naming): this is C.

#ifdef __cplusplus
extern "C" {
#endif

// --- nodes (cinnabar/rpc.hpp, cinnabar/rpc_options.hpp) -----------------------------------------

// The paths of PEM files, as in Certificates. All are NULL for none.
typedef struct cnb_certificates {
    const char* authority;
    const char* certificate;
    const char* key;
} cnb_certificates;

typedef struct cnb_peer {
    const char* address;   // It selects the link: "tcp://host:port", "ucx://host:port", ...
    const char* identity;  // It is NULL, or the one that must answer there, such as "node/3".
} cnb_peer;

enum {
    CNB_RPC_PLAIN_TEXT = 1,  // A node has this flag or certificates.
    CNB_RPC_CANNOT_COORDINATE = 2,
    CNB_RPC_PEERS_ONLY = 4,
};

// EarlyVote in cinnabar/vote.hpp, since ABI version 15. The default is CNB_EARLY_VOTE_LEAF, and on
// a disk CNB_EARLY_VOTE_OFF.
enum { CNB_EARLY_VOTE_DEFAULT, CNB_EARLY_VOTE_OFF, CNB_EARLY_VOTE_LEAF, CNB_EARLY_VOTE_ALWAYS };
typedef struct cnb_early_vote {
    const char* handler;
    uint64_t when;  // CNB_EARLY_VOTE_*. The default is that of the node.
} cnb_early_vote;

// RpcOptions.
typedef struct cnb_rpc_options {
    size_t size;
    const cnb_peer* peers;
    size_t peer_count;
    uint32_t flags;
    uint32_t etcd_timeout_ms;  // 2 s
    cnb_certificates certificates;
    const char* revocation_list;
    const char* etcd_endpoints;  // They are separated by commas. With NULL, the log decides.
    const char* etcd_prefix;     // "cinnabar"
    cnb_certificates etcd_certificates;
    uint64_t payload_bytes_max;  // 64 MiB
    const char* ucx_transports;
    // It takes the place of cnb_node_options::on_notice.
    void (*on_notice)(void* context, const char* what);
    void* context;
    // These three exist since ABI version 15. A participant of cnb_participant_open() defers an
    // early vote unless it has `votes_early`.
    uint64_t early_vote;  // CNB_EARLY_VOTE_*
    const cnb_early_vote* early_votes;
    size_t early_vote_count;
} cnb_rpc_options;

// RpcNode::open; without a path, RpcNode::open_without_log. The node takes all calls of cinnabar.h.
// cnb_close() waits for its handlers, and ends the waits for its calls with CNB_E_CLOSED.
// A further error is CNB_E_FAILED: the program has linked libcinnabar first.
int32_t cnb_rpc_open(const char* path, const cnb_node_options* options, const cnb_rpc_options* rpc,
                     cnb_node** node);
// RpcNode::serve. These calls give CNB_E_INVALID_ARGUMENT for a node of cnb_node_open().
int32_t cnb_rpc_serve(cnb_node* node, const char* address, uint32_t* port);
// RpcNode::wait_for
int32_t cnb_rpc_wait_for(cnb_node* node, const char* peer, uint32_t timeout_ms);
// RpcNode::wait_for_async, add_peer and remove_peer. `identity` may be NULL. Since ABI version 12.
int32_t cnb_rpc_wait_for_async(cnb_node* node, const char* peer, uint32_t timeout_ms,
                               cnb_completion done, void* context);
int32_t cnb_rpc_add_peer(cnb_node* node, const char* address, const char* identity);
int32_t cnb_rpc_remove_peer(cnb_node* node, const char* address);
// RpcNode::run_round and descriptor, with which the program's event loop does the node's work.
// After CNB_OK, run the next round when the loop has run what it has ready. After CNB_END, run it
// when the descriptor is readable. The node owns the descriptor. Since ABI version 14.
int32_t cnb_rpc_run_round(cnb_node* node);
int32_t cnb_rpc_get_descriptor(cnb_node* node, int32_t* descriptor);
// RpcNode::stop_leading, since ABI version 15.
int32_t cnb_rpc_stop_leading(cnb_node* node);

// --- handlers -----------------------------------------------------------------------------------

typedef struct cnb_request cnb_request;  // It belongs to the handler and its thread.

// `tid` is the caller's transaction, or all 0. The handler returns CNB_OK, or one of CNB_E_* or a
// CNB_PROGRAM_ERROR, which the caller receives and which dooms the transaction after a write.
// Its message is the reply, or else that of the handler's last failed call. Any other result dooms
// the transaction, and the caller gets CNB_E_FAILED.
typedef int32_t (*cnb_handler)(void* context, cnb_request* request, cnb_tid tid, cnb_bytes payload);
// RpcNode::handle. Handlers run concurrently, in threads of the node, until it is closed.
int32_t cnb_rpc_handle(cnb_node* node, const char* name, cnb_handler handler, void* context);
// Sets the reply, which is empty otherwise.
int32_t cnb_request_reply(cnb_request* request, const void* data, size_t length);
// If the handler now returns an error, the transaction can only abort.
int32_t cnb_request_doom(cnb_request* request);
// RpcRequest::caller
int32_t cnb_request_get_caller(cnb_request* request, uint64_t* node, uint32_t* incarnation);
// RpcRequest::client: breadcrumbs of this transaction last while the caller is connected.
int32_t cnb_request_client(cnb_request* request, cnb_tid* tid);
// RpcRequest::within, since ABI version 14. Any thread may call it. After the handler's return it
// gives CNB_E_CLOSED, and does not call the body.
int32_t cnb_request_within(cnb_request* request, void (*body)(void* context), void* context);

// --- handlers that answer later (since ABI version 12) ------------------------------------------

// RpcResponder. It belongs to the program, which closes it, also after the answer or the node's
// close. The payload is valid until then. Closing it without an answer dooms the transaction.
typedef struct cnb_responder cnb_responder;
typedef void (*cnb_async_handler)(void* context, cnb_responder* responder, cnb_tid tid,
                                  cnb_bytes payload);
// RpcNode::handle_async
int32_t cnb_rpc_handle_async(cnb_node* node, const char* name, cnb_async_handler handler,
                             void* context);
enum { CNB_RESPOND_DOOM = 1 };
// RpcResponder::respond, or with that flag RpcResponder::doom. `result` is as a cnb_handler's,
// and the bytes are the reply or the error's message.
int32_t cnb_responder_respond(cnb_responder* responder, int32_t result, const void* data,
                              size_t length, uint32_t flags);
// RpcResponder::time_left and is_caller_gone; caller; client; within.
int32_t cnb_responder_get_state(cnb_responder* responder, uint64_t* time_left_ms,
                                uint32_t* is_caller_gone);
int32_t cnb_responder_get_caller(cnb_responder* responder, uint64_t* node, uint32_t* incarnation);
int32_t cnb_responder_client(cnb_responder* responder, cnb_tid* tid);
int32_t cnb_responder_within(cnb_responder* responder, void (*body)(void* context), void* context);

// --- calls --------------------------------------------------------------------------------------

// One thread at a time may use it. Closing it before its result was taken dooms its transaction.
typedef struct cnb_call cnb_call;

// RpcNode::start_call, in the transaction `tid`, or in none if that is all 0. With `timeout_ms` 0,
// only the transaction's deadline limits it. Unless `wait_ms` is 0, it returns CNB_END and sends
// nothing if there is no room for another call to the peer within so long.
int32_t cnb_rpc_start_call(cnb_node* node, cnb_tid tid, const char* peer, const char* name,
                           const void* data, size_t length, uint32_t timeout_ms, uint32_t wait_ms,
                           cnb_call** call);
// RpcCall::wait, but it may be repeated. The reply is valid until the call is closed. Unless
// `wait_ms` is 0, it returns CNB_END after so long, and the call goes on.
int32_t cnb_call_wait(cnb_call* call, uint32_t wait_ms, cnb_bytes* reply);
// The result of cnb_call_wait goes to `done`, and that function then returns the reply at once.
// Until then, the only function for the call is cnb_close(). Since ABI version 9.
int32_t cnb_call_wait_async(cnb_call* call, cnb_completion done, void* context);
// RpcNode::call. The reply is followed by a zero byte.
int32_t cnb_rpc_call(cnb_node* node, cnb_tid tid, const char* peer, const char* name,
                     const void* data, size_t length, uint32_t timeout_ms, char** reply,
                     size_t* reply_length);
// RpcNode::call_async. `done` is as a cnb_completion. Since ABI version 12.
typedef void (*cnb_reply_completion)(void* context, int32_t result, cnb_bytes reply);
int32_t cnb_rpc_call_async(cnb_node* node, cnb_tid tid, const char* peer, const char* name,
                           const void* data, size_t length, uint32_t timeout_ms,
                           cnb_reply_completion done, void* context);

// --- PostgreSQL (cinnabar/postgres.hpp; only in a build that has found libpq) -------------------

typedef struct cnb_postgres_options {
    size_t size;
    const char* connection;
    uint32_t timeout_ms;    // 10 s
    uint32_t idle_time_ms;  // 10 s
    uint32_t connections_max;
    uint32_t reserved;  // It must be 0.
} cnb_postgres_options;

typedef struct cnb_postgres_rows cnb_postgres_rows;  // Its texts are valid until it is closed.

// A participant for cnb_node_open() or cnb_rpc_open(), which then also do Database::open.
int32_t cnb_postgres_open(const char* name, const cnb_postgres_options* options,
                          cnb_participant** database);
// Database::execute. A parameter that is NULL is SQL's NULL. `rows` may be NULL.
int32_t cnb_postgres_execute(cnb_participant* database, cnb_tid tid, const char* sql,
                             const char* const* parameters, size_t parameter_count,
                             cnb_postgres_rows** rows);
// Database::wait_until_settled
int32_t cnb_postgres_wait_until_settled(cnb_participant* database, uint32_t timeout_ms);
// `command` and `affected` are Rows::command and Rows::count.
int32_t cnb_postgres_rows_describe(cnb_postgres_rows* rows, size_t* row_count, size_t* column_count,
                                   const char** command, uint64_t* affected);
// The value is NULL for SQL's NULL.
int32_t cnb_postgres_rows_get(cnb_postgres_rows* rows, size_t row, size_t column,
                              const char** value);
// sqlstate_of, for an error's message: five characters and a zero, or an empty text.
int32_t cnb_postgres_sqlstate(const char* message, char state[6]);

#ifdef __cplusplus
}
#endif
// NOLINTEND(modernize-use-using, readability-identifier-naming)

#endif
