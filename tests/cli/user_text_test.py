"""Pasted values are accepted, and foreign text cannot control a terminal."""
import os
import unittest

from program import IO, ProgramTest

CONTROLS = "\x1b[2J\r\n\u009b"
ESCAPED = rb"\x1b[2J\x0d\x0a\x9b"


class UserText(ProgramTest):
    def test_a_size_is_accepted_as_it_is_printed(self):
        self.ok("create", self.pool, "--size", "16 MiB", "--segment-size", "\u00a064 KiB\r")
        self.assertEqual(os.stat(self.pool).st_size, 16 << 20)
        self.assertRegex(self.ok("info", self.pool), rb"(?s)16 MiB.* of 64 KiB")

    def test_white_space_counts_only_in_names_and_paths(self):
        self.pool += " "
        self.create(stream=" s ", writers="many\n")
        self.append(b"a\nb\n", "--force", " end", "--lock-timeout", "5\t", stream=" s ")
        self.assertEqual(self.dump("--from", " 128\r", stream=" s "), b"b\n")
        self.assertEqual(os.listdir(self.folder), ["pool "])

    def test_control_characters_are_escaped(self):
        self.pool += CONTROLS
        self.assertIn(ESCAPED, self.expect(IO, "info", self.pool).stderr)
        self.create()
        self.assertIn(ESCAPED, self.ok("info", self.pool))
        self.assertEqual(self.ok_json("check", self.pool)["pool"], self.pool)
        self.append(CONTROLS.encode())
        self.assertEqual(self.dump(), CONTROLS.encode())


if __name__ == "__main__":
    unittest.main()
