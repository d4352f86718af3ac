"""The verdict does not depend on how a program is linked, locks, handles signals or exits."""
import shutil
import subprocess
import textwrap
import unittest

from instruction_run import BUILDS, HERE, IO, IS_FULL, NO_VERDICT, OK, VIOLATION, InstructionRun

CHECK = """f() { set -- $(od -An -v -td8 -N128 "$1")
    [ $1 = 0 ] || [ $9 != 0 ] || { echo "the job is counted and not there"; exit 1; }
    [ $1 -ge $(wc -l) ] || { echo "an acknowledged job is lost"; exit 1; }; }; f"""

CHECK_DONE = """f() { ! grep -q done || [ $(od -An -td8 -N8 "$1") = 1 ]; }; f"""
JOB = """
    #include <libpmem.h>
    #include <sys/syscall.h>
    #include "mapped_file.h"
    #define PERSIST(word) __asm__ volatile("clwb %%0; sfence" : "+m"(word))
    %s
    int main(int argc, char** argv) {
        volatile long* pool = map_file(argv[1], 4096);
        const int is_right = argv[2][0] == 'r';
        %s
    }
"""
FLUSHED_JOB = """pool[8] = 7; if (is_right) PERSIST(pool[8]);
    pool[0] = 1; PERSIST(pool[0]); msync((void*)pool, 4096, MS_SYNC);"""
OWN_MMAP = "void* mmap(void* at, size_t n, int prot, int flags, int file, off_t offset) { %s }"
BY_INSTRUCTION = """long result = SYS_mmap;
    register long r10 __asm__("r10") = flags, r8 __asm__("r8") = file;
    register long r9 __asm__("r9") = offset;
    __asm__ volatile("syscall" : "+a"(result) : "D"(at), "S"(n), "d"((long)prot), "r"(r10),
                     "r"(r8), "r"(r9) : "rcx", "r11", "memory");
    return (void*)result;"""

# Its constructor waits for a thread, which is the first to signal a condition variable.
PLUGIN = """
    #include <pthread.h>
    static pthread_cond_t ready = PTHREAD_COND_INITIALIZER;
    static void* work(void* unused) { return pthread_cond_signal(&ready), unused; }
    __attribute__((constructor)) static void start(void) {
        pthread_t thread;
        pthread_create(&thread, 0, work, 0);
        pthread_join(thread, 0);
    }
"""

OBJECT_JOB = """
    #include <libpmem.h>
    #include "libpmemobj++/persist.h"
    #include "mapped_file.h"
    int main(int argc, char** argv) {
        long* pool = map_file(argv[1], 4096);
        pool[8] = 7;
        pool[0] = 1;
        persist(pool);
        return 0;
    }
"""

GO_JOB = """
    package main
    // #cgo LDFLAGS: -lpmem
    // #include <libpmem.h>
    import "C"
    import ("os"; "unsafe")
    func main() {
        pool := (*[512]int64)(C.pmem_map_file(C.CString(os.Args[1]), 4096, 1, 0600, nil, nil))
        pool[8] = 7
        if os.Args[2] != "unordered" { C.pmem_persist(unsafe.Pointer(&pool[8]), 8) }
        pool[0] = 1
        if os.Args[2] != "faulty" { C.pmem_persist(unsafe.Pointer(&pool[0]), 8) }
        os.Stdout.WriteString("done\\n")
    }
"""


