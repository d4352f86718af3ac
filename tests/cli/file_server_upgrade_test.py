"""The example file server finishes the transactions that the one of release 0.1.0 has left."""
import os
import unittest

from nodes import NodesTest


class Upgrade(NodesTest):
    def setUp(self):
        super().setUp()
        self.windows()

    def released_server(self, **options):
        return self.server(2, os.environ["RELEASED_FILE_SERVER"], "2", "files2", "unix:2",
                           **options)

    def test_a_commit_is_completed_and_does_not_undo_later_ones(self):
        old = self.released_server(crash_at="forced")
        editor, _ = self.edit(2, 2)
        editor.stdin.write(b"\n")
        old.wait(20)
        self.assertNotIn("ore", self.files(2))
        new = self.file_server(2)
        self.assertEqual(editor.wait(20), 0)
        self.assertEqual(self.files(2), {"ore": "red\n"})
        self.edit(2, 2, text=b"new")[0].communicate(b"\n")
        self.kill(new)
        self.file_server(2)
        self.assertEqual(self.files(2), {"ore": "new\n"})

    def test_a_transaction_in_doubt_keeps_its_file_locked_until_the_outcome(self):
        old = self.released_server()
        coordinator = self.serve(crash_at="forced")
        editor, tid = self.edit(9, 2)
        editor.stdin.write(b"\n")
        coordinator.wait(20)
        self.kill(editor)
        self.kill(old)
        self.assertIn(b"holds temporary_file", self.ok("txn", "show", tid, "--pool", "files2.pool"))
        self.file_server(2)
        self.editor(2, 2).communicate(b"new\n\n", timeout=20)
        self.assertIn("is being written", self.said("editor"))
        self.serve()
        self.settle(2)
        self.assertEqual(self.files(2), {"ore": "red\n"})

    def test_the_file_of_an_unfinished_transaction_is_reclaimed(self):
        old = self.released_server()
        self.edit(2, 2)
        self.kill(old)
        self.assertEqual(len(self.files(2)), 1)
        self.file_server(2)
        self.assertEqual(self.files(2), {})


if __name__ == "__main__":
    unittest.main()
