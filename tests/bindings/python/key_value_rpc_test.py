"""KeyValueStore in the handlers of an RpcNode, and in commits across two nodes."""
import asyncio
import contextlib
import pathlib
import tempfile

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"


@pytest.fixture(params=["tmpfs", "disk"])
def pools(request, build):
    with tempfile.TemporaryDirectory(dir=build if request.param == "disk" else ".") as folder:
        paths = [pathlib.Path(folder, name) for name in ("server", "client")]
        for path in paths:
            cnb.create(path, pool_bytes=8 << 20, segment_bytes=256 << 10)
        yield paths


@contextlib.asynccontextmanager
async def two_nodes(pools, there, here, *handlers, loop_leads=True):
    options = dict(plain_text=True, deadline=20, loop_leads=loop_leads)
    async with (cnb.RpcNode(pools[0], [there], **options) as server,
                cnb.RpcNode(pools[1], [here], id=2, peers=SERVER, **options) as client):
        for handler in handlers:
            server.handle(handler.__name__, handler)
        server.serve(SERVER)
        await client.wait_for_async(SERVER, 60)
        yield server, client


def rows_after_restart(pool, id):
    with cnb.Node(pool, [store := cnb.KeyValueStore("store")], id=id):
        return dict(store.snapshot().scan())


def test_two_stores_commit_and_abort_together(pools):
    def put(request):
        there.put(request, request.payload, b"there")
        return b"%d" % len(there.scan(request))

    async def main():
        async with two_nodes(pools, there, here, put) as (_, client):
            for key, count in (b"first", b"1"), (b"aborted", b"2"), (b"last", b"2"):
                async with client.begin() as transaction:
                    await here.put_async(transaction, key, b"here")
                    assert await client.call_async(transaction, SERVER, "put", key) == count
                    if key == b"aborted":
                        transaction.abort()

    there, here = cnb.KeyValueStore("store"), cnb.KeyValueStore("store")
    asyncio.run(main())
    assert rows_after_restart(pools[0], 1) == {b"first": b"there", b"last": b"there"}
    assert rows_after_restart(pools[1], 2) == {b"first": b"here", b"last": b"here"}


@pytest.mark.parametrize("loop_leads", [True, False])
@pytest.mark.parametrize("handler", ["pop", "pop_in_thread"])
@pytest.mark.parametrize("transactions", [1, 4])
def test_concurrent_handlers_take_each_row_of_a_queue_once(pools, handler, transactions,
                                                           loop_leads):
    async def pop(request):
        [(key, _)] = await there.scan_async(request, prefix=b"job/", limit=1, mode="exclusive")
        await asyncio.sleep(0)
        await there.erase_async(request, key)
        count = int(await there.get_async(request, b"taken", mode="exclusive") or 0)
        await there.put_async(request, b"taken", b"%d" % (count + 1))
        return key

    def pop_in_thread(request):
        [(key, _)] = there.scan(request, prefix=b"job/", limit=1, mode="exclusive")
        there.erase(request, key)
        count = int(there.get(request, b"taken", mode="exclusive") or 0)
        there.put(request, b"taken", b"%d" % (count + 1))
        return key

    async def main():
        async def take(tid):
            return await asyncio.gather(*(client.call_async(tid, SERVER, handler)
                                          for _ in range(len(jobs) // transactions)))

        async with two_nodes(pools, there, here, pop, pop_in_thread,
                             loop_leads=loop_leads) as (server, client):
            async with server.begin() as transaction:
                for job in jobs:
                    await there.put_async(transaction, job, b"")
            taken = await asyncio.gather(*(client.run_transaction_async(take, 20)
                                           for _ in range(transactions)))
            assert sorted(sum(taken, [])) == jobs

    jobs = [b"job/%02d" % number for number in range(24)]
    there, here = cnb.KeyValueStore("store"), cnb.KeyValueStore("store")
    asyncio.run(main())
    assert rows_after_restart(pools[0], 1) == {b"taken": b"24"}


def test_local_and_remote_writers_share_a_hot_key_in_a_loop_that_leads(pools):
    async def add(tid):
        number = int(await there.get_async(tid, b"n", mode="exclusive") or 0) + 1
        await there.put_async(tid, b"n", b"%d" % number)
        return b"%d" % number

    async def read(request):
        number = await there.get_async(request, b"n") or b"0"
        assert int(there.snapshot().get(b"n") or 0) == int(number)
        return number

    async def main():
        async with two_nodes(pools, there, here, add, read) as (server, client):
            numbers = await asyncio.gather(*(one for _ in range(20) for one in (
                server.run_transaction_async(add),
                client.run_transaction_async(lambda tid: client.call_async(tid, SERVER, "read")),
                client.run_transaction_async(lambda tid: client.call_async(tid, SERVER, "add")))))
            assert sorted(map(int, numbers[::3] + numbers[2::3])) == list(range(1, 41))

    there, here = cnb.KeyValueStore("store"), cnb.KeyValueStore("store")
    asyncio.run(main())
    assert rows_after_restart(pools[0], 1) == {b"n": b"40"}
