// Backups into a folder, from C.
#include "expect.h"

#include <time.h>

static int64_t now_us(void) {
    struct timespec time;
    clock_gettime(CLOCK_REALTIME, &time);
    return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

static void a_pool_is_restored_to_a_time(void) {
    cnb_log* log = NULL;
    char* text = NULL;
    cnb_stream* stream = open_stream("pool", 0, &log);
    OK(cnb_stream_append(stream, "one", 3, NULL, NULL));
    OK(cnb_backup_pool("pool", "folder", &text));
    EXPECT(says(text, "\"is_base\":true"));
    cnb_restore_point_options earlier = {.size = sizeof earlier, .until_us = now_us()};
    OK(cnb_stream_append(stream, "two", 3, NULL, NULL));
    OK(cnb_backup_pool("pool", "folder", NULL));
    OK(cnb_close(log));

    earlier.size = offsetof(cnb_restore_point_options, allow_partial);  // That of ABI version 10.
    OK(cnb_backup_restore("folder", "earlier", &earlier, &text));
    EXPECT(says(text, "\"records\":1"));
    FAILS(INVALID_ARGUMENT, cnb_backup_verify("folder", NULL));
    OK(cnb_backup_prune("folder", 0, CNB_PRUNE_DRY_RUN | CNB_PRUNE_ACROSS_GAPS, NULL));
    OK(cnb_backup_verify("folder", &text));
    EXPECT(says(text, "\"points\":2"));
    FAILS(INVALID_ARGUMENT, cnb_backup_prune("folder", -1, 0, NULL));
    OK(cnb_backup_prune("folder", 0, 0, &text));
    EXPECT(says(text, "\"points_kept\":1"));
    FAILS(BELOW_LOW_WATER, cnb_backup_restore("folder", "pruned", &earlier, NULL));
    OK(cnb_backup_restore("folder", "newest", NULL, &text));
    EXPECT(says(text, "\"records\":2"));
}

static void a_node_backs_itself_up(void) {
    cnb_node* node = NULL;
    char* text = NULL;
    make_pool("node");
    OK(cnb_node_open("node", NULL, &node));
    FAILS(INVALID_ARGUMENT, cnb_backup_node(node, "folder", NULL));
    OK(cnb_backup_node(node, "own", NULL));
    const cnb_backup_options options = {.size = sizeof options, .allow_partial = 1};
    OK(cnb_backup_node_with(node, "own", &options, NULL));
    OK(cnb_backup_pool_with("node", "own", &options, NULL));
    OK(cnb_close(node));
    OK(cnb_backup_restore("own", "restored", NULL, &text));
    EXPECT(says(text, "transactions"));
}

int main(void) {
    a_pool_is_restored_to_a_time();
    a_node_backs_itself_up();
}
