"""`cinnabar bench device`: its verdict on real mounts, its system calls, and what it leaves."""
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
import unittest

from program import IO, PROGRAM, USAGE, ProgramTest

VIOLATION = 8
BRIEFLY = "--seconds", "0.2"


class BenchDevice(ProgramTest):
    def setUp(self):
        super().setUp()
        if b"bench" not in self.ok("--help"):
            self.skipTest("built without the benchmark")
        self.disk = self.enterContext(tempfile.TemporaryDirectory(dir="/var/tmp"))

    def mount(self, name, *words):
        place = os.path.join(self.folder, name)
        os.mkdir(place)
        if subprocess.run(["mount", *words, place], capture_output=True).returncode != 0:
            self.skipTest("cannot mount that here")
        self.addCleanup(subprocess.run, ["umount", "-l", place])
        return place

    def ext4(self, folder, options):
        image = os.path.join(folder, options + ".image")
        if not shutil.which("mkfs.ext4"):
            self.skipTest("there is no mkfs.ext4")
        subprocess.run(["mkfs.ext4", "-q", image, "128M"], check=True, capture_output=True)
        return self.mount("with " + options, "-o", "loop," + options, image)

    def overlay(self, folder, options, path_of=os.path.abspath):
        parts = {name: path_of(tempfile.mkdtemp(" " + name, dir=folder))
                 for name in ("lowerdir", "upperdir", "workdir")}
        return self.mount("over " + os.path.basename(parts["workdir"]), "-t", "overlay", "none",
                          "-o", ",".join([*map("=".join, parts.items()), options]))

    def storage(self, folder):
        return self.ok_json("bench", "device", folder, *BRIEFLY)["storage"]

    def skip_without_a_disk(self):
        if self.storage(self.disk)["not_durable"]:
            self.skipTest("/var/tmp is not on a disk")

    def test_the_answer_fits_one_screen_and_leaves_nothing(self):
        results = os.path.join(self.folder, "results")
        text = self.ok("bench", "device", self.disk, *BRIEFLY, "--record-bytes", "8K", "--json",
                       results).decode()
        self.assertLessEqual(len(text.splitlines()), 24, text)
        self.assertLessEqual(max(map(len, text.splitlines())), 80, text)
        for start in "device: ", "file system: ", "persistence domain: page", "write cache: ":
            self.assertIn("\n" + start, text)
        self.assertRegex(text, r"with fdatasync, which is (within|ABOVE) the 10 ms that etcd")
        with open(results, encoding="utf-8") as file:
            rows = json.load(file)["results"]
        self.assertEqual([row["case"] for row in rows], [
            "cinnabar", "fdatasync", "cinnabar, 32 writers", "cinnabar, 32 in flight", "fsync"])
        for row in rows:
            self.assertEqual(row["record_bytes"], 8192)
            self.assertGreater(row["records_per_s"]["median"], 0)
            times = [row["force_ns_" + key] for key in ("p50", "p99", "p999", "max")]
            self.assertEqual(times, sorted(times))
            self.assertEqual(max(one["max_ns"] for one in row["over_time"]), times[-1])
        self.assertEqual(os.listdir(self.disk), [])

    def test_the_limit_sets_the_exit_code(self):
        self.skip_without_a_disk()
        self.ok("bench", "device", self.disk, *BRIEFLY, "--p99-max", "600 s")
        done = self.expect(VIOLATION, "bench", "device", self.disk, *BRIEFLY, "--p99-max", "0.1us")
        self.assertIn(b"above --p99-max", done.stderr)
        self.assertIn(b"p99.9", done.stdout)

    def test_memory_never_meets_a_limit(self):
        done = self.expect(VIOLATION, "bench", "device", "/dev/shm", *BRIEFLY, "--p99-max", "600s")
        self.assertIn(b"NOT DURABLE: tmpfs keeps its files in memory", done.stdout)
        self.assertFalse(self.ok_json("bench", "device", "/dev/shm", *BRIEFLY)["meets_etcd"])

    def test_a_mount_without_barriers_is_not_durable(self):
        self.skip_without_a_disk()
        found = self.storage(place := self.ext4(self.disk, "barrier"))
        self.assertEqual((found["not_durable"], found["file_system"], found["mount_point"]),
                         ([], "ext4", place))
        self.assertRegex(found["device"], r"^/dev/loop\d+$")
        self.assertRegex(found["write_cache"], "^write (back|through)$")
        (reason,) = self.storage(self.ext4(self.disk, "nobarrier"))["not_durable"]
        self.assertIn("nobarrier", reason)

    def test_an_image_in_memory_is_not_durable(self):
        place = self.ext4(self.folder, "rw")
        os.remove(os.path.join(self.folder, "rw.image"))
        (reason,) = self.storage(place)["not_durable"]
        self.assertIn("keeps its data in memory", reason)

    def test_an_image_that_is_out_of_sight_is_not_vouched_for(self):
        os.mkdir(folder := os.path.join(self.folder, "images"))
        place = self.ext4(folder, "rw")
        subprocess.run(["mount", "--bind", self.disk, folder], check=True)
        self.addCleanup(subprocess.run, ["umount", "-l", folder])
        self.assertTrue(self.storage(place)["hidden"])
        self.assertIn(b"NOT CHECKED", self.ok(
            "bench", "force", "--only", "cinnabar_disk", "--record-bytes", "256", "--rounds", "1",
            "--area", "4M", "--disk-directory", place))

    def test_an_overlay_is_judged_by_its_options_and_its_upper_folder(self):
        self.skip_without_a_disk()
        found = self.storage(self.overlay(self.disk, "rw"))
        self.assertEqual((found["not_durable"], found["device"]),
                         ([], self.storage(self.disk)["device"]))
        (reason,) = self.storage(self.overlay(self.disk, "volatile"))["not_durable"]
        self.assertIn("volatile", reason)
        (reason,) = self.storage(self.overlay(self.folder, "rw"))["not_durable"]
        self.assertIn("tmpfs", reason)

    def test_an_overlay_that_hides_its_upper_folder_is_not_vouched_for(self):
        self.assertFalse(self.storage(self.overlay(self.folder, "rw"))["hidden"])
        place = self.overlay(self.folder, "rw", os.path.relpath)
        self.assertIn(b"NOT CHECKED", self.ok("bench", "device", place, *BRIEFLY))

    def test_a_slow_device_still_gets_percentiles(self):
        if not shutil.which("strace"):
            self.skipTest("there is no strace")
        done = subprocess.run(
            ["strace", "-f", "-o", os.devnull, "-e", "trace=fdatasync", "-e",
             "inject=fdatasync:delay_exit=30000", PROGRAM, "bench", "device", self.disk, *BRIEFLY],
            capture_output=True, text=True, env={**os.environ, "ASAN_OPTIONS": "detect_leaks=0"})
        self.assertEqual(done.returncode, 0, done)
        self.assertRegex(" ".join(done.stdout.split()), "ABOVE the 10 ms.*p99 is just the slowest")

    def calls_on(self, name, *command):
        """Returns the calls that change the file: each one's name and result."""
        trace = os.path.join(self.folder, "trace")
        subprocess.run(["strace", "-ff", "-y", "-s0", "-o", trace, "-e",
                        "trace=/write|sync|fallocate", *command], check=True, capture_output=True,
                       env={**os.environ, "ASAN_OPTIONS": "detect_leaks=0"})
        calls = []
        for part in os.listdir(self.folder):
            with open(os.path.join(self.folder, part), encoding="utf-8") as file:
                calls += re.findall(rf"^(\w+)\(\d+<[^>]*/{name}>.*= (\d+)", file.read(), re.M)
            os.remove(file.name)
        return calls

    def test_the_plain_row_makes_the_system_calls_of_fio(self):
        if not shutil.which("fio") or not shutil.which("strace"):
            self.skipTest("there is no fio or no strace")
        ours = self.calls_on("file", PROGRAM, "bench", "device", self.disk, *BRIEFLY)
        theirs = self.calls_on("of_fio", "fio", "--name=etcd", "--rw=write", "--ioengine=sync",
                               "--fdatasync=1", "--bs=2300", "--size=23000",
                               f"--filename={self.disk}/of_fio")
        cycles = []
        for calls in ours, theirs:
            self.assertIn(("fallocate", "0"), calls)
            forces = [call for call in calls if call[0] not in ("fallocate", "fsync")]
            cycles.append(set(zip(forces[::2], forces[1::2])))
        self.assertEqual(cycles, 2 * [{(("write", "2300"), ("fdatasync", "0"))}])

    def test_the_fsync_row_extends_its_file(self):
        if not shutil.which("strace"):
            self.skipTest("there is no strace")
        calls = self.calls_on("extending", PROGRAM, "bench", "device", self.disk, *BRIEFLY)
        self.assertEqual(set(zip(calls[1::2], calls[2::2])), {(("write", "2300"), ("fsync", "0"))})

    def test_every_case_gets_the_writers_and_the_rate(self):
        done = self.ok_json("bench", "device", self.disk, *BRIEFLY, "--writers", 3, "--rate", 200)
        self.assertEqual([(row["case"], row["writers"], row["paced_per_s"])
                          for row in done["results"]],
                         [(case, 3, 200) for case in ("cinnabar", "fdatasync", "fsync")])
        for row in done["results"]:
            # However slow the machine is, no force is made before it is due.
            self.assertLessEqual(row["records_per_s"]["median"], 200 * 1.1)
            self.assertGreaterEqual(row["force_ns_p99"], row["call_ns_p50"])
        self.assertIn("load: 3 writers, paced at 200 forces a second in all", done["labels"])

    def test_a_rate_that_cannot_be_met_fails_any_limit(self):
        self.skip_without_a_disk()
        done = self.expect(VIOLATION, "bench", "device", self.disk, *BRIEFLY, "--rate", 1_000_000,
                           "--p99-max", "600s")
        self.assertIn(b"cannot keep up with --rate", done.stderr)
        self.assertIn(b"fdatasync CANNOT KEEP UP", done.stdout)

    def test_the_background_load_writes_and_syncs_a_file_of_its_own(self):
        words = "bench", "device", self.disk, *BRIEFLY, "--background"
        load = self.ok_json(*words, "1 MiB/s")["load"]
        self.assertEqual(load["background"], "1 MiB/s")
        self.assertTrue(0 < load["background_bytes_per_s"] <= 1.01 * 2 ** 20, load)
        if shutil.which("strace"):
            self.assertEqual(set(self.calls_on("background", PROGRAM, *words, "max")),
                             {("write", "1048576"), ("fsync", "0")})
        self.assertEqual(os.listdir(self.disk), [])

    def start_long_run(self, folder, *words):
        running = self.enterContext(subprocess.Popen(
            [PROGRAM, "bench", "device", folder, "--seconds", "600", *words],
            stderr=subprocess.PIPE))
        self.addCleanup(running.kill)
        while not any("file" in names for _, _, names in os.walk(folder)):
            self.assertIsNone(running.poll())
            time.sleep(0.01)
        return running

    def test_an_interrupted_run_leaves_nothing(self):
        for words in [], ["--rate", "1", "--writers", "4", "--background", "64K"]:
            running = self.start_long_run(self.disk, *words)
            running.send_signal(signal.SIGINT)
            self.assertIn(b"stopped by signal 2", running.communicate(timeout=120)[1])
            self.assertNotEqual(running.returncode, 0)
            self.assertEqual(os.listdir(self.disk), [])

    def test_a_full_disk_is_an_error_and_leaves_nothing(self):
        place = self.mount("small", "-t", "tmpfs", "-o", "size=20M", "none")
        done = self.expect(IO, "bench", "device", place)
        self.assertRegex(done.stderr, rb"has 20 MiB free, and the benchmark needs \d+ MiB")
        subprocess.run(["mount", "-o", "remount,size=60M", place], check=True)
        running = self.start_long_run(place)
        # Another program takes the space each time that the benchmark replaces its file.
        with open(os.path.join(place, "other"), "wb", buffering=0) as other:
            while running.poll() is None:
                try:
                    other.write(bytes(1 << 16))
                except OSError:
                    pass
        self.assertEqual(running.returncode, IO)
        self.assertIn(b"No space left", running.stderr.read())
        self.assertEqual(os.listdir(place), ["other"])

    def test_bad_input_is_refused_before_the_run(self):
        for option, value in (("--seconds", "0"), ("--seconds", "nan"), ("--seconds", "1e9"),
                              ("--p99-max", "10"), ("--p99-max", "-1ms"), ("--p99-max", "ms"),
                              ("--record-bytes", "2M"), ("--record-bytes", "1.5K"),
                              ("--writers", "0"), ("--writers", "257"), ("--rate", "0"),
                              ("--rate", "1k"), ("--background", "50"), ("--background", "lots")):
            done = self.expect(USAGE, "bench", "device", self.disk, f"{option}={value}")
            self.assertIn(f"{option}: '{value}'".encode(), done.stderr)
        self.expect(USAGE, "bench", "device")
        self.assertIn(b"raise --seconds", self.expect(
            USAGE, "bench", "device", self.disk, *BRIEFLY, "--rate", 1).stderr)
        for path in "/nowhere", PROGRAM, "/dev/null":
            self.assertIn(b"is not a directory", self.expect(IO, "bench", "device", path).stderr)

    def test_a_name_cannot_steer_the_terminal(self):
        os.mkdir(folder := os.path.join(self.disk, "a\033[2Jb"))
        self.assertNotIn(b"\033", self.ok("bench", "device", folder, *BRIEFLY))


if __name__ == "__main__":
    unittest.main()
