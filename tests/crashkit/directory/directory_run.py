"""What the tests of cinnabar crash run --dir have in common."""
import json
import os
import subprocess
import tempfile
import textwrap
import time
import unittest
from pathlib import Path

from plain_path import plain_path

PROGRAM = plain_path(os.environ["CINNABAR_PROGRAM"])
OK, USAGE, IO, REFUSED, VIOLATION = 0, 1, 2, 7, 8
FULL = os.environ.get("CINNABAR_TEST_FULL") == "1"

# Each fileN holds "old" or "new", and "new" once its name has been printed.
CHECK_REPLACED = """f() { for x in "$1"/file?; do case $(cat "$x") in old|new) ;;
    *) echo "a file is neither old nor new"; exit 1;; esac; done
    while read -r x; do [ "$(cat "$1/$x")" = new ] || { echo "a file is old"; exit 1; }
    done; }; f"""

# The file `log` has a line "put" for each line of output.
CHECK_PUTS = """f() { [ "$(grep -ac put "$1/log")" -ge "$(wc -l)" ] ||
    { echo "an acknowledged put is lost"; exit 1; }; }; f"""
# The file `log` has each line of output.
CHECK_LINES = """f() { while read -r x; do grep -aqx "$x" "$1/log" ||
    { echo "'$x' is lost"; exit 1; }; done; }; f"""
FAIL = ("--fail", "sync,write,rename", "--fail-runs", "100" if FULL else "4")
PYTHON = "/usr/bin/python3 -S"  # Unlike a user's own Python, every user can run it.


def manual_example(name, guide="CRASH_DIRECTORY.md"):
    """The commands of that example, with the program under test."""
    manual = (Path(__file__).parents[3] / "engine/doc/guides" / guide).read_text()
    commands = manual.split(f"<!-- command: {name} -->\n```sh\n")[1].split("```")[0]
    shown = manual.split(f"<!-- output: {name} -->\n```text\n")[1].split("...\n")[0]
    return commands.replace("cinnabar", PROGRAM), shown


class DirectoryRun(unittest.TestCase):
    parent_folder = None

    def setUp(self):
        temporary = tempfile.TemporaryDirectory(prefix="cinnabar-crash-dir.",
                                                dir=self.parent_folder)
        self.addCleanup(temporary.cleanup)
        self.top = Path(temporary.name).resolve()
        self.db, self.images = self.top / "db", self.top / "images"
        self.db.mkdir()
        self.images.mkdir()

    def words(self, workload, check, *options):
        if isinstance(workload, str):
            workload = ["sh", "-ec", workload]
        return [PROGRAM, "crash", "run", "--dir", "db", "--image-dir", "images", "--json",
                "report.json", "--recover-cmd", check, *options, "--", *workload]

    def crash(self, code, workload, check, *options, prefix=(), **how):
        """The default seed of the search is 1."""
        done = subprocess.run([*prefix, *self.words(workload, check, *options)], cwd=self.top,
                              capture_output=True, errors="replace", timeout=1500 if FULL else 280,
                              **how)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertEqual(self.processes(), [])
        return done.stdout + done.stderr

    def write(self, name, text):
        (self.top / name).write_text(textwrap.dedent(text).lstrip())

    def replay(self, text):
        command = text.split("replay: ")[1].split("\n  image: ")[0]
        self.shell(command.replace("cinnabar", PROGRAM, 1))

    def report(self):
        return json.loads((self.top / "report.json").read_text())

    def processes(self):
        """Those that run in this test's directory."""
        found = []
        for link in Path("/proc").glob("[0-9]*/cwd"):
            try:
                if link.readlink().is_relative_to(self.top):
                    found.append(link.parent.name)
            except OSError:
                pass
        return found

    def wait_until(self, true):
        end = time.monotonic() + 60
        while not true():
            self.assertLess(time.monotonic(), end)
            time.sleep(0.01)

    def shell(self, command):
        subprocess.run(["sh", "-ec", command], cwd=self.top, check=True, stdout=subprocess.DEVNULL)
