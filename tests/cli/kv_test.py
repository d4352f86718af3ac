"""cinnabar kv on pools without a writer. kv_writer.cpp is the program that owns the stores."""
import base64
import json
import os
import pathlib
import pty
import random
import subprocess
import unittest

from nodes import DIRECT_CONFIG, NodesTest
from program import CORRUPT, GAPS, IO, LOCKED, OK, PROGRAM, REFUSED, USAGE, VERSION

WRITER = os.environ["KV_WRITER"]


def lines_of(rows):
    return "".join(json.dumps({"key_base64": base64.b64encode(key).decode(),
                               "value_base64": base64.b64encode(value).decode()}) + "\n"
                   for key, value in rows.items()).encode()


def rows_in(lines):
    def member(row, name):
        return row[name].encode() if name in row else base64.b64decode(row[name + "_base64"])
    return {member(row, "key"): member(row, "value") for row in map(json.loads, lines.splitlines())}


class KvTest(NodesTest):
    def setUp(self):
        super().setUp()
        os.rename("9.pool", self.pool)

    def write(self, words):
        return subprocess.run([WRITER, self.pool, *words.split()], check=True, timeout=60,
                              stdout=subprocess.PIPE).stdout.decode()

    def seen_by_program(self):
        return dict(map(bytes.fromhex, line.split(" "))
                    for line in self.write("show a").splitlines())

    def exported(self, pool=None):
        return rows_in(self.ok("kv", "export", pool or self.pool, "--store", "a"))

    def load(self, lines, *words, code=OK):
        return self.expect(code, "kv", "import", self.pool, "--store", "a", *words,
                           stdin=lines).stderr.decode()


