// cinnabar for C, and for languages that call C: the log, transactions, and the crash kit. Link
// -lcinnabar (CMake: cinnabar::c; pkg-config: cinnabar-c). Each call is the one of the C++ headers
// that its comment names: what that promises, and each error that it has, holds here.
// cinnabar_kv.h adds the key-value store, cinnabar_raft.h the Raft log store, and cinnabar_rpc.h
// calls between nodes.
//
//  1. Results. A call returns CNB_OK, CNB_END where it says so, or an error, which is negative.
//     cnb_error_message() then has a sentence. Nothing throws. Any call may give CNB_E_CLOSED,
//     CNB_E_INVALID_ARGUMENT, CNB_E_FORKED and CNB_E_NO_MEMORY.
//  2. Handles are names, not addresses. One that is NULL or of another type is
//     CNB_E_INVALID_ARGUMENT; one that is closed, or never was, CNB_E_CLOSED. A call that makes one
//     gives NULL when it fails.
//  3. cnb_close() closes any handle, and all that were made from it.
//  4. Threads. Any, and several at once, unless the type says otherwise. Then a second call at once
//     is CNB_E_BUSY, and a thread that may not call CNB_E_WRONG_THREAD. No call is for signal
//     handlers, nor may its thread be cancelled.
//  5. After fork() the child's inherited handles give CNB_E_FORKED. It may close them, which leaves
//     the parent's as they are, and open other pools. The child holds no lock on the parent's
//     pools, but can open one of them itself only after exec.
//  6. Bytes are a pointer and a length; names and paths end with a zero. All are copied before the
//     call returns. Of a record that changes meanwhile some mixture is stored, and that verifies.
//  7. A struct that may grow begins with its size: `cnb_open_options o = {.size = sizeof o};`.
//     A field that is 0 has its default, and NULL has all defaults. Too small a size is
//     CNB_E_INVALID_ARGUMENT; a field of a later version that is not 0, CNB_E_UNSUPPORTED_VERSION.
//  8. A result that is not wanted may be NULL, but for handles. Reports are JSON, with the names of
//     the C++ structs. They, and all else that comes as `char**`, are the caller's to free().
//  9. Callbacks get the `context` that stands beside them, may call the library, and must return.
//     What they are given is theirs until then.
// 10. Within libcinnabar.so.0 functions, fields, constants and keys of JSON are added, and never
//     changed. Each addition raises CNB_ABI_VERSION.
#ifndef CINNABAR_H
#define CINNABAR_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// --- versions, errors, handles ------------------------------------------------------------------

#define CNB_ABI_VERSION 19
// Of the library that runs: it has all that a header of this version or an earlier one names.
uint32_t cnb_abi_version(void);
const char* cnb_version(void);  // such as "0.3.0"

// -310000 minus the number in cinnabar/result.hpp, which says what each means.
enum {
    CNB_OK = 0,
    CNB_END = 1,  // there is no further record
    CNB_E_INVALID_ARGUMENT = -310001,
    CNB_E_NOT_FOUND = -310002,
    CNB_E_ALREADY_EXISTS = -310003,
    CNB_E_PERMISSION = -310004,
    CNB_E_IO = -310005,
    CNB_E_DISK_FULL = -310006,
    CNB_E_CANNOT_MAP = -310007,
    CNB_E_LOCKED = -310008,
    CNB_E_NOT_A_POOL = -310009,
    CNB_E_WRONG_LAYOUT = -310010,
    CNB_E_TRUNCATED = -310011,
    CNB_E_UNSUPPORTED_VERSION = -310012,
    CNB_E_CORRUPT = -310013,
    CNB_E_FULL = -310014,
    CNB_E_RECORD_TOO_LARGE = -310015,
    CNB_E_READ_ONLY = -310016,
    CNB_E_NEVER_APPENDED = -310017,
    CNB_E_BELOW_LOW_WATER = -310018,
    CNB_E_WRONG_THREAD = -310019,
    CNB_E_FORKED = -310020,
    CNB_E_FAILED = -310021,
    CNB_E_TIMED_OUT = -310022,
    CNB_E_PINNED = -310023,
    CNB_E_GAP = -310024,
    CNB_E_WORKING = -310025,
    CNB_E_ENDED = -310026,
    CNB_E_ABORTED = -310027,
    CNB_E_UNDECIDED = -310028,
    CNB_E_OVER_LIMIT = -310029,
    CNB_E_UNAVAILABLE = -310030,
    CNB_E_NO_RESOURCE = -310031,  // This and the next two exist since ABI version 3.
    CNB_E_REPLACED = -310032,
    CNB_E_UNSAFE_SHUTDOWN = -310033,
    CNB_E_DISCARDED = -310034,  // This and the next two exist since ABI version 4.
    CNB_E_MIRROR_LOST = -310035,
    CNB_E_MIRROR_MISMATCH = -310036,
    CNB_E_CANCELLED = -310037,     // It exists since ABI version 12.
    CNB_E_WRONG_MEMBER = -310038,  // This and the next exist since ABI version 13.
    CNB_E_COPIED = -310039,
    CNB_E_CLOSED = -310101,
    CNB_E_BUSY = -310102,
    CNB_E_NO_MEMORY = -310103,
};

// program_errc: the error for a code of the program's own, from 0 to 65535. The second macro gives
// that code back, or -1 for any other result. Since ABI version 12.
#define CNB_PROGRAM_ERROR(code) (-1310000 - (int32_t)(uint16_t)(code))
#define CNB_PROGRAM_CODE(result) \
    ((result) <= -1310000 && (result) >= -1375535 ? -1310000 - (result) : -1)

