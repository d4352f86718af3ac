// Stores a job, makes it durable in one of many ways, and then counts and acknowledges it. A faulty
// run leaves out a step that its way needs.
//
//   one_job WAY right|faulty FILE
//   one_job check FILE
#define _DEFAULT_SOURCE  // NOLINT
#include <dlfcn.h>
#include <emmintrin.h>
#include <libpmem.h>
#include <libpmem2.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdbool.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include "mapped_file.h"

#define FLUSH(word) __asm__ volatile("clwb %0" : "+m"(*(word)))
#define FENCE() __asm__ volatile("sfence" ::: "memory")

void persist_in_library(volatile long* word, bool has_fence);
extern volatile long* early_pool;
extern void (*at_unload)(void);

enum { kFileBytes = 4096, kCount = 0, kJob = 8, kOtherLine = 16, kContent = 7 };

static const char* path;
static volatile long* pool;
static bool is_right;

// Returns the word that the way has to flush.
static long store_job(void) {
    pool[kJob] = kContent;
    return is_right ? kJob : kOtherLine;
}

static void store_and_persist(void) {
    FLUSH(&pool[store_job()]);
    FENCE();
}

static void count_job(void) {
    pool[kCount] = 1;
    FLUSH(&pool[kCount]);
    FENCE();
    puts("done");
}

static volatile long* map_again(void* at, int flags) {
    void* mapping =
        mmap(at, kFileBytes, PROT_READ | PROT_WRITE, MAP_SHARED | flags, open(path, O_RDWR), 0);
    require(mapping != MAP_FAILED, "mmap");
    return mapping;
}

static void scaled_index(void) {
    register long index __asm__("r13") = 0;
    index = store_job();
    __asm__ volatile("clflush -64(%0,%1,8)" ::"r"(pool + 8), "r"(index) : "memory");
}

static void relative_to_rip(void) {
    static _Alignas(4096) long in_program[kFileBytes / sizeof(long)];
    pool = map_again(in_program, MAP_FIXED);
    if (store_job() == kJob) __asm__ volatile("clflush %0" : "+m"(in_program[kJob]));
}

static void relative_to_fs(void) {
    const char* word = (const char*)&pool[store_job()];
    const char* base = NULL;
    __asm__("mov %%fs:0, %0" : "=r"(base));
    __asm__ volatile("clflush %%fs:(%0)" ::"r"(word - base) : "memory");
}

static void address_of_32_bits(void) {
    pool = map_again(NULL, MAP_32BIT);
    __asm__ volatile("clflush (%k0)" ::"r"((long)&pool[store_job()] | 1L << 40) : "memory");
}

static void absolute_address(void) {
    pool = map_again((void*)0x70000000, MAP_FIXED_NOREPLACE);
    if (store_job() == kJob) __asm__ volatile("clflush 0x70000040" ::: "memory");
}

static void non_temporal_vector(void) {
    _mm_stream_si128((__m128i*)&pool[kJob], _mm_set1_epi64x(kContent));
    if (is_right) FENCE();
}

static void clflush_is_no_fence(void) {
    store_job();
    FLUSH(&pool[kJob]);
    __asm__ volatile("clflush %0" : "+m"(pool[is_right ? kJob : kOtherLine]));
}

static void locked_on_the_stack(void) {
    store_job();
    FLUSH(&pool[kJob]);
    if (is_right) __asm__ volatile("lock orq $0, (%%rsp)" ::: "memory", "cc");
}

static void locked_in_the_file(void) {
    store_job();
    FLUSH(&pool[kJob]);
    if (is_right) __sync_bool_compare_and_swap(&pool[kCount], 0, 1);
}

static void exchange(void) {
    static long in_memory;
    store_job();
    FLUSH(&pool[kJob]);
    if (is_right) (void)__atomic_exchange_n(&in_memory, 1, __ATOMIC_SEQ_CST);
}

