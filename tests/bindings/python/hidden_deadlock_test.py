"""Deadlocks through the program's threads and mutexes, and the limit on a wait for a lock."""
import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"


class Stock(cnb.LoggedState):
    value = 0

    def apply(self, record):
        self.value = int(record[0])

    def save(self):
        return [[b"%d" % self.value]]

    def get(self, tid):
        return self.look_up(tid, "n", lambda _: b"%d" % self.value, mode="exclusive")

    def put(self, request):
        self.write(request, "n", [request.payload])


@pytest.fixture
def closing():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def stock():
    return Stock("stock")


@pytest.fixture
def server(closing, pool, stock):
    node = closing.enter_context(cnb.RpcNode(pool, [stock], plain_text=True))
    node.handle("get", stock.get)
    node.handle("put", stock.put)
    node.serve(SERVER)
    return node


@pytest.fixture
def connect(closing, server):
    def open_client(address=SERVER):
        node = closing.enter_context(cnb.RpcNode(None, peers=address, plain_text=True, deadline=30))
        node.wait_for(address, 60)
        return node
    return open_client


def await_waiters(server, count):
    while server.counters()["lock_requests_waiting"] != count:
        time.sleep(0.005)


def test_transactions_that_share_a_thread_pool_all_commit(connect, server, stock):
    async def add(tid):
        value = int(await asyncio.to_thread(client.call, tid, SERVER, "get"))
        await asyncio.to_thread(client.call, tid, SERVER, "put", b"%d" % (value + 1))

    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(3))
        await asyncio.wait_for(
            asyncio.gather(*(client.run_transaction_async(add) for _ in range(8))), 25)

    client = connect()
    asyncio.run(main())
    assert server.run_transaction(stock.get) == b"8"


@pytest.mark.parametrize("through_middle", [False, True], ids=["direct", "through_middle"])
def test_a_waiter_frees_the_callers_only_thread(connect, through_middle):
    address = SERVER
    if through_middle:
        middle, address = connect(), "ipc://middle.socket"
        middle.handle("get", lambda request: middle.call(request, SERVER, "get"))
        middle.serve(address)
    client = connect(address)
    holder, waiter = client.begin(), client.begin()
    client.call(holder, address, "get")
    with pytest.raises(cnb.Aborted, match="occupies a thread"):
        client.call(waiter, address, "get")


def test_a_waiter_frees_a_mutex_of_the_server(connect, server, stock):
    def locked_get(request):
        with mutex:
            return stock.get(request)

    mutex = threading.Lock()
    server.handle("locked_get", locked_get)
    one, other = connect(), connect()
    holder, waiter = one.begin(), other.begin()
    one.call(holder, SERVER, "locked_get")
    waiting = other.start_call(waiter, SERVER, "locked_get")
    await_waiters(server, 1)
    one.call(holder, SERVER, "locked_get")
    with pytest.raises(cnb.Aborted, match="occupies a thread at node 1"):
        waiting.wait()
    holder.commit()


def test_a_waiter_in_another_process_outlasts_an_idle_holder(connect, server):
    one, other = connect(), connect()
    with one.begin() as holder:
        one.call(holder, SERVER, "get")
        waiter = other.begin()
        waiting = other.start_call(waiter, SERVER, "get")
        await_waiters(server, 1)
        time.sleep(0.5)
    assert waiting.wait() == b"0"


def test_a_waiter_outlasts_a_holder_that_waits_for_a_slow_call(connect, server):
    server.handle("slow", lambda request: time.sleep(0.4))
    client = connect()
    holder, waiter = client.begin(), client.begin()
    client.call(holder, SERVER, "get")
    slow = client.start_call(holder, SERVER, "slow")
    waiting = client.start_call(waiter, SERVER, "get")
    slow.wait()
    holder.commit()
    assert waiting.wait() == b"0"


@pytest.mark.parametrize("is_async", [False, True])
def test_a_lock_timeout_ends_a_wait_with_an_error_that_is_retried(pool, stock, is_async):
    with cnb.Node(pool, [stock], lock_timeout=0.05, deadline=30) as node:
        holder, waiter = node.begin(), node.begin()
        stock.get(holder)
        began = time.monotonic()
        with pytest.raises(cnb.Aborted, match="50 ms, which is the lock_timeout") as raised:
            asyncio.run(stock.lock_async(waiter, "n")) if is_async else stock.get(waiter)
        assert time.monotonic() - began >= 0.05 and raised.value.can_retry_help
        assert node.counters()["deadlocks"]["timeout"] == 1
        with pytest.raises(cnb.Aborted):
            waiter.commit()
        holder.commit()
