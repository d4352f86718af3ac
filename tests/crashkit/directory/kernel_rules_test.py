"""cinnabar crash run --dir fails calls as Linux does. tests/dax observes real kernels."""
import unittest

from directory_run import CHECK_LINES, OK, PYTHON, VIOLATION, DirectoryRun

PRELUDE = """
import ctypes, mmap, os, sys
def opened(flags=0): return os.open("db/log", os.O_RDWR | flags)
def fails(call, *arguments):
    try: call(*arguments)
    except OSError: return True
    return False
def write_all(file, rest):
    while rest: rest = rest[os.write(file, rest):]
def note(*words): print(*words, file=open("notes", "a"), flush=True)
def acknowledge(line=b"ore\\n"): os.write(1, line)
log = opened()
"""

RETRY = """
%s
os.pwrite(log, b"ore\\n", 0)
if fails(os.fsync, log):
    %s
    os.fsync(log)
acknowledge()
"""
FIRST_FAILURE = ("--fail", "sync", "--fail-runs", "1")


class KernelRules(DirectoryRun):
    def run_script(self, code, script, *options, initial=""):
        (self.db / "log").write_text(initial)
        self.write("notes", "")
        self.write("w.py", PRELUDE + script)
        return self.crash(code, f"{PYTHON} w.py", CHECK_LINES, "--complete", "--violations", "1",
                          *options)

    def notes(self):
        return set((self.top / "notes").read_text().splitlines())

    def test_a_full_disk_tears_a_record(self):
        script = """
log = opened(os.O_APPEND)
for record in b"first\\n", b"second\\n":
    end = os.fstat(log).st_size
    if fails(write_all, log, record): %s
    else: os.fsync(log); acknowledge(record)"""
        self.assertIn("on a full disk",
                      self.run_script(VIOLATION, script % "pass", "--fail", "write"))
        self.run_script(OK, script % "os.ftruncate(log, end)", "--fail", "write")

    def test_a_disk_stays_full_for_a_while(self):
        self.run_script(OK, "n = 0\nwhile fails(write_all, log, b'ore'): n += 1\nnote(n)",
                        "--fail", "write")
        self.assertEqual(self.notes(), {"0", "1", "8"})

    def test_fallocate_fails(self):
        script = "if not fails(os.posix_fallocate, log, 0, 4): os.write(log, b'ore\\n')\n" \
                 "os.fsync(log); acknowledge()"
        self.assertIn("failed fallocate (ENOSPC)",
                      self.run_script(VIOLATION, script, "--fail", "write"))

    def test_a_full_disk_refuses_to_create(self):
        for call, name in (("os.open, 'db/new', os.O_CREAT", "creation (ENOSPC) of 'new'"),
                           ("os.mkdir, 'db/new'", "creation (ENOSPC) of 'new'"),
                           ("os.mkfifo, 'db/new'", "creation (ENOSPC) of 'new'"),
                           ("os.symlink, 'log', 'db/new'", "creation (ENOSPC) of 'new'"),
                           ("os.link, 'db/log', 'db/new'", "link (ENOSPC) of 'log' to 'new'"),
                           ("os.open, 'db', os.O_TMPFILE | os.O_RDWR",
                            "open with O_TMPFILE (ENOSPC) of 'db/'")):
            self.shell("rm -rf db/new")
            script = f"if not fails({call}): os.write(log, b'ore\\n')\nos.fsync(log); acknowledge()"
            self.assertIn(f"after the failed {name}",
                          self.run_script(VIOLATION, script, "--fail", "write", "--keep-going"))

    def test_a_disk_that_refuses_a_write_refuses_only_new_names(self):
        script = """
if fails(write_all, log, b'ore'):
    os.open('db/log', os.O_CREAT); os.makedirs('db', exist_ok=True)
    try: os.mkdir('db/log')
    except FileExistsError: note(bool(fails(os.mkdir, 'db/new')))"""
        self.run_script(OK, script, "--fail", "write")
        self.assertEqual(self.notes(), {"False", "True"})

    def test_a_synchronous_write_fails_after_its_data_has_reached_the_file(self):
        for write in ("os.write, (log := opened(os.O_DSYNC)), b'ore\\n'",
                      "os.pwritev, log, [b'ore\\n'], 0, os.RWF_SYNC"):
            text = self.run_script(VIOLATION, f"if fails({write}): note(os.read(log, 3))\n"
                                   "os.fsync(log); acknowledge()", "--fail", "sync", "--keep-going")
            self.assertIn("failed synchronous write (E", text)
            self.assertEqual(self.notes(), {"b'ore'", r"b'\x00\x00\x00'"})

    def test_each_open_description_gets_the_error_once(self):
        self.run_script(OK, """
other, copy, closed = opened(), os.dup(log), opened()
view = mmap.mmap(opened(), 0)
os.write(log, b"ore\\n")
if fails(os.fsync, log):
    os.close(closed)
    note([fails(os.fsync, one) for one in (other, other, copy, opened())],
         [fails(view.flush), fails(view.flush)])""", "--fail", "sync", initial="old\n")
        self.assertEqual(self.notes(), {"[True, False, False, False] [True, False]"})

    def test_another_process_gets_the_error(self):
        for keep in ("", "copy = os.dup(log); os.close(log); log = copy",
                     "r, w = os.pipe(); os.fork() and os._exit(0); os.close(w); os.read(r, 1)"):
            self.run_script(OK, f"""
os.write(log, b"ore\\n")
if os.fork() == 0: os._exit(fails(os.fsync, opened()))
os.wait()
{keep}
os.fsync(log); acknowledge()""", "--fail", "sync")

    def test_only_a_store_writes_a_page_again(self):
        self.run_script(VIOLATION, RETRY % ("", "mmap.mmap(log, 4, prot=mmap.PROT_READ)[:]"),
                        *FIRST_FAILURE)
        text = self.run_script(OK, RETRY % ("", "mmap.mmap(log, 4)[:1] = b'o'"), *FIRST_FAILURE)
        # Where the system does not show the stores, the report says so.
        self.run_script(OK if "is assumed to be written" in text else VIOLATION,
                        RETRY % ("", "mmap.mmap(log, 4)[:]"), *FIRST_FAILURE)

    def test_a_preallocated_block_is_saved_only_after_its_eviction(self):
        allocate, again = "os.posix_fallocate(log, 0, 8192)", "os.pwrite(log, b'ore\\n', 0)"
        evict = "os.posix_fadvise(log, 0, 0, os.POSIX_FADV_DONTNEED)"
        fill = "os.pwrite(log, bytes(8192), 0); os.sync()"
        self.run_script(VIOLATION, RETRY % (allocate, again), *FIRST_FAILURE)
        self.run_script(OK, RETRY % (allocate, f"{evict}; {again}"), "--fail", "sync")
        mapped = "view = mmap.mmap(log, 4, prot=mmap.PROT_READ); view[0]"
        self.run_script(VIOLATION, RETRY % (allocate, f"{mapped}; {evict}; {again}"),
                        *FIRST_FAILURE)
        self.run_script(OK, RETRY % (f"{allocate}; {fill}", again), "--fail", "sync")

    def test_the_data_of_a_failed_sync_can_vanish(self):
        script = RETRY % ("", "os.pwrite(log, data := os.pread(log, 4, 0), 0); note(data[:3])")
        self.assertIn("whose data left the page cache",
                      self.run_script(VIOLATION, script, "--fail", "sync", initial="old\n"))
        self.assertEqual(self.notes(), {"b'ore'", "b'old'"})

    def test_an_msync_needs_a_writable_descriptor(self):
        for code, access in ((OK, "O_RDWR"), (VIOLATION, "O_RDONLY")):
            self.run_script(code, f"""
view = mmap.mmap(log, 4); view[:] = b"ore\\n"
libc, long = ctypes.CDLL(None), ctypes.c_long
libc.mmap.restype = long
at = libc.mmap(None, long(4), mmap.PROT_READ, mmap.MAP_SHARED, os.open("db/log", os.{access}), None)
assert libc.msync(long(at), long(4), 4) == 0
acknowledge()""", initial="old\n")

    def test_a_death_in_the_error_path_is_reported_with_its_last_words(self):
        die = "import resource; resource.setrlimit(4, (0, 0)); " \
              "os.write(2, b'\\x1b[2Jno way\\n'); " \
              "os.abort() if os.fork() == 0 else sys.exit(os.wait() and 0)"
        self.assertRegex(self.run_script(OK, RETRY % ("", die), *FIRST_FAILURE),
                         r"a process of the workload died: Aborted.*'\\x1b\[2Jno way'")


if __name__ == "__main__":
    unittest.main()