static void spin_lock(void) {
    pthread_spinlock_t lock = 0;
    pthread_spin_init(&lock, PTHREAD_PROCESS_PRIVATE);
    store_job();
    FLUSH(&pool[kJob]);
    if (is_right) require(pthread_spin_trylock(&lock) == 0, "pthread_spin_trylock");
}

static void libatomic(void) {
    bool (*compare_exchange)(void*, void*, __int128, int, int) =
        dlsym(dlopen("libatomic.so.1", RTLD_NOW), "__atomic_compare_exchange_16");
    __int128 value = 0, expected = 0;
    store_job();
    FLUSH(&pool[kJob]);
    if (is_right) compare_exchange(&value, &expected, 1, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST);
}

static volatile int turn;

static void* fence_in_turn(void* unused) {
    while (turn != 1) usleep(100);
    FENCE();
    turn = 2;
    return unused;
}

static void start_fencing_thread(void) {
    pthread_t thread = 0;
    require(pthread_create(&thread, NULL, fence_in_turn, NULL) == 0, "pthread_create");
}

static void mutex(void) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    start_fencing_thread();
    pthread_mutex_lock(&lock);
    store_job();
    FLUSH(&pool[kJob]);
    if (is_right) pthread_mutex_unlock(&lock);
}

static void fence_of_another_thread(void) {
    start_fencing_thread();
    store_job();
    FLUSH(&pool[kJob]);
    for (turn = 1; turn != 2;) usleep(100);
    if (is_right) FENCE();
}

static void* persist_with_libpmem(void* unused) {
    pmem_flush((void*)&pool[kJob], sizeof(long));
    if (is_right) pmem_drain();
    return unused;
}

static void libpmem_in_two_threads(void) {
    pthread_t thread = 0;
    store_job();
    pmem_persist((void*)&pool[kOtherLine], sizeof(long));
    require(pthread_create(&thread, NULL, persist_with_libpmem, NULL) == 0, "pthread_create");
    pthread_join(thread, NULL);
    pmem_drain();
}

static void own_fence_after_libpmem(void) {
    store_job();
    pmem_flush((void*)&pool[kJob], sizeof(long));
    if (is_right) FENCE();
}

static void libpmem_after_own_flush(void) {
    store_job();
    FLUSH(&pool[kJob]);
    if (is_right) pmem_drain();
}

static void linked_library(void) {
    store_job();
    persist_in_library(&pool[kJob], is_right);
}

static void loaded_library(void) {
    void (*persist)(volatile long*, bool) =
        dlsym(dlopen("./libloaded.so", RTLD_NOW), "persist_in_library");
    store_job();
    persist(&pool[kJob], is_right);
}

static void whole_job(void) {
    store_and_persist();
    count_job();
}

static void in_a_destructor(void) {
    FLUSH(&pool[kOtherLine]);
    FENCE();
    at_unload = whole_job;
    exit(0);
}

static struct pmem2_map* map_with_libpmem2(enum pmem2_granularity granularity) {
    struct pmem2_config* config = NULL;
    struct pmem2_source* source = NULL;
    struct pmem2_map* map = NULL;
    require(pmem2_config_new(&config) == 0 &&
                pmem2_config_set_required_store_granularity(config, granularity) == 0 &&
                pmem2_source_from_fd(&source, open(path, O_RDWR)) == 0 &&
                pmem2_map_new(&map, config, source) == 0,
            "libpmem2");
    pool = pmem2_map_get_address(map);
    return map;
}

static void libpmem2_persist(void) {
    struct pmem2_map* map = map_with_libpmem2(PMEM2_GRANULARITY_PAGE);
    pmem2_get_persist_fn(map)((void*)&pool[store_job()], sizeof(long));
}

static void libpmem2_copy(void) {
    const long lines[64] = {kContent};
    struct pmem2_map* map = map_with_libpmem2(PMEM2_GRANULARITY_CACHE_LINE);
    pmem2_get_memcpy_fn(map)((void*)&pool[kJob], lines, sizeof lines,
                             is_right ? 0 : PMEM2_F_MEM_NODRAIN);
}