#define CNB_NO_LSN UINT64_MAX

// "corrupt"; "unknown" of what is no error.
const char* cnb_error_name(int32_t code);
// Of this thread's last call that failed, until its next one does.
const char* cnb_error_message(void);
// Where: in the stream, or CNB_NO_LSN; and in the file, or a length of 0.
void cnb_error_position(uint64_t* lsn, uint64_t* offset_bytes, uint64_t* length_bytes);

// Calls of other threads are refused from here on, and those that run are waited for: a commit
// until its deadline at most. Other transactions that have not ended abort, and unfinished records
// and checkpoints are abandoned. NULL: nothing is done.
// Errors, with which nothing was closed: CNB_E_PINNED (a reader of it is open, whose bytes would
// go); CNB_E_BUSY (within a callback: of a handle that some call uses; of a node, if the callback
// is a node's). Those of Log::close: it is closed all the same.
int32_t cnb_close(void* handle);

// Reports the result of a call whose name ends in _async: exactly once if that call has succeeded,
// and never otherwise. It runs in any thread, perhaps within the call, and at the latest while the
// log or the node closes. cnb_error_message() describes an error. Since ABI version 8.
typedef void (*cnb_completion)(void* context, int32_t result);
// The completion of a wait for a record, a lock, a write, a reply, a peer or a drain may block.
// These waits hold no thread (cinnabar/wait.hpp). A log or a node can have 65,536 of them, and its
// close ends them with CNB_E_CLOSED.
// Errors: CNB_E_OVER_LIMIT, CNB_E_NO_RESOURCE.

typedef struct cnb_bytes {
    const void* data;
    size_t length;
} cnb_bytes;

// --- pools (cinnabar/log.hpp, cinnabar/copy.hpp, cinnabar/mirror.hpp) ---------------------------

typedef struct cnb_log cnb_log;

typedef struct cnb_create_options {
    size_t size;
    uint64_t pool_bytes;      // 64 MiB
    uint64_t segment_bytes;   // 1 MiB
    uint64_t max_pool_bytes;  // The pool grows by itself up to this size. Since ABI version 4.
} cnb_create_options;

enum { CNB_EMULATE_NO, CNB_EMULATE_CACHE_LINE, CNB_EMULATE_BYTE };

typedef struct cnb_open_options {
    size_t size;
    uint32_t read_only;
    uint32_t emulate;  // CNB_EMULATE_*: then nothing survives a power failure
    uint32_t modelled_fence_ns;
    uint32_t modelled_line_ns;
    uint32_t lock_timeout_ms;
    uint32_t spare_segments;  // 4
    uint32_t forced_cached;
    uint32_t low_space_segments;
    void (*on_low_space)(void* context, const char* stream, uint32_t segments_free,
                         const char* holder);
    void* context;
    uint64_t force_lazy_within_ms;  // 0: lazy records have no timer. Since ABI version 8.
} cnb_open_options;

// Log::create: durable at return.
int32_t cnb_log_create(const char* path, const cnb_create_options* options);
// Log::open: it has recovered at return.
int32_t cnb_log_open(const char* path, const cnb_open_options* options, cnb_log** log);
// The sizes, "medium", "streams", "services", "archive", "mirror", and the "report" of its
// recovery, whose "mirror_error" is null or has a "code" and a "message".
int32_t cnb_log_info(cnb_log* log, char** json);
// metrics_text in cinnabar/log_metrics.hpp: Prometheus's text format, for the program's own HTTP
// server. Free it like the JSON. Since ABI version 16.
int32_t cnb_log_metrics(cnb_log* log, char** text);
// Log::check. Damage is no error: it is counted, and listed.
int32_t cnb_log_check(cnb_log* log, size_t* damaged, char** json);
// copy_pool and salvage_pool, with their report. `pool_bytes` 0: as the old one.
int32_t cnb_log_copy(const char* from, const char* to, uint64_t pool_bytes, char** json);
int32_t cnb_log_salvage(const char* from, const char* to, uint64_t pool_bytes, char** json);

// Log::grow: durable at return. This and the next three functions exist since ABI version 4.
int32_t cnb_log_grow(cnb_log* log, uint64_t pool_bytes);
// Log::set_archive: durable at return. NULL or "" ends archiving.
int32_t cnb_log_set_archive(cnb_log* log, const char* folder);
// Log::archive. The folder is "" if there is none.
int32_t cnb_log_get_archive(cnb_log* log, char** folder);

typedef struct cnb_restore_options {
    size_t size;
    uint64_t until;      // The last LSN to restore of `stream`. 0 or CNB_NO_LSN: all.
    const char* stream;  // It may be NULL if the pool has only one.
    uint64_t pool_bytes;
    uint32_t with_released;
    uint32_t lock_timeout_ms;
    uint64_t allow_unproved;  // Since ABI version 19.
} cnb_restore_options;
// restore_pool, with its report.
int32_t cnb_log_restore(const char* backup, const char* archive, const char* to,
                        const cnb_restore_options* options, char** json);

