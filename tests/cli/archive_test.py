"""The archive: setting it, dumping across it, and restoring from it."""
import json
import os
import shutil
import unittest
from itertools import groupby
from pathlib import Path

from program import CORRUPT, IO, OK, REFUSED, USAGE, ProgramTest


class Setting(ProgramTest):
    def test_show_set_and_end(self):
        self.create()
        self.assertEqual(self.ok("archive", self.pool), b"")
        self.assertIsNone(self.ok_json("archive", self.pool)["archive"])
        folder = os.path.join(self.folder, "old\x1b")
        self.assertEqual(self.ok_json("archive", self.pool, "old\x1b", cwd=self.folder)["archive"],
                         folder)
        self.assertEqual(self.ok_json("info", self.pool)["archive"], folder)
        self.assertTrue(self.ok("archive", self.pool).endswith(b"/old\\x1b\n"))
        for words in ([folder, "--none"], [""]):
            self.expect(USAGE, "archive", self.pool, *words)
        self.assertIsNone(self.ok_json("archive", self.pool, "--none")["archive"])

    def test_a_refused_archive_leaves_no_pool(self):
        folder, other = os.path.join(self.folder, "archive"), self.pool + "2"
        self.create("--archive", folder)
        self.expect(USAGE, "create", other, "--size", "16M", "--archive", folder)
        self.expect(IO, "create", other, "--size", "16M", "--archive", folder + "/no/such")
        self.expect(REFUSED, "create", self.pool, "--size", "16M", "--archive", folder)
        self.assertEqual(sorted(os.listdir(self.folder)), ["archive", "pool"])


class Archived(ProgramTest):
    """The backup has 50 of 400 records, and those below the 300th are released."""

    def setUp(self):
        super().setUp()
        self.archive, self.backup, self.new = (
            os.path.join(self.folder, name) for name in ("archive", "backup", "new"))
        self.create("--archive", self.archive)
        self.ok("service", "add", self.pool, "v", "--stream", "s")
        self.lines = [b"%0999d\n" % i for i in range(400)]
        self.append(self.text(0, 50), "--force", "end")
        self.ok("copy", self.pool, self.backup)
        self.append(self.text(50, 400), "--force", "end")
        self.lsns = [record["lsn"] for record in self.records()]
        self.ok("release", self.pool, "--service", "v", "--to", self.lsns[300])

    def text(self, begin, end):
        return b"".join(self.lines[begin:end])

    def restored(self, backup, *words):
        self.ok_json("restore", backup, self.archive, self.new, *words)
        self.ok("check", self.new)
        text = self.ok("dump", self.new, "--stream", "s")
        os.unlink(self.new)
        return text

    def test_dump_reads_the_archive_on_request(self):
        done = self.expect(OK, "dump", self.pool, "--stream", "s")
        self.assertTrue(done.stdout == self.text(300, 400))
        self.assertIn(b"--archived", done.stderr)
        self.assertIn(b"--archived", self.ok("info", self.pool))
        self.assertTrue(self.dump("--archived") == self.text(0, 400))
        self.assertTrue(self.dump("--from", self.lsns[70]) == self.text(70, 400))
        self.assertTrue(self.dump("--backwards") == b"".join(reversed(self.lines)))

    def test_restore(self):
        text = self.restored(self.backup)
        self.assertTrue(text.startswith(self.text(0, 200)) and self.text(0, 300).startswith(text))
        self.assertTrue(self.restored(self.backup, "--until", self.lsns[99], "--stream", "s")
                        == self.text(0, 100))
        self.assertTrue(self.restored(self.pool, "--with-released", "--size", "20M")
                        == self.text(0, 400))

    def test_a_refused_restore_leaves_no_pool(self):
        restore = "restore", self.backup, self.archive, self.new
        self.expect(IO, *restore, "--until", self.lsns[399])
        self.expect(IO, *restore, "--until", self.lsns[99], "--stream", "t")
        self.expect(USAGE, *restore, "--stream", "s")
        self.expect(IO, "restore", self.backup, self.folder, self.new)
        segments = sorted(name for name in os.listdir(self.archive) if name.endswith(".segment"))
        os.unlink(os.path.join(self.archive, segments[1]))
        self.expect(CORRUPT, *restore)
        self.expect(CORRUPT, "dump", self.pool, "--stream", "s", "--archived")
        self.assertEqual(sorted(os.listdir(self.folder)), ["archive", "backup", "pool"])


