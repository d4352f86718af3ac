"""cinnabar serve: its file, its metrics, its end, and whom it obeys."""
import json
import pathlib
import signal
import subprocess
import unittest

from nodes import CONFIG, EXAMPLES, METRICS, NodesTest
from program import IO, LOCKED, USAGE


class Serve(NodesTest):
    def test_it_coordinates_counts_and_drains_before_it_ends(self):
        self.windows()
        self.file_server(2)
        node = self.serve(CONFIG + METRICS + "drain_s = 60\n")
        series = self.metrics().keys()
        self.edit(9, 2)[0].communicate(b"\n")
        self.settle(9)
        editor, _ = self.edit(9, 2, text=b"late")
        now = self.metrics()
        self.assertEqual(now.keys(), series, "no label grows")
        for name in ('outcomes_total{outcome="committed"}', "forces_total",
                     'transactions{state="active"}', 'messages_sent_total{type="prepare"}'):
            self.assertEqual(now[name], 1, name)
        self.assertEqual(now['commit_seconds_bucket{le="+Inf"}'], now["commit_seconds_count"])
        node.terminate()
        self.soon(lambda: self.metrics()["draining"])
        node.send_signal(signal.SIGHUP)  # It does not count as the second signal.
        editor.communicate(b"\n")
        self.assertEqual((editor.returncode, node.wait(20)), (0, 0))
        self.hears(9, "drained")
        self.assertEqual(self.files(2), {"ore": "late\n"})

    def test_it_fails_at_the_end_if_its_pool_was_removed(self):
        process = self.serve()
        pathlib.Path("9.pool").unlink()
        process.terminate()
        self.assertEqual(process.wait(20), IO)
        self.assertIn("was removed while it was open", self.said(9))

    def test_it_fails_at_the_end_if_its_mirror_was_removed(self):
        self.ok("mirror", "9.pool", "twin")
        process = self.serve()
        pathlib.Path("twin").unlink()
        process.terminate()
        self.assertEqual(process.wait(20), IO)
        self.assertIn("twin' was removed or replaced", self.said(9))

    def test_what_is_wrong_with_its_file_is_said_with_the_line(self):
        self.serve(CONFIG + METRICS)
        self.ok("create", "8.pool", "--size", "16M", "--segment-size", "64K")
        other = CONFIG.replace("9.pool", "8.pool")
        for code, text, config in (
                (USAGE, "bad.toml:5: 'lissen' is not a known key", CONFIG + "lissen = 1"),
                (USAGE, ":6: 'txns' is not a known key", CONFIG + "[limits]\ntxns = 1"),
                (USAGE, ":1: 'id' must be a whole number", CONFIG.replace("= 9", '= "9"')),
                (USAGE, ":1: 'id' must be a whole number", CONFIG.replace("= 9", "= 0")),
                (USAGE, ":5: 'peers' must be a list", CONFIG + 'peers = ["a", 1]'),
                (USAGE, ":5: 'limits' must be a table", CONFIG + "limits = 1"),
                (USAGE, ":5: 'emulate' must be", CONFIG + 'emulate = "yes"'),
                (USAGE, "'id' is missing", ""),
                (USAGE, "too deeply nested", "a." * 100_000 + "a = 1"),
                (USAGE, "'a' is not a known key", "a." * 4096 + "a = 1"),
                (USAGE, "too large", CONFIG + "#" * (1 << 20)),
                (USAGE, "invalid port", other.replace("unix:9", " 127.0.0.1:70090 ")),
                (USAGE, "invalid port", other + 'peers = ["localhost:-1"]'),
                (USAGE, "need certificates", other + 'peers = [{address="unix:a", expect="node"}]'),
                (IO, "cannot serve metrics", other + 'metrics = "127.0.0.1:70090"'),
                (IO, "0 to 65535", other + 'metrics = "127.0.0.1:4294994821"'),
                (USAGE, "bad.toml:5:", CONFIG + "= ="),
                (USAGE, "one of the two", CONFIG.replace("true", "false")),
                (USAGE, "only on this machine", other.replace("unix:9", "0.0.0.0:0")),
                (IO, "none.pool", CONFIG.replace("9.pool", "none.pool")),
                (LOCKED, "9.pool", CONFIG),
                (IO, "address is in use", other),
                (IO, "cannot serve metrics",
                 other + f'metrics = "127.0.0.1:{self.served["metrics_port"]}"')):
            with self.subTest(config):
                pathlib.Path("bad.toml").write_text(config)
                self.refused(code, text, "serve", "--config", "bad.toml")
        self.refused(IO, "none.toml", "serve", "--config", "none.toml")
        self.assertEqual(self.listed(*self.at(9)), [])

    def certify(self, name, uri=None, by=None):
        signed = ["-CA", f"{by}.pem", "-CAkey", f"{by}.key",
                  "-addext", "basicConstraints=CA:FALSE",
                  "-addext", f"subjectAltName=URI:cinnabar://{uri},IP:127.0.0.1"] if by else []
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "group:P-256",
                        "-nodes", "-subj", f"/CN={name}", "-keyout", f"{name}.key",
                        "-out", f"{name}.pem", *signed], check=True, capture_output=True)
        return "--authority", "ca.pem", "--certificate", f"{name}.pem", "--key", f"{name}.key"

    def test_only_operators_are_obeyed_and_others_are_counted_and_logged(self):
        for words in (("ca",), ("other",), ("node", "node/9", "ca")):
            self.certify(*words)
        self.serve('id = 9\npool = "9.pool"\nlisten = "127.0.0.1:0"\n' + METRICS +
                   '[certificates]\nauthority = "ca.pem"\n'
                   'certificate = "node.pem"\nkey = "node.key"\n')
        drain = "txn", "drain", self.served["address"]
        self.refused(IO, "cinnabar://operator", *drain, *self.certify("peer", "node/2", "ca"))
        self.refused(IO, "no node answers", *drain, *self.certify("foreign", "operator", "other"))
        self.refused(IO, "no node answers", *drain, "--plain-text")
        self.soon(lambda: self.metrics()['refused_total{reason="handshake"}'] >= 2)
        self.assertEqual(self.metrics()['refused_total{reason="identity"}'], 1)
        operator = self.certify("operator", "operator", "ca")
        self.refused(USAGE, "--expect needs", *drain, "--plain-text", "--expect", "node/9")
        self.refused(USAGE, "--expect needs", *drain, *operator, "--expect", "9")
        for other in ("node/90", "client"):
            self.refused(IO, "has the URI cinnabar://node/9 instead of", *drain, *operator,
                         "--expect", other)
        self.assertEqual(self.metrics()["draining"], 0)
        self.hears(9, "refused: operator commands need")
        self.hears(9, "Handshake failed")
        self.ok(*drain, *operator, "--expect", "node/9")
        self.assertEqual(self.metrics()["draining"], 1)

    def test_the_examples_use_certificates_and_a_peer_is_checked(self):
        for words in (("ca",), ("node", "node/9", "ca"), ("w", "client/windows", "ca")):
            self.certify(*words)
        self.start("w", "env", "CINNABAR_AUTHORITY=ca.pem", "CINNABAR_CERTIFICATE=w.pem",
                   "CINNABAR_KEY=w.key", f"{EXAMPLES}/example_window_server", "unix:w")
        self.serve('id = 9\npool = "9.pool"\nlisten = "unix:9"\n' + METRICS +
                   'peers = [{address = "unix:w", expect = "client/windows"}]\n'
                   '[certificates]\nauthority = "ca.pem"\n'
                   'certificate = "node.pem"\nkey = "node.key"\n')
        self.soon(lambda: self.metrics()["peers"] == 1)