// Continuous backup, as in cinnabar/backup.hpp, since ABI version 10. Each call gives its report,
// in which times are text. See also cnb_backup_node().
// back_up: durable at return. CNB_E_GAP: the point lacks data that a participant keeps elsewhere.
int32_t cnb_backup_pool(const char* path, const char* folder, char** json);
typedef struct cnb_backup_options {
    size_t size;
    uint64_t allow_partial;
} cnb_backup_options;
// The same with options. Since ABI version 19.
int32_t cnb_backup_pool_with(const char* path, const char* folder,
                             const cnb_backup_options* options, char** json);
typedef struct cnb_restore_point_options {
    size_t size;
    int64_t until_us;  // Microseconds since 1970. 0: the newest point.
    uint64_t pool_bytes;
    uint64_t with_released;
    uint64_t allow_partial;  // These two are of ABI version 19.
    uint64_t allow_loss;
} cnb_restore_point_options;
// restore_point
int32_t cnb_backup_restore(const char* folder, const char* to,
                           const cnb_restore_point_options* options, char** json);
// verify_backup. Its findings are no error, but are listed under "faults" and "left_out". `json`
// must not be NULL.
int32_t cnb_backup_verify(const char* folder, char** json);
enum { CNB_PRUNE_DRY_RUN = 1, CNB_PRUNE_ACROSS_GAPS = 2 };
// prune_backup
int32_t cnb_backup_prune(const char* folder, int64_t keep_s, uint32_t flags, char** json);

// set_mirror, on a pool that no writer has open: durable at return. A `mirror` of NULL or "" ends
// mirroring. This and the next two functions exist since ABI version 4.
int32_t cnb_log_set_mirror(const char* path, const char* mirror, uint32_t lock_timeout_ms);
// Log::mirror. The path is "" if there is none.
int32_t cnb_log_get_mirror(cnb_log* log, char** mirror);
// repair_pool, with its report.
int32_t cnb_log_repair(const char* path, uint32_t lock_timeout_ms, char** json);

// Services hold a stream from their low-water marks on. All four are durable at return.
enum { CNB_HOLD_FROM_LOW_WATER, CNB_HOLD_FROM_DURABLE };
// Log::add_service
int32_t cnb_log_add_service(cnb_log* log, const char* stream, const char* name, uint32_t hold_from,
                            uint16_t* service);
// Log::remove_service
int32_t cnb_log_remove_service(cnb_log* log, uint16_t service);
// Log::release
int32_t cnb_log_release(cnb_log* log, uint16_t service, uint64_t to_lsn);
// Log::new_life
int32_t cnb_log_new_life(cnb_log* log, uint16_t service, uint32_t* life);
// One of Log::services. Errors: CNB_E_NOT_FOUND.
int32_t cnb_log_find_service(cnb_log* log, const char* name, uint16_t* service,
                             uint64_t* low_water);

// --- streams ------------------------------------------------------------------------------------

// Without CNB_STREAM_MANY_WRITERS one thread appends and forces: the first that does.
typedef struct cnb_stream cnb_stream;
typedef struct cnb_reservation cnb_reservation;  // one thread at a time

enum {
    CNB_STREAM_CREATE = 1,        // add it if it is not there; the others say how
    CNB_STREAM_EXCLUSIVE = 2,     // it must not be there
    CNB_STREAM_MANY_WRITERS = 4,  // Writers::many
    CNB_STREAM_RESERVE = 8,       // Reserve::yes
};
// Log::stream, Log::add_stream
int32_t cnb_stream_open(cnb_log* log, const char* name, uint32_t flags, cnb_stream** stream);
// Log::remove_stream
int32_t cnb_log_remove_stream(cnb_log* log, const char* name);

enum {
    CNB_APPEND_LAZY = 1,        // else it is durable at return, with all before it
    CNB_APPEND_CHECKPOINT = 2,  // with which `service` will release space
    CNB_APPEND_ATOMIC = 4,      // A crash leaves all of a batch or none. Since ABI version 4.
};
typedef struct cnb_append_options {
    size_t size;
    uint32_t flags;
    uint16_t service;
    uint16_t kind;
    uint64_t previous;  // no record stands at 0
    cnb_reservation* reservation;
} cnb_append_options;

// Stream::append
int32_t cnb_stream_append(cnb_stream* stream, const void* data, size_t length,
                          const cnb_append_options* options, uint64_t* lsn);
// One record of several pieces.
int32_t cnb_stream_gather(cnb_stream* stream, const cnb_bytes* pieces, size_t count,
                          const cnb_append_options* options, uint64_t* lsn);
// Records of `record_bytes` each, of which `length` is a multiple, with one force at the end. They
// are no unit: a crash leaves the first ones, and so does an error, unforced. Both results are
// given then, too; CNB_NO_LSN: none was appended.
int32_t cnb_stream_append_many(cnb_stream* stream, const void* data, size_t length,
                               size_t record_bytes, const cnb_append_options* options,
                               size_t* appended, uint64_t* last_lsn);
// Stream::append_batch: each of `records` becomes a record, and one force serves them all. Unlike
// cnb_stream_append_many, it takes records of any sizes, and a refused batch appends nothing. Of
// the options it takes CNB_APPEND_LAZY, CNB_APPEND_ATOMIC, `service` and `kind`; the others must be
// 0. `lsns` is NULL or has `count` elements. The results are written only on success. Since ABI
// version 2.
int32_t cnb_stream_append_batch(cnb_stream* stream, const cnb_bytes* records, size_t count,
                                const cnb_append_options* options, uint64_t* lsns,
                                uint64_t* last_lsn);

