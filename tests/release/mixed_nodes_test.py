"""Nodes of an earlier release and nodes of this build commit transactions together.

The environment names the release in RELEASED_VERSION, its build folder in RELEASED_BUILD, and this
build's direct_node.cpp in DIRECT_NODE."""
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import unittest
import unittest.mock

from etcd_nodes import EtcdNodesTest
from nodes import CONFIG, NodesTest

RELEASED = {"program": os.environ["RELEASED_BUILD"] + "/tools/cli/cinnabar/cinnabar",
            "examples": os.environ["RELEASED_BUILD"] + "/bindings/examples"}
DIRECT_NODES = {"old": os.environ["RELEASED_BUILD"] + "/direct_node",
                "new": os.environ["DIRECT_NODE"]}
VERSION = os.environ["RELEASED_VERSION"]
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


class MixedOverTheDirectLink(NodesTest):
    """Release 0.2.0 lacks this link."""

    def bank(self, age, port=0, verb="serve", link="tcp"):
        process = self.start("bank", DIRECT_NODES[age], verb, f"{link}://127.0.0.1:{port}")
        self.hears("bank", " is served\n")
        self.port = int(self.said("bank").split("port ")[-1].split()[0])
        self.address = f"{link}://127.0.0.1:{self.port}"
        return process

    def transfer(self, age, crash_at="", verb="call"):
        client = self.start("client", DIRECT_NODES[age], verb, self.address, crash_at=crash_at)
        return client.wait(60), self.said("client")

    def test_each_release_calls_the_other(self, link="tcp"):
        bank = self.bank("old", link=link)
        self.assertEqual(self.transfer("new"), (0, "1 here, 1 there\n"))
        self.kill(bank)
        self.bank("new", self.port, link=link)
        self.assertEqual(self.transfer("old"), (0, "2 here, 2 there\n"))

    @unittest.skipUnless(os.readlink("/proc/self/ns/pid") == "pid:[4026531836]",
                         "the releases share no memory in a container")
    def test_each_release_calls_the_other_over_ucx(self):
        self.test_each_release_calls_the_other("ucx")

    def test_the_calls_of_an_old_node_run_in_turn(self):
        self.bank("new")
        self.assertEqual(self.transfer("old", verb="burst"), (0, "1 here, 21 there\n"))

    def test_a_restored_node_raises_an_alarm_when_it_meets_an_old_one(self):
        self.kill(self.bank("new"))
        shutil.copy("1.pool", "copy")
        bank = self.bank("new")
        self.assertEqual(self.transfer("old"), (0, "1 here, 1 there\n"))
        self.kill(bank)
        shutil.copy("copy", "1.pool")
        self.bank("new", verb="restored")
        code, said = self.transfer("old")
        self.assertEqual(code, 0, said)
        # From 0.4.0 on, the other node takes part in the check and raises the alarm too.
        alarm = "" if VERSION == "0.3.0" else r"cinnabar: alarm: node 1 .* \(2\.1\.1\).*\n"
        self.assertRegex(said, f"^{alarm}2 here, 1 there\n$")
        self.hears("bank", "node 2")

    @unittest.skipIf(VERSION < "0.5.0", "the release does not record pools")
    def test_a_pool_that_an_old_node_has_recorded_is_required_after_the_upgrade(self):
        bank = self.bank("old")
        self.assertEqual(self.transfer("old"), (0, "1 here, 1 there\n"))
        self.kill(bank)
        self.bank("new", self.port)
        os.rename("2.pool", "lost")
        client = self.start("client", DIRECT_NODES["old"], "call", self.address)
        self.hears("bank", "node 1 refuses node 2, whose pool is not the one")
        self.kill(client)
        os.rename("lost", "2.pool")
        self.assertEqual(self.transfer("new"), (0, "2 here, 2 there\n"))

    def test_both_nodes_change_their_release_again_and_again(self):
        ages = [("new", "new"), ("old", "new"), ("new", "old"), ("old", "old"), ("new", "new")]
        for count, (bank_age, client_age) in enumerate(ages, 1):
            bank = self.bank(bank_age)
            self.assertEqual(self.transfer(client_age), (0, f"{count} here, {count} there\n"))
            self.kill(bank)

    def replace_both_while_in_doubt(self, bank_age, client_age):
        bank = self.bank(bank_age)
        self.assertEqual(self.transfer(client_age, "send ended")[0], -signal.SIGKILL)
        self.assertEqual(len(self.listed("--node", self.address, "--plain-text")), 1)
        self.kill(bank)
        self.bank(client_age, self.port)
        self.assertEqual(self.transfer(bank_age), (0, "2 here, 2 there\n"))

    def test_an_old_participant_is_upgraded_while_it_is_in_doubt(self):
        self.replace_both_while_in_doubt("old", "new")

    def test_an_old_coordinator_is_upgraded_while_its_participant_is_in_doubt(self):
        self.replace_both_while_in_doubt("new", "old")

    def test_an_old_operator_asks_a_new_node_only_where_the_kernel_names_the_user(self):
        for listen, said in (("ipc://9", b"no matching transactions"),
                             ("tcp://127.0.0.1:0", b"cannot tell which user")):
            node = self.serve(CONFIG.replace("unix:9", listen))
            done = subprocess.run([RELEASED["program"], "txn", "list", "--node",
                                   self.served["address"], "--plain-text"], capture_output=True)
            self.assertIn(said, done.stderr)
            self.kill(node)


if __name__ == "__main__":
    if not os.path.exists(RELEASED["program"]):
        print("skipped: the build of the release was skipped")
        sys.exit(77)
    unittest.main()
