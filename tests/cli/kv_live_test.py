"""cinnabar kv beside a writer that commits and checkpoints at full speed, and after its kill."""
import json
import os
import pathlib
import random
import signal
import subprocess
import time
import unittest

from nodes import NodesTest
from program import OK

READER = os.environ["NODE_WITHOUT_GRPC"]  # It starts sooner, so more pauses fall into the read.
READS = 12


class BesideWriter(NodesTest):
    def acknowledged(self):
        """The last commit that has returned. The writer overwrites the number in place."""
        return min(int(pathlib.Path("writer.said").read_text() or 0) for _ in range(2))

    def read_with_pauses(self, chance, *words):
        """The pauses let the writer overtake the reader at any of its steps."""
        with open("read", "w+b") as output:
            reader = subprocess.Popen([READER, "kv", *words, "9.pool"], stdout=output)
            self.addCleanup(self.kill, reader)
            self.soon(lambda: reader.poll() is not None or
                      "9.pool" in pathlib.Path(f"/proc/{reader.pid}/maps").read_text())
            for _ in range(4):
                time.sleep(chance.random() * 0.004)
                reader.send_signal(signal.SIGSTOP)
                time.sleep(chance.random() * 0.03)
                reader.send_signal(signal.SIGCONT)
            self.assertEqual(reader.wait(60), OK)
        return pathlib.Path("read").read_bytes()

    def check_one_moment(self, lines, at_least, rows, size):
        found = {row["key"]: row["value"] for row in map(json.loads, lines.splitlines())}
        last = int(found.pop("last"))
        self.assertGreaterEqual(last, at_least)
        self.assertTrue(found == {str(number % rows): str(number).ljust(size, ".")
                                  for number in range(last - rows + 1, last + 1)}, last)

    def check(self, rows, size, *mode):
        chance = random.Random(rows)
        writer = self.start("writer", os.environ["KV_WRITER"], "9.pool", *mode, "churn", str(rows),
                            str(size))
        self.soon(lambda: self.acknowledged() > rows)
        for _ in range(READS):
            at_least = self.acknowledged()
            self.check_one_moment(self.read_with_pauses(chance, "export", "--store", "a"),
                                  at_least, rows, size)
        writer.kill()
        self.assertEqual(writer.wait(), -signal.SIGKILL, self.said("writer"))
        self.check_one_moment(self.ok("kv", "export", "9.pool", "--store", "a"),
                              self.acknowledged(), rows, size)

    def test_with_small_checkpoints(self):
        self.check(3, 4000)

    def test_with_checkpoints_in_a_second_stream(self):
        self.check(500, 4000)

    def test_on_persistent_memory(self):
        self.check(200, 1000, "emulate")


if __name__ == "__main__":
    unittest.main()