// Appends one record in pieces. One thread at a time. Closing it, its stream or its log abandons an
// unfinished record. The stream's other writers may have to wait until the record ends, and so does
// a cnb_close() of a handle that they are using. Since ABI version 4.
typedef struct cnb_record_writer cnb_record_writer;
// Stream::begin_record. Close the writer, also after it has finished.
int32_t cnb_stream_begin_record(cnb_stream* stream, const cnb_append_options* options,
                                cnb_record_writer** writer);
// RecordWriter::write, finish
int32_t cnb_record_writer_write(cnb_record_writer* writer, const void* data, size_t length);
int32_t cnb_record_writer_finish(cnb_record_writer* writer, uint64_t* lsn);

// Stream::truncate_after: durable at return. Since ABI version 4.
int32_t cnb_stream_truncate_after(cnb_stream* stream, uint64_t lsn);
// Stream::force
int32_t cnb_stream_force(cnb_stream* stream, uint64_t lsn);
// Stream::request_force. Since ABI version 8, as is the next.
int32_t cnb_stream_request_force(cnb_stream* stream, uint64_t lsn);
// The same and Stream::on_durable. `done` must not block, and may call only cnb_error_*.
int32_t cnb_stream_force_async(cnb_stream* stream, uint64_t lsn, cnb_completion done,
                               void* context);
// Stream::wait_durable; a negative time is for ever. It ends when the stream is closed.
int32_t cnb_stream_wait_durable(cnb_stream* stream, uint64_t lsn, int64_t timeout_ns);
// Stream::signal_durable: the eventfd stays open until then.
int32_t cnb_stream_signal_durable(cnb_stream* stream, uint64_t lsn, int event_fd);

// Stream::reserve; with `again`, Stream::reserve_again.
int32_t cnb_stream_reserve(cnb_stream* stream, uint64_t record_bytes, uint32_t records,
                           uint32_t again, cnb_reservation** reservation);
int32_t cnb_reservation_bytes_left(cnb_reservation* reservation, uint64_t* bytes);
// Stream::carry_forward: each of `lsns` becomes where it stands then. `release_to` may be
// CNB_NO_LSN.
int32_t cnb_stream_carry_forward(cnb_stream* stream, uint64_t* lsns, size_t count,
                                 uint64_t release_to);
// Stream::locate
int32_t cnb_stream_locate(cnb_stream* stream, uint64_t origin, uint64_t* lsn);

typedef struct cnb_stream_state {
    size_t size;
    uint64_t low_water, oldest_end, durable, published, appended;  // LSNs
    uint64_t record_bytes_max;
    uint64_t records, forces, payload_bytes, fences, lines, bytes;  // Counters, since open
} cnb_stream_state;
int32_t cnb_stream_get_state(cnb_stream* stream, cnb_stream_state* state);
// Stream::oldest. Since ABI version 4.
int32_t cnb_stream_oldest(cnb_stream* stream, uint64_t* lsn);

// --- reading ------------------------------------------------------------------------------------

// One thread at a time. It is closed before its stream and its log.
typedef struct cnb_reader cnb_reader;

typedef struct cnb_record {
    size_t size;
    cnb_bytes payload;  // It is valid until the reader's next call or its close.
    uint64_t lsn, origin;
    uint64_t previous;  // 0: none
    uint16_t service, kind;
    uint16_t forced, known_durable;
} cnb_record;

enum { CNB_UP_TO_DURABLE, CNB_UP_TO_PUBLISHED };
// Stream::read; from CNB_NO_LSN: from the low-water mark.
int32_t cnb_reader_open(cnb_stream* stream, uint64_t from, uint32_t up_to, cnb_reader** reader);
// Reader::next. CNB_END: no more for now.
int32_t cnb_reader_next(cnb_reader* reader, cnb_record* record);
int32_t cnb_reader_position(cnb_reader* reader, uint64_t* lsn);

// The remaining calls of a reader exist since ABI version 4.

// Reader::next with a timeout, and Reader::wait. A negative time is for ever. CNB_END: the time is
// over. Both return CNB_E_CLOSED within 50 ms when another thread closes the reader.
int32_t cnb_reader_next_within(cnb_reader* reader, int64_t timeout_ns, cnb_record* record);
int32_t cnb_reader_wait(cnb_reader* reader, int64_t timeout_ns);
// cnb_reader_wait, whose result goes to `done`. Closing the reader ends it with CNB_E_CLOSED, and
// any other call for the reader with CNB_E_CANCELLED. Since ABI version 9.
int32_t cnb_reader_wait_async(cnb_reader* reader, int64_t timeout_ns, cnb_completion done,
                              void* context);
// Does nothing but cancel that wait, if there is one. Since ABI version 12.
int32_t cnb_reader_cancel_wait(cnb_reader* reader);
// Reader::next_in_pieces. The record's payload is its first piece, and `payload_bytes` receives the
// length of all pieces. CNB_END: no more for now.
int32_t cnb_reader_next_in_pieces(cnb_reader* reader, cnb_record* record, uint64_t* payload_bytes);
// Reader::next_piece. CNB_END: the record has no further piece.
int32_t cnb_reader_next_piece(cnb_reader* reader, cnb_bytes* piece);
// Reader::next_many, into an array of `capacity` records. Only the first needs its `size` set. The
// call may deliver fewer records than are there. CNB_END, with a count of 0: no more for now.
int32_t cnb_reader_next_many(cnb_reader* reader, cnb_record* records, size_t capacity,
                             size_t* count);