static void read_into_the_file(void) {
    const long content = kContent;
    int ends[2] = {0};
    require(pipe(ends) == 0 && write(ends[1], &content, sizeof content) > 0, "pipe");
    FLUSH(&pool[kOtherLine]);
    require(read(ends[0], (void*)&pool[kJob], sizeof content) > 0, "read");
    FLUSH(&pool[is_right ? kJob : kOtherLine]);
    FENCE();
}

static void receive_into_the_file(void) {
    const long content[2] = {0, kContent};
    long header = 0;
    struct iovec parts[2] = {{&header, sizeof header}, {(void*)&pool[kJob], sizeof(long)}};
    int ends[2] = {0};
    require(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0, "socketpair");
    require(write(ends[1], content, sizeof content) > 0, "write");
    require(recvmsg(ends[0], &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, 0) > 0,
            "recvmsg");
    FLUSH(&pool[is_right ? kJob : kOtherLine]);
    FENCE();
}

static void written_to_the_file(void) {
    const long content = kContent;
    FLUSH(&pool[kOtherLine]);
    require(pwrite(open(path, O_RDWR), &content, sizeof content, kJob * sizeof(long)) > 0,
            "pwrite");
    FLUSH(&pool[is_right ? kJob : kOtherLine]);
    FENCE();
}

static sigjmp_buf before_fault;

static void leave_fault(int number) {
    siglongjmp(before_fault, number);
}

static void own_fault_handler(void) {
    static char small_stack[16384];
    sigaltstack(&(stack_t){.ss_sp = small_stack, .ss_size = sizeof small_stack}, NULL);
    sigaction(SIGSEGV, &(struct sigaction){.sa_handler = leave_fault, .sa_flags = SA_ONSTACK},
              NULL);
    mprotect((void*)pool, 1, PROT_READ);  // The kernel rounds the length up.
    if (sigsetjmp(before_fault, 1) == 0) {
        pool[kCount] = 1;
        require(false, "a store to a read-only page");
    }
    mprotect((void*)pool, kFileBytes, PROT_READ | PROT_WRITE);
    store_and_persist();
}

static void blocked_signals(void) {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, NULL);
    store_and_persist();
}

static void persist_on_signal(int number) {
    if (number == SIGUSR1) store_and_persist();
}

static void in_a_signal_handler(void) {
    struct sigaction action = {.sa_handler = persist_on_signal};
    sigfillset(&action.sa_mask);
    sigaction(SIGUSR1, &action, NULL);
    raise(SIGUSR1);
}

static void mapped_anew(void) {
    const long word = store_job();
    FLUSH(&pool[kOtherLine]);
    munmap((void*)pool, kFileBytes);
    pool = map_again(NULL, 0);
    FLUSH(&pool[word]);
    FENCE();
}

static void after_many_stores(void) {
    for (long count = 0; count < 30000; ++count) pool[kOtherLine] = 0;
    pool[kOtherLine] = 1;
    pool[kOtherLine + 1] = 1;
    store_and_persist();
}

static void generated_code(void) {
    const unsigned char flush_and_return[] = {0x0F, 0xAE, 0x3F, 0xC3};
    void* code = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    memcpy(code, flush_and_return, sizeof flush_and_return);
    require(mprotect(code, 4096, PROT_READ | PROT_EXEC) == 0, "mprotect");
    ((void (*)(volatile long*))code)(&pool[store_job()]);
}

static void flush_in_a_child(void) {
    const long word = store_job();
    FLUSH(&pool[kOtherLine]);
    if (fork() == 0) {
        FLUSH(&pool[word]);
        FENCE();
        _exit(0);
    }
    wait(NULL);
}

static void second_file(void) {
    volatile long* other = map_file("elsewhere/second", kFileBytes);
    other[0] = 1;
    FLUSH(other);
    store_and_persist();
}

// Each line replaces the previous one in the file of the output.
static void print_anew(const char* line) {
    const int output = open("/dev/stdout", O_WRONLY | O_TRUNC);
    require(write(output, line, strlen(line)) > 0 && close(output) == 0, "write");
}

