"""Folders that the programs of a release have left in the middle of their work are finished.

With CINNABAR_KEEP_GOLDEN=FOLDER, the programs under test first write the archives into FOLDER.
"""
import os
import pathlib
import signal
import subprocess
import sys
import unittest

from etcd_nodes import EtcdNodesTest

KEEP = os.environ.get("CINNABAR_KEEP_GOLDEN")
ARCHIVES = pathlib.Path(KEEP or pathlib.Path(__file__).parent).resolve()
RED = {"ore": "red\n"}


class Golden(EtcdNodesTest):
    def unpack(self, name, write):
        """`write` returns the names of the files that belong in the archive."""
        archive = ARCHIVES / f"{name}.tar.xz"
        if KEEP and not archive.exists():
            subprocess.run(["tar", "--numeric-owner", "-cJf", archive, *write()], check=True)
            self.doCleanups()
            self.setUp()
        subprocess.run(["tar", "-xof", archive], check=True)

    def stop_nodes(self):
        for process in self.owner, *self.servers.values(), self.coordinator:
            self.kill(process)
        return ["9.pool", "files2", "files2.pool", "files3", "files3.pool"]

    def save_etcd(self):
        names = self.stop_nodes()
        self.etcdctl("snapshot", "save", "etcd.db").check_returncode()
        return [*names, "etcd.db"]

    def restore_etcd(self):
        self.etcdctl("snapshot", "restore", "etcd.db", *self.member).check_returncode()
        self.start_etcd()

    def test_a_commit_that_only_etcd_knows(self):
        def write():
            self.prepare()
            self.kill(self.etcd)
            self.owner.stdin.write(b"\n")
            self.soon(lambda: b"etcd" in self.ok("txn", "list", *self.at(9)))
            for server in self.servers.values():
                self.kill(server)
            self.start_etcd()
            self.soon(lambda: self.keys("commit"))
            return self.save_etcd()

        self.unpack("etcd-commit-1", write)
        self.restore_etcd()
        (prepared,) = self.listed("--in-doubt", "--pool", "files2.pool")
        self.file_server(2)
        self.settle(2)
        self.assertEqual(self.files(2), RED)
        # The coordinator reads from etcd which nodes have yet to acknowledge.
        self.serve(self.config)
        self.soon(lambda: b"node 3 (unreachable)" in self.ok("txn", "list", *self.at(9)))
        self.assertEqual(self.ok("txn", "outcome", prepared["tid"], *self.at(9)), b"committed\n")
        self.file_server(3)
        self.settle(3)
        self.assertEqual(self.files(3), RED)

    def test_an_abort_that_a_participant_has_stored_in_etcd(self):
        def write():
            self.commit_and_lose_coordinator("send decide")
            return self.save_etcd()

        self.unpack("etcd-abort-1", write)
        self.restore_etcd()
        self.assertEqual(self.keys("abort"), "cinnabar/abort/9/100.1.1")
        self.serve(self.config)
        self.soon(lambda: not self.keys("abort"))

    def test_a_heuristic_mismatch_and_a_node_in_doubt(self):
        def write():
            del os.environ["CINNABAR_ETCD"]
            self.windows()
            self.servers = {2: self.file_server(2), 3: self.file_server(3)}
            dying = self.serve(crash_at="forced")
            self.owner, tid = self.edit(9, 2, 3)
            self.owner.stdin.write(b"\n")
            dying.wait(20)
            self.kill(self.owner)
            self.kill(self.servers[3])
            self.soon(lambda: self.listed("--orphans", *self.at(2)))
            self.ok("txn", "resolve", tid, "abort", "--reason", "ticket 7", *self.at(2))
            self.coordinator = self.serve()
            self.hears(9, "node 2 reports a heuristic mismatch")
            return self.stop_nodes()

        self.unpack("nodes-1", write)
        del os.environ["CINNABAR_ETCD"]
        self.file_server(2)
        (wrong,) = self.listed("--heuristic", *self.at(2))
        self.assertEqual((wrong["state"], wrong["outcome"], wrong["operator_reason"]),
                         ("mismatch", "aborted", "ticket 7"))
        self.file_server(3)
        self.assertNotIn("ore", self.files(3))
        self.serve()
        self.settle(3)
        self.assertEqual([self.files(2), self.files(3)], [{}, RED])

    def test_an_interrupted_commit_of_cinnabar_atomic(self):
        def write():
            os.makedirs("files1/old")
            script = 'cd "$CINNABAR_VIEW" && rmdir old && echo red > ore'
            killed = self.start("atomic", self.program, "atomic", "files1", "--copy", "--",
                                "sh", "-c", script, crash_at="forced")
            self.assertEqual(killed.wait(20), -signal.SIGKILL)
            return ["files1"]

        self.unpack("atomic-1", write)
        self.assertEqual(sorted(os.listdir("files1")), [".cinnabar-files", "old"])
        self.ok("atomic", "files1", "--recover")
        self.assertEqual((os.listdir("files1"), self.files(1)), (["ore"], RED))

    @unittest.skipIf(KEEP, "needs the plan of that release")
    def test_a_plan_of_release_0_2_destroys_no_later_file(self) -> None:
        self.unpack("atomic-1", None)
        (plan,) = pathlib.Path("files1").rglob("plan")
        os.utime(plan, (0, 0))  # The clock here may be behind that of the release.
        pathlib.Path("files1/ore").write_text("later")
        refused = subprocess.run([self.program, "atomic", "files1", "--recover"],
                                 capture_output=True)
        self.assertIn(b"ore' has changed", refused.stderr)
        os.rename("files1/ore", "saved")
        self.ok("atomic", "files1", "--recover")
        self.assertEqual(self.files(1), RED)

    def test_an_interrupted_commit_with_fingerprints(self) -> None:
        def write() -> list[str]:
            os.makedirs("files1", exist_ok=True)
            for name in "ore", "gone":
                pathlib.Path("files1", name).write_text("old\n")
            script = 'cd "$CINNABAR_VIEW" && rm gone && echo red > ore'
            killed = self.start("atomic", self.program, "atomic", "files1", "--copy", "--",
                                "sh", "-c", script, crash_at="forced")
            self.assertEqual(killed.wait(20), -signal.SIGKILL)
            return ["files1"]

        self.unpack("atomic-3", write)
        pathlib.Path("files1/ore").write_text("own\n")
        refused = subprocess.run([self.program, "atomic", "files1", "--recover"],
                                 capture_output=True)
        self.assertIn(b"ore' has changed", refused.stderr)
        pathlib.Path("files1/ore").write_text("old\n")
        self.ok("atomic", "files1", "--recover")
        self.assertEqual(self.files(1), RED)

    @unittest.skipUnless(os.getuid() == 0, "the plan gives a directory to another user")
    def test_an_interrupted_commit_that_sets_metadata(self):
        def write():
            os.makedirs("files1/old")
            script = ("import os; os.chdir(os.environ['CINNABAR_VIEW']); os.chown('old', 7, 8);"
                      "os.setxattr('old', 'trusted.ore', b'red'); os.utime('old', (4, 5))")
            killed = self.start("atomic", self.program, "atomic", "files1", "--copy", "--",
                                sys.executable, "-c", script, crash_at="forced")
            self.assertEqual(killed.wait(20), -signal.SIGKILL)
            return ["files1"]

        try:
            os.setxattr(".", "trusted.ore", b"")
        except OSError:
            self.skipTest("needs extended attributes")
        self.unpack("atomic-2", write)
        self.ok("atomic", "files1", "--recover")
        status = os.stat("files1/old")
        self.assertEqual((status.st_uid, status.st_gid, status.st_mtime), (7, 8, 5))
        self.assertEqual(os.getxattr("files1/old", "trusted.ore"), b"red")


if __name__ == "__main__":
    unittest.main()
