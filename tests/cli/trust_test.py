"""Which servers and which operators are accepted, on every link."""
import contextlib
import os
import pathlib
import subprocess
import time
import unittest
from collections.abc import Iterator

from nodes import NodesTest
from program import IO, OK, PROGRAM, TIMEOUT_S

SCHEMES = [f"{link}://" for link in os.environ["CINNABAR_LINKS"].split(",")] + [""]
PLAIN_NODE = 'id = 9\npool = "9.pool"\nlisten = "{}"\nplain_text = true\n'


def openssl(words: str) -> None:
    subprocess.run(["openssl", *words.split()], check=True, capture_output=True)


def certify(name: str, names: str = "", subject: str = "") -> None:
    """Writes NAME.pem and NAME.key. Without names, that is an authority."""
    signed = (f"-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE "
              f"-addext subjectAltName={names}" if names else "")
    openssl(f"req -x509 -newkey ec -pkeyopt group:P-256 -nodes -subj /CN={subject or name} "
            f"-keyout {name}.key -out {name}.pem {signed}")


class LinksTest(NodesTest):
    def addresses(self) -> list[str]:
        sockets = ["ipc://9", "unix:9"] + ["ucx://" + self.folder + "/9"] * ("ucx://" in SCHEMES)
        return [f"{scheme}localhost:0" for scheme in SCHEMES] + sockets

    @contextlib.contextmanager
    def serving(self, config: str, *launcher: str) -> Iterator[None]:
        pathlib.Path("9.toml").write_text(config)
        server = self.start(9, *launcher, PROGRAM, "serve", "--config", "9.toml", "--json")
        try:
            self.await_address()
            self.assertIn("address", self.served)
            yield
        finally:
            self.kill(server)


class CertifiedTest(LinksTest):
    def setUp(self) -> None:
        super().setUp()
        self.ok("create", "2.pool", "--size", "16M", "--segment-size", "64K")
        certify("ca")
        certify("2", "URI:cinnabar://node/2")
        certify("9", "URI:cinnabar://node/9,DNS:localhost")
        certify("operator", "URI:cinnabar://operator")

    @staticmethod
    def config(node: int, listen: str, peer: str = "", revocation_list: str = "") -> str:
        return (f'id = {node}\npool = "{node}.pool"\nlisten = "{listen}"\npeers = [{peer}]\n'
                f'[certificates]\nauthority = "ca.pem"\ncertificate = "{node}.pem"\n'
                f'key = "{node}.key"\n' +
                (f'revocation_list = "{revocation_list}"\n' if revocation_list else ""))

    def start_caller(self, peer: str) -> subprocess.Popen[bytes]:
        pathlib.Path("2.toml").write_text(self.config(2, "ipc://2", peer))
        return self.start(2, PROGRAM, "serve", "--config", "2.toml")

    def order(self, certificate: str = "operator") -> tuple[str, ...]:
        return ("txn", "list", "--node", self.served["address"], "--authority", "ca.pem",
                "--certificate", f"{certificate}.pem", "--key", f"{certificate}.key")


class Servers(CertifiedTest):
    def test_a_server_of_another_host_is_refused_unless_its_identity_is_expected(self) -> None:
        certify("9", "URI:cinnabar://node/9,DNS:other.invalid")
        for listen in self.addresses():
            with self.subTest(listen), self.serving(self.config(9, listen)):
                address, refusal = self.served["address"], "does not name the host 'localhost'"
                self.refused(IO, refusal, *self.order())
                self.refused(IO, refusal, *self.order(), "--expect", "node")
                self.ok(*self.order(), "--expect", "node/9")
                for peer, said in ((f'"{address}"', refusal),
                                   (f'{{address = "{address}", expect = "node/9"}}',
                                    "connected to node 9")):
                    caller = self.start_caller(peer)
                    self.hears(2, said)
                    self.kill(caller)

    def test_only_an_alternative_name_of_the_right_kind_names_the_host(self) -> None:
        for host, names, is_accepted in (("localhost", ",DNS:LocalHost", True),
                                         ("localhost", "", False),
                                         ("localhost", ",IP:127.0.0.1", False),
                                         ("127.0.0.1", ",IP:127.0.0.1", True),
                                         ("127.0.0.1", ",IP:127.0.0.2,DNS:127.0.0.1", False)):
            certify("9", "URI:cinnabar://node/9" + names, subject=host)
            for scheme in "tcp://", "":
                listen = f"{scheme}{host}:0"
                with self.subTest((listen, names)), self.serving(self.config(9, listen)):
                    self.expect(OK if is_accepted else IO, *self.order())


