"""Runs the recipes of BACKUP.md and MIRROR.md, with local folders as their targets."""
import os
import random
import re
import shutil
import signal
import subprocess
import time
import unittest
from pathlib import Path

from program import CORRUPT, GAPS, IO, PROGRAM, TIMEOUT_S, ProgramTest

ROOT = Path(__file__).parents[2]
MANUAL = (ROOT / "engine/doc/operating/BACKUP.md").read_text().splitlines()


class Example(ProgramTest):
    def setUp(self):
        super().setUp()
        self.pool = Path(self.folder, "orders.pool")
        self.create(stream="orders")
        self.append(b"record\n", stream="orders")

    def run_block(self, page, index, result):
        """Runs a block of the page's commands, which must leave the record in the pool `result`."""
        text = (ROOT / "engine/doc/operating" / page).read_text()
        block = re.findall(r"^```sh\n(.*?)^```", text, re.M | re.S)[index]
        script = 'cinnabar() { "$0" "$@"; }\n' + block.replace("/mnt/backup", ".")
        done = subprocess.run(["sh", "-ec", script, os.path.abspath(PROGRAM)], cwd=self.folder,
                              capture_output=True, timeout=TIMEOUT_S)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(self.ok("dump", Path(self.folder, result), "--stream", "orders"),
                         b"record\n")

    def test_a_backup_is_restored(self):
        self.run_block("BACKUP.md", 0, "new.pool")

    def test_a_pool_is_rebuilt_from_its_mirror(self):
        self.run_block("MIRROR.md", 0, "orders.pool")
        self.assertTrue(self.pool.exists())

    def test_a_copy_is_restored_with_its_archive(self):
        self.run_block("MIRROR.md", -1, "restored.pool")


class Recipe(ProgramTest):
    def setUp(self):
        super().setUp()
        self.disk, self.far = Path(self.folder, "disk"), Path(self.folder, "far")
        self.disk.mkdir()
        self.far.mkdir()
        self.environment = {**os.environ, "RCLONE_CONFIG": os.devnull}
        self.create()
        subprocess.run(self.words_of("mkdir "), check=True)
        self.backup = self.words_of("cinnabar backup orders.pool ")[3]

    def words_of(self, start):
        """The manual's first command that starts so, with the test's paths."""
        line = next(line for line in MANUAL if line.startswith(start)).partition("#")[0]
        for old, new in (("/mnt/backup", self.disk), ("host:orders", self.far),
                         ("remote:orders", self.far)):
            line = line.replace(old, str(new))
        return line.split()

    def back_up(self, data=b"record\n"):
        self.append(data)
        self.ok("backup", self.pool, self.backup)

    def code_of(self, words):
        return subprocess.run(words, env=self.environment, capture_output=True,
                              timeout=TIMEOUT_S).returncode

    def restored(self, folder, code=0):
        new = Path(self.folder, "new")
        new.unlink(missing_ok=True)
        self.expect(code, "restore", "--from", folder, new)
        return self.ok("dump", new, "--stream", "s")

    def wait_until(self, condition):
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def interrupt_and_repeat(self, copy):
        self.back_up()
        self.assertEqual(self.code_of(copy), 0)
        before = self.dump()
        self.back_up(random.Random(1).randbytes(3 << 20).replace(b"\n", b" ") + b"\n")
        self.assertEqual(self.code_of(self.words_of(" ".join([*copy[:2], "/mnt"]))), 0)
        self.expect(CORRUPT, "backup", "--verify", self.far)
        known = set(self.far.glob("points/*"))
        slow = subprocess.Popen([*copy, "--bwlimit=10k"], env=self.environment,
                                stderr=subprocess.DEVNULL, start_new_session=True)
        try:
            self.wait_until(
                lambda: any(".zst" in new.name for new in set(self.far.glob("points/*")) - known))
        finally:
            os.killpg(slow.pid, signal.SIGKILL)
            slow.wait()
        self.assertEqual(self.restored(self.far, GAPS), before)
        self.back_up()
        self.assertEqual(self.code_of(copy), 0)
        self.assertEqual(self.restored(self.far), self.dump())
        self.ok("backup", "--verify", self.far)

    def prune_and_lose_the_disk(self, mirror):
        for _ in range(2):
            self.back_up()
            self.assertEqual(self.code_of(mirror), 0)
        self.ok("backup", "--prune", self.backup, "--keep", "0s")
        self.assertEqual(self.code_of(mirror), 0)
        self.assertEqual(self.ok_json("backup", "--verify", self.far)["ranges"][0]["points"], 1)
        shutil.rmtree(self.disk)
        self.disk.mkdir()  # This is what a mount point looks like without its disk.
        self.assertIn(b"is mounted", self.expect(IO, "backup", self.pool, self.backup).stderr)
        self.expect(IO, "archive", self.pool, self.backup)
        self.assertEqual(list(self.disk.iterdir()), [])
        self.assertNotEqual(self.code_of(mirror), 0)
        self.assertEqual(self.restored(self.far), self.dump())


@unittest.skipUnless(shutil.which("rsync"), "needs rsync")
class Rsync(Recipe):
    def test_an_interrupted_copy_is_completed(self):
        self.interrupt_and_repeat(self.words_of("rsync -a --exclude "))

    def test_a_missing_disk_does_not_empty_the_copy(self):
        self.prune_and_lose_the_disk([*self.words_of("rsync -a --exclude "), "--delete-after"])


@unittest.skipUnless(shutil.which("rclone"), "needs rclone")
class Rclone(Recipe):
    def test_an_interrupted_copy_is_completed(self):
        self.interrupt_and_repeat(self.words_of("rclone copy --exclude "))

    def test_a_missing_disk_does_not_empty_the_copy(self):
        self.prune_and_lose_the_disk(
            ["rclone", "sync", *self.words_of("rclone copy --exclude ")[2:], "--retries=1"])

    @unittest.skipUnless(shutil.which("fusermount3") and os.access("/dev/fuse", os.W_OK),
                         "needs FUSE")
    def test_a_folder_on_a_mount_is_pruned(self):
        mount = subprocess.Popen(
            ["rclone", "mount", self.far, self.disk / "pools", "--vfs-cache-mode", "writes",
             "--cache-dir", Path(self.folder, "cache")], env=self.environment,
            stderr=subprocess.DEVNULL)
        self.addCleanup(mount.wait)
        self.addCleanup(mount.kill)
        self.addCleanup(self.code_of, ["fusermount3", "-uz", self.disk / "pools"])
        self.wait_until(lambda: os.path.ismount(self.disk / "pools") or mount.poll() is not None)
        if mount.poll() is not None:
            self.skipTest("this process may not mount a FUSE file system")
        for _ in range(3):
            self.back_up()
        self.assertEqual(
            self.ok_json("backup", "--prune", self.backup, "--keep", "0s")["points_kept"], 1)
        self.ok("backup", "--verify", self.backup)
        self.ok("backup", self.pool, self.backup, "--check-lag", "1s")
        self.assertEqual(self.restored(self.backup), self.dump())


if __name__ == "__main__":
    unittest.main()
