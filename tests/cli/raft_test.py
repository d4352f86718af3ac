"""info and dump show the groups and indexes of a Raft log, also of a live or a corrupt one."""
import base64
import json
import os
import re
import subprocess
import unittest

from program import CORRUPT, GAPS, OK, TIMEOUT_S, USAGE, VERSION, ProgramTest, length_prefixed

WRITER = os.environ["RAFT_WRITER"]
LAST_GROUP = 2**64 - 1
MEMBER = r"node\x1b[2J\xff"
ITEMS = [
    f"member '{MEMBER}'",
    "group 1: no entries, next index 1, after term 0",
    "group 1: entry 1, term 1, type 0, 3 bytes 'one'",
    r"group 1: value 'vo\x0ate', 9 bytes 'it\x27s \x5c \xc2\x9b'",
    "group 1: entry 2, term 1, type 7, 12 bytes 'second entry'",
    f"group 1: entry 3, term 2, type 0, 100000 bytes '{'L' * 256}'...",
    "group 1: entries 2 to 3, after term 1",
    f"group {LAST_GROUP}: no entries, next index 42, after term 5",
    "group 3: no entries, next index 1, after term 0",
    "group 3: value 'k', 0 bytes ''",
    "group 3: removed"]
REMOVAL_OF_9 = "05000900000000"


def items_in(text):
    return [re.fullmatch(r"LSN \d+  (.*)", line)[1] for line in text.decode("ascii").splitlines()]


class RaftTest(ProgramTest):
    def write(self, verb, *words):
        subprocess.run([WRITER, verb, self.pool, *words], check=True, timeout=TIMEOUT_S)

    def run_dump(self, code, *words):
        return self.expect(code, "dump", self.pool, "--stream", "raft", *words)

    def info(self, code):
        """Returns the text, and the part of the document that describes the Raft log."""
        text, document = (self.run_program("info", self.pool, *words) for words in ([], ["--json"]))
        self.assertEqual((text.returncode, document.returncode), (code, code), text.stdout)
        self.assertRegex(text.stdout, rb"(?s)^pool .*\nstream    raft.*\nrecovery ")
        return text.stdout.decode(), json.loads(document.stdout)["raft"]


