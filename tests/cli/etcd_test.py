"""cinnabar serve with etcd: the coordinator is killed, and the file servers finish without it."""
import os
import pathlib
import random
import subprocess
import tempfile
import unittest
import unittest.mock

from nodes import CONFIG, NodesTest
from program import IO, PROGRAM, USAGE


class EtcdTest(NodesTest):
    def setUp(self):
        super().setUp()
        # A random loopback address lets tests run side by side.
        self.host = "127." + ".".join(str(random.randint(1, 254)) for _ in range(3))
        self.endpoint = f"http://{self.host}:23790"
        self.config = f'{CONFIG}[etcd]\nendpoints = ["{self.endpoint}"]\ntimeout_ms = 10000\n'
        self.data = self.enterContext(tempfile.TemporaryDirectory(prefix="cinnabar-etcd."))
        self.enterContext(unittest.mock.patch.dict(os.environ, CINNABAR_ETCD=self.endpoint))

    def start_etcd(self):
        peer = f"http://{self.host}:23800"
        self.etcd = self.start(
            "etcd", "setpriv", "--pdeathsig=KILL", "env", "-i", "ETCD_UNSUPPORTED_ARCH=arm64",
            "etcd", f"--data-dir={self.data}", f"--listen-client-urls={self.endpoint}",
            f"--advertise-client-urls={self.endpoint}", f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
        self.soon(lambda: "cinnabar/" not in self.keys("none"))

    def keys(self, folder):
        """Returns the keys as one text, which names the prefix if etcd does not answer."""
        done = subprocess.run(["env", "-i", "etcdctl", f"--endpoints={self.endpoint}", "get",
                               "--prefix", "--keys-only", f"cinnabar/{folder}/"],
                              capture_output=True, text=True)
        return done.stdout.strip() if done.returncode == 0 else "cinnabar/?"

    def prepare(self, **options):
        self.start_etcd()
        self.windows()
        self.servers = {2: self.file_server(2), 3: self.file_server(3)}
        self.coordinator = self.serve(self.config, **options)
        self.owner, self.tid = self.edit(9, 2, 3)

    def commit_and_lose_coordinator(self, place):
        self.prepare(crash_at=place)
        self.owner.stdin.write(b"\n")
        self.coordinator.wait(20)
        self.settle(2, 3)

    def test_a_stored_commit_is_finished_and_an_empty_pool_takes_over(self):
        self.commit_and_lose_coordinator("sent decide")
        self.assertEqual([self.files(2), self.files(3)], [{"ore": "red\n"}] * 2)
        self.assertEqual(self.keys("commit"), f"cinnabar/commit/9/{self.tid}")
        self.assertIn("this node decides in etcd", self.expect(
            0, "txn", "outcome", self.tid, "--pool", "9.pool").stderr.decode())

        self.kill(self.servers[2])
        self.assertEqual(self.ok("txn", "outcome", self.tid, "--pool", "files2.pool"),
                         b"committed\n")
        self.file_server(2)

        os.remove("9.pool")
        self.ok("create", "9.pool", "--size", "16M", "--segment-size", "64K")
        pathlib.Path("9.toml").write_text('peers = ["unix:2", "unix:3"]\n' + self.config)
        self.assertIn("open it as restored",
                      self.run_program("serve", "--config", "9.toml").stderr.decode())
        self.start(9, PROGRAM, "serve", "--config", "9.toml", "--restored")
        self.hears("editor", "committed")
        self.soon(lambda: not self.keys("commit"))

    def test_a_commit_that_was_not_stored_is_aborted(self):
        self.commit_and_lose_coordinator("send decide")
        self.assertEqual([self.files(2), self.files(3)], [{}, {}])
        self.assertEqual(self.keys("abort"), f"cinnabar/abort/9/{self.tid}")
        self.serve(self.config)
        self.soon(lambda: not self.keys("abort"))

    def test_an_operator_sees_that_a_transaction_waits_for_etcd(self):
        self.prepare()
        self.kill(self.etcd)
        self.owner.stdin.write(b"\n")
        self.soon(lambda: [awaited for one in self.listed(*self.at(9)) for awaited in one["awaited"]
                           if awaited["node"] == "etcd"])
        self.kill(self.coordinator)
        self.soon(lambda: self.listed("--in-doubt", *self.at(2)))
        self.assertIn("node 9 (unreachable), etcd (unreachable)",
                      self.ok("txn", "list", *self.at(2)).decode())
        self.assertIn("safe to bring etcd back",
                      self.ok("txn", "explain", self.tid, *self.at(2)).decode())
        self.hears(2, f"etcd at {self.host}:23790 is unavailable")
        self.start_etcd()
        self.settle(2, 3)
        self.assertEqual([self.files(2), self.files(3)], [{}, {}])

    def test_a_wrong_table_is_refused(self):
        for table, code, text in (
                ("prefix = 'a'", USAGE, "9.toml:5: 'endpoints' is missing"),
                ("endpoints = [2379]", USAGE, "9.toml:6: 'endpoints' must be a list of strings"),
                ("endpoint = 'a'", USAGE, "choose from: endpoints, prefix"),
                ("endpoints = 'etcd.invalid:2379'", USAGE, "needs TLS"),
                (f"endpoints = '{self.host}:1'\nauthority = 'no.pem'", IO, "no.pem"),
                (f"endpoints = '{self.host}:1'\ntimeout_ms = 50", IO, "is unavailable")):
            with self.subTest(table):
                pathlib.Path("9.toml").write_text(f"{CONFIG}[etcd]\n{table}\n")
                self.refused(code, text, "serve", "--config", "9.toml")


if __name__ == "__main__":
    unittest.main()
