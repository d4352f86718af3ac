"""The rate of transactions between two Python processes over TCP, against that of C++ over gRPC.

Usage: python_nodes.py BUILD [ROUNDS]

A transaction is as in `cinnabar bench commit --processes --link tcp`, which also measures the
baseline: one call, whose handler logs 64 bytes and votes on its reply. Both take turns.
"""
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402
sys.path.insert(0, f"{sys.argv[1]}/bindings/python")
import cinnabar_log as cnb  # noqa: E402

TRANSACTIONS = 2000


class Records(cnb.Participant):
    name, keeps_records = "records", True

    def write(self, request: cnb.Request) -> None:
        with self.enter(request.tid) as work:
            work.append(bytes(64))

    def end(self, tid: cnb.Tid, outcome: cnb.Outcome) -> None:
        pass


def open_node(folder: str, number: int, *participants: Records, peers: list[str]) -> cnb.RpcNode:
    cnb.create(pool := f"{folder}/{number}.pool", pool_bytes=64 << 20)
    return cnb.RpcNode(pool, participants, id=number, peers=peers, plain_text=True,
                       options=cnb.Options(emulate="cache_line"))


def serve(folder: str) -> None:
    with open_node(folder, 1, records := Records(), peers=[]) as node:
        node.handle("write", records.write)
        print(node.serve("tcp://127.0.0.1:0"), flush=True)
        sys.stdin.read()


def grpc_us() -> float:
    report = subprocess.check_output(
        [f"{sys.argv[1]}/tools/cli/cinnabar/cinnabar-node", "bench", "commit", "--processes",
         "--link", "tcp", "--quick", "--json", "-"])
    return next(float(row["grpc_us"]["median"]) for row in json.loads(report)["results"]
                if row["operation"] == "transaction" and row["clients"] == row["participants"] == 1)


def python_us(node: cnb.RpcNode, server: str) -> float:
    began = time.perf_counter()
    for _ in range(TRANSACTIONS):
        with node.begin() as transaction:
            node.call(transaction.tid, server, "write")
    return (time.perf_counter() - began) * 1e6 / TRANSACTIONS


def measure(folder: str, rounds: int) -> dict[str, object]:
    with subprocess.Popen([sys.executable, __file__, sys.argv[1], "serve", folder],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout
        server = f"tcp://127.0.0.1:{int(process.stdout.readline())}"
        with open_node(folder, 2, peers=[server]) as node:
            node.wait_for(server)
            python_us(node, server)
            own, grpc = harness.interleave({0: lambda: python_us(node, server), 1: grpc_us},
                                           rounds).values()
    return {"python_us": harness.quartiles(own)["median"],
            "grpc_us": harness.quartiles(grpc)["median"],
            "ratio_to_grpc": harness.ratio(grpc, own)["median"]}


if __name__ == "__main__":
    if sys.argv[2:3] == ["serve"]:
        serve(sys.argv[3])
        sys.exit()
    with tempfile.TemporaryDirectory(prefix="cinnabar-bench.", dir="/dev/shm") as scratch:
        print(json.dumps(measure(scratch, int(sys.argv[2]) if len(sys.argv) > 2 else 5)))
