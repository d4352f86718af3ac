// cinnabar for C: an ordered store of byte strings that takes part in transactions, and has
// snapshots. It exists since ABI version 17. Link -lcinnabar. The conventions of cinnabar.h hold
// here, and each call is the one of cinnabar/key_value_store.hpp that its comment names.
//
// All that a transaction has read is durable when its commit or abort returns. On a disk, a commit
// of this node alone releases its locks in the store before its sync, so that the writers of one
// key share their syncs. Only an owner's read with CNB_LOCK_EXCLUSIVE sees such a commit before it
// is durable, so answer from that value after the transaction has ended. Shared reads, the reads of
// handlers and snapshots see only what is durable.
//
// Isolation. The calls that take a cnb_tid are serialisable, and see the transaction's own writes.
// They hold their locks until it ends. Keys are ordered as unsigned bytes. A key or a value may be
// empty, and its pointer may then be NULL.
//
// Ownership. The calls copy their arguments. The caller frees what it gets through `char**` or
// `cnb_kv_row**`, with one free(). Those results are NULL unless the call returns CNB_OK. What a
// callback gets is valid until it returns. All rows are in memory. cnb_close() frees a snapshot or
// a cursor, and frees the store once its node is closed too.
//
// Threads. Any thread may make any call, also beside a cnb_close(). Only a cursor is for one thread
// at a time.
//
// Durability. A write is durable when its commit returns.
//
// Errors of the calls that take a cnb_tid: CNB_E_ABORTED (a deadlock or a timeout, which
// cnb_run_transaction retries); CNB_E_NOT_FOUND and CNB_E_ENDED (the transaction is over);
// CNB_E_RECORD_TOO_LARGE (a key or a value exceeds its limit, and the transaction can go on); and
// the others of the C++ header. After any other error of a write, abort the transaction. A store's
// calls give CNB_E_FAILED before its node has opened, and CNB_E_CLOSED after that has closed.
#ifndef CINNABAR_KV_H
#define CINNABAR_KV_H

#include "cinnabar.h"

// NOLINTBEGIN(modernize-use-using, readability-identifier-naming): this is C.

