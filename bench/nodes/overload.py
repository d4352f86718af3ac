#!/usr/bin/python3
"""Offers a server twice and five times its capacity, in transactions with a deadline.

    bench/nodes/overload.py                                        for a Python server
    bench/nodes/overload.py BUILD/bench/cinnabar_overload_server   for a C++ server

For each workload and kind of handler, it prints the commits as a share of that capacity.
"""
import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
import threading
import time

import cinnabar_log as cnb

ADDRESS = "ipc://server"
WORK_S, DEADLINE_S = 0.01, 0.4
# The queue builds up during the first seconds, which are not counted.
SETTLING_S, COUNTED_S = 2, 4
FACTORS = (2, 5)
# The handler that a transaction calls, and how often.
WORKLOADS = {"one call": ("work", 1), "three calls": ("work", 3), "hot key": ("write", 1)}


def open_node(number: int, services: list[cnb.KeyValueStore], peers: list[str]) -> cnb.RpcNode:
    cnb.create(f"{number}.pool", pool_bytes=16 << 20)
    return cnb.RpcNode(f"{number}.pool", services, id=number, peers=peers, plain_text=True)


async def serve() -> None:
    keys, mutex = cnb.KeyValueStore("keys"), threading.Lock()

    def work(_: cnb.Request) -> None:
        with mutex:
            time.sleep(WORK_S)

    async def work_async(_: cnb.Request) -> None:
        time.sleep(WORK_S)  # It occupies the loop, as computing does.

    def write(request: cnb.Request) -> None:
        keys.put(request, "hot", b"")
        time.sleep(WORK_S)

    async def write_async(request: cnb.Request) -> None:
        await keys.put_async(request, "hot", b"")
        await asyncio.sleep(WORK_S)

    with open_node(1, [keys], []) as node:
        node.handle("blocking work", work)
        node.handle("async work", work_async)
        node.handle("blocking write", write)
        node.handle("async write", write_async)
        node.serve(ADDRESS)
        await asyncio.to_thread(sys.stdin.read)


async def measure(node: cnb.RpcNode, handler: str, calls: int, factor: int) -> float:
    commits = []

    async def transact(delay: float = 0, deadline: float = 60) -> None:
        await asyncio.sleep(delay)
        with contextlib.suppress(cnb.Error):
            async with node.begin(deadline) as transaction:
                for _ in range(calls):
                    await node.call_async(transaction, ADDRESS, handler)
            commits.append(time.monotonic())

    await node.wait_for_async(ADDRESS, 60)
    began = time.monotonic()
    await asyncio.gather(*(transact() for _ in range(50)))
    capacity = len(commits) / (time.monotonic() - began)

    began, offered = time.monotonic(), factor * capacity
    await asyncio.gather(*(transact(index / offered, DEADLINE_S)
                           for index in range(int(offered * (SETTLING_S + COUNTED_S)))))
    counted = sum(0 < moment - began - SETTLING_S < COUNTED_S for moment in commits)
    return counted / COUNTED_S / capacity


def measure_new_server(handler: str, calls: int, factor: int) -> float:
    command = ([os.path.abspath(sys.argv[1])] if sys.argv[1:] else
               [sys.executable, os.path.abspath(__file__), "serve"])
    with (tempfile.TemporaryDirectory() as folder,
          subprocess.Popen(command, stdin=subprocess.PIPE, cwd=folder),
          contextlib.chdir(folder), open_node(2, [], [ADDRESS]) as node):
        return asyncio.run(measure(node, handler, calls, factor))


def main() -> None:
    for workload, (handler, calls) in WORKLOADS.items():
        for kind in ("blocking", "async"):
            shares = (f"{measure_new_server(f'{kind} {handler}', calls, factor):.2f} at {factor} ×"
                      for factor in FACTORS)
            print(f"{workload}, {kind}: {', '.join(shares)}", flush=True)


if __name__ == "__main__":
    if sys.argv[1:2] == ["serve"]:
        asyncio.run(serve())
    else:
        main()
