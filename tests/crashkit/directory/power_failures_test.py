"""cinnabar crash run --dir --restart begins from crash images, and checks the restart again."""
import signal
import subprocess
import unittest
from xml.etree import ElementTree

from directory_run import OK, PYTHON, USAGE, VIOLATION, DirectoryRun, manual_example

# A log in files log1, log2 and so on. A record is one letter 700 times. The arguments say how the
# writer treats what a crash has left, in the ways that other logs were reported to.
LOG = """
    import os, sys
    SIZE = 700
    def whole_records(name):
        data = open(name, "rb").read()
        records = []
        while data and data[0] and data[:SIZE] == data[:1] * SIZE:
            records.append(data[:1].decode())
            data = data[SIZE:]
        return records, data
    def read(folder, skips_tails):
        found = []
        for name in sorted(os.listdir(folder)):
            records, tail = whole_records(f"{folder}/{name}")
            found += records
            if tail and not skips_tails: break
        return found
    way = sys.argv[2]
    if sys.argv[1] == "check":
        found = read(sys.argv[3], way == "rolls_and_skips")
        sys.exit("a record is lost" if set(sys.stdin.read().split()) - set(found) else 0)
    restarted = "CINNABAR_RESTARTED" in os.environ
    records, tail = whole_records("db/log1")
    name = "db/log2" if tail and way.startswith("rolls") else "db/log1"
    log = os.open(name, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.fsync(os.open("db", os.O_RDONLY))
    if tail and way == "refuses": sys.exit("the last record is incomplete")
    if way == "truncates" or way == "truncates_short" and len(tail) < SIZE:
        os.ftruncate(log, SIZE * len(records))
    for letter in "x" if restarted else "ab":
        os.write(log, letter.encode() * SIZE)
        os.fsync(log)
        os.write(1, letter.encode() + b"\\n")
"""


class PowerFailures(DirectoryRun):
    def restart(self, code, way, *options, runs="4"):
        self.write("log.py", LOG)
        self.shell(": > db/log1")
        text = self.crash(code, f"exec {PYTHON} log.py write {way}", f"{PYTHON} log.py check {way}",
                          "--restart", "--complete", "--images", "7", "--violations", "1",
                          "--fail-runs", runs, *options)
        self.assertEqual([path.name for path in self.db.iterdir()], ["log1"])
        return text

    def test_the_example_of_the_manual(self):
        commands, shown = manual_example("restart")
        done = subprocess.run(["sh", "-c", commands], cwd=self.db, capture_output=True, text=True)
        self.assertEqual(done.returncode, VIOLATION, done.stderr)
        self.assertIn(shown, done.stdout)

    def test_a_log_that_appends_after_its_torn_tail(self):
        text = self.restart(VIOLATION, "appends", "--junit", "junit.xml", runs="1")
        self.assertRegex(text, "in a restart, after a power failure at .* lost the tail of the")
        self.assertIn("such as a torn tail?", text)
        self.assertEqual((self.db / "log1").read_text(), "a" * 700 + "b" * 700)
        cause = ElementTree.parse(self.top / "junit.xml").find("testcase/failure/..").get("name")
        self.assertEqual(cause, "a record is lost | lost: no single call | after a power failure")
        self.replay(text)
        self.shell("diff -r violation-1.replayed images/violation-1.dir")
        token = self.report()["violations"][0]["since"].split("'")[1]
        self.crash(OK, "true", "ls", "--replay", token, "--image", "first")
        self.assertEqual((self.top / "first/log1").read_text() + "x" * 700,
                         (self.top / "violation-1.replayed/log1").read_text())
        self.write("known", cause)
        self.restart(OK, "appends", "--accept", "known")

    def test_a_log_that_removes_only_a_short_tail(self):
        self.assertIn("the data, but not the size", self.restart(VIOLATION, "truncates_short"))

    def test_an_old_tail_that_hides_a_new_file(self):
        self.restart(VIOLATION, "rolls")

    def test_correct_logs_pass(self):
        for way in ("truncates", "rolls_and_skips"):
            self.assertIn("restarts after a power failure: 4 of 14", self.restart(OK, way))

    def test_a_torn_tail_that_prevents_a_start(self):
        text = self.restart(VIOLATION, "refuses", "--keep-going")
        violation, = self.report()["violations"]
        self.assertEqual(violation["cause"], "the workload exited with code N: the last record is "
                         "incomplete | in the restart | after a power failure")
        self.replay(text)
        self.assertIn((self.top / "violation-1.replayed/log1").stat().st_size, (512, 1024))
        self.shell("diff -r violation-1.replayed images/violation-1.dir")

    def test_a_saved_recording_gives_the_images(self):
        self.write("log.py", LOG)
        self.shell(": > db/log1")
        self.crash(OK, f"{PYTHON} log.py write appends", f"{PYTHON} log.py check appends",
                   "--images", "2")
        self.restart(VIOLATION, "appends", "--recorded")
        self.assertEqual((self.db / "log1").read_text(), "")
        self.crash(USAGE, [], "ls", "--recorded", "--restart")
        self.assertIn("--fail or --restart", self.crash(USAGE, "true", "ls", "--fail-runs", "1"))

    def test_a_signal_in_a_restart_puts_the_directory_back(self):
        workload = "[ -s db/log ] || [ -z \"$CINNABAR_RESTARTED\" ] || { : > hangs; sleep 100; }" \
                   "; echo ore > db/log; sync db/log"
        for number in (signal.SIGINT, signal.SIGKILL):
            self.shell("rm -f hangs; : > db/log")
            with subprocess.Popen(self.words(workload, "ls", "--restart", "--complete"),
                                  cwd=self.top, stdout=subprocess.DEVNULL) as run:
                self.wait_until((self.top / "hangs").exists)
                run.send_signal(number)
            self.wait_until(lambda: not self.processes())
            self.assertEqual((self.db / "log").read_text(), "ore\n")
            if number == signal.SIGINT:
                report = self.report()
                self.assertEqual((report["stopped"], report["violations"]), (True, []))


if __name__ == "__main__":
    unittest.main()
