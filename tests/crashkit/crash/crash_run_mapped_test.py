"""Tests of `cinnabar crash run --file` on programs that map an ordinary file."""
import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from crash_run import CrashRun, IO, OK, PROGRAM, USAGE, VIOLATION
from plain_path import plain_path

HASH_MAP = plain_path(os.environ["HASH_MAP"])
PYTHON = sys.executable + " -S"

PROLOGUE = """
import mmap, os, sys
fd = os.open(sys.argv[1], os.O_RDWR)
view = mmap.mmap(fd, 8192)
"""

# Each of three rounds changes one byte in each of six sectors, which gives 64 images.
ROUNDS = """
for value in 1, 2, 3:
    for sector in range(6):
        view[512 * sector] = value
    view.flush()
    print(value, flush=True)
"""


class Mapped(CrashRun):
    def run_python(self, code, workload, check, *options, images=1000):
        """Runs Python code on a file of zeros. In the shell script `check`, `byte N` prints the
        image's byte at offset N."""
        Path(self.file).write_bytes(bytes(8192))
        script = Path(self.images, "check.sh")
        script.write_text('image=$1; byte() { od -An -tu1 -j"$1" -N1 "$image"; }\n' + check)
        return self.run_crash(code, [sys.executable, "-c", PROLOGUE + workload, self.file],
                              f"sh {script}", *options, images=images)

    def report(self, code, workload, check, *options, **how):
        done = self.run_python(code, workload, check, "--json", "-", *options, **how)
        return json.loads(done.stdout)


class InitialContent(Mapped):
    def test_it_is_durable_in_a_file_that_is_open_for_direct_io(self):
        with tempfile.TemporaryDirectory(dir="/var/tmp") as on_a_disk:
            self.file = os.path.join(on_a_disk, "file")
            Path(self.file).write_bytes(b"a" * 8192)
            workload = PROLOGUE.replace("os.O_RDWR", "os.O_RDWR | os.O_DIRECT") + ROUNDS + \
                "import fcntl; assert fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_DIRECT"
            self.run_crash(OK, [sys.executable, "-c", workload, self.file],
                           f"cmp --ignore-initial=4096 {self.file}")


class Daemons(Mapped):
    def test_one_without_standard_descriptors_keeps_its_lock(self):
        self.run_python(OK, """
import fcntl
fcntl.lockf(fd, fcntl.LOCK_EX)
os.closerange(0, 3)
view[0] = 1
view.flush()
assert "POSIX" in open(f"/proc/self/fdinfo/{fd}").read()
""", "true")

    def test_one_that_proc_conceals_is_awaited(self):
        """Without CAP_SYS_PTRACE, hidepid conceals a process that is not dumpable."""
        confined = ["unshare", "-mpf", "sh", "-c", "mount -t proc -o hidepid=2,gid=1 proc /proc && "
                    'setpriv --clear-groups --bounding-set -sys_ptrace "$@"', "sh"]
        if subprocess.run([*confined, "true"]).returncode != 0:
            self.skipTest("it needs a mount namespace")
        Path(self.file).write_bytes(bytes(8192))
        daemon = """
import ctypes, os, time
ctypes.CDLL(None).prctl(4, 0)  # PR_SET_DUMPABLE
if os.fork():
    os._exit(0)
time.sleep(0.3)
"""
        done = subprocess.run(
            [*confined, PROGRAM, "crash", "run", "--file", self.file, "--image-dir", self.images,
             "--recover-cmd", "true", "--images", "2", "--", sys.executable, "-c",
             daemon + PROLOGUE + ROUNDS, self.file], capture_output=True, text=True, timeout=60)
        self.assertEqual(done.returncode, OK, done.stderr)
        self.assertIn("4 crash points", done.stdout)


