// The Raft log store, from C.
#include "expect.h"

#include <cinnabar_raft.h>

static const cnb_create_options kSmall = {sizeof kSmall, 12 << 20, 64 << 10, 0};

static int32_t open_as(const char* path, const char* member, cnb_raft** raft) {
    const cnb_raft_options options = {.size = sizeof options, .member = member, .create = &kSmall};
    return cnb_raft_open(path, &options, raft);
}

static void count_success(void* context, int32_t result) {
    *(int*)context += result == CNB_OK;
}

static void a_batch_is_read_back(void) {
    cnb_raft* raft = NULL;
    const cnb_raft_change batch[] = {
        {.kind = CNB_RAFT_RESET, .group = 7, .index = 10, .term = 2},
        {.group = 7, .index = 11, .term = 3, .type = 4, .data = {"one", 3}},
        {.group = 7, .index = 12, .term = 3, .data = {"three", 5}},
        {.kind = CNB_RAFT_PUT, .group = 8, .key = {"vote", 4}, .data = {"a\0b", 3}}};
    int successes = 0;
    OK(open_as("pool", "first", &raft));
    OK(cnb_raft_write(raft, batch, 3));
    OK(cnb_raft_write_async(raft, batch + 3, 1, count_success, &successes));
    OK(cnb_close(raft));
    EXPECT(successes == 1);
    FAILS(WRONG_MEMBER, open_as("pool", "second", &raft));
    OK(open_as("pool", NULL, &raft));

    cnb_raft_entry* entries = NULL;
    size_t count = 0;
    OK(cnb_raft_entries(raft, 7, 11, 13, UINT64_MAX, &entries, &count));
    EXPECT(count == 2 && entries[0].type == 4 && equals(entries[0].data, "one"));
    EXPECT(entries[1].index == 12 && entries[1].term == 3 && equals(entries[1].data, "three"));
    free(entries);
    FAILS(BELOW_LOW_WATER, cnb_raft_entries(raft, 7, 10, 13, 0, &entries, &count));

    uint64_t term = 0;
    OK(cnb_raft_term(raft, 7, 10, &term));
    EXPECT(term == 2);
    FAILS(NEVER_APPENDED, cnb_raft_term(raft, 7, 13, &term));

    char* text = NULL;
    OK(cnb_raft_get(raft, 8, "vote", 4, &text, &count));
    EXPECT(count == 3 && memcmp(text, "a\0b", 3) == 0);
    free(text);
    FAILS(NOT_FOUND, cnb_raft_get(raft, 7, "vote", 4, &text, &count));

    cnb_raft_group state, *groups = NULL;
    OK(cnb_raft_get_group(raft, 7, &state));
    EXPECT(state.first_index == 11 && state.last_index == 12 && state.last_term == 3);
    OK(cnb_raft_groups(raft, &groups, &count));
    EXPECT(count == 2 && groups[1].group == 8);
    free(groups);
    OK(cnb_raft_info(raft, &text));
    EXPECT(says(text, "\"segment_bytes\":65536"));
    OK(cnb_raft_metrics(raft, &text));
    EXPECT(says(text, "\ncinnabar_raft_groups 2\n"));

    FAILS(INVALID_ARGUMENT, cnb_raft_write(raft, &(cnb_raft_change){.kind = 6}, 1));
    FAILS(INVALID_ARGUMENT, cnb_raft_write(raft, &(cnb_raft_change){.type = 256, .index = 1}, 1));
    FAILS(INVALID_ARGUMENT, cnb_raft_write(raft, &(cnb_raft_change){.data = {NULL, 1}}, 1));
    OK(cnb_close(raft));
}

static void a_copy_needs_acceptance(void) {
    cnb_raft* raft = NULL;
    OK(cnb_log_copy("pool", "copy", 0, NULL));
    FAILS(COPIED, cnb_raft_open("copy", NULL, &raft));
    const cnb_raft_options accept = {.size = sizeof accept, .accept_copy = 1, .must_exist = 1};
    FAILS(NOT_FOUND, cnb_raft_open("missing", &accept, &raft));
    OK(cnb_raft_open("copy", &accept, &raft));
    OK(cnb_close(raft));
}

int main(void) {
    a_batch_is_read_back();
    a_copy_needs_acceptance();
}
