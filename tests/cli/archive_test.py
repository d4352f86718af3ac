"""The archive: setting it, dumping across it, and restoring from it."""
import os
import unittest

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


if __name__ == "__main__":
    unittest.main()