// Reader::previous. CNB_END: there is no older record.
int32_t cnb_reader_previous(cnb_reader* reader, cnb_record* record);
// Reader::at
int32_t cnb_reader_at(cnb_reader* reader, uint64_t lsn, cnb_record* record);

// --- participants (Service of cinnabar/node.hpp) ------------------------------------------------

// It serves one node, once, and is called until that is closed: so long its context must last.
typedef struct cnb_participant cnb_participant;
typedef struct cnb_work cnb_work;          // one thread at a time; made from the node
typedef struct cnb_replay cnb_replay;      // of the callback and its thread
typedef struct cnb_question cnb_question;  // until it is answered, or closed

typedef struct cnb_tid {
    uint64_t node, incarnation, sequence;
} cnb_tid;

// As in cinnabar/vote.hpp.
enum { CNB_TWO_PHASE, CNB_STATELESS, CNB_IMMEDIATE, CNB_STANDARD, CNB_DELAYED };
enum {
    CNB_VOTE_READ_ONLY = 1,
    CNB_VOTE_VOLATILE,
    CNB_VOTE_RECOVERABLE,
    CNB_VOTE_ABORT,
    CNB_VOTE_LATER,       // by cnb_question_answer
    CNB_VOTE_NONE,        // It defers an early vote. Since ABI version 15.
    CNB_VOTE_ONLY_LOCKS,  // Since ABI version 18.
};
enum { CNB_UNDECIDED, CNB_COMMITTED, CNB_ABORTED };
enum { CNB_ENDING_BEGINS, CNB_ENDING_COMMITTED, CNB_ENDING_ABORTED, CNB_ENDING_LOST };

typedef struct cnb_written {
    size_t size;
    cnb_bytes payload;  // until the next one is given
    uint64_t lsn;
    cnb_tid tid;
    uint32_t kind;
    uint32_t outcome;  // CNB_COMMITTED, ...
} cnb_written;

// The callbacks come in any thread, for several transactions at once.
typedef struct cnb_participant_options {
    size_t size;
    const char* name;  // required, and its own for ever
    uint32_t role;     // CNB_TWO_PHASE, ...
    uint32_t keeps_records;
    // Service::recover. `checkpoint` NULL: there is none. A negative result keeps the node closed.
    int32_t (*recover)(void* context, const cnb_bytes* checkpoint, cnb_replay* replay);
    // Service::vote. What is no CNB_VOTE_* is an alarm; the transaction aborts, and `end` hears it.
    int32_t (*vote)(void* context, cnb_tid tid, cnb_question* question);
    // Service::end, with CNB_ENDING_*; required.
    void (*end)(void* context, cnb_tid tid, uint32_t how);
    void* context;
    // An alternative to `recover`, which must then be NULL. The checkpoint is not loaded: read it
    // with cnb_replay_next_checkpoint_piece. Since ABI version 4.
    int32_t (*recover_in_pieces)(void* context, cnb_replay* replay);
    // Since ABI version 15. Unless it is 0, `vote` may also be called when a handler returns, and
    // again after each further call of the transaction. It tells those by cnb_question_is_early.
    uint64_t votes_early;
    uint64_t has_lock_free_readers;  // Service::has_lock_free_readers. Since ABI version 19.
} cnb_participant_options;

int32_t cnb_participant_open(const cnb_participant_options* options, cnb_participant** participant);
// Service::enter. The work is closed before the transaction commits.
int32_t cnb_participant_enter(cnb_participant* participant, cnb_tid tid, cnb_work** work);
// Service::checkpoint: durable at return.
int32_t cnb_participant_checkpoint(cnb_participant* participant, const void* state, size_t length,
                                   const cnb_tid* open, size_t open_count);

// Writes a checkpoint in pieces while transactions go on. One thread at a time. Closing it or its
// node abandons an unfinished checkpoint. Since ABI version 4.
typedef struct cnb_checkpoint_writer cnb_checkpoint_writer;
// Service::begin_checkpoint. Close the writer, also after it has finished.
int32_t cnb_participant_begin_checkpoint(cnb_participant* participant, const cnb_tid* open,
                                         size_t open_count, cnb_checkpoint_writer** writer);
// CheckpointWriter::write, and finish: durable at return.
int32_t cnb_checkpoint_writer_write(cnb_checkpoint_writer* writer, const void* data, size_t length);
int32_t cnb_checkpoint_writer_finish(cnb_checkpoint_writer* writer);

// Service::read_back, within its `end` alone, of that transaction.
int32_t cnb_participant_read_back(cnb_participant* participant,
                                  void (*look)(void* context, const cnb_written* written),
                                  void* context);
// Work::append, force, doom
int32_t cnb_work_append(cnb_work* work, const void* data, size_t length, uint16_t kind,
                        uint64_t* lsn);
int32_t cnb_work_force(cnb_work* work);
int32_t cnb_work_doom(cnb_work* work);
// Work::note_write. Since ABI version 19.
int32_t cnb_work_note_write(cnb_work* work);
// Replay::next. CNB_END: that was all.
int32_t cnb_replay_next(cnb_replay* replay, cnb_written* written);
// Replay::checkpoint_bytes. CNB_END: there is no checkpoint. Since ABI version 4, as is the next.
int32_t cnb_replay_checkpoint_bytes(cnb_replay* replay, uint64_t* bytes);
// Replay::next_checkpoint_piece. A piece is valid until the replay's next call. CNB_END: the
// checkpoint has no further piece.
int32_t cnb_replay_next_checkpoint_piece(cnb_replay* replay, cnb_bytes* piece);
// Question::append, answer
int32_t cnb_question_append(cnb_question* question, const void* data, size_t length, uint16_t kind,
                            uint64_t* lsn);
