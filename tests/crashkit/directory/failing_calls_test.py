"""cinnabar crash run --dir --fail."""
import os
import select
import signal
import subprocess
import unittest

from directory_run import CHECK_PUTS, CHECK_REPLACED, OK, PYTHON, USAGE, VIOLATION, DirectoryRun

# Each put has a page of its own.
WRITER = """
import mmap, os, sys
log = os.open("db/log", os.O_RDWR)
def retried(*steps):
    try: [step() for step in steps]
    except OSError: [step() for step in steps]
def whole(data, at):
    while data:
        done = os.pwrite(log, data, at)
        data, at = data[done:], at + done
sync = lambda: os.fsync(log)
view = mmap.mmap(log, 0) if "view" in sys.argv[1] else None
for at in 0, 4096:
    write = lambda: whole(b"put\\n", at)
    exec(sys.argv[1])
    os.write(1, b"ok\\n")
"""


class FailingCalls(DirectoryRun):
    def put(self, code, body, kinds):
        (self.db / "log").write_bytes(bytes(8192))
        self.write("w.py", WRITER)
        text = self.crash(code, [*PYTHON.split(), "w.py", body], CHECK_PUTS, "--fail", kinds)
        self.assertEqual((self.db / "log").read_bytes().count(b"put\n"), 2)
        self.assertNotIn("Traceback", text)
        return text

    def test_a_retried_sync_does_not_save_the_data(self):
        text = self.put(VIOLATION, "write(); retried(sync)", "sync")
        self.assertRegex(text, r"after the failed fsync \(EIO\) of 'log' \(call \d\)")
        self.replay(text)
        self.shell("diff -r violation-1.replayed images/violation-1.dir")
        self.put(VIOLATION, "write(); retried(sync); os.sync()", "sync")
        self.put(VIOLATION, "view[at:at + 4] = b'put\\n'; retried(view.flush)", "sync")

    def test_writing_the_page_again_does(self):
        self.assertIn("failing calls: 6 of 6", self.put(OK, "retried(write, sync)", "sync"))
        # Writing another part of the page helps only while the page is in the cache.
        self.put(VIOLATION, "write(); retried(lambda: os.pwrite(log, b' ', at + 4000), sync)",
                 "sync")
        self.assertIn("left the page cache", self.report()["violations"][0]["where"])

    def test_a_workload_may_stop(self):
        self.assertIn("failing calls: 16 of 16", self.put(OK, "write(); sync()", "sync,write"))

    def test_a_short_write(self):
        for call in ("pwrite(log, b'put\\n', at)", "pwritev(log, [b'put\\n'], at)",
                     "pwritev(log, [b'pu', b't\\n'], at)"):
            self.assertIn("after the short write of 'log'",
                          self.put(VIOLATION, f"os.{call}; sync()", "write"))

    def test_an_overwrite_is_cut_only_between_pages(self):
        check = """f() { n=$(tr -cd n < "$1/log" | wc -c); echo "$n are new"
            [ "$n" = 0 ] || [ "$n" = 200 ]; }; f"""
        for call in "pwrite(log, b'n' * 200, %d)", "pwritev(log, [b'n' * 50] * 4, %d)":
            for code, offset in (OK, 0), (VIOLATION, 4096 - 70):
                (self.db / "log").write_bytes(b"o" * 8192)
                self.write("w.py", "import os; log = os.open('db/log', os.O_RDWR); "
                           f"os.{call % offset}; os.fsync(log)")
                # With such sectors, the power failure itself tears nothing.
                text = self.crash(code, [*PYTHON.split(), "w.py"], check, "--fail", "write",
                                  "--sector-bytes", "8192")
                self.assertIn("failing calls: 5 of 5" if code == OK else "70 are new", text)

    def test_an_ignored_error(self):
        for kind, workload in (("rename", "printf new > tmp; sync tmp; mv tmp file0 || :"),
                               ("write", "printf new > tmp || :; sync tmp; mv tmp file0")):
            self.shell("printf old > db/file0")
            text = self.crash(VIOLATION, f"cd db; {workload}; sync .; echo file0", CHECK_REPLACED,
                              "--fail", kind)
            self.assertIn(f"after the failed {kind} (E", text)

    def test_each_run_gets_the_initial_directory_and_the_same_input(self):
        self.shell(": > db/log")
        self.crash(OK, "mkdir db/once; while read x; do echo $x >> db/log; sync db/log; echo ok; "
                   "done", CHECK_PUTS, "--fail", "sync", "--fail-runs", "3", input="put\nput\n")
        self.assertRegex(self.report()["rounds"], "failing calls: 3 of 6.* .see --fail-runs")
        self.assertEqual((self.db / "log").read_text(), "put\nput\n")

    def test_a_wait_for_the_end_of_the_input_is_announced(self):
        reading, writing = os.pipe()
        os.write(writing, b"put\n")
        words = self.words("cat > db/input", "ls", "--fail", "write", "--fail-runs", "1")
        with subprocess.Popen(words, cwd=self.top, stdin=reading, stdout=subprocess.DEVNULL,
                              stderr=subprocess.PIPE, text=True) as run:
            os.close(reading)
            announced = select.select([run.stderr], [], [], 60)[0]
            os.close(writing)
            self.assertIn("waits for the end of standard input", run.stderr.read())
        self.assertTrue(announced)
        self.assertEqual((run.returncode, (self.db / "input").read_text()), (OK, "put\n"))

    def test_the_directory_is_put_back_after_any_signal(self):
        (self.db / "link").symlink_to("../images")
        for number in (signal.SIGINT, signal.SIGUSR1, signal.SIGKILL):
            self.shell("rm -f failed; echo old > db/log")
            workload = "echo 1 > db/log; sync db/log || { : > failed; sleep 100; }; echo > db/log"
            with subprocess.Popen(self.words(workload, "ls", "--fail", "sync", "--images", "1"),
                                  cwd=self.top, stdout=subprocess.DEVNULL) as run:
                self.wait_until((self.top / "failed").exists)
                run.send_signal(number)
            self.wait_until(lambda: not self.processes())
            self.assertEqual((self.db / "log").read_text(), "\n")
            self.assertEqual(os.readlink(self.db / "link"), "../images")

    def test_a_workload_that_does_not_repeat_its_calls(self):
        text = self.crash(USAGE, "mkdir outside; echo put > db/log; sync db/log", "ls",
                          "--fail", "sync")
        self.assertIn("does not repeat its calls: 3 of 3 further runs", text)
        self.assertEqual((self.db / "log").read_text(), "put\n")

    def test_a_directory_that_cannot_be_restored_is_refused(self):
        self.shell("echo old > db/log; ln db/log outside")
        self.assertIn("test a copy", self.crash(USAGE, "echo > db/log", "ls", "--fail", "write"))
        self.assertEqual((self.db / "log").read_text(), "old\n")


if __name__ == "__main__":
    unittest.main()
