"""Handlers that give their request to a worker thread."""
import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"
CALLS = 5


class Store(cnb.LoggedState):
    def __init__(self):
        super().__init__("store")
        self.data = {}

    def apply(self, record):
        self.data[record[0]] = int(record[1])

    def save(self):
        return []

    def get(self, tid, key):
        return self.look_up(tid, key, lambda own: int(own[-1][1]) if own else self.data.get(key, 0),
                            mode="exclusive")

    def put(self, tid, key, value):
        self.write(tid, key, [key, b"%d" % value])

    def add(self, tid, key):
        self.put(tid, key, self.get(tid, key) + 1)


class Bank:
    """In the first attempt, all handlers have begun before the worker gets any work."""

    def __init__(self, closing, pool):
        self.store, self.attempts = Store(), 0
        self.server = closing.enter_context(
            cnb.RpcNode(pool, [self.store], plain_text=True))
        self.client = closing.enter_context(
            cnb.RpcNode(None, peers=SERVER, plain_text=True, deadline=600))
        self._worker = closing.enter_context(ThreadPoolExecutor(1))
        self._free = threading.Event()
        self._jobs = 0

    def in_worker(self, *job):
        future = self._worker.submit(*job)
        self._jobs += 1
        if self._jobs >= CALLS:
            self._free.set()
        return future.result()

    def commit(self, handler):
        def body(tid):
            self.attempts += 1
            for call in [self.client.start_call(tid, SERVER, "work", b"%d" % number)
                         for number in range(CALLS)]:
                call.wait()

        self._worker.submit(self._free.wait)
        self.server.handle("work", handler)
        self.server.serve(SERVER)
        self.client.wait_for(SERVER, 60)
        self.client.run_transaction(body)
        self.server.drain(60)


@pytest.fixture
def bank(pool):
    with contextlib.ExitStack() as closing:
        yield Bank(closing, pool)


def test_whole_updates_through_one_worker_commit_at_the_second_attempt(bank):
    def post(request):
        bank.in_worker(bank.store.add, request.tid, b"count")
        bank.in_worker(bank.store.put, request.tid, request.payload, 1)

    bank.commit(post)
    assert bank.attempts == 2
    assert bank.store.data == {b"count": CALLS} | {b"%d" % number: 1 for number in range(CALLS)}


def test_a_read_and_a_later_write_lose_no_update(bank):
    def add(request):
        old = bank.in_worker(bank.store.get, request.tid, b"count")
        bank.in_worker(bank.store.put, request.tid, b"count", old + 1)

    bank.commit(add)
    assert (bank.store.data, bank.attempts) == ({b"count": CALLS}, 2)


def test_a_key_that_a_worker_has_written_guards_other_state(bank):
    def deposit(request):
        bank.in_worker(bank.store.put, request.tid, b"account", 1)
        old = balances.get(request.tid, 0)
        bank.in_worker(bank.store.put, request.tid, request.payload, 1)
        balances[request.tid] = old + 1

    balances = {}
    bank.commit(deposit)
    assert list(balances.values())[-1] == CALLS


def test_a_handler_that_pauses_between_two_jobs_of_a_pool_keeps_its_turn(bank):
    def slow(request):
        threads.submit(bank.store.add, request.tid, b"count").result()
        has_turn.set()
        time.sleep(0.3)
        threads.submit(bank.store.add, request.tid, b"count").result()

    def quick(request):
        has_turn.wait(60)
        threads.submit(bank.store.add, request.tid, b"count").result()

    has_turn = threading.Event()
    with ThreadPoolExecutor(8) as threads:
        bank._free.set()
        bank.commit(lambda request: (slow if request.payload == b"0" else quick)(request))
    assert (bank.store.data, bank.attempts) == ({b"count": CALLS + 1}, 1)


def test_a_worker_waits_for_room_for_its_calls(pool):
    async def mail(request):
        mailed.append(1)
        if len(mailed) == 512:
            asyncio.get_running_loop().call_later(0.2, released.set)
        await released.wait()

    def send_all(tid):
        for call in [front.start_call(tid, SERVER, "mail") for _ in range(600)]:
            call.wait()

    async def main():
        mailer.handle("mail", mail)
        mailer.serve(SERVER)
        front.handle("all", lambda request: worker.submit(send_all, request.tid).result())
        front.serve("ipc://front")
        await front.wait_for_async(SERVER, 60)
        await client.wait_for_async("ipc://front", 60)
        await client.call_async(None, "ipc://front", "all")

    mailed, released = [], asyncio.Event()
    with (ThreadPoolExecutor(1) as worker, cnb.RpcNode(pool, plain_text=True) as mailer,
          cnb.RpcNode(None, peers=SERVER, plain_text=True) as front,
          cnb.RpcNode(None, peers="ipc://front", plain_text=True) as client):
        asyncio.run(main())
    assert len(mailed) == 600
