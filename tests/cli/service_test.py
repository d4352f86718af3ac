"""cinnabar serve as a service: notifications, the journal, SIGHUP and the health paths."""
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import time
import unittest

from nodes import DIRECT_CONFIG, METRICS, NodesTest
from plain_path import plain_path
from program import IO, LOCKED, OK, PROGRAM, USAGE

AT_NODE = "--node", "ipc://9", "--plain-text"
HEALTH = 'health = "127.0.0.1:0"\n'
TROUBLED_DISK = {"LD_PRELOAD": plain_path(os.environ["TROUBLED_DISK"])}


class Notifications(NodesTest):
    def manager(self, name):
        manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.addCleanup(manager.close)
        manager.settimeout(20)
        manager.bind(name.replace("@", "\0"))
        return lambda: dict(line.split("=", 1) for line in manager.recv(4096).decode().split("\n"))

    def test_it_is_ready_when_it_listens_and_reports_a_reload_and_its_end(self):
        for name in (f"{self.folder}/notify", f"@{self.folder}"):
            with self.subTest(name):
                receive = self.manager(name)
                node = self.start_serving(DIRECT_CONFIG + "drain_s = 600", NOTIFY_SOCKET=name)
                ready = receive()
                with socket.socket(socket.AF_UNIX) as client:
                    client.connect("9")
                self.assertEqual(ready["READY"], "1")
                self.assertIn("serves at ipc://9", ready["STATUS"])
                before = time.monotonic_ns() // 1000
                node.send_signal(signal.SIGHUP)
                reloading = receive()
                self.assertEqual(reloading["RELOADING"], "1")
                self.assertGreaterEqual(int(reloading["MONOTONIC_USEC"]), before)
                self.assertEqual(receive(), ready)
                node.terminate()
                stopping = receive()
                self.assertEqual(stopping["STOPPING"], "1")
                self.assertGreater(int(stopping["EXTEND_TIMEOUT_USEC"]), 600_000_000)
                self.assertEqual(node.wait(20), OK)

    def test_a_node_that_cannot_listen_is_never_ready(self):
        name = f"{self.folder}/notify"
        receive = self.manager(name)
        node = self.start_serving(DIRECT_CONFIG.replace("//9", "//none/9"), NOTIFY_SOCKET=name)
        self.assertEqual(node.wait(20), IO)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as last:
            last.sendto(b"LAST=1", name)
        self.assertEqual(receive(), {"LAST": "1"})

    def test_it_serves_although_it_cannot_notify(self):
        for name, why in ((f"{self.folder}/none", "No such file"), ("3", "must begin with /"),
                          (self.folder + "/x" * 60, "at most 107 bytes")):
            with self.subTest(name):
                node = self.serve(DIRECT_CONFIG, NOTIFY_SOCKET=name)
                self.hears(9, why)
                self.assertEqual(self.listed(*AT_NODE), [])
                node.terminate()
                self.assertEqual(node.wait(20), OK)


class Addresses(NodesTest):
    def test_a_refused_metrics_address_has_its_own_reason(self):
        taken = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        malformed = "127.0.0.1", "127.0.0.1:", "::1:0", "[::1]", "[127.0.0.1]:0", "tcp://[::1]:0"
        for address, why in ((f"127.0.0.1:{taken}", "the address is in use"),
                             ("[::1]:70000", "the port must be 0 to 65535"),
                             *((address, "write HOST:PORT") for address in malformed)):
            with self.subTest(address):
                node = self.start_serving(DIRECT_CONFIG + f'metrics = "{address}"')
                self.assertEqual(node.wait(20), IO)
                self.assertIn(f"cannot serve metrics at '{address}': {why}", self.said(9))

    def test_ipv6_is_served_or_named_as_the_obstacle(self):
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            self.skipTest("this machine has no IPv6")
        config = DIRECT_CONFIG.replace("ipc://9", "tcp://[::1]:0") + 'health = "[::1]:0"\n'
        node = self.serve(config)
        self.assertEqual(self.listed("--node", self.served["address"], "--plain-text"), [])
        self.assertEqual(self.request(self.served["health_port"], "/ready", "::1")[0], 200)
        self.kill(node)
        node = self.start_serving(config + 'metrics = "[::1]:0"')
        self.soon(lambda: node.poll() is not None or "metrics at port" in self.said(9))
        if port := re.search(r"metrics at port (\d+)", self.said(9)):
            self.assertEqual(self.request(int(port[1]), "/metrics", "::1")[0], 200)
        else:
            self.assertEqual(node.wait(20), IO)
            self.assertIn("cannot listen on IPv6; use an IPv4 address", self.said(9))