class Bench(NodesTest):
    def test_messages_and_forces_between_processes_are_those_of_the_budget(self):
        report = self.measure_within_the_budget()
        self.assertEqual(report["link"], "grpc")
        self.assertIn("median", report["metadata_cpu_us"])
        self.refused(IO, "nowhere", "bench", "commit", "--processes", "--directory", "nowhere")

    def test_the_direct_link_has_the_same_budget(self):
        report = self.measure_within_the_budget("--over", "tcp")
        self.assertEqual((report["link"], report["metadata_cpu_us"]), ("tcp", None))

    def measure_within_the_budget(self, *words):
        pathlib.Path("bench").mkdir()
        table = self.ok("bench", "commit", "--processes", "--quick", "--rounds", 1, *words,
                        "--directory", "bench", "--json", "out.json")
        self.assertIn(b"EMULATED", table)
        report = json.loads(pathlib.Path("out.json").read_text())
        self.assertEqual((len(report["results"]), len(report["coordinator_killed"])), (10, 6))
        for row in report["results"]:
            nodes, each = row["participants"], {"asked": 4, "on reply": 2}[row["votes"]]
            self.assertEqual((row["messages_per_commit"], row["forces_per_commit"]),
                             (each * nodes, nodes + 1), row)
        self.assertEqual(list(pathlib.Path("bench").iterdir()), [])
        return report


if __name__ == "__main__":
    unittest.main()
