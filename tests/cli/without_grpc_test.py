"""cinnabar serve and txn as they are built without gRPC."""
import json
import os
import pathlib
import subprocess
import unittest

from nodes import DIRECT_CONFIG, METRICS, NodesTest
from program import OK, USAGE


class WithoutGrpc(NodesTest):
    program = os.environ["NODE_WITHOUT_GRPC"]

    def run_node(self, code, *words):
        done = subprocess.run([self.program, *words], capture_output=True, text=True, timeout=60)
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def test_it_coordinates_and_obeys_on_the_direct_link(self):
        for listen in "ipc://9", "tcp://127.0.0.1:0":
            node = self.serve(DIRECT_CONFIG.replace("ipc://9", listen) + METRICS)
            self.assertNotIn("grpc", pathlib.Path(f"/proc/{node.pid}/maps").read_text()
                             .replace(os.path.realpath(self.program), ""))
            subprocess.run([os.environ["COORDINATED_COMMIT"], "2.pool", self.served["address"]],
                           check=True, timeout=60)
            self.assertEqual(self.metrics()["forces_total"], 1)
            self.run_node(OK, "txn", "drain", self.served["address"], "--plain-text")
            self.assertEqual(self.metrics()["draining"], 1)
            node.terminate()
            self.assertEqual(node.wait(20), OK)
        listed = self.run_node(OK, "txn", "list", "--pool", "9.pool", "--json")
        self.assertEqual(json.loads(listed.stdout)["transactions"], [])

    def test_what_needs_grpc_is_refused_before_the_pool_changes(self):
        before = pathlib.Path("9.pool").read_bytes()
        for text, config in (
                (":3: 'listen' has the address 'unix:9'", DIRECT_CONFIG.replace("ipc://", "unix:")),
                (":5: 'peers' has the address 'unix:b'",
                 DIRECT_CONFIG + 'peers = ["ipc://a", "unix:b"]'),
                (":5: 'etcd'", DIRECT_CONFIG + '[etcd]\nendpoints = "unix:etcd"')):
            pathlib.Path("bad.toml").write_text(config)
            self.assertRegex(self.run_node(USAGE, "serve", "--config", "bad.toml").stderr,
                             text + ".* needs gRPC")
        self.assertTrue(pathlib.Path("9.pool").read_bytes() == before)
        self.assertRegex(self.run_node(USAGE, "txn", "list", *self.at(9)).stderr,
                         "'unix:9' needs gRPC.*use tcp://")
        for words in (), ("--clients", "2"), ("--link", "tcp"):
            done = self.run_node(USAGE, "bench", "commit", "--processes", "--directory", ".",
                                 *words)
            self.assertIn("--processes needs gRPC", done.stderr)


if __name__ == "__main__":
    unittest.main()
