"""cinnabar crash run --dir: an image looks like the directory, with and without root."""
import os
import subprocess
import unittest

from directory_run import OK, PROGRAM, PYTHON, DirectoryRun

AS_SERVICE = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] * (os.getuid() == 0)

# It prints or checks all that it can see.
LOOK = """
    import os, stat, sys
    os.chdir(sys.argv[2])
    seen = repr([(name, (s := os.lstat(name)).st_mode, s.st_uid, s.st_gid, s.st_mtime_ns,
                  [os.getxattr(name, key) for key in os.listxattr(name)] if name == "file" else [])
                 for name in "dir dir/inner file link fifo socket locked".split()])
    if sys.argv[1] == "print": sys.exit(print(seen))
    lines = sys.stdin.read().split("\\n")[:-1]
    if len(lines) == 1 and seen != lines[0]: sys.exit(f"{seen} instead of {lines[0]}")
    os.chmod("file", 0o600); os.utime("dir"); os.chmod("dir", 0o700); os.utime("dir/inner")
"""
MAKE = f"""cd db; mkdir dir locked; echo 1 > dir/inner; echo 2 > file; ln -s file link; mkfifo fifo
    {PYTHON} -c 'import os, socket; socket.socket(socket.AF_UNIX).bind("socket")
try: os.setxattr("file", "user.note", b"kept")
except OSError: pass'
    touch -h -d 2001-02-03 dir dir/inner link; chmod 2750 file; chmod 1555 dir; chmod 0 locked"""
PUT = "echo 1 >> db/later; sync db/later"


class Attributes(DirectoryRun):
    def setUp(self):
        super().setUp()
        self.write("look.py", LOOK)
        self.shell(f"mkdir bin; cp {PROGRAM} {PROGRAM}-crash bin; chmod -R a+rwX .")
        self.addCleanup(self.shell, "chmod -R u+rwx db")
        if AS_SERVICE:
            self.shell("chown 65534:65534 db; chmod 700 db")

    def run_as(self, tester, workload, check):
        """The build directory may be closed to other users."""
        program = [] if tester else AS_SERVICE
        words = self.words([*program, "sh", "-ec", workload], " ".join([*program, check]),
                           "--recovery-crashes", "0", "--images", "4")
        self.shell("rm -rf report.json images/*")
        done = subprocess.run([*tester, "bin/cinnabar", *words[1:]], cwd=self.top,
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, OK, done.stdout + done.stderr)
        self.assertNotIn("does not let", done.stdout)

    def test_of_the_initial_files(self):
        subprocess.run([*AS_SERVICE, "sh", "-ec", MAKE], cwd=self.top, check=True)
        for tester in ([], AS_SERVICE):
            self.run_as(tester, f"{PYTHON} look.py print db; {PUT}; {PUT}",
                        f"{PYTHON} look.py check")

    def test_as_they_are_at_the_crash(self):
        for tester in ([], AS_SERVICE):
            self.shell("chmod -R u+rwx db; rm -rf db/*")
            self.run_as(tester, f"({MAKE}; sync -f .); {PYTHON} look.py print db; {PUT}; echo; "
                        f"chmod 400 db/file; {PUT}",
                        f"""sh -c '[ ! -s "$0/later" ] || exec {PYTHON} look.py check "$0"'""")

    def test_a_new_name_changes_the_time_of_its_directory(self):
        self.shell("touch -d 2001-02-03 db")
        self.crash(OK, "touch db/new; sync db; stat -c %y db",
                   'f() { read -r then || exit 0; [ "$(stat -c %y "$1")" = "$then" ]; }; f')

    def test_whatever_needs_no_root_is_recorded_without_root(self):
        self.write("w.py", """
            import ctypes, os
            ctypes.CDLL(None).prctl(4, 0, 0, 0, 0)  # PR_SET_DUMPABLE
            os.mkdir("db/drop", 0o300)
            for mode in 0o200, 0:
                file = os.open(f"db/drop/{mode}", os.O_WRONLY | os.O_CREAT, mode)
                os.write(file, b"secret")
                os.fsync(file)
                assert os.fstat(file).st_mode & 0o777 == mode
            ctypes.CDLL(None).syncfs(file)
            print("done")""")
        self.run_as(AS_SERVICE, f"{PYTHON} w.py",
                    """sh -c '[ -z "$(cat)" ] || [ $(stat -c %a.%s "$0/drop/128") = 200.6 ]'""")


if __name__ == "__main__":
    unittest.main()
