// A counter that libraft stores in a cinnabar pool, in a cluster of one member. Each run adds 1.
// Usage: example FOLDER ADDRESS
#include <cinnabar_libraft.h>
#include <signal.h>
#include <stdlib.h>

static uv_loop_t loop;
static struct raft_uv_transport transport;
static struct raft_io io;
static struct raft server;
static uint64_t counter;

static void check(int status, const char* message) {
    if (status == 0) return;
    fprintf(stderr, "%s: %s\n", raft_strerror(status), message);
    exit(1);
}

static struct raft_buffer buffer_of(uint64_t value) {
    uint64_t* word = raft_malloc(sizeof *word);
    if (word == NULL) abort();
    *word = value;
    return (struct raft_buffer){word, sizeof *word};
}

static int apply(struct raft_fsm* fsm, const struct raft_buffer* command, void** result) {
    counter += *(const uint64_t*)command->base;
    *result = fsm->data;
    return 0;
}

static int snapshot(struct raft_fsm* fsm, struct raft_buffer** buffers, unsigned* count) {
    *buffers = raft_malloc(sizeof **buffers);
    if (*buffers == NULL) return RAFT_NOMEM;
    **buffers = buffer_of(*(const uint64_t*)fsm->data);
    *count = 1;
    return 0;
}

static int restore(struct raft_fsm* fsm, struct raft_buffer* buffer) {
    *(uint64_t*)fsm->data = *(const uint64_t*)buffer->base;
    raft_free(buffer->base);
    return 0;
}

static void applied(struct raft_apply* request, int status, void* result) {
    check(status, raft_errmsg(request->data));
    printf("the counter is %llu\n", (unsigned long long)*(const uint64_t*)result);
    uv_stop(&loop);
}

static void closed(struct raft* closed_server) {
    cnb_libraft_close(closed_server->io);  // This was raft_uv_close.
    raft_uv_tcp_close(&transport);
}

int main(int argc, char** argv) {
    if (argc != 3) return fputs("usage: example FOLDER ADDRESS\n", stderr), 1;
    const char *folder = argv[1], *address = argv[2];
    struct raft_fsm fsm = {
        .version = 1, .data = &counter, .apply = apply, .snapshot = snapshot, .restore = restore};
    signal(SIGPIPE, SIG_IGN);
    uv_loop_init(&loop);
#ifdef RAFT_VERSION_NUMBER
    transport.version = 1;
#endif
    check(raft_uv_tcp_init(&transport, &loop), transport.errmsg);
    // This was raft_uv_init(&io, &loop, folder, &transport).
    check(cnb_libraft_init(&io, &loop, folder, &transport, NULL), io.errmsg);
    check(raft_init(&server, &io, &fsm, 1, address), server.errmsg);

    struct raft_configuration configuration;
    raft_configuration_init(&configuration);
    check(raft_configuration_add(&configuration, 1, address, RAFT_VOTER), address);
    const int status = raft_bootstrap(&server, &configuration);
    check(status == RAFT_CANTBOOTSTRAP ? 0 : status, io.errmsg);
    raft_configuration_close(&configuration);
    check(raft_start(&server), server.errmsg);

    struct raft_apply request = {.data = &server};
    const struct raft_buffer command = buffer_of(1);
    check(raft_apply(&server, &request, &command, 1, applied), server.errmsg);
    uv_run(&loop, UV_RUN_DEFAULT);
    raft_close(&server, closed);
    uv_run(&loop, UV_RUN_DEFAULT);
    return uv_loop_close(&loop) != 0;
}
