// Has only one call of the C library between a job's flush and its count. That is correct if the
// call executes a locked instruction, which `step` finds out by running it one instruction at a
// time.
//
//   lock_calls list
//   lock_calls step CALL alone|threads      prints "locked" or "plain"
//   lock_calls run CALL alone|threads FILE
#define _GNU_SOURCE  // NOLINT
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdbool.h>
#include <string.h>
#include <threads.h>
#include <ucontext.h>

#include "mapped_file.h"

enum { kTrapFlag = 0x100, kCount = 0, kJob = 8 };

static volatile long* pool;
static volatile sig_atomic_t has_locked;

static void on_step(int number, siginfo_t* signal, void* context) {
    const unsigned char* code = (void*)((ucontext_t*)context)->uc_mcontext.gregs[REG_RIP];
    const unsigned char* opcode = (code[0] & 0xF0) == 0x40 ? code + 1 : code;
    if (code[0] == 0xF0 || ((opcode[0] & 0xFE) == 0x86 && opcode[1] < 0xC0)) has_locked = 1;
    (void)number, (void)signal;
}

// Without a file, it steps through the call.
static void begin(void) {
    if (pool == NULL) {
        __asm__ volatile("add $-128, %%rsp; pushf; orq %0, (%%rsp); popf; sub $-128, %%rsp"
                         :
                         : "i"(kTrapFlag)
                         : "cc");
        return;
    }
    pool[kJob] = 7;
    __asm__ volatile("clwb %0" : "+m"(pool[kJob]));
}

static void end(void) {
    if (pool == NULL) {
        const bool was_locked = has_locked;
        puts(was_locked ? "locked" : "plain");
        exit(0);
    }
    pool[kCount] = 1;
    __asm__ volatile("clwb %0; sfence" : "+m"(pool[kCount]));
    exit(0);
}

static pthread_mutex_t plain = PTHREAD_MUTEX_INITIALIZER;
static pthread_mutex_t recursive = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;
static pthread_mutex_t checked = PTHREAD_ERRORCHECK_MUTEX_INITIALIZER_NP;
static pthread_mutex_t adaptive = PTHREAD_ADAPTIVE_MUTEX_INITIALIZER_NP;
static pthread_mutex_t shared;
static pthread_rwlock_t rwlock = PTHREAD_RWLOCK_INITIALIZER;
static pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
static pthread_spinlock_t spin;
static sem_t semaphore;
static mtx_t standard;
static cnd_t standard_condition;
static const struct timespec kPast = {1, 0};

static void* wait_for_signal(void* is_waiting) {
    pthread_mutex_lock(&plain);
    *(volatile bool*)is_waiting = true;
    pthread_cond_wait(&condition, &plain);
    pause();
    return NULL;
}

static void start_waiter(void) {
    static volatile bool is_waiting;
    pthread_t thread = 0;
    require(pthread_create(&thread, NULL, wait_for_signal, (void*)&is_waiting) == 0, "a thread");
    while (!is_waiting) usleep(100);
    pthread_mutex_lock(&plain);
}

static void* do_nothing(void* unused) {
    return unused;
}

static void set_up(bool has_threads) {
    pthread_mutexattr_t attributes;
    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
    pthread_mutex_init(&shared, &attributes);
    pthread_spin_init(&spin, PTHREAD_PROCESS_PRIVATE);
    sem_init(&semaphore, 0, 0);
    require(mtx_init(&standard, mtx_timed) == thrd_success, "mtx_init");
    require(cnd_init(&standard_condition) == thrd_success, "cnd_init");
    pthread_t thread = 0;
    if (has_threads) require(pthread_create(&thread, NULL, do_nothing, NULL) == 0, "a thread");
}

// It lists the name if none is wanted.
static bool is_wanted(const char* wanted, const char* name) {
    if (wanted == NULL) puts(name);
    return wanted != NULL && strcmp(wanted, name) == 0;
}

