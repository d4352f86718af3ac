"""What the tests of inline flushes share: a folder, compilers, and runs of the crash tester."""
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from plain_path import plain_path

PROGRAM = plain_path(os.environ["CINNABAR_PROGRAM"])
HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
IS_FULL = os.environ.get("CINNABAR_TEST_FULL") == "1"
# The whole search of the queue starts a thread for most operations of each recovery. It takes over
# two minutes on an idle machine, and several times as long beside other tests.
RUN_SECONDS_MAX = 1800 if IS_FULL else 600
BUILDS = [(compiler, level) for compiler in ("gcc", "clang") if shutil.which(compiler)
          for level in ("-O0", "-O2")]
OK, NO_VERDICT, IO, VIOLATION = 0, 1, 2, 8
NODE = REPOSITORY / "bindings/examples/sorted_node.c"
FLUSH = re.compile(r"^ +(_mm_clwb|_mm_clflush|FLUSH)\(")
FENCE = re.compile(r"^ +(_mm_[sm]fence|FENCE)\(")


def lines_that_match(pattern, lines):
    return [number for number, line in enumerate(lines, 1) if re.search(pattern, line)]


class InstructionRun(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if "clwb" not in Path("/proc/cpuinfo").read_text().split():
            raise unittest.SkipTest("the workloads execute clwb, which this processor lacks")
        # Programs run from here, which /dev/shm may forbid.
        folder = tempfile.TemporaryDirectory(prefix="cinnabar-instructions.")
        cls.addClassCleanup(folder.cleanup)
        cls.top = Path(folder.name).resolve()

    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="cinnabar-instructions.", dir="/dev/shm")
        self.addCleanup(folder.cleanup)
        self.images = Path(folder.name, "images")
        self.images.mkdir()
        self.file = Path(folder.name, "pool")

    @classmethod
    def compile(cls, build, source, output, *options):
        subprocess.run([*build, "-g", "-mclwb", "-pthread", f"-I{HERE}", source, "-o", output,
                        *options], cwd=cls.top, check=True)

    def command(self, workload, checker, *options):
        self.file.unlink(missing_ok=True)
        return [PROGRAM, "crash", "run", "--file", self.file, "--image-dir", self.images,
                "--recover-cmd", checker, *options, "--", "sh", "-c",
                "exec " + workload.replace("FILE", str(self.file))]

    def answer(self, code, program, operations, queries, *options):
        """Tests a program with --operations, and returns all that the tester has said."""
        self.file.unlink(missing_ok=True)
        for name, lines in (("operations", operations), ("queries", queries)):
            (self.top / name).write_text("\n".join(lines))
        return self.finish(code, [PROGRAM, "crash", "run", "--file", self.file, "--image-dir",
                                  self.images, "--operations", "operations", "--queries", "queries",
                                  *options, "--", program, self.file])

    def crash(self, code, workload, checker, *options):
        """Returns all that the tester has said."""
        return self.finish(code, self.command(workload, checker, *options))

    def finish(self, code, command):
        done = subprocess.run(command, cwd=self.top, text=True, errors="replace",
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=RUN_SECONDS_MAX)
        self.assertEqual(done.returncode, code, done.stdout)
        return done.stdout