class Journal(NodesTest):
    def start_in_journal(self, *words, stream=None):
        ours, theirs = socket.socketpair()
        with ours, theirs:
            ours.settimeout(20)
            status = os.fstat(theirs.fileno())
            stream = stream or f"{status.st_dev}:{status.st_ino}"
            node = subprocess.Popen([PROGRAM, "serve", *words], stderr=theirs,
                                    env={**os.environ, "JOURNAL_STREAM": stream})
            self.addCleanup(self.kill, node)
            return node, self.enterContext(ours.makefile())

    def test_each_line_has_its_priority_and_no_time(self):
        config = pathlib.Path("9.toml")
        config.write_text(DIRECT_CONFIG)
        node, lines = self.start_in_journal("--config", config)
        self.assertRegex(lines.readline(), r"^<6>node 9\.1 serves at")
        config.write_text(DIRECT_CONFIG + "drain_s = 1")
        node.send_signal(signal.SIGHUP)
        self.assertRegex(lines.readline(), "^<6>reloaded")
        self.assertRegex(lines.readline(), "^<4>.*restart the node")
        pathlib.Path("9.pool").unlink()
        node.terminate()
        rest = lines.read()
        self.assertRegex(rest, r"\A(<[36]>[^<].*\n)+\Z")
        self.assertRegex(rest, "<3>.*was removed.*\n<3>cinnabar: the node did not close cleanly")

    def test_errors_at_the_start_have_the_priority_of_errors(self):
        self.serve(DIRECT_CONFIG)
        for code, words in ((LOCKED, ("--config", "9.toml")), (IO, ("--config", "two\nlines")),
                            (USAGE, ("--confg",))):
            node, lines = self.start_in_journal(*words)
            self.assertRegex(lines.read(), r"\A<3>cinnabar: .*\n\Z")
            self.assertEqual(node.wait(20), code)

    def test_the_variable_of_another_stream_changes_nothing(self):
        pathlib.Path("9.toml").write_text(DIRECT_CONFIG)
        _, lines = self.start_in_journal("--config", "9.toml", stream="1:1")
        self.assertRegex(lines.readline(), r"^\[.*\] \[info\] node 9\.1 serves at")
        _, lines = self.start_in_journal("--config", "9.toml", stream="1:1")
        self.assertRegex(lines.read(), "^cinnabar: ")

    def test_it_outlives_the_journal(self):
        pathlib.Path("9.toml").write_text(DIRECT_CONFIG)
        node, lines = self.start_in_journal("--config", "9.toml")
        lines.readline()
        lines.close()
        node.send_signal(signal.SIGHUP)
        node.terminate()
        self.assertEqual(node.wait(20), OK)


class Reload(NodesTest):
    def test_sighup_changes_the_log_level_and_survives_a_bad_file(self):
        node = self.serve(DIRECT_CONFIG + 'log_level = "warning"')
        config = pathlib.Path("9.toml")
        config.write_text(DIRECT_CONFIG + 'log_level = "loud"')
        node.send_signal(signal.SIGHUP)
        self.hears(9, '9.toml:5: \'log_level\' must be "info", "warning" or "error"; the node')
        config.unlink()
        node.send_signal(signal.SIGHUP)
        self.hears(9, "not a readable file")
        self.assertNotIn("[info]", self.said(9))
        config.write_text("# Neither a comment nor the order is a change.\n" +
                          "\n".join(reversed(DIRECT_CONFIG.splitlines())))
        node.send_signal(signal.SIGHUP)
        self.hears(9, "[info] reloaded")
        self.assertEqual(self.listed(*AT_NODE), [])
        node.terminate()
        self.assertEqual(node.wait(20), OK)
        self.assertNotIn("[warning]", self.said(9))


