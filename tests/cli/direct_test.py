"""The direct link between programs: the manual's example, `cinnabar serve` and `cinnabar txn`."""
import signal
import subprocess
import unittest

from nodes import CONFIG, EXAMPLES, NodesTest
from program import OK


class Direct(NodesTest):
    def transfer(self, crash_at=""):
        client = self.start("client", f"{EXAMPLES}/example_transfer", crash_at=crash_at)
        return client.wait(60), self.said("client")

    def bank(self):
        return self.start("bank", f"{EXAMPLES}/example_transfer", "bank")

    def test_a_transfer_is_whole_after_kills(self):
        bank = self.bank()
        self.assertEqual(self.transfer(), (0, "90 here, 110 at the bank\n"))
        self.assertEqual(self.transfer("send prepare")[0], -signal.SIGKILL)
        self.assertEqual(self.transfer("send ended")[0], -signal.SIGKILL)
        in_doubt = self.listed("--node", "ipc://bank.socket", "--plain-text")
        self.assertGreaterEqual(len(in_doubt), 1)
        self.kill(bank)
        self.bank()
        self.assertEqual(self.transfer(), (0, "70 here, 130 at the bank\n"))

    def test_event_loops_sell_tickets(self):
        shop = self.start("shop", f"{EXAMPLES}/example_event_loop", "shop")
        self.assertEqual(self.start("buyer", f"{EXAMPLES}/example_event_loop").wait(60), 0)
        shop.send_signal(signal.SIGINT)
        self.assertEqual(shop.wait(60), 0)
        self.assertEqual([self.said("shop"), self.said("buyer")], 2 * ["100 tickets\n"])

    def test_serve_and_txn(self):
        node = self.serve(CONFIG.replace("unix:9", "tcp://localhost:0"))
        address = self.served["address"]
        self.assertEqual(self.listed("--node", address, "--plain-text"), [])
        done = self.run_program("txn", "show", "1.1.1", "--node", address, "--plain-text")
        self.assertNotEqual(done.returncode, OK)
        self.assertIn(b"1.1.1", done.stderr)
        node.terminate()
        self.assertEqual(node.wait(20), OK)
        done = self.run_program("txn", "list", "--node", address, "--plain-text")
        self.assertIn(b"no node answers", done.stderr)

    def test_only_an_operator_gives_orders_and_only_to_the_expected_node(self):
        for name, uri in (("node", "node/9"), ("operator", "operator"), ("client", "client")):
            subprocess.run(
                ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                 "ec_paramgen_curve:prime256v1", "-nodes", "-subj", f"/CN={name}", "-addext",
                 f"subjectAltName=URI:cinnabar://{uri},DNS:localhost", "-keyout", f"{name}.key",
                 "-out", f"{name}.pem"], check=True, capture_output=True)
        subprocess.run("cat node.pem operator.pem client.pem >all", shell=True, check=True)
        self.serve('id = 9\npool = "9.pool"\nlisten = "ipc://9"\n[certificates]\n'
                   'authority = "all"\ncertificate = "node.pem"\nkey = "node.key"\n')

        def ask(name, *words):
            return self.run_program("txn", "list", "--node", "ipc://9", "--authority", "all",
                                    "--certificate", f"{name}.pem", "--key", f"{name}.key", *words)

        self.assertEqual(ask("operator").returncode, OK)
        self.assertIn(b"cinnabar://operator", ask("client").stderr)
        self.assertIn(b"instead of cinnabar://node/8", ask("operator", "--expect", "node/8").stderr)


if __name__ == "__main__":
    unittest.main()
