"""cinnabar crash run --dir restarts a workload without a reboot."""
import os
import resource
import shutil
import signal
import subprocess
import time
import unittest
from xml.etree import ElementTree

from directory_run import CHECK_LINES, OK, PYTHON, USAGE, VIOLATION, DirectoryRun

# A record that is in the log already is acknowledged at once, as when a client repeats a request.
WRITER = """
    import os, sys
    log = os.open("db/log", os.O_RDWR)
    if "sync" in sys.argv: os.fsync(log)
    if "evict" in sys.argv: os.posix_fadvise(log, 0, 0, os.POSIX_FADV_DONTNEED)
    if os.read(log, 4) != b"ore\\n":
        os.pwrite(log, b"ore\\n", 0)
        os.fsync(log)
    os.write(1, b"ore\\n")
"""

# sysv_signal leaves the signal unblocked in its handler, as the JVM and the sanitizers do.
DYING = """
    import ctypes, os, signal, sys
    libc = ctypes.CDLL(None)
    libc.malloc.restype = ctypes.c_void_p
    if "handler" in sys.argv:
        libc.sysv_signal(signal.SIGSEGV, libc.abort)
        ctypes.string_at(8)
    if "heap" in sys.argv:
        block = ctypes.c_void_p(libc.malloc(24))
        libc.free(block), libc.free(block)
    if "recovers" in sys.argv:
        signal.signal(signal.SIGSEGV, lambda *_: None)
        os.kill(os.getpid(), signal.SIGSEGV)
        os.abort()
    if "stack" in sys.argv:
        libc["__stack_chk_fail"]()
    if "perror" in sys.argv:
        libc.perror(b"malloc()")
        os.abort()
"""

PANICKING = """
    package main
    import "os"
    var missing *int
    func main() {
        if os.Args[1] == "recovers" { defer func() { recover(); os.Exit(2) }() }
        if os.Args[1] == "deliberate" { panic("the sync has failed") }
        *missing = 1
    }
"""


