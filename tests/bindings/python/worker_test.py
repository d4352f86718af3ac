"""Handlers that give their request to a worker thread."""
import asyncio
import collections
import contextlib
import queue
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor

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

    def serve(self, handler):
        self._worker.submit(self._free.wait)
        self.server.handle("work", handler)
        self.server.serve(SERVER)

    def call_all(self):
        def body(tid):
            self.attempts += 1
            for call in [self.client.start_call(tid, SERVER, "work", b"%d" % number)
                         for number in range(CALLS)]:
                call.wait()

        self.client.wait_for(SERVER, 60)
        self.client.run_transaction(body)

    def commit(self, handler):
        self.serve(handler)
        try:
            self.call_all()
        finally:
            self._free.set()
        self.server.drain(60)

    def commit_in_loop(self, handler):
        async def main():
            self._free.set()
            self.serve(handler)
            await asyncio.to_thread(self.call_all)

        asyncio.run(main())
        self.server.drain(60)


class QueueWorker:
    """A worker as programs write it, with the `submit` of an executor."""

    def __init__(self, kind=queue.Queue):
        self.errors, self.jobs, self.history = queue.Queue(), kind(), collections.deque()
        threading.Thread(target=self.work, daemon=True).start()

    def work(self):
        while job := self.jobs.get():
            run_job(*job)
            self.history.append(job)

    def submit(self, *job):
        self.jobs.put((future := Future(), *job))
        return future

    def shutdown(self):
        self.jobs.put(None)


class LoopWorker:
    def __init__(self):
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.work, daemon=True).start()

    def work(self):
        with contextlib.closing(self.loop):
            self.loop.run_forever()

    def submit(self, *job):
        future = Future()
        self.loop.call_soon_threadsafe(lambda: run_job(future, *job))
        return future

    def shutdown(self):
        self.loop.call_soon_threadsafe(self.loop.stop)


class OwnQueue(queue.Queue):
    def _init(self, maxsize):
        self.items = []

    def _qsize(self):
        return len(self.items)

    def _put(self, item):
        self.items.append(item)

    def _get(self):
        return self.items.pop(0)


def run_job(future, function, *arguments):
    try:
        future.set_result(function(*arguments))
    except cnb.Error as error:
        future.set_exception(error)


WORKERS = {"executor": lambda: ThreadPoolExecutor(1), "two threads": lambda: ThreadPoolExecutor(2),
           "queue": QueueWorker, "loop": LoopWorker, "own queue": lambda: QueueWorker(OwnQueue)}
# A deadlock would be found within this time.
LONG_PAUSE = 1


@pytest.fixture
def worker(request):
    yield (started := WORKERS[request.param]())
    started.shutdown()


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


def two_jobs(bank, worker, second_job):
    """The first handler has its turn before the others ask, and returns to the worker later."""
    def handler(request):
        is_first = bank.attempts == 1 and request.payload == b"0"
        if bank.attempts == 1 and not is_first:
            has_turn.wait(60)
        future = worker.submit(bank.store.add, request.tid, b"count")
        if is_first:
            future.result()
            has_turn.set()
            for _ in range(CALLS - 1):
                submitted.acquire()
            second_job(request)
        submitted.release()
        future.result()

    has_turn, submitted = threading.Event(), threading.Semaphore(0)
    bank.commit(handler)
    assert bank.store.data[b"count"] == CALLS


@pytest.mark.parametrize("worker", WORKERS, indirect=True)
def test_a_queued_job_for_which_the_holder_waits_is_a_deadlock(bank, worker):
    two_jobs(bank, worker,
             lambda request: worker.submit(bank.store.put, request.tid, b"other", 1).result())
    assert bank.attempts == 2


@pytest.mark.parametrize("worker", ["executor", "queue"], indirect=True)
def test_a_job_for_which_the_holder_does_not_wait_is_no_deadlock(bank, worker):
    two_jobs(bank, worker,
             lambda request: (worker.submit(repr, request.tid), time.sleep(LONG_PAUSE)))
    assert bank.attempts == 1


