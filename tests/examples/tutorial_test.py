"""Runs the commands of the tutorial as they are written, and compares their output with the page.

Usage: tutorial_test.py TALLY CINNABAR [TEST...]

A block of commands follows `<!-- command: NAME -->`, and its output `<!-- output: NAME -->`. In the
output, a line of "..." stands for omitted lines.
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

PAGE = (pathlib.Path(__file__).resolve().parents[2] /
        "engine/doc/start/TUTORIAL.md").read_text("utf-8")
TALLY = pathlib.Path(sys.argv.pop(1)).resolve()
CINNABAR = pathlib.Path(sys.argv.pop(1)).resolve()
VIOLATION = 8


def blocks(marker: str) -> dict[str, str]:
    pattern = rf"^<!-- {marker}: (\w+) -->\n```\w+\n(.*?)^```$"
    return dict(re.findall(pattern, PAGE, re.MULTILINE | re.DOTALL))


class InEmptyDirectory(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "tally").symlink_to(TALLY)

    def shell(self, commands: str, exit_code: int = 0) -> str:
        path = f"{CINNABAR.parent}{os.pathsep}{os.environ['PATH']}"
        done = subprocess.run(["bash", "-e", "-o", "pipefail", "-c", commands], cwd=self.folder,
                              env={**os.environ, "PATH": path}, capture_output=True, text=True)
        self.assertEqual(done.returncode, exit_code, done.stdout + done.stderr)
        return done.stdout

    def follow(self, name: str, exit_code: int = 0) -> None:
        shown = "".join(r"(?:.*\n)*" if line == "...\n" else re.escape(line)
                        for line in blocks("output")[name].splitlines(keepends=True))
        self.assertRegex(self.shell(blocks("command")[name], exit_code), rf"\A{shown}\Z")


class Service(InEmptyDirectory):
    def test_no_block_of_the_page_is_left_out(self) -> None:
        self.assertEqual(list(blocks("command")),
                         ["first_run", "checkpoint", "correct", "buggy", "image"])

    def test_the_counts_survive_restarts_and_a_checkpoint(self) -> None:
        self.follow("first_run")
        self.follow("checkpoint")
        self.assertEqual(self.shell("./tally tally.pool show"), "ore 3\nslag 1\ntin 1\n")

    def test_it_logs_more_than_the_pool_holds(self) -> None:
        word = "x" * 100_000
        (self.folder / "words").write_text(f"{word}\n" * 100)
        self.shell("./tally tally.pool count < words > /dev/null")
        self.assertEqual(self.shell("./tally tally.pool show").replace(word, "WORD"), "WORD 100\n")

    def test_the_bug_does_not_show_without_a_crash(self) -> None:
        self.shell("echo ore slag ore ore tin | ./tally tally.pool buggy")
        self.assertEqual(self.shell("./tally tally.pool show"), "ore 3\nslag 1\ntin 1\n")

    def test_an_error_ends_it_with_the_message(self) -> None:
        self.assertIn("missing", self.shell("./tally missing/tally.pool show 2>&1", exit_code=1))


class Crash(InEmptyDirectory):
    def test_only_the_buggy_version_fails(self) -> None:
        self.follow("correct")
        self.follow("buggy", VIOLATION)
        self.follow("image")


if __name__ == "__main__":
    unittest.main()
