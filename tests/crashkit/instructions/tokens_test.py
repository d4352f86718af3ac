"""Replay tokens of runs that release 0.5.0 traced differently."""
import json
import os
import shutil
import subprocess
import unittest
from unittest import mock

from instruction_run import BUILDS, HERE, NO_VERDICT, OK, VIOLATION, InstructionRun

CHECK = """sh -c 'set -- $(od -An -td8 -v -N72 "$0"); [ "$1" = 0 ] || [ "$9" = 7 ]'"""
MARK = " rules=2"
WARNING = "by the rules of release 0.5.0"

# Release 0.5.0 let a static libpmem call msync, where it now flushes by instructions.
STATIC_JOB = """#include <libpmem.h>
#include "mapped_file.h"
int main(int argc, char** argv) {
    long* pool = map_file(argv[1], 4096);
    pool[8] = 7;
    pool[0] = 1;
    if (pmem_is_pmem(pool, 8)) pmem_persist(pool, 8);
    else pmem_msync(pool, 8);
}
"""

# The store is in a function of the standard library.
GO_JOB = """package main
// #include <sys/mman.h>
// static void flush(char* at) { __asm__ volatile("clflush %0" : "+m"(*at)); }
import "C"
import ("encoding/binary"; "os"; "syscall"; "unsafe")
func main() {
    file, _ := os.Create(os.Args[1])
    file.Truncate(4096)
    pool := (*[4096]byte)(C.mmap(nil, 4096, 3, syscall.MAP_SHARED, C.int(file.Fd()), 0))
    binary.LittleEndian.PutUint64(pool[64:], 7)
    binary.LittleEndian.PutUint64(pool[0:], 1)
    C.flush((*C.char)(unsafe.Pointer(pool)))
}
"""


class Tokens(InstructionRun):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.compile(BUILDS[1], HERE / "lock_calls.c", "locks", "-Wl,-z,now")

    def find(self, call, program="./locks run"):
        said = self.crash(VIOLATION, f"{program} {call} FILE", CHECK, "--fixes", "0",
                          "--json", "report.json")
        token = json.loads((self.top / "report.json").read_text())["violations"][0]["replay"]
        self.assertIn(f"--replay '{token}'", said)
        return token

    def replay(self, code, call, token, program="./locks run"):
        image = self.file.with_name("replayed")
        said = self.crash(code, f"{program} {call} FILE", CHECK, "--replay", token,
                          "--image", image)
        if code == OK:
            self.assertEqual(image.read_bytes(), (self.images / "violation-1.image").read_bytes())
        return said

    def test_a_run_that_both_rules_trace_alike_has_no_mark(self):
        token = self.find("lock alone")
        self.assertRegex(token, r" sum=\w+$")
        self.assertNotIn(WARNING, self.replay(OK, "lock alone", token))

    def test_a_run_that_has_lost_a_fence_needs_its_mark(self):
        for call in "inner_lock threads", "refused_write alone":
            with self.subTest(call):
                token = self.find(call)
                self.assertTrue(token.endswith(MARK), token)
                self.assertNotIn(WARNING, self.replay(OK, call, token))
                self.assertIn(WARNING, self.replay(NO_VERDICT, call, token.removesuffix(MARK)))

    def test_a_token_of_a_run_that_has_gained_a_fence_is_replayed_without_that_fence(self):
        for call in "timed_wait alone", "join alone", "first_once alone", "shared_lock alone":
            with self.subTest(call):
                with mock.patch.dict(os.environ, CINNABAR_CRASH_FIRST_RULES="1"):
                    token = self.find(call)
                self.assertIn(WARNING, self.replay(OK, call, token.removesuffix(MARK)))

    def test_a_run_with_a_static_libpmem_needs_its_mark(self):
        (self.top / "static.c").write_text(STATIC_JOB)
        self.compile(BUILDS[1], "static.c", "static", "-l:libpmem.a", "-lndctl", "-ldaxctl")
        token = self.find("", "./static")
        self.assertTrue(token.endswith(MARK), token)
        self.replay(OK, "", token, "./static")
        self.assertIn(WARNING, self.replay(NO_VERDICT, "", token.removesuffix(MARK), "./static"))

    @unittest.skipUnless(shutil.which("go"), "Go is not installed")
    def test_a_run_whose_stores_have_other_names_needs_its_mark(self):
        (self.top / "job.go").write_text(GO_JOB)
        subprocess.run(["env", f"GOCACHE={self.top}/cache", "go", "build", "-o", "job", "job.go"],
                       cwd=self.top, check=True)
        token = self.find("", "./job")
        self.assertTrue(token.endswith(MARK), token)
        self.replay(OK, "", token, "./job")
        self.assertIn(WARNING, self.replay(NO_VERDICT, "", token.removesuffix(MARK), "./job"))


if __name__ == "__main__":
    unittest.main()