class Sample(RaftTest):
    def setUp(self):
        super().setUp()
        self.write("sample")

    def test_info_shows_the_groups(self):
        before = self.file_bytes()
        text, raft = self.info(OK)
        self.assertIn(f"raft      member '{MEMBER}', 2 groups\n"
                      "group     1: entries 2 to 3, last term 2, 100288 live bytes\n"
                      f"group     {LAST_GROUP}: no entries, next index 42, last term 5, "
                      "64 live bytes\n", text)
        self.assertEqual(raft, {"member": MEMBER, "error": None, "groups": [
            {"group": 1, "first_index": 2, "last_index": 3, "last_term": 2, "live_bytes": 100288},
            {"group": LAST_GROUP, "first_index": 42, "last_index": 41, "last_term": 5,
             "live_bytes": 64}]})
        self.assertTrue(self.file_bytes() == before)

    def test_no_command_changes_what_the_member_has_stored(self):
        before = self.info(OK)[1]
        for words in (["truncate", self.pool, "--stream", "raft", "--after", 64],
                      ["release", self.pool, "--service", "raft", "--to", 128],
                      ["append", self.pool, "--stream", "raft"],
                      ["service", "add", self.pool, "other", "--stream", "raft"],
                      ["service", "remove", self.pool, "raft"],
                      ["stream", "add", self.pool, "other"],
                      ["stream", "remove", self.pool, "raft"]):
            with self.subTest(words=words):
                self.assertIn(b"the pool is a Raft log", self.expect(USAGE, *words).stderr)
        self.assertEqual(self.info(OK)[1], before)

    def test_dump_describes_each_item(self):
        self.assertEqual(items_in(self.run_dump(OK).stdout), ITEMS)
        self.assertEqual(items_in(self.run_dump(OK, "--count", 2).stdout), ITEMS[:4])
        self.assertEqual(items_in(self.run_dump(OK, "--backwards", "--count", 2).stdout),
                         ITEMS[6:] + ITEMS[5:6])
        self.assertEqual(items_in(self.run_dump(OK, "--follow", "--timeout", 0).stdout), ITEMS)

    def test_json_has_the_items_beside_the_bytes(self):
        records = [json.loads(line) for line in self.run_dump(OK, "--json").stdout.splitlines()]
        payloads = [base64.b64decode(record["payload_base64"]) for record in records]
        self.assertEqual(self.run_dump(OK, "--length-prefixed").stdout, length_prefixed(payloads))
        self.assertEqual(records[0]["raft_items"], [{"kind": "member", "member": MEMBER}])
        self.assertEqual(records[1]["raft_items"], [
            {"kind": "bounds", "group": 1, "first_index": 1, "last_index": 0, "compacted_term": 0},
            {"kind": "entry", "group": 1, "index": 1, "term": 1, "type": 0,
             "data_offset_bytes": 20, "data_bytes": 3, "data": "one"},
            {"kind": "value", "group": 1, "key": r"vo\x0ate", "data_offset_bytes": 35,
             "data_bytes": 9, "data": r"it\x27s \x5c \xc2\x9b"}])
        large, = records[3]["raft_items"]
        self.assertEqual(large["data"], "L" * 256)
        self.assertEqual(payloads[3][large["data_offset_bytes"]:], b"L" * large["data_bytes"])
        self.assertEqual(records[4]["raft_items"][-1], {"kind": "removal", "group": 3})

    def test_a_flipped_bit_is_named_and_earlier_items_are_shown(self):
        self.patch(self.file_bytes().index(b"second entry"), b"S")
        done = self.run_dump(CORRUPT)
        self.assertEqual(items_in(done.stdout), ITEMS[:4])
        text, raft = self.info(CORRUPT)
        self.assertRegex(text, "raft      the groups are unknown: entry 2 of Raft group 1 cannot")
        self.assertEqual((raft["groups"], raft["error"]["code"]), (None, "corrupt"))

    def test_the_items_after_a_gap_are_shown(self):
        self.patch(self.file_bytes().index(b"second entry"), b"S")
        self.expect(GAPS, "salvage", self.pool, self.pool + ".saved")
        self.pool += ".saved"
        self.assertEqual(items_in(self.run_dump(GAPS).stdout), ITEMS[:4] + ITEMS[5:])
        self.assertEqual(self.info(GAPS)[1]["error"]["code"], "gap")

    def test_the_items_around_malformed_ones_are_shown(self):
        for record in (REMOVAL_OF_9 + "07", "ff", REMOVAL_OF_9):
            self.write("record", "1", record)
        done = self.run_dump(CORRUPT)
        self.assertEqual(items_in(done.stdout), ITEMS + ["group 9: removed"] * 2)
        self.assertCountEqual(re.findall(rb"is malformed from byte (\d+)", done.stderr),
                              [b"7", b"0"])
        lines = [json.loads(line) for line in self.run_dump(CORRUPT, "--json").stdout.splitlines()]
        self.assertEqual([(len(one["raft_items"]), one.get("raft_error")) for one in lines[5:-1]],
                         [(1, "corrupt"), (0, "corrupt"), (1, None)])
        self.assertEqual(lines[-1]["error"]["lsn"], lines[5]["lsn"])
        self.assertIn("is malformed", self.info(CORRUPT)[0])

    def test_a_record_of_another_version_is_not_guessed_at(self):
        self.write("record", "2", REMOVAL_OF_9)
        self.assertEqual(items_in(self.run_dump(VERSION).stdout), ITEMS)
        self.assertTrue(self.run_dump(OK, "--length-prefixed").stdout.endswith(
            bytes.fromhex(REMOVAL_OF_9)))
        self.assertEqual(self.info(OK)[1]["error"]["code"], "unsupported_version")


class OtherPools(RaftTest):
    def test_the_name_of_a_stream_does_not_make_a_raft_log(self):
        self.create(stream="raft")
        self.expect(OK, "service", "add", self.pool, "raft", "--stream", "raft")
        self.append(b"plain\n", stream="raft")
        self.assertEqual(self.dump(stream="raft"), b"plain\n")
        text, raft = self.info(OK)
        self.assertNotIn("\nraft ", text)
        self.assertIsNone(raft)

    def test_info_shows_whole_batches_beside_a_writer_that_reuses_segments(self):
        writer = self.enterContext(subprocess.Popen([WRITER, "churn", self.pool],
                                                    stdout=subprocess.PIPE))
        self.addCleanup(writer.kill)
        self.assertEqual(writer.stdout.readline(), b"reusing\n")
        shown = 0
        while shown < 8:
            document = self.ok_json("info", self.pool)
            self.assertTrue(document["has_writer"])
            # A starved process may be overtaken in every replay.
            if (error := document["raft"]["error"]) is not None:
                self.assertEqual(error["code"], "below_low_water", error)
                continue
            idle, busy = document["raft"]["groups"]
            self.assertEqual((idle["first_index"], idle["last_index"]), (1, 2))
            self.assertEqual((busy["first_index"] % 10, busy["last_index"] - busy["first_index"]),
                             (1, 9))
            shown += 1
        writer.kill()
        writer.wait()
        self.assertIn("group 1: relocated entry 2, term 1, type 0, 8 bytes 'idle too'",
                      items_in(self.run_dump(OK).stdout))


if __name__ == "__main__":
    unittest.main()
