"""What an event loop costs and gains in Python, between two processes over TCP.

Usage: python_loops.py BUILD [ROUNDS [DISK_FOLDER]]

The first figure compares the client's processor time for empty calls, one at a time. The second
compares the rates of transfers on a disk, as in `cinnabar bench commit --link`: 64 tasks with an
async handler, against one blocking client with a plain handler. All four take turns.
"""
import asyncio
import json
import sys
import time
from collections.abc import Callable, Coroutine, Iterable

from python_rig import Rig, cnb, harness

CALLS, TASKS, BLOCKING_TRANSFERS, TRANSFERS_OF_TASK = 4000, 64, 300, 30
KEY_BYTES, VALUE_BYTES = 8, 56


class Values(cnb.LoggedState):
    def __init__(self) -> None:
        super().__init__("values")
        self.values: dict[bytes, bytes] = {}

    def apply(self, record: cnb.Fields) -> None:
        self.values[record[0][:KEY_BYTES]] = record[0]

    def save(self) -> Iterable[list[bytes]]:
        return ([value] for value in self.values.values())

    def put(self, tid: cnb.Tid, value: bytes) -> None:
        self.write(tid, value[:KEY_BYTES], [value])

    async def put_async(self, tid: cnb.Tid, value: bytes) -> None:
        await self.write_async(tid, value[:KEY_BYTES], [value])


def value_of(key: int) -> bytes:
    return key.to_bytes(KEY_BYTES, "little").ljust(VALUE_BYTES, b"v")


def serve(rig: Rig, values: Values) -> None:
    async def put_async(request: cnb.AsyncRequest) -> None:
        await values.put_async(request.tid, request.payload)

    def put(request: cnb.Request) -> None:
        values.put(request.tid, request.payload)

    def nothing(request: cnb.Request) -> None:
        pass

    rig.serve(values, {"nothing": nothing, "put": put, "put_async": put_async})


class Client:
    def __init__(self, node: cnb.RpcNode, values: Values, server: str) -> None:
        self.node, self.values, self.server = node, values, server

    async def call(self) -> int:
        for _ in range(CALLS):
            self.node.call(None, self.server, "nothing")
        return CALLS

    async def call_async(self) -> int:
        for _ in range(CALLS):
            await self.node.call_async(None, self.server, "nothing")
        return CALLS

    async def blocking(self) -> int:
        for key in range(BLOCKING_TRANSFERS):
            with self.node.begin() as transfer:
                self.values.put(transfer.tid, value := value_of(key))
                self.node.call(transfer, self.server, "put", value)
        return BLOCKING_TRANSFERS

    async def tasks(self) -> int:
        async def task(first_key: int) -> None:
            for key in range(first_key, first_key + TRANSFERS_OF_TASK):
                async with self.node.begin() as transfer:
                    await self.values.put_async(transfer.tid, value := value_of(key))
                    await self.node.call_async(transfer, self.server, "put_async", value)

        await asyncio.gather(*(task(1000 * number) for number in range(TASKS)))
        return TASKS * TRANSFERS_OF_TASK


def measure(client: Client, rounds: int) -> dict[str, float]:
    def us_each(clock: Callable[[], float], run: Callable[[], Coroutine[None, None, int]]) -> float:
        began = clock()
        count = runner.run(run())
        return (clock() - began) * 1e6 / count

    with asyncio.Runner() as runner:
        us = harness.interleave(
            {"call_cpu_us": lambda: us_each(time.process_time, client.call),
             "call_async_cpu_us": lambda: us_each(time.process_time, client.call_async),
             "blocking_us": lambda: us_each(time.perf_counter, client.blocking),
             "tasks_us": lambda: us_each(time.perf_counter, client.tasks)}, rounds, warm_up=1)
    return {"cpu_ratio": harness.ratio(us["call_async_cpu_us"], us["call_cpu_us"])["median"],
            "rate_ratio": harness.ratio(us["blocking_us"], us["tasks_us"])["median"],
            **{name: harness.quartiles(values)["median"] for name, values in us.items()}}


def main() -> None:
    rig, values = Rig(cnb.Options()), Values()
    if rig.is_server:
        return serve(rig, values)
    rounds = int(sys.argv[2]) if sys.argv[2:] else 5
    with rig.client(sys.argv[3] if sys.argv[3:] else "/var/tmp", values) as (node, server):
        print(json.dumps(measure(Client(node, values, server), rounds)))


if __name__ == "__main__":
    main()
