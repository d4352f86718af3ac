"""--jobs: the same results on any number of threads, under a thread limit, on a terminal, and
after Ctrl-C."""
import json
import os
import pty
import resource
import shutil
import signal
import subprocess
import time
import unittest

from program import CORRUPT, GAPS, IS_FULL_SUITE, PROGRAM, TIMEOUT_S, USAGE, ProgramTest

LINES = b"".join(b"record %06d %s\n" % (n, b"x" * 200) for n in range(8000))
SCALE = ("simulate", "scale", "--nodes", "3,5", "--transactions", 100)
NOBODY = 65534


class Jobs(ProgramTest):
    def setUp(self):
        super().setUp()
        self.archive = os.path.join(self.folder, "archive")
        self.create()
        self.ok("archive", self.pool, self.archive)
        self.append(LINES, "--force", "end")

    def verbs(self):
        new = os.path.join(self.folder, "new")
        for words in (("copy", self.pool), ("salvage", self.pool),
                      ("restore", self.pool, self.archive)):
            yield (*words, new)
            self.assertEqual(self.ok("dump", new, "--stream", "s"), LINES)
            os.remove(new)
        yield "check", self.pool

    def test_a_pool_gives_the_same_results_on_any_number_of_threads(self):
        reports = [[self.ok_json(*words, "--jobs", jobs) for words in self.verbs()]
                   for jobs in (1, 2, 7)]
        self.assertEqual(reports[1:], reports[:2])
        self.expect(USAGE, "check", self.pool, "--jobs", 0)

    def test_corruption_is_reported_in_order(self):
        data = self.file_bytes()
        for number in (100, 1000, 1300, 6000):
            self.patch(data.index(b"record %06d" % number), b"R")
        new = os.path.join(self.folder, "new")
        outputs = set()
        for jobs in (1, 7):
            done = [self.expect(code, *words, "--jobs", jobs) for code, *words in (
                (CORRUPT, "check", self.pool), (CORRUPT, "copy", self.pool, new),
                (GAPS, "salvage", self.pool, new))]
            self.assertIn(b"corrupt_sum in stream 's' at LSN 25664", done[0].stdout)  # The first.
            outputs.add(tuple(one.stdout + one.stderr for one in done))
            os.remove(new)
        self.assertEqual(len(outputs), 1)

    def test_simulations_give_the_same_results_on_any_number_of_threads(self):
        self.assertEqual(self.ok(*SCALE, "--jobs", 1), self.ok(*SCALE, "--jobs", 5))
        # A clean run also tries every pair of crash points, which takes half a minute.
        for broken in [("--break", "vote_given_early")] + [()] * IS_FULL_SUITE:
            reports = [json.loads(self.run_program(
                "simulate", "commit", "--seeds", 40, "--nodes", 3, "--transactions", 20, *broken,
                "--jobs", jobs, "--json").stdout) | {"seconds": 0} for jobs in (1, 3)]
            self.assertEqual(reports[0], reports[1])
            self.assertEqual(bool(reports[0]["failures"]), bool(broken))

    def test_the_commands_finish_where_no_thread_can_be_started(self):
        # The limit does not hold for root, and another user may not reach the build folder.
        for name in ("cinnabar", "cinnabar-simulate"):
            shutil.copy(os.path.join(os.path.dirname(PROGRAM), name), self.folder)
        subprocess.run(["chmod", "-R", "a+rwX", self.folder], check=True)

        def limit():
            if os.getuid() == 0:
                os.setuid(NOBODY)
            resource.setrlimit(resource.RLIMIT_NPROC, (1, 1))

        def run(*words):
            no_leak_check = dict(os.environ, LSAN_OPTIONS="detect_leaks=0")  # It needs a thread.
            done = subprocess.run([os.path.join(self.folder, "cinnabar"), *map(str, words), "-j4"],
                                  capture_output=True, timeout=TIMEOUT_S, preexec_fn=limit,
                                  env=no_leak_check)
            self.assertEqual(done.returncode, 0, done.stderr)

        for words in self.verbs():
            run(*words)
        run(*SCALE)
        run("simulate", "commit", "--seed", 1)

    def test_progress_is_shown_on_a_terminal_alone(self):
        for words in self.verbs():
            ours, theirs = pty.openpty()
            subprocess.run([PROGRAM, *words], stdout=subprocess.DEVNULL, stderr=theirs, check=True,
                           timeout=TIMEOUT_S)
            os.close(theirs)
            self.assertRegex(os.read(ours, 4096), rb"\[ *\d+%\] (checking|copying|verifying)")
            os.close(ours)
        self.assertNotIn(b"%]", self.run_program("check", self.pool).stderr)

    def test_ctrl_c_leaves_no_file(self):
        # The terminal takes no output, which holds the copy at its first report of progress.
        ours, theirs = pty.openpty()
        os.write(ours, b"\x13")
        time.sleep(0.1)
        copy = subprocess.Popen([PROGRAM, "copy", self.pool, os.path.join(self.folder, "new"),
                                 "--jobs", "1"], stdout=subprocess.DEVNULL, stderr=theirs)
        self.addCleanup(copy.kill)
        deadline = time.monotonic() + TIMEOUT_S
        while not self.catches_sigint(copy.pid):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.01)
        copy.send_signal(signal.SIGINT)
        os.write(ours, b"\x11")
        self.assertEqual(copy.wait(TIMEOUT_S), -signal.SIGINT)
        self.assertEqual(sorted(os.listdir(self.folder)), ["archive", "pool"])
        os.close(ours)
        os.close(theirs)

    @staticmethod
    def catches_sigint(process):
        with open(f"/proc/{process}/status") as status:
            mask = next(line for line in status if line.startswith("SigCgt")).split()[1]
        return int(mask, 16) & 1 << signal.SIGINT - 1


if __name__ == "__main__":
    unittest.main()
