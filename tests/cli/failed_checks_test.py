"""Each check that protects data also refuses when one of its own system calls fails.

strace fails one call in each run, and the runs go through all calls that touch the files."""
import os
import re
import shutil
import subprocess
import tempfile
import unittest

from program import OK, PROGRAM, TIMEOUT_S, ProgramTest

CALLS = "openat", "newfstatat", "statx", "pread64", "getdents64"
# A search reads page after page. Its first and last reads stand for the others.
AT_EACH_END = 40


@unittest.skipUnless(shutil.which("strace"), "it needs strace")
class OneCallFails(ProgramTest):
    def setUp(self):
        super().setUp()
        self.mirror, self.aside = (os.path.join(self.folder, name) for name in ("twin", "aside"))

    def run_traced(self, command, *options):
        with tempfile.NamedTemporaryFile("r") as log:
            files = [word for path in (self.folder, self.folder + "/.", self.pool, self.mirror)
                     for word in ("-P", path)]
            done = subprocess.run(["strace", "-o", log.name, *files, *options, *command],
                                  input=b"late\n", capture_output=True, timeout=TIMEOUT_S)
            return done, log.read()

    def expect_always_refused(self, *command):
        done, trace = self.run_traced(command, "-e", "trace=" + ",".join(CALLS))
        self.assertGreater(done.returncode, OK)
        self.assertIn("pread64", trace, done.stderr)
        files = sorted(os.listdir(self.folder))
        for call in CALLS:
            numbers = range(1, len(re.findall(rf"^{call}\(", trace, re.M)) + 1)
            for number in sorted({*numbers[:AT_EACH_END], *numbers[-AT_EACH_END:]}):
                done, seen = self.run_traced(command, "-e", f"trace={call}",
                                             "-e", f"inject={call}:error=EIO:when={number}")
                failed = re.findall(r".*INJECTED.*", seen)
                self.assertGreater(done.returncode, OK, failed)
                self.assertEqual(sorted(os.listdir(self.folder)), files, failed)

    def make_stale(self, path):
        self.create("--mirror", self.mirror)
        shutil.copyfile(path, self.aside)
        self.append(b"acknowledged\n", "--force", "end")
        os.rename(self.aside, path)

    def test_a_stale_pool_is_not_opened(self):
        self.make_stale(self.pool)
        self.expect_always_refused(PROGRAM, "append", self.pool, "--stream", "s")

    def test_a_stale_mirror_is_not_used(self):
        self.make_stale(self.mirror)
        self.expect_always_refused(PROGRAM, "append", self.pool, "--stream", "s")

    def test_a_stale_file_is_not_adopted(self):
        self.make_stale(self.mirror)
        self.expect_always_refused(PROGRAM, "mirror", self.pool, self.mirror)

    def test_a_pool_is_not_used_without_its_mirror(self):
        self.create("--mirror", self.mirror)
        os.unlink(self.mirror)
        self.expect_always_refused(PROGRAM, "append", self.pool, "--stream", "s")

    def test_a_raft_member_does_not_begin_anew_beside_its_mirror(self):
        writer = os.environ["RAFT_WRITER"]
        subprocess.run([writer, "sample", self.pool], check=True)
        self.ok("mirror", self.pool, self.mirror)
        os.unlink(self.pool)
        self.expect_always_refused(writer, "sample", self.pool)


if __name__ == "__main__":
    unittest.main()
