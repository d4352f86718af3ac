"""A server that gets more transactions than it can finish."""
import asyncio
import contextlib
import threading
import time

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"
WORK, PATIENCE = 0.02, 0.4


class Keys(cnb.LoggedState):
    def apply(self, record): pass
    def save(self): return []


@contextlib.asynccontextmanager
async def nodes(pool, kind):
    async def on_hot_key(request):
        await keys.write_async(request, "hot", [b""])
        await asyncio.sleep(WORK)

    def under_mutex(request):
        with mutex:
            time.sleep(WORK)

    keys, mutex = Keys("keys"), threading.Lock()
    async with (cnb.RpcNode(pool, [keys], plain_text=True) as server,
                cnb.RpcNode(None, peers=SERVER, plain_text=True) as client):
        server.handle("work", {"hot_key": on_hot_key, "mutex": under_mutex}[kind])
        server.handle("other", lambda request: None)
        server.serve(SERVER)
        await client.wait_for_async(SERVER, 60)
        yield server, client


async def transact(client, name="work", deadline=60, timeout=None):
    """Returns the error, or None after a commit."""
    try:
        async with client.begin(deadline) as transaction:
            await client.call_async(transaction, SERVER, name, timeout=timeout)
    except cnb.Error as error:
        return error


@pytest.mark.parametrize("kind, limit", [("hot_key", "deadline"), ("hot_key", "timeout"),
                                         ("mutex", "deadline")])
def test_it_refuses_new_transactions_and_goes_on_committing(pool, kind, limit):
    async def offer(client):
        error = await transact(client, **{limit: PATIENCE})
        if error is not None and "overloaded with calls of 'work'" in str(error):
            refusals.append(error)
        elif error is None and refusals:
            commits.append(1)

    async def main():
        async with nodes(pool, kind) as (server, client), asyncio.TaskGroup() as group:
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