int32_t cnb_question_answer(cnb_question* question, int32_t vote);
// Question::is_early, since ABI version 15.
int32_t cnb_question_is_early(cnb_question* question, uint32_t* is_early);

// --- logged state (cinnabar/logged_state.hpp; since ABI version 5) ------------------------------

typedef struct cnb_snapshot cnb_snapshot;  // of a callback `save` and its thread

typedef struct cnb_fields {
    const cnb_bytes* fields;
    size_t count;
} cnb_fields;

// KeyRange: the key `first`; the keys from it up to, but without, `limit`; all keys from it on; or
// all keys that start with it.
enum { CNB_KEYS_ONE, CNB_KEYS_BETWEEN, CNB_KEYS_FROM, CNB_KEYS_PREFIX };
typedef struct cnb_keys {
    cnb_bytes first, limit;
    uint32_t extent;  // CNB_KEYS_ONE, ...
} cnb_keys;
enum { CNB_LOCK_SHARED, CNB_LOCK_EXCLUSIVE };

// The callbacks run one at a time, in any thread. Of this library they may call only
// cnb_snapshot_add. A negative result has the effect of an exception in C++.
typedef struct cnb_state_options {
    size_t size;
    const char* name;  // required
    // LoggedState::apply; required.
    int32_t (*apply)(void* context, const cnb_bytes* fields, size_t count);
    // LoggedState::save, which calls cnb_snapshot_add for each record; required.
    int32_t (*save)(void* context, cnb_snapshot* snapshot);
    // LoggedState::load. NULL: the same as `apply`.
    int32_t (*load)(void* context, const cnb_bytes* fields, size_t count);
    void* context;
} cnb_state_options;

// Makes a participant for cnb_node_open. It takes the calls below, and not cnb_participant_*.
int32_t cnb_state_open(const cnb_state_options* options, cnb_participant** state);
// LoggedState::lock, read, write and write_checkpoint
int32_t cnb_state_lock(cnb_participant* state, cnb_tid tid, const cnb_keys* keys, uint32_t mode);
int32_t cnb_state_read(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                       void (*look)(void* context, const cnb_fields* own, size_t count),
                       void* context);
int32_t cnb_state_write(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                        const cnb_bytes* fields, size_t count);
int32_t cnb_state_checkpoint(cnb_participant* state);
// cnb_state_lock and cnb_state_write, whose result goes to `done` in a thread of the node, and
// never within the call. Aborting the transaction ends a wait for the lock. A write may also wait
// up to 4 s for log space. Since ABI version 9.
int32_t cnb_state_lock_async(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                             uint32_t mode, cnb_completion done, void* context);
int32_t cnb_state_write_async(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                              const cnb_bytes* fields, size_t count, cnb_completion done,
                              void* context);
// Adds a record to the checkpoint. If the log refuses it, the checkpoint fails after `save`.
int32_t cnb_snapshot_add(cnb_snapshot* snapshot, const cnb_bytes* fields, size_t count);

// The next functions exist since ABI version 6. A `mode` of CNB_LOCK_EXCLUSIVE announces that the
// transaction will write the keys, so that two such transactions queue instead of deadlocking.

// LoggedState::look_up. `look` gets only the transaction's records whose keys overlap `keys`,
// oldest first. Its cost does not grow with the writes of other single keys.
int32_t cnb_state_look_up(cnb_participant* state, cnb_tid tid, const cnb_keys* keys, uint32_t mode,
                          void (*look)(void* context, const cnb_fields* own, size_t count),
                          void* context);
// LoggedState::look_up_async, whose result goes to `done` as that of cnb_state_lock_async does.
// `look` runs before that, perhaps within the call, and only with the lock. Both get `context`.
// Since ABI version 17.
int32_t cnb_state_look_up_async(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                                uint32_t mode,
                                void (*look)(void* context, const cnb_fields* own, size_t count),
                                cnb_completion done, void* context);
// LoggedState::read. `look` gets the transaction's records without the oldest `skipped`, which cost
// nothing. SIZE_MAX skips all.
int32_t cnb_state_read_after(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                             uint32_t mode, size_t skipped,
                             void (*look)(void* context, const cnb_fields* own, size_t count),
                             void* context);
// LoggedState::snapshot_for_checkpoint, which does not pause the participant. Call it before
// cnb_node_open, and not beside it. All three callbacks are required, and get the state's context.
//   take     runs like the state's other callbacks, and sets `*copy` to a copy of the state. If it
//            leaves NULL there, this checkpoint uses the `save` of cnb_state_options.
//   save     calls cnb_snapshot_add for each record of the copy. It runs beside other callbacks.
//   release  frees the copy, also if the checkpoint failed before `save`, but not if `take` failed.
//            It may run beside other callbacks.
// A negative result fails the checkpoint, and the previous one stays in force.
int32_t cnb_state_use_snapshots(cnb_participant* state, int32_t (*take)(void* context, void** copy),
                                int32_t (*save)(void* context, void* copy, cnb_snapshot* snapshot),
                                void (*release)(void* context, void* copy));

// --- recoverable memory (cinnabar/memory.hpp; since ABI version 5) ------------------------------

// One thread at a time; made from the node. Closing an unfinished one dooms its transaction.
typedef struct cnb_edit cnb_edit;