class Programs(InstructionRun):
    def build(self, definitions, body, *options):
        (self.top / "job.c").write_text(textwrap.dedent(JOB) % (definitions, body))
        self.compile(BUILDS[1], "job.c", "job", *(options or ["-lpmem"]))

    def job(self, code, mode, *options):
        return self.crash(code, f"./job FILE {mode}", CHECK, "--fixes", "0", *options)

    def judge(self):
        self.assertNotIn("limit:", self.job(OK, "right"))
        return self.job(VIOLATION, "faulty")

    def output_of(self, *words):
        return subprocess.check_output(words, cwd=self.top, text=True)

    def test_a_static_libpmem_flushes_by_instructions(self):
        self.build("", """pool[8] = 7; if (is_right) pmem_persist((void*)&pool[8], 8);
            pool[0] = 1;
            if (pmem_is_pmem((void*)pool, 8)) pmem_persist((void*)pool, 8);
            else pmem_msync((void*)pool, 8);""", "-l:libpmem.a", "-lndctl", "-ldaxctl")
        self.judge()

    def test_a_static_library_without_source_lines_is_followed_by_the_line_of_the_program(self):
        self.build("", """pmem_memcpy_nodrain((void*)&pool[8], &(long){7}, 8);
            pool[0] = 1; pmem_persist((void*)pool, 8);""", "-l:libpmem.a", "-lndctl", "-ldaxctl")
        self.assertRegex(self.job(VIOLATION, "any"), r"lost set: .*, called in main at job.c:10\n")

    def test_a_shared_libpmem_takes_no_other_memory_for_persistent(self):
        self.build("", FLUSHED_JOB + "return pmem_is_pmem(&argc, sizeof argc);")
        self.job(OK, "right")

    def test_a_program_with_its_own_mmap(self):
        own = OWN_MMAP % "return (void*)syscall(SYS_mmap, at, n, prot, flags, file, offset);"
        self.build(own, FLUSHED_JOB)
        self.judge()
        (self.top / "own.c").write_text("#include <sys/syscall.h>\n#include <unistd.h>\n" + own)
        self.compile(BUILDS[1], "own.c", "libown.so", "-shared", "-fPIC")
        self.build("", FLUSHED_JOB, "-L.", "-lown", "-Wl,-rpath,$ORIGIN")
        self.judge()

    def test_a_mapping_that_cannot_be_seen_gives_no_verdict(self):
        self.build(OWN_MMAP % BY_INSTRUCTION, FLUSHED_JOB)
        self.assertIn("bypasses the C library", self.job(NO_VERDICT, "faulty"))
        self.build((OWN_MMAP % BY_INSTRUCTION).replace("mmap(", "own_mmap("), """
            munmap((void*)pool, 4096);
            pool = own_mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open(argv[1], O_RDWR), 0);
        """ + FLUSHED_JOB)
        self.assertIn("bypasses the C library", self.job(NO_VERDICT, "faulty"))

    def test_such_a_mapping_with_only_non_temporal_stores_is_named_as_a_limit(self):
        self.build(OWN_MMAP % BY_INSTRUCTION, """
            __asm__ volatile("movnti %1, %0" : "=m"(pool[8]) : "r"(7L));
            msync((void*)pool, 4096, MS_SYNC);""")
        self.assertIn("limit: the file was mapped by a system call", self.job(OK, "right"))

    def test_the_start_and_the_end_of_a_thread_are_fences(self):
        threads = """
            #include <pthread.h>
            static void* flush(void* job) {
                *(volatile long*)job = 7;
                __asm__ volatile("clwb %0" : "+m"(*(long*)job));
                return 0;
            }
            static void* count(void* at) { *(volatile long*)at = 1; PERSIST(*(long*)at); return 0; }
        """
        for steps in ("flush(job); pthread_create(&one, 0, count, at); pthread_join(one, 0);",
                      "pthread_create(&one, 0, flush, job); pthread_join(one, 0); count(at);"):
            self.build(threads, "pthread_t one; void *at = (void*)pool, *job = at + 64;"
                       f"if (is_right) {{ {steps} }} else flush(job), count(at);")
            self.judge()

    def test_a_library_whose_constructor_waits_for_a_thread(self):
        (self.top / "plugin.c").write_text(PLUGIN)
        self.compile(BUILDS[1], "plugin.c", "plugin.so", "-shared", "-fPIC", "-Wl,-z,now")
        self.build("#include <dlfcn.h>",
                   'require(dlopen("./plugin.so", RTLD_NOW) != 0, "dlopen");' + FLUSHED_JOB)
        self.job(OK, "right", "--workload-seconds", "30")

    def test_a_call_in_the_header_of_a_library_names_the_line_of_the_program(self):
        (self.top / "libpmemobj++").mkdir()
        (self.top / "libpmemobj++/persist.h").write_text(
            "static inline void persist(long* at) { pmem_persist(at, 8); __asm__(\"\"); }")
        (self.top / "job.c").write_text(textwrap.dedent(OBJECT_JOB))
        for build in BUILDS[:2]:
            self.compile(build, self.top / "job.c", "job", "-lpmem")
            self.assertIn("at persist.h:1, called in main at job.c:9", self.job(VIOLATION, "any"))

    def test_what_follows_an_exit_without_handlers_is_not_acknowledged_before_it(self):
        self.build("", """pool[8] = 7; pmem_persist((void*)&pool[8], 8); _exit(0);""")
        self.crash(OK, "sh -c './job FILE right; printf 1 | dd of=FILE conv=notrunc,fsync; echo'",
                   CHECK, "--fixes", "0")

    def test_an_exit_without_handlers_is_no_end_if_a_child_has_flushed(self):
        self.build("#include <sys/wait.h>", """pmem_persist((void*)pool, 8);
            if (fork() == 0) pool[8] = 7, pmem_persist((void*)&pool[8], 8), _exit(0);
            wait(0);
            _exit(0);""")
        self.assertIn("called _exit", self.job(IO, "right"))

    def test_a_daemon_that_goes_on_with_the_file_does_not_pass(self):
        self.build("", """pmem_persist((void*)pool, 8); require(daemon(1, 1) == 0, "daemon");
            pool[8] = 7; pool[0] = 1; pmem_persist((void*)pool, 8);""")
        self.assertIn("flush from one process only", self.job(IO, "faulty"))
        self.build("", """pmem_persist((void*)pool, 8);
            int ends[2];
            require(pipe(ends) == 0, "pipe");
            if (fork() != 0) _exit(0);
            close(ends[1]);
            require(read(ends[0], &argc, 1) == 0, "read");
            sleep(2);
            pool[0] = 1; puts("done");""")
        self.assertIn("called _exit", self.job(IO, "faulty"))

    def test_the_stores_and_output_before_an_exit_without_handlers_are_tested(self):
        self.build("", """pool[8] = 7; pmem_persist((void*)&pool[8], 8);
            pool[0] = 1; if (is_right) pmem_persist((void*)pool, 8);
            puts("done"); _exit(0);""")
        self.assertIn("an acknowledged job is lost", self.judge())
        self.assertIn("called _exit", self.job(IO, "faulty", "--printed-only"))
        self.crash(VIOLATION, "sh -c './job FILE faulty; rm FILE'", CHECK, "--fixes", "0")

    @unittest.skipUnless(shutil.which("go"), "Go is not installed")
    def test_a_go_program(self):
        (self.top / "job.go").write_text(textwrap.dedent(GO_JOB))
        self.output_of("env", f"GOCACHE={self.top}/cache", "go", "build", "-o", "job", "job.go")
        self.assertIn("an acknowledged job is lost", self.judge())
        self.assertRegex(self.job(VIOLATION, "unordered"),
                         r"pmem_persist by .*, called in main\.main\S* at job\.go:12\b")

    def test_a_call_is_a_fence_if_the_c_library_executes_a_locked_instruction(self):
        self.compile(BUILDS[1], HERE / "lock_calls.c", "locks", "-Wl,-z,now")
        answers = set()
        for call in self.output_of("./locks", "list").split():
            for others in "alone", "threads":
                with self.subTest(call=call, others=others):
                    answer = self.output_of("./locks", "step", call, others).strip()
                    answers.add(answer)
                    self.crash(OK if answer == "locked" else VIOLATION,
                               f"./locks run {call} {others} FILE", CHECK, "--fixes", "0")
        self.assertEqual(answers, {"locked", "plain"})

    def test_printing_an_acknowledgement_does_not_hide_a_missing_fence(self):
        self.build("#include <pthread.h>\nstatic void* idle(void* unused) { return unused; }", """
            pthread_t other; pthread_create(&other, 0, idle, 0);
            pool[0] = 1; __asm__ volatile("clwb %0" : "+m"(pool[0]));
            if (is_right) __asm__ volatile("sfence");
            puts("done"); fflush(stdout);""")
        for code, mode in (OK, "right"), (VIOLATION, "faulty"):
            self.crash(code, f"./job FILE {mode}", CHECK_DONE, "--fixes", "0")

    def test_a_workload_that_fails_after_an_ignored_signal_is_told_of_interrupted_waits(self):
        self.build("#include <pthread.h>\n#include <signal.h>\n"
                   "static void* idle(void* unused) { for (;;) pause(); }", """
            pthread_t other; pthread_create(&other, 0, idle, 0);
            if (argv[2][0] != 'q') kill(getpid(), SIGWINCH);
            pool[8] = 7; PERSIST(pool[8]);
            return is_right ? 0 : 3;""")
        for code, mode in (IO, "failing"), (IO, "quiet"), (OK, "right"):
            self.assertEqual("EINTR" in self.job(code, mode), mode == "failing", mode)

    def test_an_early_reply_to_a_shell_that_the_workload_has_started(self):
        self.build("#include <sys/socket.h>\n#include <sys/wait.h>", """
            int ends[2]; char request[4];
            socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
            if (fork() == 0) {
                dup2(ends[1], 0);
                execlp("sh", "sh", "-c", "(echo put >&0; read x; sleep 0.5; echo done); :", NULL);
            }
            read(ends[0], request, 4);
            pool[0] = 1;
            if (is_right) msync((void*)pool, 4096, MS_SYNC);
            write(ends[0], "\\n", 1);
            msync((void*)pool, 4096, MS_SYNC);
            wait(0);""")
        for code, mode in (OK, "right"), (VIOLATION, "faulty"):
            self.crash(code, f"./job FILE {mode}", CHECK_DONE, "--fixes", "0")

    def test_lines_that_are_never_flushed_do_not_hide_the_states_of_one_that_is(self):
        check = """f() { set -- $(od -An -td8 -N32 "$1"); [ $2 = 0 -o $3 != 0 ]; }; f"""
        for flush in "clflush %0", "clwb %0; sfence":
            self.build("", f"""for (int word = 64; word < 512; word += 4) pool[word] = 1;
                for (int word = 0; word < 4; ++word) pool[word] = 1;
                __asm__ volatile("{flush}" : "+m"(pool[0]));""")
            for seed in range(1, 5):
                with self.subTest(flush=flush, seed=seed):
                    self.crash(VIOLATION, "./job FILE right", check, "--fixes", "0",
                               "--images", "8", "--seed", str(seed))

    def test_the_boot_id_is_named_as_a_limit(self):
        self.build("", 'open("/proc/sys/kernel/random/boot_id", O_RDONLY);' + FLUSHED_JOB)
        self.assertIn("limit: the workload reads the kernel's boot id", self.judge())


