"""The example services as processes, and what the file system holds when one of them is killed."""
import glob
import signal
import unittest

from nodes import NodesTest


class Exam(NodesTest):
    def setUp(self):
        super().setUp()
        self.windows()
        self.servers = {2: self.file_server(2), 3: self.file_server(3)}

    def breadcrumbs(self):
        return glob.glob("**/cinnabar.*", recursive=True) + glob.glob("*/.cinnabar-files/*")

    def test_a_window_and_files_at_two_servers_in_one_transaction(self):
        editor, _ = self.edit(2, 2, 3)
        self.assertNotIn("ore", self.files(2))
        editor.communicate(b"\n")
        self.assertEqual(editor.returncode, 0, self.said("editor"))
        self.settle(2, 3, "w")
        self.assertEqual([self.files(2), self.files(3)], [{"ore": "red\n"}] * 2)
        self.assertEqual(self.said("w"), "opened 'ore'\nclosed 'ore'\n")
        self.assertEqual(self.breadcrumbs(), [])

    def test_the_client_is_killed_and_the_file_server_coordinates(self):
        """C -> F -> {D1, D2}: B1 at C, M1 at F, I1 and I2 at the two behind it."""
        self.file_server(1, 2, 3)
        self.edit(1, 1, text=b"old")[0].communicate(b"\n")
        self.settle(1)
        editor, tid = self.edit(1, 1)
        self.assertEqual(len(self.breadcrumbs()), 4)
        self.assertEqual(self.ok("txn", "show", tid, *self.at(1)).decode().splitlines()[1:5],
                         ["node 100: owner",
                          "`- node 1: coordinator, this node, has not voted",
                          "   |- node 2: has not voted",
                          "   `- node 3: has not voted"])
        self.assertRegex(self.ok("txn", "breadcrumbs", *self.at("w")).decode(),
                         rf"\n100 +{tid} +[\d.]+ s +user +window ore\n")
        self.kill(editor)
        self.settle(1, 2, 3, "w")
        self.assertEqual(len(self.breadcrumbs()), 1)
        self.editor(1, 1).communicate()
        self.assertEqual(self.breadcrumbs(), [])
        self.assertEqual([self.files(node) for node in (1, 2, 3)], [{"ore": "old\n"}] * 3)
        self.assertEqual(self.said("w").count("closed"), 2)
        self.assertEqual(self.ok("txn", "outcome", tid, *self.at(1)), b"aborted\n")

    def test_servers_that_mirror_each_other_refuse_the_write(self):
        self.file_server(4, 5)
        self.file_server(5, 4)
        editor = self.editor(4, 4)
        editor.communicate(b"red\n\n", timeout=20)
        self.assertEqual(editor.returncode, 1)
        self.settle(4, 5)
        self.assertEqual([self.files(4), self.files(5)], [{}, {}])

    def test_a_client_that_stands_still_is_lost_by_keepalive(self):
        editor, _ = self.edit(2, 2, 3)
        editor.send_signal(signal.SIGSTOP)
        self.settle(2, 3, "w")
        self.assertEqual([self.files(2), self.files(3)], [{}, {}])
        editor.send_signal(signal.SIGCONT)
        editor.communicate(b"\n")
        self.assertEqual(editor.returncode, 1)

    def test_a_killed_server_reclaims_its_own_when_it_is_back(self):
        editor, _ = self.edit(2, 2, 3)
        self.kill(self.servers[3])
        editor.communicate(b"\n")
        self.hears("editor", "has aborted")
        self.settle(2)
        self.assertEqual(len(self.breadcrumbs()), 1)
        self.file_server(3)
        self.assertEqual([self.files(2), self.files(3)], [{}, {}])

    def test_a_call_to_a_server_that_dies_fails_and_is_reported_in_a_window(self):
        server = self.file_server(1, "absent")  # It waits for this mirror within the call.
        editor = self.editor(2, 2, 1)
        editor.stdin.write(b"red\n")
        self.soon(lambda: glob.glob("files1/.cinnabar-files/*") or editor.poll())
        self.kill(server)
        editor.wait(20)
        self.file_server(1)
        self.assertNotIn("is written", self.said("editor"))
        self.settle(2, "w")
        self.assertIn("closed 'not saved at unix:1'", self.said("w"))
        self.assertEqual(self.breadcrumbs(), [])

    def test_all_nodes_learn_the_outcome_wherever_the_coordinator_dies(self):
        """The editor's deadline is an hour."""
        kept = {}
        for place, commits in (("send prepare", False), ("sent prepare", False), ("forced", True),
                               ("send ended", True), ("sent ended", True)):
            with self.subTest(place):
                first = self.serve(crash_at=place)
                editor, _ = self.edit(9, 2, 3, text=place.encode())
                editor.stdin.write(b"\n")
                first.wait(20)
                second = self.serve()
                editor.wait(20)
                self.assertIn("\ncommitted" if commits else "has aborted", self.said("editor"))
                self.settle(2, 3, "w")
                kept = {"ore": place + "\n"} if commits else kept
                self.assertEqual([self.files(2), self.files(3)], [kept] * 2)
                # The editor may have got the outcome from the first run, and exited unacknowledged.
                awaited = [{"node": "100", "reachable": False}] if place == "sent ended" else None
                self.soon(lambda: all(one["awaited"] == awaited
                                      for one in self.listed(*self.at(9))))
                self.kill(second)

    def test_an_idle_transaction_is_freed_when_its_coordinator_has_restarted(self):
        first = self.serve()
        self.edit(9, 2, 3)
        self.kill(first)
        self.serve()
        self.settle(2, 3, "w")

    def test_a_server_that_is_killed_in_its_commit_completes_it(self):
        first = self.file_server(1, 2, crash_at="forced")
        editor, _ = self.edit(1, 1, 3)
        editor.stdin.write(b"\n")
        first.wait(20)
        self.assertNotIn("ore", self.files(1))
        self.file_server(1, 2)
        self.assertEqual(editor.wait(20), 0)
        self.settle(1, 2, 3)
        self.assertEqual([self.files(node) for node in (1, 2, 3)], [{"ore": "red\n"}] * 3)


if __name__ == "__main__":
    unittest.main()
