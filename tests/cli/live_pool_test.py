"""The reading verbs beside a writer and without write permission, and dump --follow."""
import json
import os
import signal
import subprocess
import threading
import unittest

from program import IO, OK, PROGRAM, TIMEOUT_S, ProgramTest


class LivePool(ProgramTest):
    def setUp(self):
        super().setUp()
        self.create()
        self.ok("service", "add", self.pool, "v", "--stream", "s")
        self.first = int(self.append(b"one\n", "--ack"))

    def start(self, verb, *words):
        process = self.enterContext(subprocess.Popen(
            [PROGRAM, verb, self.pool, "--stream", "s", *words], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)))
        watchdog = threading.Timer(TIMEOUT_S, process.kill)
        watchdog.start()
        self.addCleanup(watchdog.cancel)
        self.addCleanup(process.kill)
        return process

    def send(self, writer, line):
        writer.stdin.write(line)
        writer.stdin.flush()
        writer.stdout.readline()

    def follower(self, *words):
        process = self.start("dump", "--follow", *words)
        self.assertEqual(process.stdout.readline(), b"one\n")
        return process

    def read_with_every_verb(self, expected, **options):
        backup = os.path.join(self.folder, "backup")
        for words in (["info"], ["check"], ["archive"], ["mirror"], ["stream", "list"],
                      ["service", "list"]):
            self.ok(*words, self.pool, **options)
        self.ok("copy", self.pool, backup, **options)
        for pool in (self.pool, backup):
            self.assertEqual(self.ok("dump", pool, "--stream", "s", **options), expected)

    def test_beside_a_writer(self):
        self.assertFalse(self.ok_json("info", self.pool)["has_writer"])
        self.send(self.start("append", "--ack"), b"two\n")
        self.read_with_every_verb(b"one\ntwo\n")
        self.assertTrue(self.ok_json("info", self.pool)["has_writer"])
        text = self.ok("info", self.pool)
        self.assertIn(b"open for writing", text)
        self.assertNotIn(b"no corruption", text)

    def test_without_write_permission(self):
        os.chmod(self.pool, 0o444)
        os.chmod(self.folder, 0o777)
        user = {"user": 54321} if os.getuid() == 0 else {}
        self.expect(IO, "append", self.pool, "--stream", "s", **user)
        self.read_with_every_verb(b"one\n", **user)

    def test_follow_delivers_each_record_until_a_signal(self):
        follower = self.follower()
        writer = self.start("append", "--ack")
        for line in (b"two\n", b"x" * 300_000 + b"\n", b"three\n"):
            self.send(writer, line)
            self.assertTrue(follower.stdout.readline() == line)
        follower.send_signal(signal.SIGINT)
        self.assertEqual(follower.communicate(), (b"", b""))
        self.assertEqual(follower.returncode, -signal.SIGINT)

    def test_follow_ends_at_a_closed_pipe_a_count_or_a_timeout(self):
        piped, counted = self.follower(), self.follower("--count", "2")
        piped.stdout.close()
        self.assertEqual((piped.wait(), piped.stderr.read()), (OK, b""))
        self.append(b"two\nthree\n")
        self.assertEqual((counted.stdout.read(), counted.wait()), (b"two\n", OK))
        self.assertEqual(self.dump("--follow", "--timeout", "1"), b"one\ntwo\nthree\n")

    def test_follow_goes_on_after_a_truncation(self):
        self.append(b"two\n")
        follower = self.follower()
        self.assertEqual(follower.stdout.readline(), b"two\n")
        self.ok("truncate", self.pool, "--stream", "s", "--after", self.first)
        self.assertIn(b"was truncated", follower.stderr.readline())
        self.append(b"three\n")
        self.assertEqual(follower.stdout.readline(), b"three\n")

    def overtake(self, follower):
        """Reuses every segment while the follower does not run, and returns its documents."""
        follower.send_signal(signal.SIGSTOP)
        for _ in range(5):
            end = self.ok_json("append", self.pool, "--stream", "s", "--force", "end",
                               stdin=(b"y" * 9999 + b"\n") * 400)["durable_lsn"]
            self.ok("release", self.pool, "--service", "v", "--to", end)
        follower.send_signal(signal.SIGCONT)
        documents = [json.loads(line) for line in follower.stdout]
        self.assertEqual(follower.wait(), IO)
        self.assertEqual(documents[-1]["error"]["code"], "below_low_water")
        return documents

    def test_an_overtaken_follower_fails(self):
        follower = self.start("dump", "--follow", "--json")
        follower.stdout.readline()
        self.overtake(follower)

    def test_a_record_that_is_overtaken_midway_is_marked(self):
        self.append(b"x" * 2_000_000, "--whole")
        follower = self.start("dump", "--json")
        follower.stdout.readline()
        follower.stdout.peek()  # The full pipe holds the dump within the large record.
        partial, error = self.overtake(follower)
        self.assertTrue(partial["incomplete"])
        self.assertIn(f"a part of the record at LSN {partial['lsn']}", error["error"]["message"])


if __name__ == "__main__":
    unittest.main()