class Unharmed(InstructionRun):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.compile(BUILDS[1], HERE / "unharmed.c", "unharmed", "-lpmem")

    def program(self, name, *options, code=OK):
        subprocess.run(["./unharmed", name, self.file], cwd=self.top, check=True)
        return self.crash(code, f"./unharmed {name} FILE", "cat", "--images", "1",
                          "--workload-seconds", "200", *options)

    def test_a_handler_that_interrupts_malloc(self):
        for name in ["flush_within_malloc", "libpmem_within_malloc"] * (5 if IS_FULL else 1):
            with self.subTest(name):
                self.program(name)

    def test_threads_with_all_signals_blocked(self):
        for way in "by_attribute", "by_system_call", "in_poll", "in_epoll", "in_timer":
            with self.subTest(way):
                self.assertNotIn("limit:", self.program("blocked_" + way))

    def test_a_fortified_poll(self):
        self.compile(BUILDS[1], HERE / "unharmed.c", "fortified", "-lpmem", "-D_FORTIFY_SOURCE=2")
        self.crash(OK, "./fortified blocked_in_poll FILE", "cat", "--images", "1")

    def test_a_mask_at_an_address_that_the_kernel_refuses(self):
        self.program("refused_mask")

    def test_a_mask_that_cannot_be_changed_is_named(self):
        for options in (), ("--printed-only",):
            self.assertIn("has blocked SIGSEGV",
                          self.program("blocked_by_context", *options, code=IO))

    def test_registers_that_are_no_operands(self):
        for name in "fxsave", "control_words":
            self.assertNotIn("traced", self.program(name))
        self.assertIn("cannot be traced", self.program("xsave"))


if __name__ == "__main__":
    unittest.main()
