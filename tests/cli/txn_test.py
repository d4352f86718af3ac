"""cinnabar txn, at nodes that run and at the pools of dead ones."""
import http.client
import os
import pathlib
import socket
import unittest
import unittest.mock

from nodes import NodesTest
from program import CORRUPT, IO, LOCKED, OK, REFUSED, USAGE


class InDoubt(NodesTest):
    """Node 9 has committed, and died before it told the file servers 2 and 3."""

    def setUp(self):
        super().setUp()
        self.windows()
        self.servers = {2: self.file_server(2), 3: self.file_server(3)}
        coordinator = self.serve(crash_at="forced")
        editor, self.tid = self.edit(9, 2, 3)
        self.assertEqual(self.listed("--in-doubt", "--orphans", "--heuristic", *self.at(2)), [])
        self.refused(REFUSED, "is not waiting for such a decision", *self.resolve("commit"),
                     *self.at(2))
        editor.stdin.write(b"\n")
        coordinator.wait(20)
        self.kill(editor)
        for which in ("--in-doubt", "--orphans"):
            self.soon(lambda: self.listed(which, *self.at(2)))

    def resolve(self, how):
        return "txn", "resolve", self.tid, how, "--reason", "ticket 7"

    def text(self, verb, *words):
        return self.ok("txn", verb, self.tid, *words).decode()

    def test_the_dead_coordinators_pool_tells_and_stays_as_it_is(self):
        self.assertRegex(self.ok("txn", "list", *self.at(2)).decode(),
                         rf"{self.tid} +in_doubt, orphan .* node 9 \(unreachable\)")
        self.assertIn("node 2: this node, voted recoverable", self.text("show", *self.at(2)))
        self.assertIn("safe to bring that node back", self.text("explain", *self.at(2)))
        self.assertEqual(self.text("outcome", *self.at(2)), "undecided\n")
        before = pathlib.Path("9.pool").read_bytes()
        self.assertEqual(self.text("outcome", "--pool", "9.pool"), "committed\n")
        self.assertIn("waiting for node 2 (unreachable), node 3",
                      self.text("explain", "--pool", "9.pool"))
        self.assertTrue(pathlib.Path("9.pool").read_bytes() == before)
        self.refused(REFUSED, "resolve it first", "txn", "forget", self.tid, *self.at(2))
        self.refused(REFUSED, "still has transactions: 1", "txn", "drain", "unix:2", "--plain-text",
                     "--timeout", 1)
        self.serve()
        self.ok("txn", "drain", "unix:2", "--plain-text")
        self.assertEqual(self.files(2), {"ore": "red\n"})

    def test_a_wrong_decision_is_an_alarm_when_the_truth_comes(self):
        self.ok(*self.resolve("abort"), *self.at(2))
        self.assertEqual(self.files(2), {})
        self.assertEqual(self.listed("--heuristic", *self.at(2))[0]["operator_reason"], "ticket 7")
        self.assertTrue(self.ok_json("txn", "outcome", self.tid, *self.at(2))["heuristic"])
        coordinator = self.serve()
        self.hears(2, "an operator decided against the coordinator")
        self.hears(9, f"{self.tid}: node 2 reports a heuristic mismatch")
        counters = self.ok_json("txn", "counters", *self.at(2))["counters"]
        self.assertEqual((counters["alarms"], counters["transactions"]["mismatch"]), (1, 1))

        # The mismatch outlives both nodes, and blocks neither a drain nor the coordinator.
        self.ok("txn", "drain", "unix:2", "--plain-text")
        self.soon(lambda: len(self.listed(*self.at(9))[0]["awaited"]) == 1)
        self.kill(coordinator)
        self.kill(self.servers[2])
        restarted = self.file_server(2)
        (listed,) = self.listed("--heuristic", *self.at(2))
        self.assertEqual((listed["state"], listed["outcome"]), ("mismatch", "aborted"))
        self.assertEqual(self.files(2), {})
        self.assertIn("decided the opposite", self.text("explain", *self.at(2)))
        self.serve()
        self.hears(9, "node 2 reports a heuristic mismatch")
        self.ok("txn", "forget", self.tid, *self.at(2))
        self.kill(restarted)
        self.assertEqual(self.listed("--pool", "files2.pool"), [])

    def test_an_embedded_node_exports_what_is_in_doubt(self):
        self.kill(self.servers[2])
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        with unittest.mock.patch.dict(os.environ, CINNABAR_METRICS=f"127.0.0.1:{port}"):
            self.file_server(2)
        connection = http.client.HTTPConnection("127.0.0.1", port)
        self.addCleanup(connection.close)
        connection.request("GET", "/metrics")
        self.assertIn('\ncinnabar_transactions{state="in_doubt"} 1\n',
                      connection.getresponse().read().decode())

    def test_a_decision_in_a_pool_is_carried_out_by_its_service_later(self):
        pool = "--pool", "files2.pool"
        self.refused(LOCKED, "use --node to query", "txn", "list", *pool)
        self.refused(LOCKED, f"process {self.servers[2].pid}", "txn", "list", *pool,
                     "--lock-timeout", "50")
        self.kill(self.servers[2])
        self.refused(REFUSED, "resolve it first", "txn", "forget", "--service", "folder", *pool)
        resolved = self.expect(OK, *self.resolve("commit"), *pool)
        self.assertNotIn(b"drop its data", resolved.stderr, "only the command lacks the service")
        self.assertIn("ticket 7", self.text("show", *pool))
        self.file_server(2)
        self.assertEqual(self.files(2), {"ore": "red\n"})
        self.ok("txn", "forget", self.tid, *self.at(2))
        self.assertEqual(self.listed(*self.at(2)), [])
        self.assertEqual(self.text("outcome", *self.at(2)), "unknown\n")

    def test_nodes_that_never_come_back_are_forgotten(self):
        self.kill(self.servers[3])
        coordinator = self.serve()
        self.soon(lambda: len(self.listed(*self.at(9))[0]["awaited"]) == 2)
        self.refused(USAGE, "is reachable", "txn", "forget", "--node", 2, *self.at(9))
        self.ok("txn", "forget", "--node", 3, *self.at(9))
        self.hears(9, "an operator has forgotten dead node 3")
        self.kill(coordinator)
        self.ok("txn", "forget", "--node", 100, "--pool", "9.pool")
        self.assertEqual(self.listed("--pool", "9.pool"), [])


