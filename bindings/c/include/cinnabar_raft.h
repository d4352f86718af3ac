// cinnabar for C: the Raft log store, since ABI version 13. Link -lcinnabar. The conventions of
// cinnabar.h hold here, and each call is the one of cinnabar/raft.hpp that its comment names.
#ifndef CINNABAR_RAFT_H
#define CINNABAR_RAFT_H

#include "cinnabar.h"

// NOLINTBEGIN(modernize-use-using, readability-identifier-naming): this is C.

#ifdef __cplusplus
extern "C" {
#endif

typedef struct cnb_raft cnb_raft;

typedef struct cnb_raft_options {
    size_t size;
    const char* member;
    uint64_t accept_copy;
    const cnb_create_options* create;  // NULL: 64 MiB, which grow up to 64 GiB.
    const cnb_open_options* open;
    uint64_t must_exist;
} cnb_raft_options;

enum {
    CNB_RAFT_APPEND,         // It takes index, term, type and data.
    CNB_RAFT_TRUNCATE_FROM,  // It takes index.
    CNB_RAFT_COMPACT_TO,     // It takes index.
    CNB_RAFT_RESET,          // It takes index and term.
    CNB_RAFT_REMOVE_GROUP,
    CNB_RAFT_PUT  // It takes key and data.
};

// This struct and the next two never grow.
typedef struct cnb_raft_change {
    uint32_t kind;  // CNB_RAFT_*
    uint32_t type;  // It is from 0 to 255.
    uint64_t group;
    uint64_t index;
    uint64_t term;
    cnb_bytes key;
    cnb_bytes data;
} cnb_raft_change;

typedef struct cnb_raft_entry {
    uint64_t index;
    uint64_t term;
    uint64_t type;
    cnb_bytes data;
} cnb_raft_entry;

typedef struct cnb_raft_group {
    uint64_t group;
    uint64_t first_index;
    uint64_t last_index;
    uint64_t last_term;
    uint64_t live_bytes;
} cnb_raft_group;

// RaftLog::open: it creates a pool that is missing, unless must_exist is set.
int32_t cnb_raft_open(const char* path, const cnb_raft_options* options, cnb_raft** raft);
// RaftLog::write: durable at return.
int32_t cnb_raft_write(cnb_raft* raft, const cnb_raft_change* changes, size_t count);
// RaftLog::write_async. `done` must not block or use this handle.
int32_t cnb_raft_write_async(cnb_raft* raft, const cnb_raft_change* changes, size_t count,
                             cnb_completion done, void* context);
// RaftLog::group, groups and term. The caller frees `*groups` with free().
int32_t cnb_raft_get_group(cnb_raft* raft, uint64_t group, cnb_raft_group* state);
int32_t cnb_raft_groups(cnb_raft* raft, cnb_raft_group** groups, size_t* count);
int32_t cnb_raft_term(cnb_raft* raft, uint64_t group, uint64_t index, uint64_t* term);
// RaftLog::entries. One free() of `*entries` frees their data too.
int32_t cnb_raft_entries(cnb_raft* raft, uint64_t group, uint64_t begin, uint64_t end,
                         uint64_t bytes_max, cnb_raft_entry** entries, size_t* count);
// RaftLog::get. CNB_E_NOT_FOUND: the key has no value.
int32_t cnb_raft_get(cnb_raft* raft, uint64_t group, const void* key, size_t key_length,
                     char** value, size_t* length);
// As cnb_log_info, for the pool.
int32_t cnb_raft_info(cnb_raft* raft, char** json);
// As cnb_log_metrics, with the live bytes and their limit. Since ABI version 16.
int32_t cnb_raft_metrics(cnb_raft* raft, char** text);

#ifdef __cplusplus
}
#endif

// NOLINTEND(modernize-use-using, readability-identifier-naming)

#endif
