"""The hand_over example: the first owner's process exits, and the worker commits for both."""
import os
import unittest

from nodes import EXAMPLES, NodesTest


class HandOver(NodesTest):
    def setUp(self):
        super().setUp()
        self.serve()
        self.file_server(2)
        program = os.path.join(EXAMPLES, "example_hand_over")
        self.worker = self.server("worker", program, "work", "unix:worker", "unix:2")
        first = self.start("first", program, "begin", "unix:worker", "unix:2", "unix:9")
        self.assertEqual(first.wait(30), 0, self.said("first"))
        self.hears("worker", "took over")
        self.hears(9, "lost node ~")

    def test_the_worker_commits(self):
        self.worker.stdin.write(b"\n")
        self.hears("worker", "committed")
        self.settle(2, 9)
        self.assertEqual(self.files(2), {"first": "", "second": ""})

    def test_the_workers_death_aborts(self):
        self.kill(self.worker)
        self.settle(2, 9)
        self.assertEqual(self.files(2), {})


if __name__ == "__main__":
    unittest.main()
