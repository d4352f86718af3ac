"""A server that gets more transactions than it can finish."""
import asyncio
import contextlib
import itertools
import threading
import time

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"
WORK, PATIENCE = 0.02, 0.4


class Keys(cnb.LoggedState):
    def apply(self, record): pass
    def save(self): return []


def pause_of(request):
    return float(request.payload)


@contextlib.asynccontextmanager
async def nodes(pool, kind, client_pool=None):
    async def on_hot_key(request):
        await keys.write_async(request, "hot", [b""])
        await asyncio.sleep(WORK + pause_of(request))

    def under_mutex(request):
        with mutex:
            time.sleep(WORK + pause_of(request))

    async def on_own_key(request):
        await keys.write_async(request, str(request.tid), [b""])

    keys, mutex = Keys("keys"), threading.Lock()
    async with (cnb.RpcNode(pool, [keys], plain_text=True) as server,
                cnb.RpcNode(client_pool, id=2, peers=SERVER, plain_text=True) as client):
        server.handle("work", {"hot_key": on_hot_key, "mutex": under_mutex}[kind])
        server.handle("own_key", on_own_key)
        server.handle("other", lambda request: None)
        server.serve(SERVER)
        await client.wait_for_async(SERVER, 60)
        yield server, client


async def transact(client, name="work", deadline=60, timeout=None, pause=0):
    """Returns the error, or None after a commit."""
    try:
        async with client.begin(deadline) as transaction:
            await client.call_async(transaction, SERVER, name, b"%f" % pause, timeout=timeout)
    except cnb.Error as error:
        return error


@pytest.mark.parametrize("pause", [0, 2 * PATIENCE])
@pytest.mark.parametrize("kind, limit", [("hot_key", "deadline"), ("hot_key", "timeout"),
                                         ("mutex", "deadline")])
def test_it_refuses_new_transactions_and_goes_on_committing(pool, kind, limit, pause):
    async def offer(client):
        error = await transact(client, **{limit: PATIENCE})
        if error is not None and "overloaded with calls of 'work'" in str(error):
            refusals.append(error)
        elif error is None and refusals:
            commits.append(1)

    async def main():
        async with nodes(pool, kind) as (server, client), asyncio.TaskGroup() as group:
            assert await transact(client) is None  # It shows the node how long the work takes.
            # The queue then grows too long before any transaction has finished late.
            group.create_task(transact(client, deadline=PATIENCE, pause=pause))
            until = time.monotonic() + 30
            while len(commits) < 2 * PATIENCE / WORK and time.monotonic() < until:
                group.create_task(offer(client))
                await asyncio.sleep(WORK / 3)
            assert len(commits) >= 2 * PATIENCE / WORK
            assert server.counters()["refused"]["overload"] >= len(refusals)
            assert await transact(client, "other") is None

    refusals, commits = [], []
    asyncio.run(main())
    assert all(isinstance(error, cnb.Aborted) and error.can_retry_help for error in refusals)


@pytest.mark.parametrize("timeout", [None, 30])
def test_it_refuses_no_call_with_a_far_longer_timeout(pool, timeout):
    async def offer(client, group):
        while len(errors) < 10:
            group.create_task(transact(client, timeout=PATIENCE))
            await asyncio.sleep(WORK / 3)

    async def main():
        async with nodes(pool, "hot_key") as (server, client), asyncio.TaskGroup() as group:
            assert await transact(client) is None
            group.create_task(offer(client, group))
            async with asyncio.timeout(30):
                while not server.counters()["refused"]["overload"]:
                    await asyncio.sleep(WORK)
            for _ in range(2):
                errors.extend(await asyncio.gather(
                    *(transact(client, timeout=timeout) for _ in range(5))))

    errors = []
    asyncio.run(main())
    assert errors == [None] * 10


def test_cancelled_calls_without_a_timeout_cause_no_refusal(pool):
    async def hasty(client):
        try:
            await asyncio.wait_for(transact(client), PATIENCE)
        except TimeoutError:
            cancelled.append(1)

    async def main():
        async with nodes(pool, "hot_key") as (server, client), asyncio.TaskGroup() as group:
            while len(cancelled) < 100 and not server.counters()["refused"]["overload"]:
                group.create_task(hasty(client))
                await asyncio.sleep(WORK / 3)
            assert await transact(client) is None
            assert server.counters()["refused"]["overload"] == 0

    cancelled = []
    asyncio.run(main())


@pytest.mark.parametrize("first, deadline, timeout", [
    ("own_key", 60, PATIENCE), ("other", 60, PATIENCE), ("other", PATIENCE, None)])
def test_transactions_that_begin_with_another_handler_cause_no_refusal(pool, first, deadline,
                                                                       timeout):
    """The server forgets a transaction after a call of `other`, if the client has a log. Refusals
    of `work` would not shorten the queue, and would hit callers that can outlast it."""
    async def hasty(client):
        try:
            async with client.begin(deadline) as transaction:
                await client.call_async(transaction, SERVER, first, timeout=timeout)
                await client.call_async(transaction, SERVER, "work", b"0", timeout=timeout)
        except cnb.Error as error:
            errors.append(error)

    async def main():
        cnb.create("client", pool_bytes=12 << 20, segment_bytes=64 << 10)
        async with nodes(pool, "hot_key", "client") as (server, client):
            async with asyncio.TaskGroup() as group:
                while len(errors) < 200:
                    group.create_task(hasty(client))
                    if next(arrivals) % 20 == 0:
                        group.create_task(transact(client, deadline=2 * PATIENCE))
                    await asyncio.sleep(WORK / 3)
            assert server.counters()["refused"]["overload"] == 0

    errors, arrivals = [], itertools.count()
    asyncio.run(main())


def test_a_long_queue_that_meets_its_deadlines_is_served_whole_and_in_order(pool):
    async def one(client, number):
        assert await transact(client) is None
        order.append(number)

    async def main():
        async with nodes(pool, "hot_key") as (_, client):
            await asyncio.gather(*(one(client, number) for number in range(40)))

    order = []
    asyncio.run(main())
    assert order == list(range(40))
