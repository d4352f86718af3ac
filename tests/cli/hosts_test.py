"""Four bank nodes, a coordinator and three etcd members run on eight hosts, with mutual TLS.

Each run injects one fault under load. Then the clients pause, and no transaction may stay in doubt,
the balances must add up to zero, and every reported commit must be recorded. A coordinator that was
removed for good is replaced only after that check. CINNABAR_RUNS and CINNABAR_SEED are read.
"""
import collections
import os
import pathlib
import random
import select
import shutil
import subprocess
import tempfile
import time
import unittest

from network import SUBNET, Network, enter_private_network
from program import IS_FULL_SUITE, PROGRAM

BANKS, COORDINATOR, MEMBERS = (1, 2, 3, 4), 9, (21, 22, 23)
NODES = (*BANKS, COORDINATOR)
SCHEME = {"direct": "tcp://", "ucx": "ucx://"}.get(os.environ.get("CINNABAR_TEST_LINK"), "")
ETCD = ",".join(f"https://{SUBNET}{member}:2379" for member in MEMBERS)
# Nodes notice a silent link after five seconds.
LONG_FAULT_S = 6
PATIENCE_S = 90

Count = collections.namedtuple("Count", "attempted committed open balance recorded")


class Cluster:
    def __init__(self, folder, seeds):
        self.folder = pathlib.Path(folder)
        self.seeds = seeds
        self.network = Network((*NODES, *MEMBERS))
        self.processes = {}
        self.reported = collections.Counter()  # Commits that killed banks had reported.
        self.run("openssl", *self.new_certificate("ca"))
        for host in (*NODES, *MEMBERS):
            self.run("openssl", *self.new_certificate(host), "-CA", "ca.pem", "-CAkey", "ca.key",
                     "-addext", "basicConstraints=CA:FALSE", "-addext",
                     f"subjectAltName=URI:cinnabar://node/{host},IP:{SUBNET}{host}")
        files = 'authority = "ca.pem"\ncertificate = "9.pem"\nkey = "9.key"\n'
        (self.folder / "9.toml").write_text(
            f'id = 9\npool = "9.pool"\nlisten = "{SCHEME}{SUBNET}9:7000"\nemulate = "cache_line"\n'
            f'ucx_transports = "tcp"\n'
            f'[certificates]\n{files}[etcd]\nendpoints = "{ETCD}"\n{files}')
        for member in MEMBERS:
            self.start(member)
        for node in NODES:
            self.create_pool(node)
            self.start(node)

    @staticmethod
    def new_certificate(name):
        return ("req -x509 -newkey ec -pkeyopt group:P-256 -nodes -days 2 "
                f"-subj /CN={name} -keyout {name}.key -out {name}.pem").split()

    def run(self, *words):
        return subprocess.run(words, cwd=self.folder, check=True, capture_output=True).stdout

    def create_pool(self, node):
        (self.folder / f"{node}.pool").unlink(missing_ok=True)
        self.run(PROGRAM, "create", f"{node}.pool", "--size", "16M", "--segment-size", "64K")

    def command(self, host):
        if host in BANKS:
            return [os.environ["BANK_HOST"], self.folder, SUBNET, str(host), ETCD,
                    str(self.seeds.getrandbits(31))]
        if host == COORDINATOR:
            return [PROGRAM, "serve", "--config", "9.toml", "--json"]
        client, peer = (f"https://{SUBNET}{host}:{port}" for port in (2379, 2380))
        members = ",".join(f"{one}=https://{SUBNET}{one}:2380" for one in MEMBERS)
        tls = ("client-cert-auth", "trusted-ca-file=ca.pem", f"cert-file={host}.pem",
               f"key-file={host}.key")
        return ["env", "-i", "ETCD_UNSUPPORTED_ARCH=arm64", "etcd", f"--name={host}",
                f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
                f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                f"--initial-cluster={members}", "--auto-compaction-mode=revision",
                "--auto-compaction-retention=1000", "--enable-grpc-gateway=false",
                *(f"--{side}{flag}" for side in ("", "peer-") for flag in tls)]

    def start(self, host, *flags):
        """A node's first start fails until etcd has a leader, so it is repeated."""
        until = time.monotonic() + PATIENCE_S
        while time.monotonic() < until:
            with open(self.folder / f"{host}.said", "a") as said:
                process = self.processes[host] = subprocess.Popen(
                    [*self.network.on(host), *self.command(host), *flags], cwd=self.folder,
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=said, bufsize=0)
            if host in BANKS:
                process.stdin.write(b"count\n")
            answer = b"" if host in MEMBERS else self.line_of(host)
            if host in MEMBERS or answer.startswith(b"0") or b'"life"' in answer:
                return
            process.communicate()
            time.sleep(0.2)
        raise AssertionError(f"host {host} does not start:\n{self.said(host)[-2000:]}")

    def kill(self, host):
        if host in BANKS:
            self.reported[host] += self.tell("count", [host])[host].committed
        process = self.processes.pop(host)
        assert process.poll() is None, f"host {host} has ended:\n{self.said(host)[-2000:]}"
        process.kill()
        process.communicate()

    def said(self, host):
        return (self.folder / f"{host}.said").read_text()

    def tell(self, command, banks=BANKS):
        running = {bank: self.processes[bank] for bank in banks if bank in self.processes}
        for process in running.values():
            process.stdin.write(command.encode() + b"\n")
        return {bank: Count(*map(int, self.line_of(bank).split())) for bank in running}

    def line_of(self, host):
        output = self.processes[host].stdout
        if not select.select([output], [], [], PATIENCE_S)[0]:
            raise AssertionError(f"host {host} does not answer:\n{self.said(host)[-2000:]}")
        return output.readline()

    def keys_of_transactions(self):
        keys = self.run(*self.network.on(1), "env", "-i", "etcdctl", f"--endpoints={ETCD}",
                        "--cacert=ca.pem", "--cert=1.pem", "--key=1.key", "--command-timeout=60s",
                        "get", "--keys-only", "cinnabar/abort/", "cinnabar/d")
        return keys.split()