class Reading(KvTest):
    def test_it_shows_the_commits_before_and_after_a_checkpoint_and_changes_nothing(self):
        self.write("put a old 1 put a gone 1 put b other 1 checkpoint a erase a gone "
                   "put a new 22 abort a old never note text")
        os.chmod(self.pool, 0o400)
        before = self.file_bytes()
        self.assertEqual(self.exported(), {b"new": b"22", b"old": b"1"})
        self.assertEqual(self.ok("kv", "list", self.pool),
                         b"a: 2 rows, 9 bytes\nb: 1 row, 6 bytes\n")
        self.assertEqual(self.ok_json("kv", "list", self.pool)["other_participants"], ["notes"])
        self.assertEqual(self.ok("kv", "get", self.pool, "new", "--store", "a"), b"22")
        self.assertEqual(self.ok_json("kv", "get", self.pool, "old", "--store", "a")["value"], "1")
        missing = self.expect(IO, "kv", "get", self.pool, "gone", "--store", "a", "--json")
        self.assertEqual(json.loads(missing.stdout)["error"]["code"], "not_found")
        self.assertTrue(self.file_bytes() == before)

    def test_the_store_is_chosen_only_if_there_is_one(self):
        self.refused(IO, "no node has ever opened", "kv", "scan", self.pool)
        self.write("put a k v")
        self.assertEqual(self.ok("kv", "scan", self.pool), b"k\tv\n")
        self.assertEqual(self.ok("kv", "scan", self.pool, "--store", "b"), b"")
        self.refused(USAGE, "name the store", "kv", "import", self.pool)
        self.refused(IO, "no store 'c'", "kv", "scan", self.pool, "--store", "c")
        self.write("put b k w note text")
        self.refused(USAGE, "one of 'a', 'b'", "kv", "scan", self.pool)
        for verb in "scan", "import":
            self.refused(VERSION, "not a key-value", "kv", verb, self.pool, "--store", "notes")

    def test_a_scan_agrees_with_a_model(self):
        chance = random.Random(1)

        def key():
            return bytes(chance.choices(b"\0a\xff", k=chance.randrange(4)))
        rows = {key(): b"%d" % number for number in range(60)}
        self.load(lines_of(rows))
        for _ in range(25):
            prefix, (first, end) = key()[:1], sorted((key(), key()))
            limit, reverse = chance.randrange(12), chance.random() < 0.5
            keys = [one for one in sorted(rows, reverse=reverse)
                    if one.startswith(prefix) and first <= one < end][:limit]
            words = [word for option, bound in (("--prefix", prefix), ("--from", first),
                                                ("--to", end))
                     for word in (option, base64.b64encode(bound).decode())]
            found = self.ok("kv", "scan", self.pool, *words, "--limit", limit, "--json",
                            "--key-format", "base64", *["--reverse"] * reverse)
            self.assertEqual(list(rows_in(found).items()), [(one, rows[one]) for one in keys])
        self.refused(USAGE, "smaller key", "kv", "scan", self.pool, "--from", "b", "--to", "a")

    def test_no_control_sequence_reaches_a_terminal(self):
        key, value = b"\xc3\xa9\t\\\0\xff", b"\x1b[2J\xc2\x9b\x9b\x7f\n"
        self.load(lines_of({key: value, b"": b"empty"}))
        shown = r"é\x09\x5c\x00\xff"
        self.assertEqual(self.ok("kv", "scan", self.pool).decode(),
                         f"\tempty\n{shown}\t" + r"\x1b[2J\xc2\x9b\x9b\x7f\x0a" + "\n")
        self.assertEqual(self.ok("kv", "get", self.pool, ""), b"empty")
        get = "kv", "get", self.pool, shown, "--key-format", "escaped"
        self.assertEqual(self.ok(*get), value)
        self.assertRegex(self.ok(*get, "--json"), rb"^[ -~]*\n\Z")
        screen, terminal = pty.openpty()
        with open(screen, "rb", buffering=0) as seen, open(terminal, "wb") as output:
            subprocess.run([PROGRAM, *get], stdout=output, check=True, timeout=60)
            self.assertEqual(seen.read(100).rstrip(), rb"\x1b[2J\xc2\x9b\x9b\x7f")
        for form, text in ("escaped", "a\\x1"), ("escaped", "\\n00"), ("base64", "a"):
            self.expect(USAGE, "kv", "get", self.pool, text, "--key-format", form)

    def test_corruption_and_a_gap_are_errors(self):
        self.write("put a first 1 put a second needle put a third 3")
        self.patch(self.file_bytes().index(b"needle"), b"N")
        self.assertEqual(self.expect(CORRUPT, "kv", "export", self.pool).stdout, b"")
        self.expect(GAPS, "salvage", self.pool, "saved")
        self.assertEqual(self.expect(GAPS, "kv", "export", "saved").stdout, b"")
        self.run_program("txn", "forget", "--pool", "saved", "--service", "b", "--restored")
        self.assertEqual(self.expect(GAPS, "kv", "export", "saved").stdout, b"")
        self.expect(GAPS, "kv", "import", "saved", "--store", "a")

    def test_corruption_of_a_large_checkpoint_is_an_error(self):
        self.load(lines_of({b"a": bytes(200_000), b"b": b"needle", b"c": bytes(200_000)}))
        self.patch(self.file_bytes().index(b"needle"), b"N")
        self.assertEqual(self.expect(CORRUPT, "kv", "export", self.pool).stdout, b"")

    def test_a_restored_backup_is_read_and_stays_marked_as_restored(self):
        self.write("put a k backed-up")
        self.ok("backup", self.pool, "backup")
        os.remove(self.pool)
        self.ok("restore", "--from", "backup", self.pool)
        self.assertEqual(self.exported(), {b"k": b"backed-up"})
        self.assertIn("opened as restored", self.load(lines_of({b"l": b"new"})))
        self.assertEqual(self.seen_by_program(), {b"k": b"backed-up", b"l": b"new"})


