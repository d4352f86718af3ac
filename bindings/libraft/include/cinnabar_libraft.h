// A raft_io for libraft, with libraft's own libuv network and cinnabar's storage. Entries, the term
// and the vote are stored in a pool, and the data of snapshots in files. Link -lcinnabar_libraft
// (CMake: cinnabar::libraft; pkg-config: cinnabar-libraft).
//
// libraft 0.15, which Debian 12 has, can lose acknowledged entries on any store. Each open reports
// that. Use 0.22.
//
// Ownership. The program owns the raft_io, the loop and the transport, as with raft_uv_init. The
// folder and the pool belong to one member. Strings are copied before a call returns.
//
// Threads. Use these calls and the raft_io only in the thread of the loop. Appends and snapshots do
// not wait for a disk there: raft_init starts a thread for the pool, and libuv's thread pool writes
// the files. The term and the vote are written within the call, as libraft requires. If a callback
// of the loop cannot allocate memory, the process ends.
//
// Durability. A term, a vote, a bootstrap and a recovery are durable at return. Entries and
// snapshots are durable when libraft is notified. A snapshot and the removal of the entries that it
// replaces are one atomic change.
//
// Errors of raft_init, which opens the pool. Each also sets raft_errmsg() and cnb_libraft_status().
//   RAFT_BADID         The pool or the folder belongs to another member.
//   RAFT_INVALID       The folder has libraft's own files; the pool holds other data, or is a copy
//                      and accept_copy is 0; a size is not valid.
//   RAFT_NOTFOUND      The folder is missing, or the pool that was used with it.
//   RAFT_BUSY          The pool is open elsewhere.
//   RAFT_MALFORMED     The file is no pool, or a later version has written it.
//   RAFT_CORRUPT, RAFT_UNAUTHORIZED, RAFT_NOSPACE, RAFT_NOMEM, RAFT_IOERR
// raft_start returns the last five too, and RAFT_NOTFOUND if the snapshot's file is missing. So do
// raft_bootstrap and raft_recover, which also return RAFT_BUSY after raft_start. raft_bootstrap
// returns RAFT_CANTBOOTSTRAP if the member has a term, and raft_recover RAFT_INVALID if it has no
// entry and no snapshot.
#ifndef CINNABAR_LIBRAFT_H
#define CINNABAR_LIBRAFT_H

// NOLINTBEGIN(modernize-deprecated-headers,readability-identifier-naming): this is C.
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <uv.h>

// libraft's headers are not written for C++, so a C++ program includes this one in their place.
// They declare no C linkage, and the static assertions of 0.22 are valid only in C.
#ifdef __cplusplus
extern "C" {
#pragma push_macro("static_assert")
#undef static_assert
#define static_assert(...) static_assert(true, "")  // NOLINT
#endif
#include <raft.h>
#include <raft/uv.h>
#ifdef __cplusplus
#pragma pop_macro("static_assert")
#endif

// Begin with `struct cnb_libraft_options o = {.size = sizeof o};`. A field of 0 has its default.
struct cnb_libraft_options {
    size_t size;
    const char* pool;  // The default is "raft.pool" in the folder.
    // These three apply when the pool is created. Entries may take about half of it.
    uint64_t pool_bytes;      // The default is 64 MiB.
    uint64_t segment_bytes;   // The default is 1 MiB. A pool needs 16 segments.
    uint64_t max_pool_bytes;  // The pool grows up to this size. The default is 64 GiB.
    // Opens a pool that a copy or a restore has made. That is safe only if the original has not
    // been written since.
    uint32_t accept_copy;
    // Treats the pool as persistent memory, for measurements. Nothing survives a power failure.
    uint32_t emulate;
    // Receives each new error of a running member, and the warning about an old libraft, whose
    // status is 0. It runs in the loop's thread, and must not call libraft. The default prints to
    // standard error.
    void (*report)(void* context, int status, const char* message);
    void* context;
};

// Takes the place of raft_uv_init. The folder must exist. `options` may be NULL. The calls
// raft_uv_set_* may be used on `io` afterwards; those about storage have no effect.
// Errors, which io->errmsg describes: RAFT_INVALID (a missing argument; options of an unknown
// size), RAFT_NAMETOOLONG, RAFT_NOTFOUND (the current folder), RAFT_NOMEM.
int cnb_libraft_init(struct raft_io* io, struct uv_loop_s* loop, const char* folder,
                     struct raft_uv_transport* transport,
                     const struct cnb_libraft_options* options);

// Takes the place of raft_uv_close. Call it in or after the callback of raft_close, or if raft_init
// has failed or was not called. It does nothing if `io` is not from cnb_libraft_init.
void cnb_libraft_close(struct raft_io* io);

// libraft 0.22 aborts if the storage of a running member returns an error, so none is returned.
// This call gives the present error, or 0. `message` may be NULL; the text is valid until the loop
// runs on or libraft is called.
//   RAFT_NOSPACE, RAFT_NOMEM   Writes wait and are retried. The member takes part in elections.
//   RAFT_IOERR, RAFT_CORRUPT, RAFT_TOOBIG (an entry above 64 MiB), and any other
//                              The member has stopped: it sends no message and completes no write.
//                              Close it, and start it again to go on with what is durable.
// It returns RAFT_INVALID if `io` is not from cnb_libraft_init.
int cnb_libraft_status(struct raft_io* io, const char** message);

// Gives the pool's metrics in Prometheus's text format. The caller frees `*text` with free(). The
// call can wait for a sync that prepares segments. Errors: RAFT_INVALID (`text` is NULL; `io` is
// not from cnb_libraft_init; raft_init has not succeeded, or raft_close was called), RAFT_NOMEM.
int cnb_libraft_metrics(struct raft_io* io, char** text);

#ifdef __cplusplus
}
#endif

// NOLINTEND(modernize-deprecated-headers,readability-identifier-naming)
#endif
