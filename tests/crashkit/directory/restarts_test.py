"""cinnabar crash run --dir restarts a workload without a reboot."""
import unittest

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
        self.assertRegex(text, "can run twice.*exited with code 1: 'mkdir")
        text = self.crash(USAGE, "echo a >> db/log; sync db; echo $CINNABAR_RESTARTED",
                          "! grep 1 -; exit #", "--fail", "kill")
        self.assertIn("Without any failure: 1", text)

    def test_a_program_that_does_not_start_again_is_reported(self):
        text = self.crash(OK, "mkdir db/lock; sync db; rmdir db/lock", "ls", "--fail", "kill")
        self.assertRegex(text, "and a restart, the workload exited with code 1.*mkdir")


if __name__ == "__main__":
    unittest.main()
