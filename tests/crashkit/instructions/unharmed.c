// Correct programs that the tracing must not change. Each exits with 0.
//
//   unharmed PROGRAM FILE
#define _GNU_SOURCE  // NOLINT
#include <errno.h>
#include <libpmem.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <ucontext.h>

#include "mapped_file.h"

static volatile long* pool;
static volatile sig_atomic_t beats;
static sigset_t all_signals;

static void beat(int unused) {
    pool[0] = ++beats;
    __asm__ volatile("clwb %0; sfence" : "+m"(pool[0]));
    (void)unused;
}

// Each of these calls has a stack that the tester has not seen.
static void beat_with_libpmem(int unused) {
    pool[0] = ++beats;
    pmem_persist((void*)pool, sizeof(long));
    (void)unused;
}

static void allocate_during(void (*handler)(int)) {
    static void* blocks[256];
    require(signal(SIGALRM, handler) != SIG_ERR, "signal");
    for (int next = 0; beats < 150;) {
        if (beats == next && ++next != 0) ualarm(200, 0);
        const size_t at = (size_t)random();
        free(blocks[at % 256]);
        blocks[at % 256] = malloc(1100 + at % 9000);
    }
}

static void flush_within_malloc(void) {
    allocate_during(beat);
}

static void libpmem_within_malloc(void) {
    allocate_during(beat_with_libpmem);
}

static void* beat_in_thread(void* unused) {
    beat(0);
    return unused;
}

static void blocked_by_attribute(void) {
    pthread_attr_t attributes;
    pthread_t thread = 0;
    pthread_attr_init(&attributes);
    pthread_attr_setsigmask_np(&attributes, &all_signals);
    require(pthread_create(&thread, &attributes, beat_in_thread, NULL) == 0, "pthread_create");
    pthread_join(thread, NULL);
}

static void blocked_by_system_call(void) {
    require(syscall(SYS_rt_sigprocmask, SIG_BLOCK, &all_signals, NULL, 8) == 0, "syscall");
    beat(0);
}

static void blocked_in_poll(void) {
    require(signal(SIGALRM, beat) != SIG_ERR, "signal");
    sigprocmask(SIG_BLOCK, &all_signals, NULL);
    raise(SIGALRM);
    sigdelset(&all_signals, SIGALRM);
    struct pollfd file = {.fd = -1};
    const volatile nfds_t count = 1;  // A fortified build checks it at run time.
    require(ppoll(&file, count, NULL, &all_signals) < 0 && beats == 1, "ppoll");
}

static void blocked_in_epoll(void) {
    struct epoll_event event;
    require(signal(SIGALRM, beat) != SIG_ERR, "signal");
    sigprocmask(SIG_BLOCK, &all_signals, NULL);
    raise(SIGALRM);
    sigdelset(&all_signals, SIGALRM);
    require(epoll_pwait2(epoll_create1(0), &event, 1, NULL, &all_signals) < 0 && beats == 1,
            "epoll_pwait2");
}

// Abseil finds out in this way whether an address is readable.
static void refused_mask(void) {
    require(syscall(SYS_rt_sigprocmask, ~0, 8, NULL, 8) < 0, "syscall");
    errno = 0;
}

static void beat_and_post(union sigval semaphore) {
    beat(0);
    sem_post(semaphore.sival_ptr);
}

static void blocked_in_timer(void) {
    static sem_t done;
    struct sigevent event = {.sigev_notify = SIGEV_THREAD, .sigev_notify_function = beat_and_post};
    timer_t timer = NULL;
    event.sigev_value.sival_ptr = &done;
    require(sem_init(&done, 0, 0) == 0 && timer_create(CLOCK_MONOTONIC, &event, &timer) == 0 &&
                timer_settime(timer, 0, &(struct itimerspec){.it_value.tv_nsec = 1}, NULL) == 0,
            "timer");
    sem_wait(&done);
}

// The tester cannot prevent this.
static void blocked_by_context(void) {
    static ucontext_t context;
    static volatile int passes;
    getcontext(&context);
    context.uc_sigmask = all_signals;
    if (passes++ == 0) setcontext(&context);
    beat(0);
}

#define SAVE_REGISTERS(instruction)                                       \
    __asm__ volatile("movq %1, %%xmm9; " instruction " (%0)"              \
                     :                                                    \
                     : "r"(&pool[64]), "r"(0x1122334455L), "a"(3), "d"(0) \
                     : "xmm9", "memory");                                 \
    require(pool[64 + (160 + 9 * 16) / 8] == 0x1122334455L, instruction)

static void fxsave(void) {
    SAVE_REGISTERS("fxsave64");
}

static void xsave(void) {
    SAVE_REGISTERS("xsave64");
}

static void control_words(void) {
    const unsigned round_up = 0x5F80;
    const unsigned short single_precision = 0x007F;
    __asm__ volatile("ldmxcsr %2; fldcw %3; stmxcsr %0; fnstcw %1"
                     : "+m"(pool[8]), "+m"(pool[9])
                     : "m"(round_up), "m"(single_precision));
    require(pool[8] == round_up && pool[9] == single_precision, "the control words");
}

// clang-format off
#define PROGRAM(name) {#name, name}
static const struct {
    const char* name;
    void (*run)(void);
} kPrograms[] = {
    PROGRAM(flush_within_malloc), PROGRAM(libpmem_within_malloc), PROGRAM(blocked_by_attribute),
    PROGRAM(blocked_by_system_call), PROGRAM(blocked_in_poll), PROGRAM(blocked_in_timer),
    PROGRAM(blocked_by_context), PROGRAM(fxsave), PROGRAM(xsave), PROGRAM(control_words),
    PROGRAM(blocked_in_epoll), PROGRAM(refused_mask)};
// clang-format on

int main(int argc, char** argv) {
    require(argc == 3, "arguments");
    pool = map_file(argv[2], 4096);
    sigfillset(&all_signals);
    beat(0);
    beats = 0;
    size_t at = 0;
    while (strcmp(kPrograms[at].name, argv[1]) != 0) ++at;
    kPrograms[at].run();
    return 0;
}