class RevocationLists(CertifiedTest):
    def issue_list(self, signer: str = "ca", begins_s: int = -3600, ends_s: int = 3600,
                   revoked: str = "") -> None:
        """Replaces list.crl. The times count from now."""
        pathlib.Path("index").write_text("")
        pathlib.Path("ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\n")
        ca = f"ca -config ca.cnf -md sha256 -cert {signer}.pem -keyfile {signer}.key"
        if revoked:
            openssl(f"{ca} -revoke {revoked}.pem")
        begins, ends = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
                        for seconds in (begins_s, ends_s))
        openssl(f"{ca} -gencrl -crl_lastupdate {begins} -crl_nextupdate {ends} -out next.crl")
        os.replace("next.crl", "list.crl")

    def test_a_list_that_is_forged_or_not_current_is_not_used(self) -> None:
        certify("forger", subject="ca")
        certify("stolen", "URI:cinnabar://operator")
        self.issue_list(revoked="stolen")
        config = self.config(9, "ipc://9", revocation_list="list.crl")
        self.serve(config)
        for why, signer, begins_s, ends_s in (("is not signed by a CA", "forger", -3600, 3600),
                                              ("has expired", "ca", -3600, -60),
                                              ("is not valid yet", "ca", 1800, 3600)):
            with self.subTest(why):
                self.issue_list(signer, begins_s, ends_s)
                self.hears(9, f"list.crl' {why}")
                self.expect(IO, *self.order("stolen"))
                self.ok(*self.order())
                self.refused(IO, why, "serve", "--config", "9.toml")

    def test_a_list_that_expires_in_use_refuses_new_connections_until_it_is_renewed(self) -> None:
        for listen in "ipc://9", "unix:9":
            self.issue_list()
            config = self.config(9, listen, revocation_list="list.crl")
            with self.subTest(listen), self.serving(config):

                def is_refused_after_a_short_list() -> bool:
                    # A slow node may read the list only after it has expired, and ignore it.
                    self.issue_list(ends_s=3)
                    time.sleep(3)
                    return self.run_program(*self.order()).returncode == IO

                self.soon(is_refused_after_a_short_list)
                self.hears(9, "list.crl' has expired")
                self.issue_list()
                self.soon(lambda: self.run_program(*self.order()).returncode == OK)


class Operators(LinksTest):
    @staticmethod
    def as_user(user: int) -> list[str]:
        """The capability lets the user run a program in any folder, and open any socket's file."""
        return ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups",
                "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]

    def run_as(self, user: int, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*self.as_user(user), PROGRAM, *words], capture_output=True,
                              text=True, timeout=TIMEOUT_S, check=False)

    def test_without_certificates_they_are_the_nodes_user_and_root(self) -> None:
        own, other = 4321, 4322
        if os.geteuid() != 0 or self.run_as(own, "txn", "--help").returncode != OK:
            self.skipTest("it needs root, to run programs as other users")
        for path in ".", "9.pool":
            os.chown(path, own, own)
        for listen in self.addresses():
            with self.subTest(listen), self.serving(PLAIN_NODE.format(listen), *self.as_user(own)):
                node = "--node", self.served["address"], "--plain-text"
                for verb in "list", "drain":
                    refusal = self.run_as(other, "txn", verb, *node)
                    self.assertEqual(refusal.returncode, IO)
                    self.assertIn(f"user {other} is no operator", refusal.stderr)
                counters = self.ok_json("txn", "counters", *node)["counters"]
                self.assertFalse(counters["draining"])
                self.assertEqual(counters["refused"]["identity"], 2)
                self.assertEqual(self.run_as(own, "txn", "drain", *node).returncode, OK)

    def test_another_network_namespace_needs_a_unix_socket_of_the_direct_link(self) -> None:
        def run_apart(*words: str) -> subprocess.CompletedProcess[str]:
            return subprocess.run(["unshare", "--net", *words], capture_output=True, text=True,
                                  timeout=TIMEOUT_S, check=False)

        if run_apart("true").returncode != OK:
            self.skipTest("it needs a network namespace")
        for listen, said in ("ipc://9", "no matching transactions"), ("unix:9", "ipc:// address"):
            with self.serving(PLAIN_NODE.format(listen)):
                done = run_apart(PROGRAM, "txn", "list", "--node", listen, "--plain-text")
                self.assertIn(said, done.stderr)


if __name__ == "__main__":
    unittest.main()
