// Recoverable memory through pointers, which the Python package does not use.
#include "expect.h"

static cnb_node* open_memory(cnb_participant** memory, char** region) {
    const cnb_memory_region file = {"region", 4096};
    const cnb_memory_options options = {.size = sizeof options,
                                        .name = "memory",
                                        .regions = &file,
                                        .region_count = 1,
                                        .flags = CNB_MEMORY_CHECK_STORES};
    const cnb_node_options node_options = {
        .size = sizeof node_options, .participants = memory, .participant_count = 1};
    cnb_node* node = NULL;
    void* data = NULL;
    size_t length = 0;
    OK(cnb_memory_open(&options, memory));
    OK(cnb_node_open("pool", &node_options, &node));
    FAILS(INVALID_ARGUMENT, cnb_memory_get_region(*memory, 1, &data, &length));
    OK(cnb_memory_get_region(*memory, 0, &data, &length));
    EXPECT(length == 4096);
    *region = data;
    return node;
}

static int32_t count_run(void* counter, cnb_edit* edit) {
    OK(cnb_edit_declare(edit, counter, 1));
    ++*(char*)counter;
    return 0;
}

int main(void) {
    make_pool("pool");
    for (int run = 0; run < 3; ++run) {
        cnb_participant* memory = NULL;
        char* region = NULL;
        cnb_node* const node = open_memory(&memory, &region);
        cnb_transaction* transaction = NULL;
        cnb_tid tid;
        cnb_edit* edit = NULL;
        OK(cnb_transaction_begin(node, 0, &transaction, &tid));
        OK(cnb_memory_edit(memory, tid, 0, &edit));
        OK(cnb_edit_lock_for_reading(edit, region, 2));
        EXPECT(region[0] == (run > 0) && region[1] == 0);
        OK(cnb_edit_declare(edit, region, 1));
        ++region[0];
        if (run == 0) {
            OK(cnb_edit_finish(edit));
            OK(cnb_transaction_commit(transaction));
        } else {
            region[1] = 1;
            FAILS(INVALID_ARGUMENT, cnb_edit_finish(edit));
            EXPECT(strstr(cnb_error_message(), "offset 1"));
            FAILS(ABORTED, cnb_transaction_commit(transaction));
        }
        OK(cnb_memory_commit_alone(memory, 0, count_run, region + 2));
        EXPECT(region[2] == run + 1);
        OK(cnb_close(node));
        OK(cnb_close(memory));
    }
}
