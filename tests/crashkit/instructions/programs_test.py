"""The verdict does not depend on how a program is linked, locks, handles signals or exits."""
import shutil
import subprocess
import textwrap
import unittest

from instruction_run import BUILDS, HERE, IO, IS_FULL, NO_VERDICT, OK, VIOLATION, InstructionRun

CHECK = """f() { set -- $(od -An -v -td8 -N128 "$1")
    [ $1 = 0 ] || [ $9 != 0 ] || { echo "the job is counted and not there"; exit 1; }
    [ $1 -ge $(wc -l) ] || { echo "an acknowledged job is lost"; exit 1; }; }; f"""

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

GO_JOB = """
    package main
    // #cgo LDFLAGS: -lpmem
    // #include <libpmem.h>
    import "C"
    import ("os"; "unsafe")
    func main() {
        pool := (*[512]int64)(C.pmem_map_file(C.CString(os.Args[1]), 4096, 1, 0600, nil, nil))
        pool[8] = 7
        C.pmem_persist(unsafe.Pointer(&pool[8]), 8)
        pool[0] = 1
        if os.Args[2] == "right" { C.pmem_persist(unsafe.Pointer(&pool[0]), 8) }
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
        self.build(OWN_MMAP % """long result = SYS_mmap;
            register long r10 __asm__("r10") = flags, r8 __asm__("r8") = file;
            register long r9 __asm__("r9") = offset;
            __asm__ volatile("syscall" : "+a"(result) : "D"(at), "S"(n), "d"((long)prot), "r"(r10),
                             "r"(r8), "r"(r9) : "rcx", "r11", "memory");
            return (void*)result;""", FLUSHED_JOB)
        self.assertIn("bypasses the C library", self.job(NO_VERDICT, "faulty"))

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
        for way in "by_attribute", "by_system_call", "in_poll", "in_timer":
            with self.subTest(way):
                self.assertNotIn("limit:", self.program("blocked_" + way))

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
