"""The mirror: setting it, reading past what one file has lost, and repairing."""
import json
import os
import random
import shutil
import unittest

from program import CORRUPT, IO, OK, REFUSED, USAGE, ProgramTest


class Setting(ProgramTest):
    def test_show_set_move_and_end(self):
        self.create()
        self.assertEqual(self.ok("mirror", self.pool), b"")
        self.assertIsNone(self.ok_json("info", self.pool)["mirror"])
        self.expect(USAGE, "check", self.pool, "--repair")
        done = self.expect(OK, "mirror", self.pool, "twin\x1b", cwd=self.folder)
        self.assertIn(b"same device", done.stderr)
        mirror, moved = (os.path.join(self.folder, name) for name in ("twin\x1b", "moved"))
        for verb in ("mirror", "info"):
            self.assertEqual(self.ok_json(verb, self.pool)["mirror"], mirror)
            self.assertIn(b"/twin\\x1b\n", self.ok(verb, self.pool))
        for words in ([mirror, "--none"], [""], [self.pool]):
            self.expect(USAGE, "mirror", self.pool, *words)
        os.rename(mirror, moved)
        self.assertEqual(self.ok_json("mirror", self.pool, moved)["mirror"], moved)
        self.assertIsNone(self.ok_json("mirror", self.pool, "--none")["mirror"])
        self.assertTrue(os.path.exists(moved))

    def test_a_refused_create_leaves_no_file(self):
        create = "create", "--size", "16M"
        done = self.expect(OK, *create, "pool", "--mirror", "twin", "--json", cwd=self.folder)
        self.assertEqual(json.loads(done.stdout)["mirror"], os.path.join(self.folder, "twin"))
        self.assertIn(b"same device", done.stderr)
        for code, *words in ((REFUSED, "twin", "--archive", "archive"), (USAGE, "new"),
                             (IO, "no/such"), (IO, "second", "--archive", "no/such")):
            self.expect(code, *create, "new", "--mirror", *words, cwd=self.folder)
            self.assertEqual(sorted(os.listdir(self.folder)), ["pool", "twin"])


class Mirrored(ProgramTest):
    def setUp(self):
        super().setUp()
        self.mirror, self.aside = (os.path.join(self.folder, name) for name in ("twin", "aside"))
        self.create("--mirror", self.mirror)
        self.random = random.Random(28)
        self.lines = [self.random.randbytes(500).hex().encode() + b"\n" for _ in range(200)]
        self.append(b"".join(self.lines), "--force", "end")

    def corrupt(self, path, line):
        with open(path, "r+b") as file:
            file.seek(file.read().index(line) + self.random.randrange(900))
            file.write(b"rust")

    def check(self, path, *words):
        """Returns the document and the messages of a check that finds something."""
        done = self.expect(CORRUPT, "check", path, "--json", *words)
        return json.loads(done.stdout), done.stderr

    def expect_every_record(self, path):
        self.assertTrue(self.ok("dump", path, "--stream", "s") == b"".join(self.lines))

    def expect_one_usable_file(self, path, code, exit_code):
        self.expect(exit_code, "append", path, "--stream", "s", stdin=b"refused\n")
        self.expect_every_record(path)
        error = self.ok_json("info", path)["mirror_error"]
        self.assertEqual(error["code"], code)
        reason = error["message"].encode()
        self.assertIn(reason, self.ok("info", path))
        for verb, *words in (["info"], ["check"], ["mirror"], ["dump", "--stream", "s"]):
            self.assertEqual(self.run_program(verb, path, *words).stderr.count(reason), 1, verb)
        found, said = self.check(path)
        self.assertEqual([(one["verdict"], one["offset_bytes"]) for one in found["damage"]],
                         [("missing_mirror", None)])
        self.assertEqual(found["mirror_error"], error)
        self.assertNotIn(b"salvage", said)

    def test_corruption_in_either_file_is_repaired(self):
        for path in (self.pool, self.mirror):
            for line in (self.random.choice(self.lines), self.lines[-1]):
                self.corrupt(path, line)
                self.expect_every_record(self.pool)
                found, said = self.check(self.pool)
                self.assertEqual([(one["in_mirror"], one["repairable"]) for one in found["damage"]],
                                 [(path == self.mirror, True)])
                self.assertRegex(said, rb"nothing is lost.*check --repair")
                text = self.expect(CORRUPT, "check", self.pool).stdout
                self.assertIn(b"repairable", text)
                self.assertEqual(b"of the mirror" in text, path == self.mirror)
                done = self.ok_json("check", self.pool, "--repair")
                self.assertEqual((done["repaired"], done["rebuilt"]), (found["damage"], None))
        self.corrupt(self.pool, self.lines[0])
        self.assertRegex(self.ok("check", self.pool, "--repair"), rb"^repaired .* LSN 64, .*\d\n$")

    def test_corruption_in_both_files_needs_a_salvage(self):
        for path, index in ((self.pool, 9), (self.mirror, 9), (self.mirror, 90)):
            self.corrupt(path, self.lines[index])
        said = self.check(self.pool)[1]
        self.assertIn(b"check --repair", said)
        self.assertNotIn(b"nothing is lost", said)
        found, said = self.check(self.pool, "--repair")
        self.assertEqual(len(found["repaired"]), 1)
        self.assertIn(b"salvage", said)

    def test_a_lost_file_is_rebuilt(self):
        for lost, left in ((self.mirror, self.pool), (self.pool, self.mirror)):
            os.unlink(lost)
            self.expect_one_usable_file(left, "mirror_lost", IO)
            self.expect(IO if left == self.mirror else 0, "dump", left, "--stream", "s", "--follow",
                        "--timeout", 0)
            self.assertEqual(self.ok_json("check", left, "--repair")["rebuilt"], lost)
        self.expect_every_record(self.pool)

    def test_a_stale_mirror_is_rebuilt(self):
        shutil.copy(self.mirror, self.aside)
        self.lines.append(b"later\n")
        self.append(self.lines[-1])
        shutil.copy(self.aside, self.mirror)
        self.expect_one_usable_file(self.pool, "mirror_mismatch", REFUSED)
        self.assertIn(b"rebuilt", self.ok("check", self.pool, "--repair"))
        os.unlink(self.pool)
        self.expect_every_record(self.mirror)

    def test_the_mirror_of_another_pool_is_never_overwritten(self):
        self.ok("create", self.pool + "2", "--size", "16M", "--mirror", self.aside)
        os.rename(self.aside, self.mirror)
        self.expect_one_usable_file(self.pool, "mirror_mismatch", REFUSED)
        self.expect(REFUSED, "check", self.pool, "--repair")
        self.expect(REFUSED, "mirror", self.pool, self.mirror)
        self.ok("mirror", self.pool, self.aside)
        self.ok("check", self.pool)
        self.ok("mirror", self.pool + "2", self.mirror)


if __name__ == "__main__":
    unittest.main()
