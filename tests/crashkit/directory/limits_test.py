"""The report of cinnabar crash run --dir names each limit that the run has met, and no other."""
import os
import shutil
import socket
import subprocess
import unittest

from directory_run import CHECK_LINES, OK, PYTHON, VIOLATION, DirectoryRun

PRELUDE = """
import mmap, os, socket, threading
log = os.open("db/log", os.O_RDWR)
def commit(): os.pwrite(log, b"ore\\n", 0); os.fsync(log)
def serve(connection): commit(); connection.send(b"ok")
def in_child(work):
    if os.fork() == 0: work(); os._exit(0)
def in_thread(work):
    thread = threading.Thread(target=work); thread.start(); return thread
"""
COMMIT = "echo ore >> db/log; sync db/log"


class Limits(DirectoryRun):
    parent_folder = "/var/tmp"  # tmpfs does not show preallocated blocks.

    def expect(self, words, workload, *options, check="ls", code=OK):
        """The report has one limit for each of the words."""
        (self.db / "log").touch()
        text = self.crash(code, workload, check, "--images", "1", *options)
        limits = [line for line in text.splitlines() if line.startswith("remark: limit: ")]
        self.assertEqual(len(limits), len(words), text)
        for word in words:
            self.assertIn(word, "\n".join(limits))

    def expect_of_python(self, words, script, *options):
        self.write("w.py", PRELUDE + script)
        self.write("db/log", "old\n")
        self.expect(words, f"exec {PYTHON} -B w.py", *options)

    def test_a_plain_workload_meets_none(self):
        self.expect([], f"{COMMIT}; echo ore; {COMMIT}; echo done >&2", "--fail", "sync,write")

    def test_files(self):
        self.expect(["outside the directory"], f"{COMMIT}; echo > other")
        self.expect(["outside the directory"], "true", "--recorded")
        self.expect(["permissions"], f"{COMMIT}; chmod 700 db/log")
        self.expect_of_python(["stores to a mapping"], "mmap.mmap(log, 0)[0] = 1")
        self.expect_of_python(["16 sizes"], "os.write(log, b'x' * 20000)")
        self.expect(["a link leads out"], f"{COMMIT}; ln -s ../w.py db/link")

    def test_threads(self):
        self.expect_of_python(["schedule"], "commit(); in_thread(commit).join()")

    def test_replies(self):
        pair = "one, other = socket.socketpair(type=socket.SOCK_%s)\n"
        client = "other.recv(2); os.write(1, b'ore\\n')"
        self.expect_of_python([], pair % "STREAM" + f"in_child(lambda: serve(one)); {client}")
        self.expect_of_python(["datagram"],
                              pair % "DGRAM" + f"in_child(lambda: serve(one)); {client}")
        self.expect_of_python(
            ["between the threads"], pair % "STREAM" +
            f"in_thread(lambda: (serve(one), one.recv(1))); {client}; os._exit(0)")
        self.expect_of_python(
            ["shares memory"], pair % "STREAM" + "shared = mmap.mmap(-1, 1)\n"
            f"in_child(lambda: (serve(one), one.recv(1))); {client}; other.send(b'.')")

    def test_failing_calls(self):
        failing = ("--fail", "sync", "--fail-runs", "1")
        self.expect(["sync of a directory"], "echo > db/new; sync db || sync db", *failing)
        self.expect(["syncfs"], "echo > db/new; sync -f db/new", *failing)
        self.expect(["one failure"], COMMIT, *failing, "--restart")
        self.expect(["one failure"], COMMIT, *failing, "--recovery-crashes", "0",
                    check='f() { echo >> "$1/log"; }; f')
        self.expect_of_python(["stores to a mapping", "folio"], """
view = mmap.mmap(log, 0); view[0] = 1
try: view.flush()
except OSError: view[0] = 2""", *failing)

    def test_a_preallocated_file(self):
        self.shell("fallocate -l 64K db/log")
        extents = subprocess.run("PATH=$PATH:/sbin filefrag -v db/log", shell=True, cwd=self.top,
                                 capture_output=True, text=True).stdout
        if "unwritten" not in extents:
            self.skipTest("the file system shows no unwritten extents")
        self.expect(["preallocated"], COMMIT, "--fail", "sync", "--fail-runs", "1")

    def test_a_violation_without_source_lines(self):
        self.expect(["source line"], "echo ore >> db/log; echo ore", check=CHECK_LINES,
                    code=VIOLATION)

    def test_a_recovery_that_connects_to_another_process(self):
        self.enterContext(socket.create_server(str(self.top / "s"), family=socket.AF_UNIX))
        self.write("ask.py", """
            import socket, sys
            open(sys.argv[1] + "/log"); socket.socket(socket.AF_UNIX).connect("s")""")
        self.expect(["has not started"], COMMIT, check=f"{PYTHON} ask.py")

    def test_leak_sanitizer(self):
        self.write("libasan.so.8", "")
        self.expect(["LeakSanitizer"], f"{COMMIT}; : < libasan.so.8")

    @unittest.skipUnless(os.geteuid() == 0, "it needs root")
    def test_privileges_and_other_roots(self):
        program = shutil.copy("/bin/true", self.top)
        os.chown(program, 1, 1)
        os.chmod(program, 0o4755)
        self.expect(["set-user-ID"], f"{COMMIT}; ./true")
        self.expect_of_python(["chroot"], "commit(); os.chroot('db'); os._exit(0)")


if __name__ == "__main__":
    unittest.main()
