"""cinnabar crash run on a program with a KeyValueStore, which crash_program.cpp describes."""
import os
import subprocess
import unittest

from directory_run import FULL, OK, PROGRAM, VIOLATION, DirectoryRun
from disk_path import take_disk_path
from plain_path import plain_path

STORE = plain_path(os.environ["KEY_VALUE_CRASH"])
BUDGET = ("--seconds", "30" if FULL else "1", "--recovery-crashes", "40" if FULL else "0",
          "--fixes", "0", "--violations", "1")
FAILURES = (("--fail", "sync,write,kill", "--restart", "--fail-runs", "40") if FULL else
            ("--fail", "sync,write", "--fail-runs", "6"))
UNCONFIRMED = "a commit is lost that an_unconfirmed_read has seen"


class Store(DirectoryRun):
    parent_folder = "/dev/shm"

    def setUp(self) -> None:
        super().setUp()
        take_disk_path(self, self.top)
        self.shell(f"{STORE} create db")


class Directory(Store):
    def search(self, code: int, verb: str, *options: str) -> str:
        return str(self.crash(code, [STORE, verb, "db"], f"{STORE} check", *BUDGET, *options))

    def test_power_failures_and_failing_calls(self) -> None:
        text = self.search(OK, "run", *FAILURES)
        self.assertGreater(self.report()["failing_runs"], 0, text)

    def test_an_unconfirmed_read_is_found(self) -> None:
        self.assertIn(UNCONFIRMED, self.search(VIOLATION, "careless"))


class File(Store):
    def search(self, code: int, verb: str) -> str:
        done = subprocess.run(
            [PROGRAM, "crash", "run", "--file", "db/pool", "--image-dir", "images",
             "--recover-cmd", f"{STORE} check", *BUDGET, "--", STORE, verb, "db"],
            cwd=self.top, capture_output=True, errors="replace", timeout=1500 if FULL else 280)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout

    def test_power_failures(self) -> None:
        self.search(OK, "run")

    def test_an_unconfirmed_read_is_found(self) -> None:
        self.assertIn(UNCONFIRMED, self.search(VIOLATION, "careless"))


if __name__ == "__main__":
    unittest.main()