class NotVoted(NodesTest):
    def setUp(self):
        super().setUp()
        self.windows()
        self.file_server(2)
        self.file_server(3)
        self.serve()
        self.client, self.tid = self.edit(9, 2, 3)

    def abort_at(self, node):
        self.ok("txn", "resolve", self.tid, "abort", "--reason", "stuck", *self.at(node))
        self.settle(node)

    def test_an_abort_at_a_participant_frees_it_and_prevents_the_commit(self):
        self.abort_at(2)
        self.assertEqual(self.files(2), {})
        self.client.communicate(b"\n", timeout=20)
        self.assertIn("has aborted", self.said("editor"))
        self.settle(3, 9, "w")
        self.assertEqual(self.files(3), {})

    def test_an_abort_at_the_coordinator_frees_all_nodes(self):
        self.abort_at(9)
        self.settle(2, 3, "w")
        self.assertEqual(self.ok("txn", "outcome", self.tid, *self.at(9)), b"aborted\n")
        self.client.communicate(b"\n", timeout=20)
        self.assertIn("has aborted: operated", self.said("editor"))


class BadInput(NodesTest):
    def test_each_is_said(self):
        self.refused(IO, "no node has ever opened", "txn", "list", "--pool", "9.pool")
        self.serve()
        for code, text, *words in (
                (USAGE, "specify either --node", "list"),
                (USAGE, "specify either --node", "list", "--pool", "9.pool", *self.at(9)),
                (USAGE, "either --plain-text", "list", "--node", "unix:9"),
                (USAGE, "only on this machine", "list", "--node", "far.invalid:1", "--plain-text"),
                (USAGE, "is not a transaction id", "show", "7", *self.at(9)),
                (USAGE, "--reason is missing", "resolve", "1.1.1", "abort", *self.at(9)),
                (USAGE, "neither", "resolve", "1.1.1", "maybe", "--reason", "x", *self.at(9)),
                (USAGE, "one thing to forget", "forget", *self.at(9)),
                (USAGE, "without a TID", "forget", "1.1.1", "--service", "s", *self.at(9)),
                (USAGE, "only a running node", "drain", "--pool", "9.pool"),
                (IO, "query its outcome", "show", "1.1.1", *self.at(9)),
                (OK, "means aborted only if", "outcome", "1.1.1", *self.at(9)),
                (IO, "no service named", "forget", "--service", "s", *self.at(9)),
                (IO, "no node answers", "list", *self.at("nobody")),
                (IO, "none.pool", "list", "--pool", "none.pool")):
            with self.subTest(words):
                self.refused(code, text, "txn", *words)

    def test_a_node_that_never_answers(self):
        with socket.socket(socket.AF_UNIX) as mute:
            mute.bind("mute")
            mute.listen()
            self.refused(IO, "no node answers", "txn", "list", *self.at("mute"), "--timeout", 1)

    def test_a_damaged_pool_says_nothing_of_outcomes(self):
        self.windows()
        self.file_server(2)
        coordinator = self.serve()
        editor, tid = self.edit(9, 2)
        editor.communicate(b"\n")
        coordinator.terminate()
        coordinator.wait(20)
        self.pool = "9.pool"
        self.patch(self.file_bytes().index(b"unix:2"), b"x")
        self.expect(CORRUPT, "txn", "outcome", tid, "--pool", "9.pool")


if __name__ == "__main__":
    unittest.main()
