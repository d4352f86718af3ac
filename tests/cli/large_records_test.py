"""Records of any size, atomic batches, truncation and growth."""
import base64
import json
import os
import random
import re
import subprocess
import unittest

from program import CORRUPT, GAPS, IO, OK, PROGRAM, REFUSED, USAGE, ProgramTest, length_prefixed


def noise(size):
    return random.Random(size).randbytes(size)


def heap_bytes(process):
    with open(f"/proc/{process.pid}/status") as status:
        return int(re.search(r"RssAnon:\s*(\d+)", status.read())[1]) << 10


class LargeRecords(ProgramTest):
    def payloads(self):
        records = self.records()
        payloads = [base64.b64decode(one["payload_base64"], validate=True) for one in records]
        self.assertEqual([one["payload_bytes"] for one in records], list(map(len, payloads)))
        return payloads

    def test_every_framing_keeps_the_boundaries(self):
        self.create("--max-size", "64M")
        sizes = [1, 16_000, 16_384, (1 << 18) - 5, 2, (1 << 18) - 1, 700_000, 700_001, 3]
        records = [noise(size) for size in sizes]
        lines = [record.replace(b"\n", b".") + b"\n" for record in records] + [b"x" * 300_000]
        self.append(length_prefixed(records), "--length-prefixed")
        self.append(b"".join(lines), "--force", "3")
        self.append(b"".join(lines), "--whole")
        self.append(b"a\nb\n", "--whole")
        expected = records + lines + [b"".join(lines), b"a\nb\n"]
        self.assertTrue(self.payloads() == expected)
        self.assertTrue(self.dump("--length-prefixed") == length_prefixed(expected))
        self.assertTrue(self.dump("--backwards") == b"".join(reversed(expected)))

    @unittest.skipIf(os.getenv("CINNABAR_SANITIZE"), "a sanitizer's own memory exceeds the bound")
    def test_a_record_is_not_held_in_memory(self):
        """Each process is measured while its pipe holds it within the record."""
        self.create("--max-size", "80M")
        size = 64 << 20
        with subprocess.Popen([PROGRAM, "append", self.pool, "--stream", "s", "--whole"],
                              stdin=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
            process.stdin.write(bytes(size))
            self.assertLess(heap_bytes(process), size / 2)
        self.assertEqual(process.returncode, OK)
        for words in ([], ["--json"]):
            with subprocess.Popen([PROGRAM, "dump", self.pool, "--stream", "s", *words],
                                  stdout=subprocess.PIPE) as process:
                self.assertEqual(len(process.stdout.read(size * 3 // 4)), size * 3 // 4)
                self.assertLess(heap_bytes(process), size / 2)

    def test_input_that_ends_within_a_record_abandons_it(self):
        self.create()
        data = length_prefixed([b"kept", noise(900_000)])[:-1]
        done = self.expect(USAGE, "append", self.pool, "--stream", "s", "--length-prefixed",
                           "--force", "end", "--ack", stdin=data)
        self.assertIn(b"starting at byte 8, is truncated: the input ends after 900003 of its "
                      b"900004 bytes", done.stderr)
        self.assertEqual(len(done.stdout.split()), 1)
        self.expect(USAGE, "append", self.pool, "--stream", "s", "--whole")
        self.assertEqual(self.payloads(), [b"kept"])

    def test_nothing_of_a_corrupt_record_is_dumped(self):
        self.create()
        record = noise(500_000)
        self.append(length_prefixed([b"a", record, b"b"]), "--length-prefixed")
        place = self.file_bytes().index(record[400_000:400_016])
        self.patch(place, bytes([record[400_000] ^ 1]))
        self.assertEqual(self.expect(CORRUPT, "dump", self.pool, "--stream", "s").stdout, b"a")
        self.expect(GAPS, "salvage", self.pool, self.pool + "2")
        self.assertEqual(self.expect(GAPS, "dump", self.pool + "2", "--stream", "s").stdout, b"ab")


class Batches(ProgramTest):
    def test_each_record_of_a_batch_is_acknowledged(self):
        self.create()
        data = b"a\n" + b"x" * 400_000 + b"\nc\nd\ne\n"
        acks = self.append(data, "--atomic", "--force", "2", "--ack").split()
        self.assertEqual(list(map(int, acks)), [one["lsn"] for one in self.records()])
        self.assertTrue(self.dump() == data)

    def test_bad_input_drops_its_whole_batch(self):
        self.create()
        append = "append", self.pool, "--stream", "s", "--length-prefixed", "--atomic"
        for bad in (b"\5\0\0\0x", length_prefixed([b""])):
            data = length_prefixed([b"a", b"b", b"c"]) + bad
            self.expect(USAGE, *append, stdin=data)
            done = self.expect(USAGE, *append, "--force", "2", stdin=data)
            self.assertIn(b"batch that begins with record 3 of standard input, at byte 10",
                          done.stderr)
        self.assertEqual(self.dump(), b"abab")

    def test_a_batch_beyond_the_free_space_leaves_nothing(self):
        self.create()
        append = "append", self.pool, "--stream", "s", "--atomic"
        done = self.expect(REFUSED, *append, stdin=(b"x" * 9999 + b"\n") * 1600)
        self.assertIn(b"cinnabar grow", done.stderr)
        self.expect(REFUSED, *append, "/dev/zero")
        self.assertEqual(self.dump(), b"")


class Positions(ProgramTest):
    def setUp(self):
        super().setUp()
        self.create()
        self.lsns = list(map(int, self.append(b"a\nb\nc\nd\n", "--ack").split()))

    def test_count_and_backwards(self):
        end = self.ok_json("info", self.pool)["streams"][0]["end_lsn"]
        for words, expected in ((["--count", 2], b"ab"), (["--count", 0], b""),
                                (["--from", self.lsns[2], "--count", 9], b"cd"),
                                (["--backwards", "--count", 1], b"d"),
                                (["--backwards", "--from", self.lsns[1]], b"ba"),
                                (["--backwards", "--from", end], b"dcba")):
            self.assertEqual(self.dump(*words).replace(b"\n", b""), expected, words)
        for words in (["--backwards", "--follow"], ["--timeout", 1], ["--count", -1],
                      ["--archived", "--from", 0]):
            self.expect(USAGE, "dump", self.pool, "--stream", "s", *words)

    def test_truncate(self):
        truncate = "truncate", self.pool, "--stream", "s", "--after"
        self.expect(IO, *truncate, 1 << 30)
        self.assertEqual(self.ok_json(*truncate, self.lsns[1])["after_lsn"], self.lsns[1])
        self.assertGreater(int(self.append(b"e\n", "--ack")), self.lsns[3])
        self.assertEqual(self.dump(), b"a\nb\ne\n")


class Growth(ProgramTest):
    def test_grow_makes_room(self):
        self.create()
        record = b"x" * (17 << 20)
        done = self.expect(REFUSED, "append", self.pool, "--stream", "s", "--whole", stdin=record)
        self.assertIn(f"cinnabar grow {self.pool} --size SIZE".encode(), done.stderr)
        self.expect(USAGE, "grow", self.pool, "--size", "15M")
        self.expect(USAGE, "grow", self.pool)
        grown = self.ok_json("grow", self.pool, "--size", "32M")
        self.assertEqual((grown["old_pool_bytes"], grown["pool_bytes"]), (16 << 20, 32 << 20))
        self.append(record, "--whole")
        self.assertIsNone(self.ok_json("info", self.pool)["max_pool_bytes"])

    def test_a_pool_grows_up_to_its_max_size(self):
        self.expect(USAGE, "create", self.pool, "--size", "16M", "--max-size", "15M")
        self.create("--max-size", "24M")
        self.assertIn(b"max size 24 MiB", self.ok("info", self.pool))
        done = self.expect(REFUSED, "append", self.pool, "--stream", "s", "--force", "end",
                           "--json", stdin=(b"x" * 9999 + b"\n") * 2600)
        self.assertGreater(json.loads(done.stdout)["payload_bytes"], 14 << 20)
        self.assertEqual(os.stat(self.pool).st_size, 24 << 20)


if __name__ == "__main__":
    unittest.main()