class Faults:
    """Each method injects a fault, and returns how long it is to last."""

    def __init__(self, cluster, seeds):
        self.cluster, self.network, self.random = cluster, cluster.network, seeds

    def duration(self):
        return LONG_FAULT_S if self.random.random() < 0.15 else self.random.uniform(0.3, 1.5)

    def link(self):
        node = self.random.choice(NODES)
        other = self.random.choice([host for host in (*NODES, *MEMBERS) if host != node])
        return self.random.sample([node, other], 2)

    def none(self):
        return 0.5

    def node_killed(self):
        self.cluster.kill(self.random.choice(NODES))
        return self.random.uniform(0.1, 0.6)

    def etcd_member_killed(self):
        self.cluster.kill(self.random.choice(MEMBERS))
        return self.random.uniform(0.3, 1.5)

    def link_cut_one_way(self):
        self.network.cut(*self.link())
        return self.duration()

    def link_cut_both_ways(self):
        one, other = self.link()
        self.network.cut(one, other)
        self.network.cut(other, one)
        return self.duration()

    def etcd_without_quorum(self):
        for member in self.random.sample(MEMBERS, 2):
            self.network.isolate(member)
        return self.random.uniform(0.3, 1.5)

    def coordinator_removed(self):
        """Its host fails silently, or only its process dies."""
        if self.random.random() < 0.3:
            self.network.isolate(COORDINATOR)
        self.cluster.kill(COORDINATOR)
        return 0.5

    KINDS = (none, node_killed, etcd_member_killed, link_cut_one_way, link_cut_both_ways,
             etcd_without_quorum, coordinator_removed)


class Hosts(unittest.TestCase):
    def setUp(self):
        seed = int(os.environ.get("CINNABAR_SEED", random.getrandbits(32)))
        print(f"CINNABAR_SEED={seed}", flush=True)
        self.random = random.Random(seed)
        self.folder = tempfile.mkdtemp(prefix="cinnabar-hosts.")
        self.cluster = Cluster(self.folder, self.random)
        self.addCleanup(self.cluster.network.close)

    def soon(self, what, condition):
        until = time.monotonic() + PATIENCE_S
        while not condition():
            self.assertLess(time.monotonic(), until,
                            f"{what}: {self.cluster.tell('count')}; see {self.folder}")
            time.sleep(0.02)

    def load(self):
        before = self.cluster.tell("go")
        self.soon("a bank commits nothing",
                  lambda: all(count.committed > before[bank].committed
                              for bank, count in self.cluster.tell("count").items()))

    def check(self):
        self.cluster.tell("pause")
        self.soon("transactions stay in doubt",
                  lambda: not any(count.open for count in self.cluster.tell("count").values()))
        counts = self.cluster.tell("count")
        self.assertEqual(sum(count.balance for count in counts.values()), 0, self.folder)
        for bank, count in counts.items():
            self.assertGreaterEqual(count.recorded, self.cluster.reported[bank] + count.committed)

    def run_fault(self, fault):
        """Returns the transfers that ended during the fault, and those of them that committed."""
        cluster = self.cluster
        self.load()
        time.sleep(self.random.uniform(0, 0.1))
        duration = fault(Faults(cluster, self.random))
        before = cluster.tell("count")
        time.sleep(duration)
        after = cluster.tell("count")
        if fault is Faults.coordinator_removed:
            self.check()
            cluster.network.heal()
            cluster.create_pool(COORDINATOR)
            cluster.start(COORDINATOR, "--restored")
        else:
            cluster.network.heal()
            for host in {*NODES, *MEMBERS} - cluster.processes.keys():
                cluster.start(host)
            self.check()
        return collections.Counter(
            runs=1, seconds=duration,
            ended=sum(after[bank].attempted - before[bank].attempted for bank in after),
            committed=sum(after[bank].committed - before[bank].committed for bank in after))

    def test_money_is_conserved_and_nothing_stays_in_doubt(self):
        kinds = Faults.KINDS
        runs = int(os.environ.get("CINNABAR_RUNS", 200 if IS_FULL_SUITE else len(kinds)))
        totals = collections.defaultdict(collections.Counter)
        for run in range(runs):
            fault = kinds[run % len(kinds)]
            totals[fault.__name__.replace("_", " ")] += self.run_fault(fault)
        print(f"{'fault':22}{'runs':>5}{'ended':>8}{'committed':>11}{'commits/s':>11}")
        for name, total in totals.items():
            share = f"{total['committed'] / total['ended']:.0%}" if total["ended"] else "-"
            print(f"{name:22}{total['runs']:5}{total['ended']:8}{share:>11}"
                  f"{total['committed'] / total['seconds']:11.0f}")
        self.soon("keys stay in etcd", lambda: not self.cluster.keys_of_transactions())
        for node in NODES:
            self.assertNotIn("contradicts", self.cluster.said(node))
        for host in list(self.cluster.processes):
            self.cluster.kill(host)
        shutil.rmtree(self.folder)


if __name__ == "__main__":
    enter_private_network()
    unittest.main()