class Search(Mapped):
    def test_the_last_crash_point_comes_before_the_depth_of_the_first(self):
        report = self.report(VIOLATION, ROUNDS, "! grep -q 3", "--violations", "1", "--fixes", "0")
        self.assertEqual(report["violations"][0]["crash_point"], 4)
        # The first pass has 8 sampled images, and 4 that lack a recent line.
        self.assertLessEqual(report["images_distinct"], 3 * (8 + 4) + 1)

    def test_the_budget_ends_the_search_but_not_the_first_pass(self):
        report = self.report(OK, ROUNDS, "sleep 0.1", "--seconds", "1")
        self.assertEqual(report["crash_points"], 4)
        self.assertIn(report["images_distinct"], range(3 * 2 + 1, 3 * 8 + 2 + 10))
        self.assertGreater(report["not_tried_log10"], 2)
        self.assertIn("the time budget (--seconds) ran out, so fewer images than --images allows "
                      "were tried at 3 crash points", [one["rule"] for one in report["remarks"]])

    def test_passes_try_every_image_once_even_if_the_workload_dies(self):
        """Each image comes with the output of its crash point."""
        log = Path(self.images, "log")
        tried = []
        for code, end in (OK, ""), (IO, "view.flush(); os.kill(os.getpid(), 9)"):
            log.write_text("")
            report = self.report(code, ROUNDS + end, f'cat - "$image" | cksum >> {log}', images=80)
            tried.append(set(log.read_text().splitlines()))
            self.assertEqual(len(tried[-1]), report["images_distinct"])
        self.assertGreater(len(tried[0]), 3 * 16)
        self.assertEqual(tried[0], tried[1])

    def test_a_later_pass_explains_and_replays_its_violation(self):
        check = "[ $(byte 512) -ne 2 -o $(byte 1024) -ne 1 -o $(byte 2048) -ne 2 -o " \
                "$(byte 0) -ne 1 -o $(byte 1536) -ne 1 -o $(byte 2560) -ne 1 ]"
        done = self.run_python(VIOLATION, ROUNDS, check, "--fixes", "0", "--page", self.images)
        self.assertIn("since: crash point 2;", done.stdout)
        token = done.stdout.split("--replay '")[1].split("'")[0]
        again = os.path.join(self.images, "again")
        self.run_python(OK, ROUNDS, check, "--replay", token, "--image", again)
        self.assertEqual(list(Path(again).read_bytes()[:3072:512]), [1, 2, 1, 1, 2, 1])


class Recording(Mapped):
    def test_output_counts_although_its_file_is_truncated(self):
        """Opening /dev/stdout for writing does that."""
        check = "[ $(byte 0) -ge $(grep -c ack) ]"
        acknowledge = "os.system(f'echo ack {n} > /dev/stdout')"
        for code, steps in ((OK, f"view.flush(); {acknowledge}"),
                            (VIOLATION, f"{acknowledge}; view.flush()"),
                            (VIOLATION, "print('ack', n, flush=True); view.flush()")):
            with self.subTest(steps):
                self.run_python(code, f"for n in 1, 2, 3: view[0] = n; {steps}\n"
                                "os.system('echo and that was all of it > /dev/stdout')", check)

    @unittest.skipIf(os.getuid() != 0, "only root becomes another user")
    def test_a_workload_that_changes_its_user_after_a_sync(self):
        report = self.report(OK, "view.flush(); os.setuid(65534)" + ROUNDS, "true", images=2)
        self.assertEqual((report["crash_points"], report["workload_end"]), (5, ""))

    def test_a_recovery_that_resizes_its_image_is_crashed(self):
        """It marks a move as done together with the move."""
        script = Path(self.images, "recover.py")
        for size in 4096, 16384:
            script.write_text(f"""
import mmap, os, sys
os.ftruncate(fd := os.open(sys.argv[1], os.O_RDWR), {size})
view = mmap.mmap(fd, 4096)
if view[0] == 2 and view[2048] != 7: sys.exit("moved and not there")
if view[0] == 1: view[0] = 2; view[2048] = 7; view.flush()""")
            workload, check = "view[0] = 1; view.flush(); print(1)", f"{PYTHON} {script} $image"
            done = self.run_python(VIOLATION, workload, check, "--fixes", "0")
            self.assertIn(", then during recovery: msync", done.stdout)
            token = done.stdout.split("--replay '")[1].split("'")[0]
            again = Path(self.images, "again")
            self.run_python(OK, workload, check, "--replay", token, "--image", again)
            self.assertEqual(again.read_bytes(), bytes([2]) + bytes(size - 1))
            notes = Path(self.images, "cinnabar-run").iterdir()
            self.assertFalse(any(map(Path.is_dir, notes)), "another user could not clear it")


class MixedIo(Mapped):
    def test_a_file_sync_makes_written_and_mapped_data_durable(self):
        check = "[ $(byte 0) -ne 1 ] || [ $(byte 4096) -eq 7 -a $(byte 5120) -eq 8 ]"
        for code, sync in (OK, "os.fdatasync(fd)"), (OK, "os.fsync(fd)"), (VIOLATION, "pass"), \
                (VIOLATION, "os.fsync(os.open(sys.argv[1] + '2', os.O_CREAT))"), \
                (OK, "view.close(); os.fsync(fd); view = mmap.mmap(fd, 8192)"):
            with self.subTest(sync):
                self.run_python(code, f"os.pwrite(fd, b'\\7', 4096); view[5120] = 8; {sync}; "
                                "view[0] = 1; view.flush(0, 4096)", check, "--fixes", "0")

    def test_a_side_file_gets_a_remark(self):
        Path(self.file + ".untouched").write_text("old")
        workload = "open(sys.argv[1] + '.side', 'w').write('x'); view[0] = 1; view.flush()"
        remarks = self.report(OK, workload, "true")["remarks"]
        self.assertEqual([one["where"] for one in remarks if "--dir" in one["rule"]],
                         [f"'{self.file}.side'"])