class Health(NodesTest):
    def probe(self, path):
        port = re.search(r"health at port (\d+)", self.said(9))[1]
        return self.request(int(port), path)

    def commit(self):
        return self.start("client", os.environ["COORDINATED_COMMIT"], "2.pool", "ipc://9")

    def test_it_is_healthy_but_not_ready_while_it_starts_and_drains(self):
        pathlib.Path("disk-hangs").touch()
        node = self.start_serving(DIRECT_CONFIG + HEALTH, **TROUBLED_DISK)
        self.hears(9, "health at port")
        node.send_signal(signal.SIGHUP)
        self.assertEqual(self.probe("/health"), (200, "ok\n"))
        self.assertEqual(self.probe("/ready"), (503, "starting\n"))
        pathlib.Path("disk-hangs").unlink()
        self.hears(9, "reloaded")
        self.assertEqual(self.probe("/ready?verbose"), (200, "ok\n"))
        self.ok("txn", "drain", *AT_NODE)
        self.assertEqual(self.probe("/health"), (200, "ok\n"))
        self.assertEqual(self.probe("/ready"), (503, "draining\n"))
        pathlib.Path("disk-hangs").touch()
        node.terminate()
        self.soon(lambda: self.probe("/ready") == (503, "stopping\n"))
        pathlib.Path("disk-hangs").unlink()
        self.assertEqual(node.wait(20), OK)

    def test_a_commit_that_the_disk_has_not_taken_is_not_reported(self):
        self.serve(DIRECT_CONFIG, **TROUBLED_DISK)
        self.assertEqual(self.commit().wait(60), OK)
        pathlib.Path("disk-fails").touch()
        self.commit()
        self.hears(9, "[error]")
        (listed,) = self.listed(*AT_NODE)
        self.assertEqual(self.ok("txn", "outcome", listed["tid"], *AT_NODE), b"undecided\n")
        self.assertEqual((listed["state"], listed["outcome"]), ("committing", "undecided"))

    def test_a_hanging_disk_ends_the_readiness_and_a_failed_one_the_health(self):
        self.serve(DIRECT_CONFIG + HEALTH + METRICS, **TROUBLED_DISK)
        # A pool's very first append syncs under a lock that the metrics take.
        self.assertEqual(self.commit().wait(60), OK)
        pathlib.Path("disk-hangs").touch()
        client = self.commit()
        self.soon(lambda: self.probe("/ready")[1].startswith("stalled: a sync"))
        self.assertEqual(self.probe("/health")[0], 200)
        self.assertGreaterEqual(self.metrics()["sync_running_seconds"], 5)
        pathlib.Path("disk-hangs").unlink()
        self.assertEqual(client.wait(20), OK)
        self.assertEqual(self.probe("/ready")[0], 200)
        self.assertGreaterEqual(self.metrics()["sync_seconds_sum"], 5)
        pathlib.Path("disk-fails").touch()
        self.commit()
        self.soon(lambda: self.probe("/health")[0] != 200)
        for path in "/health", "/ready":
            self.assertEqual(self.probe(path),
                             (503, "failed: a sync of the pool has failed; restart the node\n"))
        self.assertEqual(self.metrics()["log_failed"], 1)
        self.hears(9, "repair the disk, and restart the node")

    def test_neither_an_absent_peer_nor_idle_connections_fail_a_probe(self):
        node = self.serve(DIRECT_CONFIG + HEALTH + 'peers = ["ipc://absent"]')
        address = "127.0.0.1", self.served["health_port"]
        idle = [self.enterContext(socket.create_connection(address, 20)) for _ in range(40)]
        self.assertEqual(self.probe("/ready"), (200, "ok\n"))
        self.assertEqual(idle[0].recv(1), b"")
        idle[-1].sendall(b"HEAD /health HTTP/1.0\r\n\r\n")
        with idle[-1].makefile("rb") as response:
            self.assertRegex(response.read(), rb"(?s)\AHTTP/1.1 200 OK\r\n.*\r\n\r\n\Z")
        self.assertEqual(self.probe("/healthz"), (404, "the paths are /health and /ready\n"))
        node.terminate()
        self.assertEqual(node.wait(20), OK)
        self.serve(DIRECT_CONFIG + f'health = "127.0.0.1:{address[1]}"')

    def test_a_bad_address_is_refused(self):
        with socket.create_server(("127.0.0.1", 0)) as taken:
            address = json.dumps(f"127.0.0.1:{taken.getsockname()[1]}")
            for code, text, keys in (
                    (IO, "Address already in use", f"health = {address}"),
                    (USAGE, "0 to 65535", 'health = "127.0.0.1:70000"'),
                    (USAGE, "a host and a port", 'health = "9465"'),
                    (USAGE, "needs another port", f"health = {address}\nmetrics = {address}")):
                pathlib.Path("bad.toml").write_text(DIRECT_CONFIG + keys)
                self.refused(code, text, "serve", "--config", "bad.toml")


if __name__ == "__main__":
    unittest.main()
