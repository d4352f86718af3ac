"""Nodes of release 0.2.0 and nodes of this build commit transactions together."""
import contextlib
import os
import subprocess
import sys
import unittest
import unittest.mock

from etcd_nodes import EtcdNodesTest
from nodes import NodesTest

RELEASED = {"program": os.environ["RELEASED_BUILD"] + "/tools/cli/cinnabar/cinnabar",
            "examples": os.environ["RELEASED_BUILD"] + "/bindings/examples"}
RED = {"ore": "red\n"}


def released(is_released=True):
    """Nodes that start within this context run the release."""
    return (unittest.mock.patch.multiple(NodesTest, **RELEASED) if is_released
            else contextlib.nullcontext())


def start_commit(test, *config, old_coordinator, **options):
    """File server 2 is old and 3 is new. The client differs from the coordinator."""
    test.windows()
    with released():
        old = test.file_server(2)
    test.assertTrue(old.args[0].startswith(RELEASED["examples"]))
    test.file_server(3)
    with released(old_coordinator):
        coordinator = test.serve(*config, **options)
    with released(not old_coordinator):
        editor, _ = test.edit(9, 2, 3)
    editor.stdin.write(b"\n")
    if options:
        coordinator.wait(20)
    else:
        test.assertEqual(editor.wait(20), 0, test.said("editor"))


def expect_committed(test):
    test.settle(2, 3)
    test.assertEqual([test.files(2), test.files(3)], [RED, RED])


class Mixed(NodesTest):
    def test_an_old_coordinator(self):
        start_commit(self, old_coordinator=True)
        expect_committed(self)

    def test_a_new_coordinator(self):
        start_commit(self, old_coordinator=False)
        expect_committed(self)

    def test_a_coordinator_is_upgraded_while_its_participants_are_in_doubt(self):
        start_commit(self, old_coordinator=True, crash_at="forced")
        self.assertNotIn("ore", self.files(2))
        self.serve()
        expect_committed(self)

    def test_pools_move_in_both_directions(self):
        script = os.path.join(os.path.dirname(__file__), "exchange_pools")
        for program in RELEASED["program"], self.program, RELEASED["program"]:
            subprocess.run([script, program, "pools"], check=True)


class MixedWithEtcd(EtcdNodesTest):
    def test_both_read_the_decision_of_a_new_coordinator(self):
        self.start_etcd()
        start_commit(self, self.config, old_coordinator=False, crash_at="sent decide")
        expect_committed(self)


if __name__ == "__main__":
    if not os.path.exists(RELEASED["program"]):
        print("skipped: release.build was skipped")
        sys.exit(77)
    unittest.main()