class Restarts(DirectoryRun):
    def restart(self, code, at_open, *options):
        self.shell(": > db/log")
        self.write("w.py", WRITER)
        return self.crash(code, f"{PYTHON} w.py {at_open}", CHECK_LINES, "--complete", *options)

    def test_a_recovery_must_sync_what_a_killed_run_has_left(self):
        text = self.restart(VIOLATION, "", "--fail", "kill")
        self.assertIn("after the kill before the fsync of 'log' (call 2)", text)
        self.replay(text)
        self.shell("diff -r violation-1.replayed images/violation-1.dir")
        self.assertIn("failing calls: 3 of 3", self.restart(OK, "sync", "--fail", "kill"))

    def test_a_recovery_must_not_trust_the_cache_after_a_failed_sync(self):
        self.restart(OK, "sync", "--fail", "sync")
        self.assertIn("with a restart",
                      self.restart(VIOLATION, "sync", "--fail", "sync", "--restart"))
        self.restart(OK, "sync evict", "--fail", "sync,kill", "--restart")

    def test_an_unfinished_line_joins_no_other(self):
        self.shell("echo ore > db/log")
        self.crash(OK, "printf ore; mkdir -p db/d; sync db; echo", CHECK_LINES, "--fail", "kill")

    def test_a_workload_that_cannot_run_twice_gives_no_verdict(self):
        text = self.crash(USAGE, "mkdir db/once; sync db", "ls", "--fail", "kill")
        self.assertRegex(text, "can run twice.*exited with code 1: mkdir")
        text = self.crash(USAGE, "echo a >> db/log; sync db; echo $CINNABAR_RESTARTED",
                          "! grep 1 -; exit #", "--fail", "kill")
        self.assertIn("Without any failure: 1", text)

    def test_a_program_that_does_not_start_again_fails_the_run(self):
        workload = "mkdir db/lock || %s; sync db; rmdir db/lock"
        text = self.crash(VIOLATION, workload % "exit", "ls", "--fail", "kill", "--junit", "xml")
        self.assertRegex(text, "the restart fails: the workload exited with code 1: mkdir")
        cause = ElementTree.parse(self.top / "xml").find("testcase/failure/..").get("name")
        self.assertRegex(cause, r"File exists \| in the restart \| after the kill before the fsync")
        self.replay(text)
        self.shell("test -d violation-1.replayed/lock; test -d images/violation-1.dir/lock")
        self.write("known", cause)
        self.crash(OK, workload % "exit", "ls", "--fail", "kill", "--accept", "known")
        for other in ("{ echo no way >&2; exit 1; }", "kill -ABRT $$"):
            self.crash(VIOLATION, workload % other, "ls", "--fail", "kill", "--accept", "known")

    def test_a_restart_that_hangs(self):
        self.crash(VIOLATION, "mkdir db/lock || exec sleep 100; sync db; rmdir db/lock", "ls",
                   "--fail", "kill", "--workload-seconds", "5")
        self.assertEqual(self.report()["violations"][0]["kind"], "hung")

    def test_a_directory_that_may_be_refused_need_not_start(self):
        workload = "[ -e db/made ] || { mkdir db/d; sync db; : > db/made; }; sync db; echo made"
        check = """f() { [ -e "$1/made" ] || [ ! -e "$1/d" ] || exit 2; }; f"""
        self.assertIn("a restart fails on a directory that the recovery refuses",
                      self.crash(OK, workload, check, "--fail", "kill", "--restart"))

    def test_a_memory_fault_in_any_process_is_a_violation(self):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        die = "sh -c 'kill -%s $$' || :"
        write = "echo > db/log; sync db/log"
        for name in ("SEGV", "BUS", "FPE"):
            self.crash(VIOLATION, f"{write} || {die % name}", "ls", "--fail", "sync")
            self.assertRegex(self.report()["violations"][0]["cause"],
                             r"died: .* in \w*sh \| in the run \| after the failed fsync of 'log'")
        self.crash(VIOLATION, f"{write} || {{ {die % 'ABRT'}; {die % 'SEGV'}; }}", "ls",
                   "--fail", "sync")
        self.assertIn("remark: after a failed fsync (EIO), a process of the workload died: Abort",
                      self.crash(OK, f"{write} || {die % 'ABRT'}", "ls", "--fail", "sync"))
        for options in ((), ("--recorded",)):
            self.crash(VIOLATION, f"{write}; {die % 'SEGV'}", "ls", *options)
        self.write("known", self.report()["violations"][0]["cause"])
        self.crash(OK, f"{die % 'SEGV'}; {write}", "ls", "--fail", "sync", "--accept", "known")
        self.assertIn("a process of the recovery died: Segmentation fault", self.crash(
            VIOLATION, "touch db/new", f"""f() {{ [ -e "$1/new" ] || {die % 'SEGV'}; }}; f"""))

    def test_a_fault_whose_handler_aborts_and_a_corrupt_heap_are_violations(self):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        self.write("die.py", DYING)
        workload = f"echo > db/log; sync db/log || {PYTHON} die.py %s"
        self.assertIn("Segmentation fault in python",
                      self.crash(VIOLATION, workload % "handler", "ls", "--fail", "sync"))
        self.assertRegex(self.crash(VIOLATION, workload % "heap", "ls", "--fail", "sync"),
                         "violation .*Aborted in python")
        self.crash(OK, workload % "recovers", "ls", "--fail", "sync")
        self.crash(OK, workload % "perror", "ls", "--fail", "sync")

    def test_corrupt_memory_is_a_violation_in_the_first_run_and_in_a_recovery(self):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        self.write("die.py", DYING)
        die = f"{PYTHON} die.py %s 2>/dev/null | cat"
        for place in ("heap", "stack"):
            self.assertIn("(corrupt heap or stack)",
                          self.crash(VIOLATION, f"{die % place}; touch db/{place}", "ls"))
        self.assertIn("a process of the recovery died: Aborted", self.crash(
            VIOLATION, "touch db/new", f"""f() {{ [ -e "$1/new" ] || {die % 'heap'}; }}; f"""))
        self.assertIn("has ended well, but a process of it died: Aborted",
                      self.crash(OK, f"{die % 'perror'}; touch db/last", "ls"))

    @unittest.skipUnless(shutil.which("go"), "Go is not installed")
    def test_a_go_panic_is_a_violation_only_after_a_memory_fault(self):
        self.write("store.go", PANICKING)
        self.shell('GOCACHE="$PWD/cache" GOPATH="$PWD/go" go build store.go')
        workload = "echo > db/log; sync db/log || ./store %s"
        for way in ("nil", "nil 2>/dev/null"):
            self.assertIn("died: Segmentation fault in store",
                          self.crash(VIOLATION, workload % way, "ls", "--fail", "sync"))
        for way in ("deliberate", "recovers"):
            self.crash(OK, workload % way, "ls", "--fail", "sync")
        self.assertIn("a process of the recovery died: Segmentation fault in store", self.crash(
            VIOLATION, "touch db/new", """f() { [ -e "$1/new" ] || ./store nil; }; f"""))

    def test_a_program_in_the_background_that_does_not_start_again(self):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        workload = "sh -c 'mkdir db/lock || %s; sync db; rmdir db/lock; echo done' & wait"
        self.assertIn("the restart fails: a process of the workload died: Aborted",
                      self.crash(VIOLATION, workload % "kill -ABRT $$", "ls", "--fail", "kill"))
        self.assertIn("the restart has ended well but printed nothing",
                      self.crash(OK, workload % "exit", "ls", "--fail", "kill"))
        self.crash(OK, "sh -c 'kill -ABRT $$' || :; echo > db/log", "ls", "--fail", "kill")

    def test_an_accepted_error_hides_no_other_with_the_same_last_line(self):
        self.write("node", "Error: %s\n" + "    at f (w.js:1)\n" * 99 + "\nNode.js v20\n")
        self.write("go", "panic: %s\n\ngoroutine 1:\n" + "main.f()\n\t/w.go:1\n" * 9)
        for runtime in ("node", "go"):
            workload = (f'mkdir db/lock || {{ printf "$(cat {runtime})" %s >&2; exit 1; }}; '
                        "sync db; rmdir db/lock")
            self.crash(VIOLATION, workload % "old", "ls", "--fail", "kill")
            self.write("known", self.report()["violations"][0]["cause"])
            for code, error in ((OK, "old"), (VIOLATION, "new")):
                self.crash(code, workload % error, "ls", "--fail", "kill", "--accept", "known")

    def test_an_accepted_violation_hides_no_death_and_no_failed_restart(self):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        helper, other = "sh -c 'kill -SEGV $$' || :", "bash -c 'kill -SEGV $$' || :"
        self.write("known", "* Segmentation fault in dash | * | *\n* fault in dash | in the run")
        accepting = ("--accept", "known", "--fail", "kill")
        self.crash(OK, f"{helper}; echo > db/log", "ls", *accepting)
        self.assertRegex(
            self.crash(VIOLATION, f"{helper}; {other}; echo > db/log", "ls", *accepting),
            "violation .*fault in bash")
        self.assertIn("the restart fails", self.crash(
            VIOLATION, f"{helper}; mkdir db/lock; sync db; rmdir db/lock", "ls", *accepting))

        check = """f() { [ -e "$1/new" ] || [ -z "$(cat)" ] || { %s; echo lost; exit 1; }; }; f"""
        self.crash(VIOLATION, "touch db/new; echo new", check % ":")
        self.write("known", self.report()["violations"][0]["cause"])
        self.shell("rm db/new")
        self.crash(VIOLATION, "touch db/new; echo new", check % f"{{ {other}; }} 2>/dev/null",
                   "--accept", "known")

    def test_a_pause_of_the_whole_job_is_no_hang(self):
        workload = "touch db/log; touch ready; until [ -e resumed ]; do sleep 0.05; done"
        with subprocess.Popen(self.words(workload, "ls", "--workload-seconds", "6"), cwd=self.top,
                              stdout=subprocess.DEVNULL, start_new_session=True) as job:
            self.wait_until((self.top / "ready").exists)
            os.killpg(job.pid, signal.SIGSTOP)
            time.sleep(6.5)
            os.killpg(job.pid, signal.SIGCONT)
            time.sleep(0.2)
            (self.top / "resumed").touch()
        self.assertEqual(job.returncode, OK)

    def test_pauses_that_add_up_to_more_than_the_limit_of_a_recovery_are_no_hang(self):
        """Each recovery but the one that sees `asked` returns at once."""
        check = (f"f() {{ [ -e \"$1/log\" ] && mkdir {self.top}/asked 2>/dev/null || return 0; "
                 f"read -r _ < {self.top}/resumed; }}; f")
        os.mkfifo(self.top / "resumed")
        with subprocess.Popen(self.words("touch db/log", check, "--milliseconds", "3000"),
                              cwd=self.top, stdout=subprocess.PIPE, start_new_session=True) as job:
            self.wait_until((self.top / "asked").exists)
            resumed = os.open(self.top / "resumed", os.O_RDWR)
            self.addCleanup(os.close, resumed)
            for _ in range(8):
                os.killpg(job.pid, signal.SIGSTOP)
                time.sleep(0.6)
                os.killpg(job.pid, signal.SIGCONT)
                time.sleep(0.1)
            os.write(resumed, b"go\n")
            report = job.stdout.read()
        self.assertEqual(job.returncode, OK, report)


if __name__ == "__main__":
    unittest.main()
