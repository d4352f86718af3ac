#!/usr/bin/python3
"""Offers an async Python handler five times its capacity, from callers with a timeout.

    bench/nodes/overload.py

It prints the commits as a share of that capacity, and the time of the first call afterwards.
"""
import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
import time

import cinnabar_log as cnb

ADDRESS = "ipc://server"
WORK_S, TIMEOUT_S, OVERLOAD_S, FACTOR = 0.01, 0.4, 6, 5


def open_node(number: int, peers: list[str]) -> cnb.RpcNode:
    cnb.create(f"{number}.pool", pool_bytes=16 << 20)
    return cnb.RpcNode(f"{number}.pool", id=number, peers=peers, plain_text=True)


async def serve() -> None:
    async def work(_: object) -> None:
        time.sleep(WORK_S)  # It occupies the loop, as computing does.

    with open_node(1, []) as node:
        node.handle("work", work)
        node.serve(ADDRESS)
        await asyncio.to_thread(sys.stdin.read)


async def measure(node: cnb.RpcNode) -> None:
    commits = []

    async def transact(delay: float = 0, timeout: float = 60) -> None:
        await asyncio.sleep(delay)
        with contextlib.suppress(cnb.Error):
            async with node.begin() as transaction:
                await node.call_async(transaction, ADDRESS, "work", timeout=timeout)
            commits.append(time.monotonic())

    await node.wait_for_async(ADDRESS, 60)
    began = time.monotonic()
    await asyncio.gather(*(transact() for _ in range(100)))
    capacity = len(commits) / (time.monotonic() - began)

    began, offered = time.monotonic(), FACTOR * capacity
    await asyncio.gather(*(transact(index / offered, TIMEOUT_S)
                           for index in range(int(offered * OVERLOAD_S))))
    # The queue builds up during the first second.
    steady = sum(1 < moment - began < OVERLOAD_S for moment in commits) / (OVERLOAD_S - 1)
    began = time.monotonic()
    await transact()
    print(f"capacity {capacity:.0f}/s; under overload {steady / capacity:.2f} of that; "
          f"the next call took {time.monotonic() - began:.2f} s")


def main() -> None:
    command = [sys.executable, os.path.abspath(__file__), "serve"]
    with (tempfile.TemporaryDirectory() as folder,
          subprocess.Popen([*command, folder], stdin=subprocess.PIPE),
          contextlib.chdir(folder), open_node(2, [ADDRESS]) as node):
        asyncio.run(measure(node))


if __name__ == "__main__":
    if sys.argv[1:2] == ["serve"]:
        os.chdir(sys.argv[2])
        asyncio.run(serve())
    else:
        main()
