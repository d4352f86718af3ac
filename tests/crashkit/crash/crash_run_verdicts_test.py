"""crash run --file on correct and faulty programs that acknowledge in various ways."""
import os
import pathlib
import shutil
import signal
import subprocess
import unittest

from crash_run import CrashRun, OK, PROGRAM, USAGE, VIOLATION

COUNTER = os.environ["JOB_COUNTER"]
READS_INPUT = f"{COUNTER} check"
READS_FILE = f"cat notes/done 2>/dev/null | {COUNTER} check"
# Each is a workload and its checker. ORDER becomes "right" or "early".
PROGRAMS = [
    ("COUNT print ORDER", READS_INPUT),
    ("COUNT print ORDER | cat", READS_INPUT),
    ("COUNT reply-print ORDER", READS_INPUT),
    ("COUNT file ORDER", READS_FILE),
    ("COUNT file ORDER; rm -r notes", READS_FILE),
    ("COUNT rename ORDER", READS_FILE),
    ("COUNT reply-file ORDER", READS_FILE),
    ("env VERB=check COUNT print ORDER", f"test -n \"$VERB\" && {COUNTER} $VERB")]


class Counting(CrashRun):
    def start(self, script, checker, *options, program=(PROGRAM,)):
        folder = pathlib.Path(self.file).parent
        self.notes = folder / "notes"
        shutil.rmtree(self.notes, ignore_errors=True)
        self.notes.mkdir()
        pathlib.Path(self.file).write_bytes(bytes(4096))
        return subprocess.Popen(
            [*program, "crash", "run", "--file", self.file, "--image-dir", self.images, "--fixes",
             "0", "--recover-cmd", checker, *options, "--", "sh", "-c",
             script.replace("COUNT", f"{COUNTER} {self.file}")],
            cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def verdict(self, *words, **how):
        with self.start(*words, **how) as running:
            self.said = running.communicate(timeout=100)[0]
        return running.returncode

    def misjudged_by(self, program):
        return {script.replace("ORDER", order): self.said
                for script, checker in PROGRAMS
                for order, right in (("right", OK), ("early", VIOLATION))
                if right != self.verdict(script.replace("ORDER", order), checker,
                                         program=[program])}


class Today(Counting):
    def test_each_program_is_judged_rightly(self):
        self.assertEqual(self.misjudged_by(PROGRAM), {})

    def test_side_files_end_as_the_workload_has_left_them(self):
        self.assertEqual(self.verdict("COUNT file right; echo end >> notes/done", READS_FILE), OK)
        self.assertEqual({one.name: one.read_text() for one in self.notes.iterdir()},
                         {"done": "done 1\ndone 2\ndone 3\nend\n"})
        self.assertEqual(self.verdict("COUNT file early; rm -r notes", READS_FILE), VIOLATION)
        self.assertFalse(self.notes.exists())

    def test_a_large_side_file_matters_only_if_the_checker_reads_it(self):
        script = "COUNT print right; head -c 5000000 /dev/zero > notes/done"
        self.assertEqual(self.verdict(script, READS_INPUT), OK, self.said)
        self.assertEqual(self.verdict(script, READS_FILE), USAGE, self.said)
        self.assertIn("earlier content is not known", self.said)
        self.assertEqual(self.verdict(script, READS_FILE, "--printed-only"), OK, self.said)

    @unittest.skipUnless(shutil.which("strace"), "there is no strace")
    def test_a_run_that_cannot_trace_says_so(self):
        traced = ["strace", "-f", "-o", os.devnull, "-e", "trace=none", PROGRAM]
        self.assertEqual(self.verdict("COUNT print early", READS_INPUT, program=traced), VIOLATION)
        self.assertIn("replies and other files were not followed", self.said)

    @unittest.skipUnless(shutil.which("strace"), "there is no strace")
    def test_a_workload_under_another_tracer_is_judged(self):
        for order, right in ("right", OK), ("early", VIOLATION):
            for script in (f"strace -o /dev/null COUNT print {order}",
                           f"COUNT print {order}; strace -o /dev/null true"):
                self.assertEqual(self.verdict(script, READS_INPUT), right, self.said)
                self.assertIn("replies and other files were not followed", self.said)

    def test_an_interrupted_workload_is_searched(self):
        with self.start("COUNT file early; mkdir notes/idle; sleep 100", READS_FILE) as running:
            self.wait_until((self.notes / "idle").exists)
            running.terminate()
            self.assertIn("an acknowledged job is lost", running.communicate(timeout=100)[0])
        self.assertEqual(running.returncode, -signal.SIGTERM)
        self.assertEqual(sorted(os.listdir(self.notes)), ["done", "idle"])


class Released(Counting):
    def test_whatever_it_judges_rightly_is_judged_rightly_today(self):
        program = os.environ["RELEASED_BUILD"] + "/tools/cli/cinnabar/cinnabar"
        if not os.path.exists(program):
            self.skipTest("the release could not be built")
        earlier = self.misjudged_by(program)
        print("the release misjudges:", *earlier, sep="\n  ")
        self.assertFalse({"COUNT print right", "COUNT print early"} & set(earlier), earlier)
        self.assertLessEqual(set(self.misjudged_by(PROGRAM)), set(earlier))


if __name__ == "__main__":
    unittest.main()
