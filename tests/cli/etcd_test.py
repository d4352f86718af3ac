"""cinnabar serve with etcd: the coordinator is killed, and the file servers finish without it."""
import os
import pathlib
import unittest

from etcd_nodes import EtcdNodesTest
from nodes import CONFIG
from program import IO, PROGRAM, USAGE


class EtcdTest(EtcdNodesTest):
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