def test_a_thread_that_waits_for_the_lock_is_no_spare_thread(bank):
    def older_transaction():
        with bank.server.begin(600) as transaction:
            has_begun.set()
            has_turn.wait(60)
            job = pool.submit(bank.store.get, transaction.tid, b"count")
            is_waiting.set()
            job.result()

    def handler(request):
        if request.payload != b"0" and bank.attempts == 1:
            is_waiting.wait(60)
        job = pool.submit(bank.store.add, request.tid, b"count")
        submitted.release()
        job.result()
        if request.payload == b"0" and bank.attempts == 1:
            has_turn.set()
            for _ in range(CALLS):
                submitted.acquire()
            pool.submit(bank.store.put, request.tid, b"other", 1).result()

    has_begun, has_turn, is_waiting = threading.Event(), threading.Event(), threading.Event()
    submitted = threading.Semaphore(0)
    with ThreadPoolExecutor(2) as pool, ThreadPoolExecutor(1) as beside:
        older = beside.submit(older_transaction)
        has_begun.wait(60)
        bank.commit(handler)
        older.result()
    assert (bank.store.data[b"count"], bank.attempts) == (CALLS, 2)


@pytest.mark.parametrize("worker", ["executor", "queue"], indirect=True)
def test_a_slow_holder_that_does_not_need_the_worker_keeps_its_turn(bank, worker):
    two_jobs(bank, worker, lambda request: time.sleep(LONG_PAUSE))
    assert bank.attempts == 1


@pytest.mark.parametrize("threads", [CALLS - 2, CALLS + 3])
def test_a_holder_with_a_long_job_in_the_pool_keeps_its_turn(bank, threads):
    def handler(request):
        if request.payload != b"0":
            is_running.wait(60)
        pool.submit(bank.store.add, request.tid, b"count").result()
        if request.payload == b"0":
            pool.submit(lambda: (is_running.set(), time.sleep(LONG_PAUSE))).result()

    is_running = threading.Event()
    with ThreadPoolExecutor(threads) as pool:
        bank.commit(handler)
    assert (bank.store.data, bank.attempts) == ({b"count": CALLS}, 1)


def test_an_async_holder_that_sleeps_keeps_its_turn(bank):
    async def handler(request):
        if request.payload != b"0":
            await has_turn.wait()
        await asyncio.to_thread(bank.store.add, request.tid, b"count")
        if request.payload == b"0":
            has_turn.set()
            await asyncio.sleep(LONG_PAUSE)

    has_turn = asyncio.Event()
    bank.commit_in_loop(handler)
    assert (bank.store.data, bank.attempts) == ({b"count": CALLS}, 1)


@pytest.mark.parametrize("worker", ["executor"], indirect=True)
def test_async_handlers_that_share_a_worker_commit(bank, worker):
    async def handler(request):
        loop = asyncio.get_running_loop()
        if bank.attempts == 1:
            await all_have_begun.wait()
        old = await loop.run_in_executor(worker, bank.store.get, request.tid, b"count")
        await loop.run_in_executor(worker, lambda: bank.store.put(request, b"count", old + 1))

    all_have_begun = asyncio.Barrier(CALLS)
    bank.commit_in_loop(handler)
    assert (bank.store.data, bank.attempts) == ({b"count": CALLS}, 2)


def test_transactions_with_parallel_calls_share_a_small_pool(bank):
    async def handler(request):
        old = await asyncio.to_thread(bank.store.get, request.tid, b"count")
        await asyncio.to_thread(bank.store.put, request.tid, b"count", old + 1)

    async def main():
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor(3))
        bank._free.set()
        bank.serve(handler)
        await asyncio.gather(*(loop.run_in_executor(clients, bank.call_all) for _ in range(4)))

    with ThreadPoolExecutor(4) as clients:
        asyncio.run(main())
    bank.server.drain(60)
    assert bank.store.data == {b"count": 4 * CALLS}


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
