// A durable record, in C.
#include <cinnabar.h>
#include <stdio.h>
int main(void) {
    cnb_log* log; cnb_stream* s; uint64_t lsn;
    cnb_log_create("ore.pool", NULL);  // unless it is there
    if (cnb_log_open("ore.pool", 0, &log) || cnb_stream_open(log, "orders", CNB_STREAM_CREATE, &s)
        || cnb_stream_append(s, "ten tons", 8, NULL, &lsn)) return puts(cnb_error_message()), 1;
    printf("durable at LSN %lu\n", lsn);
    return cnb_close(log) != CNB_OK;
}
