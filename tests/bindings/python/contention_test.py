"""Transactions that wait for each other's locks, at servers in other processes."""
import asyncio
import contextlib
import json
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import cinnabar_log as cnb

# A request names the servers through which it passes, and then a key.
SERVER = """
import asyncio, sys, cinnabar_log as cnb
class Keys(cnb.LoggedState):
    def apply(self, record): pass
    def save(self): return []
async def main(name, *others):
    async def lock(request):
        first, _, rest = request.payload.decode().partition(" ")
        if not rest:
            return await keys.write_async(request, first, [b""])
        await node.wait_for_async("ipc://" + first, 60)
        await node.call_async(request, "ipc://" + first, "lock", rest.encode())
    async def block(request):
        keys.write(request, request.payload, [b""])
    cnb.create(name + ".pool", pool_bytes=16 << 20)
    node = cnb.RpcNode(name + ".pool", [keys := Keys("keys")], id=int(name), plain_text=True,
                       peers=["ipc://" + other for other in others])
    node.handle("lock", lock)
    node.handle("block", block)
    node.handle("metrics", lambda request: node.metrics_text().encode())
    node.serve("ipc://" + name)
    await asyncio.to_thread(sys.stdin.read)
asyncio.run(main(*sys.argv[1:]))
"""


@pytest.fixture(params=[None, "client.pool"], ids=["without_log", "with_log"])
def client(request):
    with contextlib.ExitStack() as stack:
        for names in "1", "2", "312":
            server = subprocess.Popen([sys.executable, "-c", SERVER, *names], stdin=subprocess.PIPE)
            stack.callback(stack.enter_context(server).kill)
        options = {"peers": ["ipc://1", "ipc://2", "ipc://3"], "plain_text": True}
        if request.param:
            cnb.create(request.param, pool_bytes=16 << 20)
            options["id"] = 9
        node = stack.enter_context(cnb.RpcNode(request.param, **options))
        for address in options["peers"]:
            node.wait_for(address, 60)
        yield node


def lock(client, transaction, route):
    first, _, rest = route.partition(" ")
    return asyncio.create_task(client.call_async(transaction, "ipc://" + first, "lock",
                                                 rest.encode()))


def metric(client, servers, name):
    texts = b"".join(client.call(None, "ipc://" + one, "metrics") for one in servers).decode()
    return sum(map(float, re.findall(rf"^cinnabar_{re.escape(name)} (.*)", texts, re.MULTILINE)))


async def await_waiter(client, server):
    while metric(client, server, "lock_requests_waiting") == 0:
        await asyncio.sleep(0.01)


def test_the_youngest_of_a_cycle_aborts_and_its_error_names_the_others(client):
    async def ring(*routes):
        members = [client.begin() for _ in routes]
        for member, route in zip(members, routes, strict=True):
            await lock(client, member, route)
        waits = [lock(client, member, routes[index - 1]) for index, member in enumerate(members)]
        with pytest.raises(cnb.Aborted, match="youngest in a deadlock") as raised:
            await waits.pop()
        named = re.findall(r"for (?:the older transaction )?\S+\.(\d+)", str(raised.value))
        assert sorted(map(int, named)) == [member.tid.sequence for member in members]
        members.pop().abort()
        for member, wait in zip(members, waits, strict=True):
            await wait
            await member.commit_async()

    asyncio.run(ring("1 a", "2 a"))
    asyncio.run(ring("3 1 b", "3 2 b", "3 b", "1 c"))
    assert metric(client, "123", 'deadlocks_total{rule="cycle"}') == 2


def test_a_queue_for_a_slow_holder_aborts_nothing(client):
    async def one(route):
        async with client.begin() as transaction:
            await lock(client, transaction, route)

    async def queue_up(route):
        async with client.begin() as holder:
            await lock(client, holder, route)
            queue = asyncio.gather(*(one(route) for _ in range(20)))
            await asyncio.sleep(0.5)
        await queue

    async def main():
        await asyncio.gather(queue_up("1 hot"), queue_up("3 2 hot"))

    asyncio.run(main())


def test_a_cycle_through_a_full_window_of_calls_ends(client):
    async def main():
        older, younger = client.begin(), client.begin()
        await lock(client, older, "1 key")
        await lock(client, younger, "2 key")
        others = [client.begin() for _ in range(256)]
        waits = [lock(client, one, "2 key") for one in (*others, older)]
        # The others wait for the unsent call too. If one of them dies of that first, the call is
        # sent, and the cycle is found.
        with pytest.raises(cnb.Aborted, match="cannot be followed|youngest in a") as aborted:
            await lock(client, younger, "1 key")
        for one in *others, younger:
            one.abort()
        results = await asyncio.gather(*waits, return_exceptions=True)
        assert results[-1] == b""
        assert any("cannot be followed" in str(one) for one in (aborted.value, *results))
        await older.commit_async()

    asyncio.run(main())