class Importing(KvTest):
    def test_all_bytes_survive_and_the_program_reads_them(self):
        chance = random.Random(2)
        pieces = [bytes([byte]) for byte in range(256)] + [
            letter.encode() for letter in "\"\\\t\r\né\u0085\u2028\uf780\ufeff😀"] * 30

        def text():
            return b"".join(chance.choices(pieces, k=chance.randrange(5)))
        rows = {text(): text() for _ in range(2000)}
        rows[bytes(64 << 10)] = chance.randbytes(1 << 20)
        self.assertIn("the new store 'a' of node 2", self.load(lines_of(rows), "--node-id", 2))
        pathlib.Path("rows").write_bytes(self.ok("kv", "export", self.pool))
        self.assertEqual(rows_in(pathlib.Path("rows").read_bytes()), rows)
        os.remove(self.pool)
        self.ok("create", self.pool, "--size", "16M", "--segment-size", "64K")
        self.write("put a kept-by-import 1 put b k v note text")
        done = self.ok_json("kv", "import", self.pool, "rows", "--store", "a")
        self.assertEqual((done["imported_rows"], done["replaced_rows"], done["node"]),
                         (len(rows), 0, "2"))
        self.assertEqual(self.seen_by_program(), {**rows, b"kept-by-import": b"1"})
        self.assertEqual(self.write("show b"), "6b 76\n")
        self.assertIn("belongs to node 2", self.load(b"", "--node-id", 3, code=USAGE))

    def test_it_takes_files_as_people_save_them(self):
        self.write("put a a old put b k v")
        said = self.load(b'\xef\xbb\xbf{"key":"a","value":"1"}\r\n\r\n \t\n'
                         b'\xef\xbb\xbf { "value": "\\u00e9", "key_base64": "Yg" }')
        self.assertEqual(said, "cinnabar: imported 2 rows into store 'a' of node 2, replacing 1; "
                               "it has 2 rows\n")
        self.assertEqual(self.exported(), {b"a": b"1", b"b": "é".encode()})

    def test_bad_input_names_its_line_and_imports_nothing(self):
        self.write("put a k old")
        good = b'{"key":"k","value":"new"}'
        for line, code, advice in (
                (b'{"key":"a","val', USAGE, "not valid JSON"),
                (good + good, USAGE, "not valid JSON"),
                (good + b"\r" + good, USAGE, "LF or CRLF"),
                (b"# rows", USAGE, "remove titles and comments"),
                (good + b"\0" + good, USAGE, "zero byte"),
                (good.decode().encode("utf-16"), USAGE, "UTF-16"),
                (b'{"key":"a","value":"\xe9"}', USAGE, "save the file as UTF-8"),
                (b"[" + good + b"]", USAGE, "not a JSON object"),
                (b'{"key":"a"}', USAGE, '"value" is missing'),
                (b'{"key":"a","value":5}', USAGE, "double quotes"),
                (b'{"key":"a","value":{"key":"b"}}', USAGE, "double quotes"),
                (b'{"key":"a","key_base64":"Yg==","value":""}', USAGE, "two keys"),
                (b'{"key":"a","value":"","\\u001b":""}', USAGE, r'no member "\x1b"'),
                (b'{"key":"a","value_base64":"Y!=="}', USAGE, "not base64"),
                (b'{"key":"a","value_base64":"Yg==Yg=="}', USAGE, "not base64"),
                (b'{"schema":2,"key":"a","value":""}', VERSION, "schema 2"),
                (lines_of({bytes((64 << 10) + 1): b""}), REFUSED, "shorten it")):
            with self.subTest(line[:50]):
                said = self.load(good + b"\n\n" + line, code=code)
                self.assertRegex(said, "line 3 of standard input: .*nothing was imported")
                self.assertIn(advice, said)
        self.expect(USAGE, "kv", "import", self.pool, "--store", "new", stdin=b"bad")
        self.assertNotIn(b"new", self.ok("kv", "list", self.pool))
        self.assertEqual(self.seen_by_program(), {b"k": b"old"})

    def test_a_small_pool_is_refused_with_a_size_that_suffices(self):
        self.write("put a k old")
        rows = {b"%d" % number: bytes(100_000) for number in range(75)}
        said = self.load(lines_of(rows), code=REFUSED)
        self.assertEqual(self.exported(), {b"k": b"old"})
        self.ok(*said[said.index("grow "):said.index(" and import")].split())
        self.load(lines_of(rows))
        self.write("checkpoint a put a k new checkpoint a")
        self.assertEqual(self.exported(), {**rows, b"k": b"new"})

    def test_a_transaction_in_doubt_is_hidden_and_survives(self):
        self.write("put a doubt before")
        self.ok("create", "9.pool", "--size", "16M", "--segment-size", "64K")
        config = DIRECT_CONFIG.replace("ipc://9", "tcp://127.0.0.1:0")
        coordinator = self.serve(config, crash_at="forced")
        writer = self.start("writer", WRITER, self.pool, "doubt", self.served["address"])
        coordinator.wait(60)
        self.load(b"", code=LOCKED)
        writer.kill()
        writer.wait()
        done = self.expect(OK, "kv", "get", self.pool, "doubt")
        self.assertEqual(done.stdout, b"before")
        self.assertIn(b"1 transaction in doubt", done.stderr)
        for key in b"doubt", b"read/two":
            self.assertRegex(self.load(lines_of({b"free": b"", key: b""}), code=REFUSED),
                             "line 2 .* in doubt and has locked the key")
        rows = {b"doubt\0": b"1", b"read0": bytes(100_000)}
        self.load(lines_of(rows))
        self.assertEqual(self.exported(), {**rows, b"doubt": b"before"})
        self.serve(config)
        self.write("settle " + self.served["address"])
        self.assertEqual(self.seen_by_program(), {**rows, b"doubt": b"decided"})
        self.assertEqual(self.exported(), {**rows, b"doubt": b"decided"})


if __name__ == "__main__":
    unittest.main()