#define CALL(name, before, call) \
    (void)(is_wanted(wanted, #name) && ((void)(before), begin(), (void)(call), end(), true))
#define LOCK pthread_mutex_lock
#define UNLOCK pthread_mutex_unlock

static void call_mutexes(const char* wanted) {
    CALL(lock, 0, LOCK(&plain));
    CALL(unlock, LOCK(&plain), UNLOCK(&plain));
    CALL(try_lock, 0, pthread_mutex_trylock(&plain));
    CALL(timed_lock, 0, pthread_mutex_timedlock(&plain, &kPast));
    CALL(outer_lock, 0, LOCK(&recursive));
    CALL(inner_lock, LOCK(&recursive), LOCK(&recursive));
    CALL(inner_try_lock, LOCK(&recursive), pthread_mutex_trylock(&recursive));
    CALL(inner_unlock, LOCK(&recursive) + LOCK(&recursive), UNLOCK(&recursive));
    CALL(outer_unlock, LOCK(&recursive), UNLOCK(&recursive));
    CALL(refused_lock, LOCK(&checked), LOCK(&checked));
    CALL(refused_try_lock, LOCK(&checked), pthread_mutex_trylock(&checked));
    CALL(refused_unlock, 0, UNLOCK(&checked));
    CALL(checked_unlock, LOCK(&checked), UNLOCK(&checked));
    CALL(adaptive_lock, 0, LOCK(&adaptive));
    CALL(adaptive_unlock, LOCK(&adaptive), UNLOCK(&adaptive));
    CALL(shared_lock, 0, LOCK(&shared));
    CALL(shared_unlock, LOCK(&shared), UNLOCK(&shared));
    CALL(standard_lock, 0, mtx_lock(&standard));
    CALL(standard_unlock, mtx_lock(&standard), mtx_unlock(&standard));
}

static void call_others(const char* wanted) {
    CALL(timed_wait, LOCK(&plain), pthread_cond_timedwait(&condition, &plain, &kPast));
    CALL(standard_wait, mtx_lock(&standard), cnd_timedwait(&standard_condition, &standard, &kPast));
    CALL(idle_signal, 0, pthread_cond_signal(&condition));
    CALL(signal, start_waiter(), pthread_cond_signal(&condition));
    CALL(broadcast, start_waiter(), pthread_cond_broadcast(&condition));
    CALL(read_lock, 0, pthread_rwlock_rdlock(&rwlock));
    CALL(timed_write_lock, 0, pthread_rwlock_timedwrlock(&rwlock, &kPast));
    CALL(write_unlock, pthread_rwlock_wrlock(&rwlock), pthread_rwlock_unlock(&rwlock));
    CALL(refused_read, pthread_rwlock_wrlock(&rwlock), pthread_rwlock_tryrdlock(&rwlock));
    CALL(refused_write, pthread_rwlock_rdlock(&rwlock), pthread_rwlock_trywrlock(&rwlock));
    CALL(spin_lock, 0, pthread_spin_lock(&spin));
    CALL(spin_unlock, pthread_spin_lock(&spin), pthread_spin_unlock(&spin));
    CALL(post, 0, sem_post(&semaphore));
    CALL(take, sem_post(&semaphore), sem_wait(&semaphore));
    CALL(take_too_late, 0, sem_timedwait(&semaphore, &kPast));
    CALL(refused_take, 0, sem_trywait(&semaphore));
}

static void do_once(void) {}

static void call_threads(const char* wanted) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_t thread = 0;
    CALL(first_once, 0, pthread_once(&once, do_once));
    CALL(later_once, pthread_once(&once, do_once), pthread_once(&once, do_once));
    CALL(join, pthread_create(&thread, NULL, do_nothing, NULL), pthread_join(thread, NULL));
}

int main(int argc, char** argv) {
    sigaction(SIGTRAP, &(struct sigaction){.sa_sigaction = on_step, .sa_flags = SA_SIGINFO}, NULL);
    if (argc == 5) pool = map_file(argv[4], 4096);
    if (argc > 3) set_up(strcmp(argv[3], "threads") == 0);
    call_mutexes(argc > 3 ? argv[2] : NULL);
    call_others(argc > 3 ? argv[2] : NULL);
    call_threads(argc > 3 ? argv[2] : NULL);
    return argc > 3;
}
