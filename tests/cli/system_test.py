"""The system refuses a resource, or the device had an unsafe shutdown."""
import fcntl
import json
import os
import pathlib
import resource
import struct
import subprocess
import threading
import unittest

from program import IO, OK, PROGRAM, REFUSED, ProgramTest

CONFIG = 'id = 9\npool = "pool"\nlisten = "unix:9"\nplain_text = true\n'


class Limits(ProgramTest):
    def setUp(self):
        super().setUp()
        self.create()
        self.append(b"x" * 999 * 16 + b"\n")

    def limited(self, kind, limit, *words):
        """The error's code, or None. Root may exceed a limit of threads, so it is not used."""
        def restrict():
            if os.getuid() == 0 and kind == resource.RLIMIT_NPROC:
                os.setuid(54321)
            resource.setrlimit(kind, (limit, limit))
        done = self.run_program(*words, "--json", preexec_fn=restrict, cwd=self.folder)
        if done.returncode == OK:
            return None
        if not done.stdout:
            self.assertRegex(done.stderr, b"error while loading shared|cannot allocate TLS")
            return "not started"
        self.assertEqual(done.returncode, IO, (limit, done.stderr))
        return json.loads(done.stdout)["error"]["code"]

    def sweep(self, kind, limits, code):
        for words in (("check", "pool"), ("stream", "add", "pool", "t"), ("copy", "pool", "copy"),
                      ("salvage", "pool", "saved"), ("create", "new", "--size", "16M")):
            seen = set()
            for limit in limits:
                seen.add(self.limited(kind, limit, *words))
                if None in seen:
                    break
            self.assertEqual(seen - {"not started"}, {code, None}, words)
        self.assertEqual(sorted(os.listdir(self.folder)), ["copy", "new", "pool", "saved"])

    def test_descriptors(self):
        self.sweep(resource.RLIMIT_NOFILE, range(4, 40), "no_resource")

    def test_address_space(self):
        self.sweep(resource.RLIMIT_AS, range(32 << 20, 1 << 30, 3 << 20), "no_memory")

    def test_file_size(self):
        self.assertEqual(self.limited(resource.RLIMIT_FSIZE, 1 << 20, "create", "new"), "disk_full")

    def test_threads(self):
        os.chmod(self.folder, 0o777)
        os.chmod(self.pool, 0o666)
        self.assertIsNone(self.limited(resource.RLIMIT_NPROC, 1, "check", "pool"))
        if os.path.exists(PROGRAM + "-node"):
            pathlib.Path(self.folder, "9.toml").write_text(CONFIG)
            for kind, limit in ((resource.RLIMIT_NPROC, 1), (resource.RLIMIT_NPROC, 5),
                                (resource.RLIMIT_NOFILE, 8)):
                self.assertEqual(self.limited(kind, limit, "serve", "--config", "9.toml"),
                                 "no_resource")

    def test_a_sparse_copy_without_space(self):
        place = self.small_tmpfs("12m")
        if place is None:
            self.skipTest("cannot mount a tmpfs")
        copy = os.path.join(place, "pool")
        subprocess.run(["cp", "--sparse=always", self.pool, copy], check=True)
        for words in (("check", copy), ("append", copy, "--stream", "s")):
            self.assertRegex(self.expect(IO, *words).stderr, b"sparse .* free some space")
        saved = self.ok_json("salvage", copy, self.pool + ".saved")
        self.assertEqual(saved["notes"], [])
        self.assertEqual(self.ok("dump", self.pool + ".saved", "--stream", "s"), self.dump())


class UnsafeShutdown(ProgramTest):
    def setUp(self):
        """Gives the pool a valid shutdown state: open, with another count than the device's."""
        super().setUp()
        self.create()
        self.append(b"kept\n")
        self.mark_unsafe()

    def mark_unsafe(self):
        state = struct.pack("<QQB39x", 7, 0, 1)
        low = high = 0
        for word in struct.unpack("<16I", state + bytes(8)):
            low = (low + word) % 2**32
            high = (high + low) % 2**32
        self.patch(4024, state + struct.pack("<II", low, high))

    def test_reading_goes_on_with_a_warning(self):
        before = self.file_bytes()
        for words in (("check", self.pool), ("info", self.pool),
                      ("dump", self.pool, "--stream", "s"), ("copy", self.pool, self.pool + ".1"),
                      ("salvage", self.pool, self.pool + ".2")):
            done = self.expect(OK, *words)
            self.assertIn(b"unsafe shutdown", done.stdout + done.stderr, words)
        self.assertEqual(self.dump(), b"kept\n")
        self.assertTrue(self.file_bytes() == before)

    def test_writing_waits_for_the_operator(self):
        done = self.expect(REFUSED, "append", self.pool, "--stream", "s", "--json")
        self.assertEqual(json.loads(done.stdout)["error"]["code"], "unsafe_shutdown")
        self.assertIs(self.ok_json("accept-shutdown", self.pool)["accepted"], True)
        self.assertIs(self.ok_json("accept-shutdown", self.pool)["accepted"], False)
        self.append(b"more\n")
        self.assertEqual(self.dump(), b"kept\nmore\n")

    def test_a_raft_member_cannot_accept_it(self):
        os.remove(self.pool)
        subprocess.run([os.environ["RAFT_WRITER"], "sample", self.pool], check=True)
        self.mark_unsafe()
        for _ in range(2):
            self.assertIn(b"a Raft log", self.expect(REFUSED, "accept-shutdown", self.pool).stderr)

    def test_a_raft_member_cannot_accept_it_after_waiting_for_the_lock(self):
        os.remove(self.pool)
        subprocess.run([os.environ["RAFT_WRITER"], "sample", self.pool], check=True)
        self.mark_unsafe()
        with open(self.pool, "rb") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            threading.Timer(1, held.close).start()
            done = self.expect(REFUSED, "accept-shutdown", self.pool, "--lock-timeout", "60000")
        self.assertIn(b"a Raft log", done.stderr)


if __name__ == "__main__":
    unittest.main()