static void reopened_output(void) {
    print_anew("open\n");
    store_and_persist();
    pool[kCount] = 1;
    if (!is_right) print_anew("done\n");
    FLUSH(&pool[kCount]);
    FENCE();
    print_anew("exit\n");
    exit(0);
}

static void ordered_before_libpmem(void) {
    if (is_right) FLUSH(&pool[kJob]);
    pool[kOtherLine] = 1;
    pool[kOtherLine + 1] = 1;
    pmem_persist((void*)&pool[kJob], sizeof(long));
    is_right = true;
    store_and_persist();
}

// Locks in a pool are stored to, and never flushed.
static void among_unflushed_lines(void) {
    for (size_t word = kOtherLine; word < kFileBytes / sizeof(long); word += kJob) pool[word] = 1;
    pool[kJob] = kContent;
    FLUSH(&pool[kJob]);
    if (is_right) FENCE();
}

// The next operation flushes the job's line by chance, when the count is already durable.
static void flushed_too_late(void) {
    pool[kJob] = kContent;
    pool[kCount] = 1;
    FLUSH(&pool[kCount]);
    FENCE();
    pool[kJob + 1] = 1;
    FLUSH(&pool[kJob]);
    FENCE();
}

// The C library fills that buffer with a system call of its own.
static void stream_buffer_in_the_file(void) {
    static char outside[64];
    FILE* input = fopen("/dev/zero", "r");
    FLUSH(&pool[kOtherLine]);
    require(input != NULL &&
                setvbuf(input, is_right ? outside : (char*)&pool[kOtherLine], _IOFBF, 64) == 0,
            "setvbuf");
    if (getc(input) == EOF) exit(0);
    store_and_persist();
}

// clang-format off
#define WAY(name) {#name, name}
static const struct {
    const char* name;
    void (*run)(void);
} kWays[] = {
    WAY(store_and_persist), WAY(scaled_index), WAY(relative_to_rip), WAY(relative_to_fs),
    WAY(address_of_32_bits), WAY(absolute_address), WAY(non_temporal_vector),
    WAY(clflush_is_no_fence), WAY(locked_on_the_stack), WAY(locked_in_the_file), WAY(exchange),
    WAY(mutex), WAY(fence_of_another_thread), WAY(libpmem_in_two_threads),
    WAY(own_fence_after_libpmem), WAY(libpmem_after_own_flush), WAY(linked_library),
    WAY(loaded_library), WAY(libpmem2_persist), WAY(libpmem2_copy), WAY(read_into_the_file),
    WAY(own_fault_handler), WAY(blocked_signals), WAY(in_a_signal_handler), WAY(mapped_anew),
    WAY(after_many_stores), WAY(generated_code), WAY(flush_in_a_child), WAY(second_file),
    WAY(receive_into_the_file), WAY(written_to_the_file), WAY(spin_lock), WAY(libatomic),
    WAY(in_a_destructor), WAY(reopened_output), WAY(ordered_before_libpmem),
    WAY(among_unflushed_lines), WAY(flushed_too_late), WAY(stream_buffer_in_the_file)};
// clang-format on

static int check(void) {
    if (pool[kOtherLine + 1] > pool[kOtherLine]) return puts("a line is torn out of order"), 1;
    if (pool[kCount] != 0 && pool[kJob] != kContent)
        return puts("the job is counted and not there"), 1;
    if (getchar() != EOF && pool[kCount] == 0) return puts("an acknowledged job is lost"), 1;
    return 0;
}

int main(int argc, char** argv) {
    path = argv[argc - 1];
    pool = early_pool != NULL ? early_pool : map_file(path, kFileBytes);
    if (argc == 3) return check();
    is_right = strcmp(argv[2], "right") == 0;
    size_t way = 0;
    while (strcmp(kWays[way].name, argv[1]) != 0) ++way;
    kWays[way].run();
    count_job();
    return 0;
}
