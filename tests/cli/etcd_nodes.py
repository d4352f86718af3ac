"""Nodes as processes, with an etcd server of their own."""
import os
import random
import subprocess
import tempfile
import unittest.mock

from nodes import CONFIG, NodesTest

# The cluster's id is a hash of this address, and golden files store that id. A single member never
# connects to it.
ADVERTISED_PEER = "unix://cinnabar:1"


class EtcdNodesTest(NodesTest):
    def setUp(self):
        super().setUp()
        # A random loopback address lets tests run side by side.
        self.host = "127." + ".".join(str(random.randint(1, 254)) for _ in range(3))
        self.endpoint = f"http://{self.host}:23790"
        self.config = f'{CONFIG}[etcd]\nendpoints = ["{self.endpoint}"]\ntimeout_ms = 10000\n'
        data = self.enterContext(tempfile.TemporaryDirectory(prefix="cinnabar-etcd."))
        self.member = [f"--data-dir={data}/data", f"--initial-cluster=default={ADVERTISED_PEER}",
                       f"--initial-advertise-peer-urls={ADVERTISED_PEER}"]
        self.enterContext(unittest.mock.patch.dict(os.environ, CINNABAR_ETCD=self.endpoint))

    def start_etcd(self):
        peer = f"http://{self.host}:23800"
        self.etcd = self.start(
            "etcd", "setpriv", "--pdeathsig=KILL", "env", "-i", "ETCD_UNSUPPORTED_ARCH=arm64",
            "etcd", *self.member, f"--listen-client-urls={self.endpoint}",
            f"--advertise-client-urls={self.endpoint}", f"--listen-peer-urls={peer}")
        self.soon(lambda: "cinnabar/" not in self.keys("none"))

    def etcdctl(self, *words):
        return subprocess.run(["env", "-i", "etcdctl", f"--endpoints={self.endpoint}", *words],
                              capture_output=True, text=True)

    def keys(self, folder):
        """Returns the keys as one text, which names the prefix if etcd does not answer."""
        done = self.etcdctl("get", "--prefix", "--keys-only", f"cinnabar/{folder}/")
        return done.stdout.strip() if done.returncode == 0 else "cinnabar/?"

    def prepare(self, **options):
        self.start_etcd()
        self.windows()
        self.servers = {2: self.file_server(2), 3: self.file_server(3)}
        self.coordinator = self.serve(self.config, **options)
        self.owner, self.tid = self.edit(9, 2, 3)

    def commit_and_lose_coordinator(self, place):
        self.prepare(crash_at=place)
        self.owner.stdin.write(b"\n")
        self.coordinator.wait(20)
        self.settle(2, 3)