#ifdef __cplusplus
extern "C" {
#endif

enum { CNB_KV_KEY_BYTES_MAX = 64 << 10, CNB_KV_VALUE_BYTES_MAX = 64 << 20 };

// It never grows.
typedef struct cnb_kv_row {
    cnb_bytes key;
    cnb_bytes value;
} cnb_kv_row;

typedef struct cnb_kv_scan_options {
    size_t size;
    const cnb_keys* keys;  // A range or a prefix. NULL: all keys.
    uint64_t limit;        // The scan ends after so many rows. 0: there is no limit.
    uint32_t reverse;      // It begins with the greatest key of the same range.
    uint32_t mode;         // CNB_LOCK_SHARED or CNB_LOCK_EXCLUSIVE. A snapshot ignores this.
} cnb_kv_scan_options;

// It returns CNB_OK for the next row, or CNB_END to end the scan, which then returns CNB_OK. A
// negative number ends the scan too, and is its result. It runs in the calling thread.
typedef int32_t (*cnb_kv_visitor)(void* context, cnb_bytes key, cnb_bytes value);

// --- the store ----------------------------------------------------------------------------------

// Makes a participant for cnb_node_options. It takes the calls below, and not cnb_participant_* or
// cnb_state_*. The name identifies the store in the pool. cnb_node_open fails with
// CNB_E_UNSUPPORTED_VERSION if another kind of participant has written under that name.
int32_t cnb_kv_open(const char* name, cnb_participant** store);

// KeyValueStore::get. CNB_END: the key does not exist. A zero follows the value, which is not NULL
// even if it is empty. Pass CNB_LOCK_EXCLUSIVE if a write of the key will follow: two such
// transactions then queue, where they would otherwise deadlock.
int32_t cnb_kv_get(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                   uint32_t mode, char** value, size_t* length);
// KeyValueStore::put
int32_t cnb_kv_put(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                   const void* value, size_t length);
// KeyValueStore::erase. It is no error if the key does not exist.
int32_t cnb_kv_erase(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length);
// KeyValueStore::scan. It locks the range up to its last row if it reaches the limit, and otherwise
// the whole range. Errors: also CNB_E_INVALID_ARGUMENT (the range ends before it begins).
int32_t cnb_kv_scan(cnb_participant* store, cnb_tid tid, const cnb_kv_scan_options* options,
                    cnb_kv_row** rows, size_t* count);
// The same in constant memory. `visit` may call the store, and the scan does not see what it
// writes. An error may follow some of the rows.
int32_t cnb_kv_visit(cnb_participant* store, cnb_tid tid, const cnb_kv_scan_options* options,
                     cnb_kv_visitor visit, void* context);

// LoggedState::write_checkpoint: durable at return. It pauses no transaction. The node writes
// checkpoints by itself when the log needs space.
int32_t cnb_kv_checkpoint(cnb_participant* store);
// KeyValueStore::counters: "rows", "bytes", "snapshots" and "oldest_snapshot_ms".
int32_t cnb_kv_counters(cnb_participant* store, char** json);

// --- without a thread that waits ----------------------------------------------------------------

// The result of the blocking call goes to `done`, as to a cnb_completion. It runs in a thread of
// the node or in the loop that leads it, and never within the call. cnb_node_cancel ends the wait:
// after CNB_E_CANCELLED nothing was written, and the transaction can go on. Wait for `done` of a
// write before the commit, and before another call for its key.

// `result` is CNB_END if the key does not exist.
typedef void (*cnb_kv_value_completion)(void* context, int32_t result, cnb_bytes value);
typedef void (*cnb_kv_rows_completion)(void* context, int32_t result, const cnb_kv_row* rows,
                                       size_t count);

int32_t cnb_kv_get_async(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                         uint32_t mode, cnb_kv_value_completion done, void* context);
int32_t cnb_kv_put_async(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                         const void* value, size_t length, cnb_completion done, void* context);
int32_t cnb_kv_erase_async(cnb_participant* store, cnb_tid tid, const void* key, size_t key_length,
                           cnb_completion done, void* context);
int32_t cnb_kv_scan_async(cnb_participant* store, cnb_tid tid, const cnb_kv_scan_options* options,
                          cnb_kv_rows_completion done, void* context);

// --- snapshots ----------------------------------------------------------------------------------

// The rows of one store at one moment. It has every commit that had returned at this node, and
// nothing that is not durable. Its reads wait for no transaction, and stop no writer. A transaction
// must not base a write on a snapshot. It stays open when its store and its node are closed, and
// keeps at most one copy of the rows in memory.
typedef struct cnb_kv_snapshot cnb_kv_snapshot;
// A scan of a snapshot that the caller drives. It is closed with its snapshot.
typedef struct cnb_kv_cursor cnb_kv_cursor;

// KeyValueStore::snapshot, in constant time.
int32_t cnb_kv_snapshot_open(cnb_participant* store, cnb_kv_snapshot** snapshot);
// Snapshot::renew moves on to the present. Reads that have begun, and open cursors, stay at their
// moment. After an error the snapshot is unchanged. Errors: CNB_E_CLOSED (the node is closed).
int32_t cnb_kv_snapshot_renew(cnb_kv_snapshot* snapshot);
// Snapshot::get, with the results of cnb_kv_get.
int32_t cnb_kv_snapshot_get(cnb_kv_snapshot* snapshot, const void* key, size_t key_length,
                            char** value, size_t* length);
// Snapshot::scan, which copies no row. A range that ends before it begins has no rows.
int32_t cnb_kv_snapshot_visit(cnb_kv_snapshot* snapshot, const cnb_kv_scan_options* options,
                              cnb_kv_visitor visit, void* context);
// Begins the same scan, whose rows cnb_kv_cursor_next returns.
int32_t cnb_kv_cursor_open(cnb_kv_snapshot* snapshot, const cnb_kv_scan_options* options,
                           cnb_kv_cursor** cursor);
// Copies the next rows: at least one, and none after the one that reaches 64 KiB. CNB_END: the scan
// has no further row. After an error the cursor is where it was.
int32_t cnb_kv_cursor_next(cnb_kv_cursor* cursor, cnb_kv_row** rows, size_t* count);

#ifdef __cplusplus
}
#endif

// NOLINTEND(modernize-use-using, readability-identifier-naming)

#endif