typedef struct cnb_memory_region {
    const char* path;
    uint64_t bytes;  // A larger size than before enlarges the region. A smaller one is refused.
} cnb_memory_region;

enum { CNB_MEMORY_IN_PLACE = 1, CNB_MEMORY_NO_LOCKS = 2, CNB_MEMORY_CHECK_STORES = 4 };
enum { CNB_EDIT_NO_RESTORE = 1 };  // Restore::from_file

typedef struct cnb_memory_options {
    size_t size;
    const char* name;  // required
    const cnb_memory_region* regions;
    size_t region_count;
    uint32_t flags;    // CNB_MEMORY_*
    uint32_t emulate;  // CNB_EMULATE_*
} cnb_memory_options;

// Makes a participant for cnb_node_open. It takes the calls below, and not cnb_participant_*.
int32_t cnb_memory_open(const cnb_memory_options* options, cnb_participant** memory);
// RecoverableMemory::region. It stays mapped until the participant and its node are both closed.
int32_t cnb_memory_get_region(cnb_participant* memory, uint32_t region, void** data,
                              size_t* length);
// RecoverableMemory::edit. Close the edit, also after it has finished.
int32_t cnb_memory_edit(cnb_participant* memory, cnb_tid tid, uint32_t flags, cnb_edit** edit);
// RecoverableMemory::commit_alone and commit_lazily. A negative result of `body` gives
// CNB_E_ABORTED.
int32_t cnb_memory_commit_alone(cnb_participant* memory, uint32_t flags,
                                int32_t (*body)(void* context, cnb_edit* edit), void* context);
int32_t cnb_memory_commit_lazily(cnb_participant* memory, uint32_t flags,
                                 int32_t (*body)(void* context, cnb_edit* edit), void* context);
// RecoverableMemory::flush and truncate
int32_t cnb_memory_flush(cnb_participant* memory);
int32_t cnb_memory_truncate(cnb_participant* memory);

// MemoryEdit::declare, lock_for_reading and finish
int32_t cnb_edit_declare(cnb_edit* edit, const void* address, size_t length);
int32_t cnb_edit_lock_for_reading(cnb_edit* edit, const void* address, size_t length);
int32_t cnb_edit_finish(cnb_edit* edit);
// These declare or lock a range, and copy it. `data` must not overlap it.
int32_t cnb_edit_write(cnb_edit* edit, uint32_t region, uint64_t offset, const void* data,
                       size_t length);
int32_t cnb_edit_read(cnb_edit* edit, uint32_t region, uint64_t offset, void* data, size_t length);
// RecoverableHeap::root, allocate and free. A block is named by its offset in the region, which can
// be stored as a pointer. No block has the offset 0.
int32_t cnb_edit_root(cnb_edit* edit, uint32_t region, size_t length, uint64_t* offset);
int32_t cnb_edit_allocate(cnb_edit* edit, uint32_t region, size_t length, uint64_t* offset);
int32_t cnb_edit_free(cnb_edit* edit, uint32_t region, uint64_t offset);

// --- nodes and transactions (cinnabar/node.hpp) -------------------------------------------------

typedef struct cnb_node cnb_node;
typedef struct cnb_transaction cnb_transaction;  // one thread at a time

typedef struct cnb_node_options {
    size_t size;
    uint64_t id;  // 1
    uint32_t restored;
    uint32_t deadline_ms;  // a minute
    const cnb_open_options* log;
    cnb_participant* const* participants;
    size_t participant_count;
    void (*on_alarm)(void* context, const char* what);  // standard error
    void* context;
    // NodeOptions::on_notice: it must neither block nor call the library. Since ABI version 11.
    void (*on_notice)(void* context, const char* what);
    uint64_t lock_timeout_ms;  // NodeOptions::lock_timeout; 0 is none. Since ABI version 15.
    uint64_t early_return;     // NodeOptions::early_return. Since ABI version 19.
} cnb_node_options;

// Node::open; without a path, Node::open_without_log.
int32_t cnb_node_open(const char* path, const cnb_node_options* options, cnb_node** node);
// Node::outcome: CNB_COMMITTED, ...
int32_t cnb_node_outcome(cnb_node* node, cnb_tid tid, uint32_t* outcome);
// Node::on_end, with CNB_IMMEDIATE, CNB_STANDARD or CNB_DELAYED.
int32_t cnb_node_on_end(cnb_node* node, cnb_tid tid, uint32_t when,
                        void (*handler)(void* context, uint32_t how), void* context);
// Node::doom. Since ABI version 19.
int32_t cnb_node_doom(cnb_node* node, cnb_tid tid);
// Node::remove_service: durable at return.
int32_t cnb_node_remove_participant(cnb_node* node, const char* name);
// Node::drain (since ABI version 7).
int32_t cnb_node_drain(cnb_node* node, uint32_t timeout_ms);
// The next four exist since ABI version 12. Node::drain_async:
int32_t cnb_node_drain_async(cnb_node* node, uint32_t timeout_ms, cnb_completion done,
                             void* context);
