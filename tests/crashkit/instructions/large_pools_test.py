"""A run costs what the program has written, and not the size of its pool."""
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from instruction_run import BUILDS, HERE, IO, OK, VIOLATION, InstructionRun

MIB, GIB = 1 << 20, 1 << 30
# A test that fails with the first size ends before it could exhaust the machine's memory.
SIZES = (GIB, 32 * GIB)


def data_of(path):
    """Returns the size of a file, and its pages that are not zero."""
    pages = {}
    with open(path, "rb", buffering=0) as file:
        size, at = os.fstat(file.fileno()).st_size, 0
        while at < size:
            try:
                at = os.lseek(file.fileno(), at, os.SEEK_DATA)
            except OSError:
                break
            if any(page := os.pread(file.fileno(), 4096, at)):
                pages[at] = page
            at += 4096
    return size, pages


class LargePools(InstructionRun):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.compile(BUILDS[0], HERE / "large_pool.c", "large_pool")

    def run_in_little_memory(self, code, command):
        """Returns the output. No process of the command may have had 128 MiB of resident memory."""
        with subprocess.Popen(command, cwd=self.top, text=True, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            said = process.stdout.read()
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
        self.assertEqual(process.returncode, code, said)
        self.assertLess(usage.ru_maxrss * 1024, 128 * MIB)
        return said

    def assert_sparse(self, *paths):
        for path in paths:
            self.assertLess(path.stat().st_blocks * 512, 16 * MIB, path)

    def find_and_replay(self, command):
        said = self.run_in_little_memory(VIOLATION, command)
        token = re.search(r"build=\w+ workload=.*? sum=\w+", said).group()
        found, replayed = self.images / "violation-1.image", self.file.with_name("replayed")
        self.run_in_little_memory(
            OK, [*command[:3], "--replay", token, "--image", replayed, *command[3:]])
        self.assertEqual(data_of(replayed), data_of(found))
        self.assert_sparse(self.file, found, replayed)
        return said

    def in_file_system(self, options, command):
        mount = ["unshare", "-m", "sh", "-c", f'mount {options} none "$0" && exec "$@"',
                 self.images]
        if subprocess.run([*mount, "true"], stderr=subprocess.DEVNULL).returncode != 0:
            self.skipTest("it needs a mount namespace")
        return [*mount, *command]

    def test_a_bug_is_found_and_replayed(self):
        for size in SIZES:
            said = self.find_and_replay(
                self.command(f"./large_pool write faulty {size} FILE", "./large_pool check"))
            self.assertIn("a job is counted and not there", said)
            self.assertIn(f"minimal lost set: offset {size // 8 - 8},", said)

    def test_a_correct_program_passes_with_a_recovery_that_writes(self):
        for size in SIZES:
            self.run_in_little_memory(
                OK, self.command(f"./large_pool write right {size} FILE", "./large_pool scribble"))
            self.assert_sparse(self.file)

    def test_a_file_that_exists_and_is_synced_whole_gets_its_page(self):
        for size in SIZES:
            command = self.command(f"./large_pool write synced {size} FILE", "./large_pool check",
                                   "--page", self.images)
            with open(self.file, "wb") as file:
                file.seek(size - 8192)
                file.write(b"before")
                file.truncate(size)
            self.find_and_replay(command)
            self.assertTrue((self.images / "violation-1.html").exists())
            self.assertIn(size - 8192, data_of(self.images / "violation-1.image")[1])
            self.assert_sparse(self.images / "cinnabar-before" / "copy")

    def scribbling(self, size):
        return self.command(f"./large_pool write right {size} FILE", "./large_pool scribble",
                            "--recovery-crashes", "0")

    def test_what_a_recovery_writes_into_a_hole_does_not_reach_the_next_image(self):
        self.run_in_little_memory(OK, self.scribbling(GIB))
        # This folder is on a disk on most machines.
        with tempfile.TemporaryDirectory(prefix="cinnabar-instructions.", dir="/var/tmp") as folder:
            self.file, self.images = Path(folder, "pool"), Path(folder, "images")
            self.images.mkdir()
            self.run_in_little_memory(OK, self.scribbling(16 * MIB))

    def test_nor_does_it_on_a_file_system_that_reports_no_holes(self):
        self.run_in_little_memory(OK, self.in_file_system("-t ramfs", self.scribbling(MIB)))

    def test_a_recovery_that_fills_the_file_system_is_no_violation(self):
        command = self.command(f"./large_pool write right {64 * MIB} FILE", "./large_pool fill")
        said = self.run_in_little_memory(IO, self.in_file_system("-t tmpfs -o size=16m", command))
        self.assertIn("no space for the image at", said)


if __name__ == "__main__":
    unittest.main()