def test_a_wait_that_blocks_the_loop_falls_back_on_wait_die(client):
    with client.begin() as older:
        client.call(older, "ipc://1", "block", b"key")
        with pytest.raises(cnb.Aborted, match="blocks an event loop"), client.begin() as younger:
            client.call(younger, "ipc://1", "block", b"key")
        client.call(older, "ipc://1", "block", b"other")
    assert metric(client, "1", 'deadlocks_total{rule="wait_die"}') == 1


def test_a_call_says_that_its_transaction_is_waited_for(client):
    async def main():
        holder, first, awaited, follower = (client.begin() for _ in range(4))
        await lock(client, holder, "1 hot")
        await lock(client, awaited, "3 own")
        waits = [lock(client, first, "1 hot"), lock(client, follower, "3 own")]
        for server in "13":
            await await_waiter(client, server)
        passing = lock(client, awaited, "3 1 hot")
        while metric(client, "1", "lock_requests_waiting") < 2:
            await asyncio.sleep(0.01)
        holder.abort()
        await passing
        assert not waits[0].done()
        awaited.abort()
        await asyncio.gather(*waits)

    asyncio.run(main())


def test_an_operator_sees_a_wait_and_its_holder(client):
    def listed(*options):
        command = "cinnabar", "txn", "list", "--node", "ipc://1", "--plain-text", *options
        return subprocess.check_output(command, text=True)

    async def main():
        holder, waiter = client.begin(), client.begin()
        await lock(client, holder, "1 k\x1b")
        wait = lock(client, waiter, "1 k\x1b")
        await await_waiter(client, "1")
        idle, waiting = sorted(json.loads(listed("--json"))["transactions"],
                               key=lambda one: len(one["lock_waits"]))
        assert [(one["key"], one["holders"]) for one in waiting["lock_waits"]] == [
            ("k\x1b", [idle["tid"]])]
        assert f"a lock on 'k\\x1b' held by {idle['tid']}" in listed()
        await asyncio.sleep(0.1)
        waiter.abort()
        with pytest.raises(cnb.Error):
            await wait
        await holder.commit_async()

    asyncio.run(main())
    assert metric(client, "1", "lock_requests_waiting") == 0
    assert metric(client, "1", "calls_shed_total") == 1
    assert metric(client, "1", 'lock_wait_seconds_bucket{le="0.065536"}') == 0
    assert metric(client, "1", 'lock_wait_seconds_bucket{le="67.108864"}') == 1
    assert metric(client, "1", "handler_seconds_sum") > metric(client, "1", "lock_wait_seconds_sum")
    assert "\ncinnabar_commit_seconds_count 1\n" in client.metrics_text()
    assert float(re.search(r"call_seconds_sum (.*)", client.metrics_text())[1]) > 0.1


class Counter(cnb.LoggedState):
    value = 0

    def apply(self, record):
        self.value = int(record[0])

    def save(self):
        return [[b"%d" % self.value]]

    def add_slowly(self, tid):
        old = self.look_up(tid, b"n", lambda own: int(own[-1][0]) if own else self.value,
                           mode="exclusive")
        time.sleep(0.005)
        self.write(tid, b"n", [b"%d" % (old + 1)])


@pytest.mark.parametrize("name", ["plain", "plain_with_tid", "async", "kept", "kept_async"])
def test_a_worker_that_is_given_a_request_takes_its_handlers_turns(pool, name):
    async def in_executor(request):
        await asyncio.get_running_loop().run_in_executor(workers, counter.add_slowly, request)

    def with_first_tid(request):
        counter.add_slowly(kept.setdefault(request.tid, request.tid))

    async def with_first_tid_in_thread(request):
        await asyncio.to_thread(with_first_tid, request)

    async def main():
        server.handle("kept", with_first_tid)
        server.handle("kept_async", with_first_tid_in_thread)
        server.handle("async", in_executor)
        server.handle("plain", lambda request: workers.submit(counter.add_slowly, request).result())
        server.handle("plain_with_tid",
                      lambda request: workers.submit(counter.add_slowly, request.tid).result())
        server.serve("ipc://s")
        async with cnb.RpcNode(None, peers=["ipc://s"], plain_text=True) as caller:
            await caller.wait_for_async("ipc://s", 60)
            async with caller.begin() as work:
                await asyncio.gather(*(caller.call_async(work, "ipc://s", name) for _ in range(10)))
        await server.drain_async(60)

    counter, kept = Counter("counter"), {}
    with ThreadPoolExecutor(4) as workers, cnb.RpcNode(pool, [counter], plain_text=True) as server:
        asyncio.run(main())
    assert counter.value == 10
