"""Transactions that wait for each other's locks, at servers in other processes."""
import asyncio
import contextlib
import re
import subprocess
import sys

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
    cnb.create(name + ".pool", pool_bytes=16 << 20)
    node = cnb.RpcNode(name + ".pool", [keys := Keys("keys")], id=int(name), plain_text=True,
                       peers=["ipc://" + other for other in others])
    node.handle("lock", lock)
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
        with pytest.raises(cnb.Aborted, match="cannot be followed"):
            await lock(client, younger, "1 key")
        for one in *others, younger:
            one.abort()
        assert (await asyncio.gather(*waits, return_exceptions=True))[-1] == b""
        await older.commit_async()

    asyncio.run(main())
