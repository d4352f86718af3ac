"""crash run --file on correct and faulty programs that acknowledge in various ways."""
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys
import unittest

from crash_run import CrashRun, OK, PROGRAM, USAGE, VIOLATION
from plain_path import plain_path

COUNTER = plain_path(os.environ["JOB_COUNTER"])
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
    ("COUNT file ORDER", f"cat notes/* 2>/dev/null | {COUNTER} check"),
    ("COUNT file ORDER; rm notes/done", "touch notes/done; " + READS_FILE),
    ("COUNT file ORDER", READS_FILE + ' "$1" || exit 2; :'),
    ("ACKNOWLEDGE='touch notes/$JOB' COUNT shell ORDER", f"ls notes | {COUNTER} check"),
    ("LD_PRELOAD=$LD_PRELOAD:libdl.so.2 COUNT print ORDER",
     f"grep -q libdl /proc/self/maps && {COUNTER} check"),
    ("env VERB=check COUNT print ORDER", f"test -n \"$VERB\" && {COUNTER} $VERB")]
# The arguments are the file, the way of the reply, and the order. The client prints late.
SERVER = """
import mmap, os, signal, sys, time
path, way, order = sys.argv[1:]
master, terminal = os.openpty()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
if not (client := os.fork()):
    os.close(terminal)
    try:
        signal.sigwait([signal.SIGUSR1]) if way == "signal" else os.read(master, 9)
        while way == "hangup": os.read(master, 9)
    except OSError: pass
    time.sleep(0.2)
    os._exit(os.write(1, b"done\\n") != 5)
view = mmap.mmap(os.open(path, os.O_RDWR), 0)
view[0] = 1
if order == "right": view.flush()
os.kill(client, signal.SIGUSR1) if way == "signal" else os.write(terminal, b"ok")
view.flush()
os.close(terminal)
os.wait()
"""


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

    def test_a_reply_through_a_terminal_or_a_signal(self):
        server = shlex.join([sys.executable, "-S", "-c", SERVER, self.file])
        for words, right in (("terminal right", OK), ("terminal early", VIOLATION),
                             ("signal right", OK), ("signal early", VIOLATION),
                             ("hangup early", OK)):
            self.assertEqual(self.verdict(f"{server} {words}", READS_INPUT), right, words)

    def test_the_recorder_does_not_stop_for_the_tracer(self):
        """Each stop is a voluntary context switch."""
        syncs = """if True:
            import mmap, os, resource, sys
            view = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0)
            view.flush()
            print(flush=True)
            before = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
            for _ in range(1000): view.flush()
            sys.exit(resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before > 1500)"""
        workload = shlex.join([sys.executable, "-S", "-c", syncs, self.file])
        self.assertEqual(self.verdict(workload, "true"), OK, self.said)

    def test_an_earlier_version_is_as_readable_as_its_file(self):
        checker = '! find notes/done ! -perm -044 2>/dev/null | grep . && ' + READS_FILE
        self.assertEqual(self.verdict("umask 022; COUNT file right", checker), OK, self.said)

    def test_a_path_that_is_not_followed_is_named(self):
        for acknowledge, checker in (("mkdir notes/$JOB", "ls notes"),
                                     ("ln -sfn $JOB notes/1", "readlink notes/1"),
                                     ("echo >> notes/1", "echo >> notes/1")):
            self.verdict(f"ACKNOWLEDGE='{acknowledge}' COUNT shell right", checker + "; cat")
            self.assertRegex(self.said, "limit: .* as they were at the crash.*/notes/1'")
        self.verdict("ACKNOWLEDGE='mkdir notes/$JOB' COUNT shell right", READS_INPUT)
        self.assertNotIn("limit:", self.said)

    def test_refused_images_give_no_plain_pass(self):
        self.assertEqual(self.verdict("COUNT file right", "exit 2; :"), USAGE, self.said)
        self.assertIn("refused every image", self.said)
        refuses_empty = 'cmp -s -n 1 "$1" /dev/zero && exit 2; ' + READS_FILE
        self.assertEqual(self.verdict("COUNT file right", refuses_empty), OK, self.said)
        self.assertIn("refused images with exit code 2", self.said)

    def test_a_memory_fault_that_the_script_overlooks(self):
        script = "ulimit -c 0; COUNT print right; sh -c 'kill -%s $$' | cat"
        self.assertEqual(self.verdict(script % "SEGV", READS_INPUT), VIOLATION, self.said)
        self.assertIn("a process of the workload died: Segmentation fault", self.said)
        self.assertEqual(self.verdict(script % "ABRT", READS_INPUT), OK, self.said)

    def test_output_that_does_not_fit_gives_no_pass(self):
        mount = ["unshare", "-m", "sh", "-c",
                 'mount -t tmpfs -o size=$1 none "$0" && shift && exec "$@"', self.images]
        if subprocess.run([*mount, "4k", "true"]).returncode != 0:
            self.skipTest("it needs a mount namespace")
        filler = f"{self.images}/cinnabar-run/filler"
        script = f"ACKNOWLEDGE='cat /dev/zero >{filler}; echo done; rm {filler}' COUNT shell early"
        self.assertNotEqual(self.verdict(script, READS_INPUT, program=[*mount, "2m", PROGRAM]), OK)
        self.assertIn("cannot record the workload's output", self.said)
        for size in range(8, 40, 4):
            self.assertNotEqual(self.verdict("COUNT print early", READS_INPUT, "--printed-only",
                                             program=[*mount, f"{size}k", PROGRAM]), OK, self.said)

    def test_a_folder_that_is_full_when_the_workload_ends_gives_no_pass(self):
        """Only the last note finds no space, so no later error covers for its check."""
        script = f"COUNT print right; ln -s /dev/full {self.images}/cinnabar-run/left.txt"
        self.assertNotEqual(self.verdict(script, READS_INPUT, "--printed-only"), OK, self.said)
        self.assertIn("left.txt' was not written completely", self.said)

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