// PendingWait::cancel, for the node's waits that were started with this context. Their completions
// get CNB_E_CANCELLED unless they have their result. CNB_END: there is none. A commit is no wait.
int32_t cnb_node_cancel(cnb_node* node, const void* context);
// Node::counters. `oldest_in_doubt` becomes the key "oldest_in_doubt_ms", and "lock_waits" is a
// count. The histograms and the expiry of the certificate are only in the metrics. Since ABI
// version 17, "stores" has the report of cnb_kv_counters under the name of each store.
int32_t cnb_node_counters(cnb_node* node, char** json);
// The same in Prometheus's text format, for the program's own HTTP server. Free it like the JSON.
int32_t cnb_node_metrics(cnb_node* node, char** text);
// back_up of a node, with its regions: durable at return. Since ABI version 10.
int32_t cnb_backup_node(cnb_node* node, const char* folder, char** json);
// The same with options. Since ABI version 19.
int32_t cnb_backup_node_with(cnb_node* node, const char* folder, const cnb_backup_options* options,
                             char** json);

// Node::begin; `deadline_ms` 0: the node's. Close it, also after its commit or abort.
int32_t cnb_transaction_begin(cnb_node* node, uint32_t deadline_ms, cnb_transaction** transaction,
                              cnb_tid* tid);
// Transaction::commit: durable at return.
int32_t cnb_transaction_commit(cnb_transaction* transaction);
// Transaction::commit_async. The handle may be closed once the call has returned, and no longer
// tells the outcome. Since ABI version 8.
int32_t cnb_transaction_commit_async(cnb_transaction* transaction, cnb_completion done,
                                     void* context);
// Transaction::abort. It fails as Transaction::confirm_reads, and has aborted then too.
int32_t cnb_transaction_abort(cnb_transaction* transaction);
// Transaction::abort_async. The handle may be closed once the call has returned. Since ABI
// version 19.
int32_t cnb_transaction_abort_async(cnb_transaction* transaction, cnb_completion done,
                                    void* context);
// Transaction::end, so far. `reason`: "deadline", ...; it stays for ever.
int32_t cnb_transaction_get_end(cnb_transaction* transaction, uint32_t* outcome,
                                const char** reason, uint32_t* forces);

// --- retries (cinnabar/retry.hpp; since ABI version 6) ------------------------------------------

// run_transaction: runs `body` in a new transaction and commits, durably at return. While either
// fails with CNB_E_ABORTED and a retry can help, it starts over after a random pause, with the age
// of the first attempt, until `patience_ms` have passed (0: a minute).
// `body` runs in the calling thread. It closes the works and edits that it opens, and returns
// CNB_OK or a negative number, which aborts the transaction. If that number is the error of its
// last failed call, the message is kept.
// Errors: those of the last attempt, which include any negative result of `body`. After
// CNB_E_UNDECIDED the transaction may yet commit.
int32_t cnb_run_transaction(cnb_node* node, uint32_t patience_ms,
                            int32_t (*body)(void* context, cnb_tid tid), void* context);

// The next type and two functions exist since ABI version 17.

// One attempt of cnb_run_transaction_async. It is made from the node, and any thread may finish it.
// Closing it instead fails the transaction with CNB_E_FAILED.
typedef struct cnb_attempt cnb_attempt;
// run_transaction_async: cnb_run_transaction without a thread. `body` begins the work of an
// attempt, and passes `attempt` to cnb_attempt_finish when that work has ended. It runs within the
// call for the first attempt, and as a completion for later ones. `done` gets the last result.
//
// cnb_node_cancel with this context aborts the transaction, unless its commit has begun. `done`
// still waits for the attempt, and may then run within cnb_attempt_finish.
//
// Closing the node does not wait for an attempt: `done` gets CNB_E_CLOSED, and the completions of
// the body's own waits may follow it. Free what those use only after cnb_close has returned.
int32_t cnb_run_transaction_async(cnb_node* node, uint32_t patience_ms,
                                  void (*body)(void* context, cnb_tid tid, cnb_attempt* attempt),
                                  cnb_completion done, void* context);
// Commits the attempt's transaction, or aborts it if `result` is negative, and closes the handle.
// For an error of the library, pass cnb_error_message(), which says whether a retry can help. The
// message may be NULL. A result that is no CNB_E_* or CNB_PROGRAM_ERROR becomes CNB_E_FAILED.
int32_t cnb_attempt_finish(cnb_attempt* attempt, int32_t result, const char* message);

// Node::retry, for a loop of your own: as cnb_transaction_begin, but the new transaction has the
// age of `failed`, so it eventually wins every deadlock. Abort `failed` before, and close it after.
int32_t cnb_transaction_retry(cnb_node* node, cnb_transaction* failed, uint32_t deadline_ms,
                              cnb_transaction** transaction, cnb_tid* tid);
// can_retry_help: 1 or 0, for an error and its cnb_error_message(), which may be NULL.
uint32_t cnb_can_retry_help(int32_t code, const char* message);

// --- breadcrumbs (cinnabar/breadcrumbs.hpp; since ABI version 7) --------------------------------

// Each is the method of Breadcrumbs that has its name. `number` is for cnb_breadcrumb_reclaim().
int32_t cnb_breadcrumb_user(cnb_node* node, cnb_tid tid, const char* what,
                            void (*handler)(void* context), void* context, uint64_t* number);
int32_t cnb_breadcrumb_temporary_file(cnb_node* node, cnb_tid tid, const char* folder, char** path,
                                      uint64_t* number);
int32_t cnb_breadcrumb_child_process(cnb_node* node, cnb_tid tid, int32_t pid, uint64_t* number);
int32_t cnb_breadcrumb_reclaim(cnb_node* node, cnb_tid tid, uint64_t number);

#ifdef __cplusplus
}
#endif

#include "cinnabar_crash.h"

#endif
