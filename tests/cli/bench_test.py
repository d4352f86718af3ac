"""`cinnabar bench` as a program: what it says when something is amiss, what it leaves behind."""
import glob
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import time
import unittest

from program import IO, OK, PROGRAM, USAGE, ProgramTest

FORCE = ["bench", "force", "--rounds", "1", "--slice-ms", "2", "--record-bytes", "256",
         "--area", "16M"]
SCALE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../bench/nodes/scale.py")


def processes_that_map(folder, name):
    found = []
    for maps in glob.glob("/proc/[0-9]*/maps"):
        try:
            with open(maps, encoding="utf-8", errors="replace") as file:
                if any(folder in line and line.endswith(f"/{name}\n") for line in file):
                    found.append(int(maps.split("/")[2]))
        except OSError:
            pass   # it ended meanwhile, or is not ours
    return found


class BenchTest(ProgramTest):
    def setUp(self):
        super().setUp()
        if b"bench" not in self.ok("--help"):
            self.skipTest("built without the benchmark")

    def test_sizes_may_have_units(self):
        rows = self.ok_json("bench", "force", "--rounds", 1, "--slice-ms", 1, "--area", "16M",
                            "--only", "floor", "--record-bytes", "64,8K, 1 KiB")["results"]
        self.assertEqual([row["record_bytes"] for row in rows], [64, 8192, 1024])

    def test_a_word_that_is_no_choice(self):
        done = self.expect(USAGE, "bench", "force", "--segments", "cold")
        self.assertIn(b"--segments: 'cold' is neither 'recycled' nor 'warm'", done.stderr)

    def test_an_engine_that_dies_costs_its_cell_alone(self):
        scratch = os.path.join(self.folder, "scratch")
        os.mkdir(scratch)
        path = os.path.join(self.folder, "results.json")
        process = subprocess.Popen(
            [PROGRAM, "bench", "force", "--rounds", "60", "--slice-ms", "5", "--record-bytes",
             "64,256,1024", "--area", "16M", "--only", "cinnabar", "--directory", scratch,
             "--json", path], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.addCleanup(process.kill)
        while not (workers := processes_that_map(scratch, "cinnabar")):
            self.assertIsNone(process.poll())
            time.sleep(0.01)
        time.sleep(0.3)   # it opened its file, and is being measured
        for worker in workers:
            os.kill(worker, signal.SIGKILL)
        table, talk = process.communicate(timeout=60)
        self.assertEqual(process.returncode, IO, talk)
        self.assertIn(b"cinnabar failed: a process of the benchmark ended by Killed", talk)
        self.assertEqual(table.count(b"FAILED: cinnabar, "), 1, table)
        with open(path, "rb") as file:
            rows = json.load(file)["results"]
        self.assertEqual(len(rows), 6)
        failed = [row for row in rows if row["error"] is not None]
        self.assertEqual([row["engine"] for row in failed], ["cinnabar"])
        self.assertEqual(failed[0]["error"]["code"], "io")
        for row in rows:
            self.assertEqual(row["record_ns_mean"] is None, row in failed)
        self.assertEqual(os.listdir(scratch), [])

    def test_results_that_cannot_be_written_are_noticed_before_the_run(self):
        kept = os.path.join(self.folder, "kept")
        with open(kept, "w", encoding="utf-8") as file:
            file.write("precious")
        long_run = ["--rounds", "99999", "--directory", self.folder, "--json"]
        for path in ("/nowhere/results", self.folder, os.path.join(kept, "results"),
                     os.path.join(self.folder, "r" * 300)):
            for bench in ("force", "recovery", "commit"):
                with self.subTest(bench=bench, path=path):
                    done = self.expect(IO, "bench", bench, *long_run, path)
                    self.assertIn(b"cannot write the results to '" + path.encode(), done.stderr)
                    self.assertEqual(done.stdout, b"")
        self.assertEqual(os.listdir(self.folder), ["kept"])

    def test_details_are_printed_on_request(self):
        summary = self.ok(*FORCE, "--only", "cinnabar")
        self.assertIn(b"\nchecksum path: ", summary)
        self.assertIn(b"a forced record of 256 B takes ", summary)
        self.assertNotIn(b"p99.99", summary)
        self.assertIn(b"p99.99", self.ok(*FORCE, "--only", "cinnabar", "--verbose"))

    def test_numbers_that_cannot_be(self):
        for bench in ("force", "recovery", "commit"):
            for word, sentence in (("0", b"'0' is below 1"), ("x", b"'x' is not a whole number")):
                done = self.expect(USAGE, "bench", bench, "--rounds", word)
                self.assertIn(b"--rounds: " + sentence, done.stderr)
        done = self.expect(USAGE, "bench", "force", "--slice-ms", "51")
        self.assertIn(b"'51' is not a whole number from 1 to 50", done.stderr)

    def test_what_a_transaction_costs(self):
        done = self.ok_json("bench", "commit", "--quick", "--rounds", 1, "--directory", self.folder,
                            "--disk-directory", self.folder)
        self.assertTrue(done["verified"])
        rows = done["results"]
        self.assertEqual(len({row["medium"] for row in rows}), 4)
        for row in rows:
            writes = row["votes"] in ("recoverable", "half") and row["services"] > 0
            self.assertEqual(row["forces_per_commit"], 1 if writes else 0, row)
            self.assertGreater(row["commits_per_s"]["median"], 0)
        self.assertEqual([row["threads"] for row in done["disk_threads"]], [1, 8, 32])
        self.assertEqual([row["threads"] for row in done["memory_threads"]][:2], [1, 2])
        for threads in (done["disk_threads"], done["memory_threads"]):
            for row in threads:
                self.assertAlmostEqual(
                    row["ratio_to_one_thread"]["median"],
                    row["commits_per_s"]["median"] / threads[0]["commits_per_s"]["median"])
        self.expect(IO, "bench", "commit", "--directory", "/nowhere")
        refused = self.expect(USAGE, "bench", "commit", "--threads", "8,0")
        self.assertIn(b"threads 0 is not between 1 and 256", refused.stderr)

    def test_recoverable_memory_and_files_beside_their_baselines(self):
        done = self.ok_json("bench", "memory", "--quick", "--directory", self.folder,
                            "--disk-directory", self.folder)
        self.assertTrue(done["verified"])
        lacks_sqlite = any("lacks SQLite" in note for note in done["notes"])
        self.assertEqual(len(done["results"]), 13 - lacks_sqlite, done["notes"])
        self.assertIn("NOISY", done["notes"][-1])
        for row in done["results"]:
            self.assertGreater(min(row["per_s"], row["baseline_per_s"], row["ratio"]["median"]), 0)
        self.assertEqual(os.listdir(self.folder), [])
        self.expect(IO, "bench", "memory", "--directory", "/nowhere")

    def test_a_run_that_fails_touches_no_file_of_results(self):
        kept = os.path.join(self.folder, "kept")
        with open(kept, "w", encoding="utf-8") as file:
            file.write("precious")
        for path in (kept, os.path.join(self.folder, "new")):
            self.expect(IO, *FORCE, "--directory", "/nowhere", "--json", path)
        with open(kept, encoding="utf-8") as file:
            self.assertEqual(file.read(), "precious")
        self.assertEqual(os.listdir(self.folder), ["kept"])

    def test_results_replace_those_that_were_there(self):
        path = os.path.join(self.folder, "results")
        with open(path, "w", encoding="utf-8") as file:
            file.write("x" * 100_000)
        self.ok(*FORCE, "--only", "floor", "--json", path)
        with open(path, encoding="utf-8") as file:
            self.assertEqual(json.load(file)["schema"], 1)
        self.assertEqual(os.listdir(self.folder), ["results"])

    def test_an_engine_that_does_not_exist_is_answered_with_those_that_do(self):
        done = self.expect(USAGE, *FORCE, "--only", "cinnabar,foo")
        self.assertEqual(len(done.stderr.splitlines()), 1)
        self.assertIn(b"'foo'; choose from: floor, cinnabar, ", done.stderr)
        names = done.stderr.rpartition(b"from: ")[2].split(b", ")
        explained = [line.split()[0] for line in self.ok("bench", "force", "--help").splitlines()
                     if line.startswith(b"  ") and not line.startswith((b"  -", b"   "))]
        self.assertEqual([name.strip() for name in names], explained)

    def test_what_begins_is_said_in_plain_lines(self):
        done = self.expect(OK, *FORCE, "--only", "msync", "--directory", self.folder)
        self.assertRegex(done.stderr.decode(), r"^cinnabar: 1 cell of 2 engines, on \w+ at "
                         rf"{self.folder}.*: about \d+ s\n$")

    def test_a_small_memory_gets_small_areas_in_plain_words(self):
        """64 MiB are what a container has in /dev/shm if nobody says otherwise."""
        place = self.small_tmpfs("64M")
        if place is None:
            self.skipTest("cannot mount a tmpfs here")
        bench = ["bench", "force", "--quick", "--rounds", "1", "--record-bytes", "256",
                 "--directory", place, "--disk-directory", self.folder]
        done = self.expect(OK, *bench)
        self.assertRegex(done.stderr, rb"areas of \d MiB instead of 128 MiB")
        self.assertRegex(done.stdout, rb"areas of \d MiB instead of 128 MiB")
        self.assertIn(b"\ncinnabar_shared ", done.stdout)
        done = self.expect(IO, *bench, "--area", "64M")
        self.assertRegex(done.stderr, rb"has 64 MiB, enough for --area \dM")
        self.ok(*bench, "--area", done.stderr.split()[-1].decode())


@unittest.skipUnless(os.path.exists(PROGRAM + "-node"), "built without gRPC")
class BenchUnderLoad(ProgramTest):
    WORDS = ("bench", "commit", "--processes", "--quick", "--rounds", 1)

    def test_concurrent_clients(self):
        self.assertEqual(self.measure_clients()["link"], "grpc")

    def test_concurrent_clients_on_the_direct_link(self):
        self.assertEqual(self.measure_clients("--over", "tcp")["link"], "tcp")
        self.expect(USAGE, *self.WORDS, "--over", "tcp", "--link", "tcp")
        self.expect(USAGE, *self.WORDS, "--over", "udp")

    def measure_clients(self, *words):
        path = os.path.join(self.folder, "results")
        table = self.ok(*self.WORDS, *words, "--clients", 4, "--directory", self.folder,
                        "--json", path)
        self.assertRegex(table.decode(), r"(?m)^ +4 +2 +reply .* 3.00$")
        self.assertLessEqual(max(map(len, table.splitlines())), 80, table.decode())
        self.assertEqual(os.listdir(self.folder), ["results"])
        with open(path, encoding="utf-8") as file:
            report = json.load(file)
        rows = report["results"]
        self.assertEqual([(row["clients"], row["participants"], row["votes"]) for row in rows],
                         [(clients, servers, votes) for clients in (1, 4) for servers in (1, 2)
                          for votes in ("requested", "reply")])
        for row in rows:
            # On a stalled machine a message may be sent again.
            each = {"requested": 4, "reply": 2}[row["votes"]]
            self.assertGreaterEqual(row["messages_per_commit"], each * row["participants"], row)
            self.assertEqual(row["forces_per_commit"], row["participants"] + 1, row)
            self.assertGreater(row["ratio_to_plain_calls"]["median"], 0)
        self.assertEqual([(times["clients"], times["participants"])
                          for times in report["processor_times"]], [(1, 1), (1, 2), (4, 1), (4, 2)])
        return report

    def test_every_link_has_the_messages_and_forces_of_grpc(self):
        links = os.environ["CINNABAR_LINKS"]
        report = json.loads(self.ok(*self.WORDS, "--link", links, "--json", "-"))
        rows = report["results"]
        self.assertEqual([(row["tls"], row["link"]) for row in rows],
                         [(tls, link) for tls in (False, True) for link in 4 * links.split(",")])
        for row in rows:
            servers = row["participants"] if row["operation"] == "transaction" else 0
            self.assertGreaterEqual(row["messages_per_commit"], 2 * servers, row)
            self.assertEqual(row["forces_per_commit"], servers and servers + 1, row)
        self.assertEqual([(row["tls"], row["clients"]) for row in report["transfers"]
                          if (row["link"], row["medium"]) == ("tcp", "emulated")],
                         [(False, 1), (False, 16), (False, 64), (True, 16), (False, 64)])
        for row in report["transfers"]:
            self.assertAlmostEqual(row["ratio_to_floor"]["median"] * row["floor_us"]["median"],
                                   row["us"]["median"], delta=row["us"]["median"] / 10)
            self.assertGreater(row["grpc_us"]["median"], 0)
        self.expect(USAGE, *self.WORDS, "--link", "tcp", "--clients", 2)

    def test_numbers_of_clients_that_cannot_be(self):
        for word in ("0", "16,257", "x"):
            done = self.expect(USAGE, *self.WORDS, "--clients", word)
            self.assertRegex(done.stderr, rb"--clients: .* is not a whole number from 1 to 256")

    def test_the_comparison_simulates_from_the_primitives_and_not_from_the_result(self):
        def compare(rate):
            times = {"clients": 1, "call_cpu_us": {"median": 200}, "message_cpu_us": {"median": 50},
                     "force_cpu_us": {"median": 0}, "participants": 1}
            row = {"clients": 1, "participants": 1, "votes": "requested", "decisions": "log",
                   "commits_per_s": {"median": rate}, "commit_p50_us": {"median": 400},
                   "cpu_us_per_commit": {"median": 400}}
            path = os.path.join(self.folder, "report")
            with open(path, "w", encoding="utf-8") as file:
                json.dump({"medium": "", "environment": {"cores": 8}, "force_us": {"median": 0},
                           "message_round_trip_us": {"median": 400}, "processor_times": [times],
                           "results": [row]}, file)
            done = subprocess.run([SCALE, PROGRAM, "compare", path], capture_output=True, text=True)
            self.assertEqual(done.stderr, "")
            return done.returncode, done.stdout.splitlines()[3].split()[4:7]

        # The network takes 300 us, so a call takes 500 us and a commit 400 us.
        self.assertEqual(compare(1000), (0, ["1000", "1111", "+11%"]))
        self.assertEqual(compare(2000), (8, ["2000", "1111", "-44%"]))

    def start_etcd(self):
        """Returns its address. It holds keys that are sorted around those of the benchmark."""
        if not shutil.which("etcd"):
            self.skipTest("etcd is not installed")
        host = "127." + ".".join(str(random.randint(1, 254)) for _ in range(3))
        self.etcd, peer = f"http://{host}:23791", f"http://{host}:23801"
        server = self.enterContext(subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", "env", "-i", "ETCD_UNSUPPORTED_ARCH=arm64", "etcd",
             f"--data-dir={self.folder}/etcd", f"--listen-client-urls={self.etcd}",
             f"--advertise-client-urls={self.etcd}", f"--listen-peer-urls={peer}",
             f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"],
            stderr=subprocess.DEVNULL))
        self.addCleanup(server.kill)
        for key in ("cinnabar-bench-", "cinnabar-bench-g/node/1", "cinnabar/register"):
            self.etcdctl("put", key, "precious")
        return self.etcd

    def etcdctl(self, *words):
        return json.loads(subprocess.run(
            ["env", "-i", "etcdctl", f"--endpoints={self.etcd}", "--dial-timeout=60s",
             "--command-timeout=60s", "--write-out=json", *words],
            capture_output=True, check=True).stdout)

    def stored(self):
        return self.etcdctl("get", "--prefix", "")["kvs"]

    def test_decisions_in_etcd_leave_no_key_and_touch_no_other(self):
        address, before = self.start_etcd(), self.stored()
        report = self.ok_json(*self.WORDS, "--etcd", address, "--directory", self.folder)
        self.assertEqual(self.stored(), before)
        self.assertEqual(os.listdir(self.folder), ["etcd"])
        rows = [row for row in report["results"] if row["decisions"] == "etcd"]
        self.assertEqual((len(rows), len(report["results"])), (4, 8))
        for row in rows:  # The coordinator does not force its log.
            self.assertEqual(row["forces_per_commit"], row["participants"], row)
            self.assertGreater(row["ratio_to_cas_rate"]["median"], 0)
        for key in ("cas_us", "idle_cas_us", "blocked_after_kill_ms", "blocked_after_stop_ms"):
            self.assertGreater(report["etcd"][key]["median"], 0)
        (decisions,) = report["etcd"]["decisions"]
        self.assertGreater(decisions["ratio_to_cas_rate"]["median"], 0)

    def test_an_interrupted_run_leaves_no_key(self):
        address, before = self.start_etcd(), self.stored()
        with subprocess.Popen([PROGRAM, "bench", "commit", "--processes", "--rounds=1000", "--etcd",
                               address, "--directory", self.folder],
                              stderr=subprocess.PIPE) as running:
            self.addCleanup(running.kill)
            while len(self.stored()) < len(before) + 7:  # the register, five nodes, and one more
                self.assertIsNone(running.poll())
            running.send_signal(signal.SIGINT)
            self.assertIn(b"signal", running.stderr.read())
        self.assertEqual(self.stored(), before)
        self.assertEqual(os.listdir(self.folder), ["etcd"])

    def test_an_etcd_that_cannot_be_used(self):
        words = (*self.WORDS, "--directory", self.folder, "--etcd")
        self.assertIn(b"--etcd: must not be empty", self.expect(USAGE, *words, "").stderr)
        self.assertIn(b"--etcd takes host:port", self.expect(USAGE, *words, "127.0.0.1:x").stderr)
        with socket.socket() as closed:  # It holds a port, and does not listen.
            closed.bind(("127.0.0.1", 0))
            address = "%s:%d" % closed.getsockname()
            self.assertIn(f"etcd at {address} is unavailable".encode(),
                          self.expect(IO, *words, address).stderr)
        self.assertEqual(os.listdir(self.folder), [])


if __name__ == "__main__":
    unittest.main()