class Histories(ProgramTest):
    """Streams s and t each begin with 100 records. Every command is a run of its own."""

    def setUp(self) -> None:
        super().setUp()
        self.archive, self.backup, self.new, self.snapshot = (
            Path(self.folder, name) for name in ("archive", "backup", "new", "snapshot"))
        self.create("--archive", self.archive)
        self.ok("stream", "add", self.pool, "t")
        for stream in "st":
            self.ok("service", "add", self.pool, stream, "--stream", stream)
            self.add("base", 100, stream)
        shutil.copy(self.pool, self.snapshot)
        self.restore = "restore", self.backup, self.archive, self.new

    def add(self, word: str, count: int, stream: str = "s") -> None:
        self.append(f"{word} {0:0990}\n".encode() * count, "--force", "end", stream=stream)

    def last(self, stream: str = "s") -> int:
        return json.loads(self.dump("--backwards", "--count", 1, "--json", stream=stream))["lsn"]

    def release(self, stream: str = "s") -> bytes:
        return self.expect(OK, "release", self.pool, "--service", stream, "--to",
                           self.last(stream)).stderr

    def roll_back_and_copy(self, count: int) -> None:
        shutil.copy(self.snapshot, self.pool)
        self.add("current", count)
        self.ok("copy", self.pool, self.backup)

    def restored(self, *words: str) -> tuple[list[bytes], bytes]:
        """Returns the kinds of records in s, and the warnings."""
        said = self.expect(OK, *self.restore, *words).stderr
        lines = self.ok("dump", self.new, "--stream", "s").splitlines()
        self.new.unlink()
        return [word for word, _ in groupby(line.split()[0] for line in lines)], said

    def expect_refusal(self, code: int, words: bytes) -> None:
        self.assertIn(words, self.expect(code, *self.restore).stderr)
        self.assertFalse(self.new.exists())

    def truncate_and_release(self, lsn: int) -> None:
        self.ok("truncate", self.pool, "--stream", "s", "--after", lsn)
        self.add("later", 400)
        self.release()

    def test_a_truncation_after_the_backup_is_followed(self) -> None:
        base = self.last()
        self.add("mistake", 200)
        self.ok("copy", self.pool, self.backup)
        self.add("mistake", 100)
        with open(self.archive / "runs", "ab") as runs:
            runs.write(b"\n17 4 torn")
        self.truncate_and_release(base)
        kinds, said = self.restored()
        self.assertEqual(kinds, [b"base", b"later"])
        self.assertNotIn(b"nothing proves", said)
        (self.archive / "runs").unlink()
        self.expect_refusal(USAGE, b"nothing proves")
        self.assertEqual(self.restored("--allow-unproved")[0], kinds)

    def test_a_truncation_of_another_history_is_refused(self) -> None:
        base = self.last()
        self.add("mistake", 300)
        self.truncate_and_release(base)
        self.roll_back_and_copy(200)
        self.expect_refusal(USAGE, b"two histories")

    def test_a_stream_of_another_history_is_refused(self) -> None:
        self.add("abandoned", 20)
        self.add("abandoned", 400, "t")
        self.release("t")
        for count in (200, 20, 1):
            self.backup.unlink(missing_ok=True)
            self.roll_back_and_copy(count)
            self.expect_refusal(USAGE, b"two histories")
        shutil.copy(self.snapshot, self.backup)
        kinds, said = self.restored()
        self.assertEqual(kinds, [b"base"])
        self.assertNotIn(b"nothing proves", said)

    def test_the_history_that_has_the_archive_is_restored(self) -> None:
        self.add("abandoned", 20)
        self.roll_back_and_copy(20)
        self.add("later", 400)
        self.release()
        kinds, said = self.restored()
        self.assertEqual(kinds, [b"base", b"current", b"later"])
        self.assertNotIn(b"nothing proves", said)

    def test_a_backup_that_was_written_to_is_not_trusted(self) -> None:
        self.ok("copy", self.pool, self.backup)
        self.add("later", 400, "t")
        self.release("t")
        self.ok("append", self.backup, "--stream", "s", stdin=b"own\n")
        self.expect_refusal(USAGE, b"--allow-unproved")
        self.assertIn(b"nothing proves", self.restored("--allow-unproved")[1])

    def test_a_later_stream_without_its_name_and_first_segment_is_refused(self) -> None:
        self.ok("copy", self.pool, self.backup)
        self.ok("stream", "add", self.pool, "u")
        self.ok("service", "add", self.pool, "u", "--stream", "u")
        self.add("later", 400, "u")
        self.release("u")
        first, *others = sorted(self.archive.glob("3-*.segment"))
        for files in ([self.archive / "tables", first], others):
            for file in files:
                file.unlink()
            self.expect_refusal(CORRUPT, first.name.encode())

    def test_an_archive_without_its_newest_files_is_refused(self) -> None:
        self.ok("copy", self.pool, self.backup)
        self.add("later", 400)
        self.release()
        newest = max(self.archive.glob("1-*.segment"))
        newest.unlink()
        self.expect_refusal(CORRUPT, newest.name.encode())
        (self.archive / "ends").unlink()
        self.assertEqual(self.restored()[0], [b"base", b"later"])

    def test_an_archive_that_was_put_back_is_reported(self) -> None:
        self.release()
        older = shutil.copytree(self.archive, Path(self.folder, "older"))
        self.add("later", 400)
        self.assertNotIn(b"lacks", self.release())
        shutil.rmtree(self.archive)
        older.rename(self.archive)
        self.assertIn(b"lacks the released records of stream 's'", self.release())


if __name__ == "__main__":
    unittest.main()