class Sectors(Mapped):
    def test_a_sector_is_atomic(self):
        for code, offset, options in (OK, 8, ()), (OK, 511, ()), (VIOLATION, 512, ()), \
                (OK, 512, ("--sector-bytes", "4096")), (VIOLATION, 8, ("--sector-bytes", "8")):
            with self.subTest(offset=offset, options=options):
                self.run_python(code, f"view[0] = view[{offset}] = 1; view.flush()",
                                f"[ $(byte 0) -eq $(byte {offset}) ]", "--fixes", "0", *options)

    def test_a_sector_passes_through_its_states_in_order(self):
        """The syncs are of another page, and the second write leaves the first line as it is."""
        log = Path(self.images, "log")
        workload = "view[0] = 1; view.flush(4096, 4096); view[64] = 2; view.flush(4096, 4096)"
        self.run_python(OK, workload, f"echo $(byte 0) $(byte 64) >> {log}")
        self.assertEqual(set(log.read_text().splitlines()), {"0 0", "1 0", "1 2"})

    def test_a_fix_orders_whole_sectors_and_the_replay_keeps_their_size(self):
        done = self.run_python(VIOLATION, "view[0] = view[64] = view[1024] = 1; view.flush()",
                               "[ $(byte 64) -le $(byte 1024) ]", "--sector-bytes", "1024")
        self.assertIn("offset 1024 must be durable before offset 0", done.stdout)
        self.assertIn("between the two no violation is found", done.stdout)
        self.assertIn(" --sector-bytes 1024 -- ", done.stdout)

    def test_libpmem_flushes_tear_by_words(self):
        workload = ("import ctypes; ctypes.CDLL('libpmem.so.1'); view[0] = view[8] = 1; "
                    "ctypes.CDLL(None).pmem_persist(ctypes.byref(ctypes.c_char.from_buffer(view)),"
                    " ctypes.c_size_t(16))")
        self.run_python(VIOLATION, workload, "[ $(byte 0) -eq $(byte 8) ]", "--fixes", "0")

    def test_other_sizes_are_refused(self):
        for size in "16", "500", "8192":
            done = self.run_python(USAGE, "", "true", "--sector-bytes", size)
            self.assertIn("a power of two", done.stderr)


class Libpmemobj(CrashRun):
    def violation(self, how):
        subprocess.run([HASH_MAP, "create", self.file], check=True)
        done = self.run_crash(VIOLATION, [HASH_MAP, how, self.file], f"{HASH_MAP} check", "--json",
                              "-", "--fixes", "0", "--recovery-crashes", "0", "--violations", "1",
                              images=4)
        return json.loads(done.stdout)["violations"][0]

    def test_a_call_has_its_function_file_and_line(self):
        source = Path(__file__).with_name("hash_map.cpp").read_text().splitlines()
        line = source.index("    pmemobj_tx_commit();") + 1
        self.assertRegex(self.violation("unadded")["where"],
                         rf"hash_map\+0x\w+ in insert at hash_map.cpp:{line}$")

    def test_a_store_that_was_not_added_to_its_transaction(self):
        self.assertRegex(self.violation("unadded")["order"],
                         r"; offset \d+ was changed inside a libpmemobj transaction without being "
                         "added to it$")

    def test_a_sparse_pool_that_is_larger_than_the_memory_limit_stays_sparse(self):
        with open(self.file, "wb") as file:
            file.truncate(2 << 30)
        with mock.patch.dict(os.environ, PMEMOBJ_CONF="fallocate.at_create=0"):
            self.assertIn("without being added to it", self.violation("unadded")["order"])
        self.assertLess(os.stat(self.file).st_blocks * 512, 64 << 20)

    def test_a_store_before_the_transaction_is_not_called_that(self):
        self.assertNotIn("transaction", self.violation("early")["order"])


class OldReport(Mapped):
    def fail_early(self, path, **how):
        done = subprocess.run([PROGRAM, "crash", "run", "--file", self.file, "--image-dir",
                               self.images + "/missing", "--recover-cmd", "true", "--json", path,
                               "--", "true"], stderr=subprocess.DEVNULL, check=False, **how)
        self.assertEqual(done.returncode, IO)

    def test_a_run_without_a_report_removes_the_old_one_and_nothing_else(self):
        path = Path(self.images, "report.json")
        self.run_python(OK, "view.flush()", "true", "--json", path)
        report = path.read_text()
        self.run_python(IO, "", "true", "--json", path)
        self.assertFalse(path.exists())

        link = Path(self.images, "link")
        link.symlink_to(path)
        path.write_text(report)
        with path.open("a") as output:
            self.fail_early("/dev/stdout", stdout=output)
        self.assertEqual(path.read_text(), report)
        self.fail_early(link)
        self.assertEqual((path.exists(), link.is_symlink()), (False, True))

        for kept, text in (path, '{"schema": 1, "notes": []}'), (Path(self.file), report):
            kept.write_text(text)
            self.fail_early(kept)
            self.assertEqual(kept.read_text(), text)


if __name__ == "__main__":
    unittest.main()
