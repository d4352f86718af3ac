"""The rate of transactions between two Python processes over TCP, against that of C++ over gRPC.

Usage: python_nodes.py BUILD [ROUNDS]

A transaction is as in `cinnabar bench commit --processes --link tcp`, which also measures the
baseline: one call, whose handler logs 64 bytes and votes on its reply. Both take turns.
"""
import json
import subprocess
import sys
import time

from python_rig import Rig, cnb, harness

TRANSACTIONS = 2000


class Records(cnb.Participant):
    name, keeps_records, votes_early = "records", True, True

    def write(self, request: cnb.Request) -> None:
        with self.enter(request.tid) as work:
            work.append(bytes(64))

    def end(self, tid: cnb.Tid, outcome: cnb.Outcome) -> None:
        pass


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


def measure(rig: Rig, rounds: int) -> dict[str, object]:
    with rig.client("/dev/shm") as (node, server):
        python_us(node, server)
        own, grpc = harness.interleave({0: lambda: python_us(node, server), 1: grpc_us},
                                       rounds).values()
    return {"python_us": harness.quartiles(own)["median"],
            "grpc_us": harness.quartiles(grpc)["median"],
            "ratio_to_grpc": harness.ratio(grpc, own)["median"]}


def main() -> None:
    rig = Rig(cnb.Options(emulate="cache_line"))
    if rig.is_server:
        return rig.serve(records := Records(), {"write": records.write})
    print(json.dumps(measure(rig, int(sys.argv[2]) if sys.argv[2:] else 5)))


if __name__ == "__main__":
    main()
