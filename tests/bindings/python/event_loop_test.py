"""Event loops as nodes: async handlers, cancelled calls, and what a service needs beside them."""
import asyncio
import contextlib
import contextvars
import gc
import json
import os
import pathlib
import queue
import random
import signal
import subprocess
import sys
import threading
import time

import pytest
import uvloop

import cinnabar_log as cnb

SERVER = "ipc://server.socket"


class Counter(cnb.LoggedState):
    value = 0

    def apply(self, record):
        self.value = int(record[0])

    def save(self):
        return [[b"%d" % self.value]]

    async def increment(self, request):
        await asyncio.wait_for(self.lock_async(request, "value"), 60)  # That makes another task.
        old = self.look_up(request, "value", lambda own: int(own[-1][0]) if own else self.value)
        await asyncio.sleep(0)
        await self.write_async(request, "value", [b"%d" % (old + 1)])


def open_server(counter=None, **options):
    if not os.path.exists("server.pool"):
        cnb.create("server.pool", pool_bytes=16 << 20)
    return cnb.RpcNode("server.pool", [counter] if counter else [], plain_text=True, **options)


async def connect(server, **handlers):
    for name, handler in handlers.items():
        server.handle(name, handler)
    server.serve(SERVER)
    client = cnb.RpcNode(None, plain_text=True)
    client.add_peer(SERVER)
    await client.wait_for_async(SERVER, 60)
    return client


async def soon(condition):
    while not condition():
        await asyncio.sleep(0.005)


def in_loop(test):
    @pytest.mark.parametrize("library", [asyncio, uvloop], ids=["asyncio", "uvloop"])
    def run(library):
        debug = library is asyncio and sys.flags.dev_mode  # That mode of uvloop is very slow.
        with asyncio.Runner(debug=debug, loop_factory=library.new_event_loop) as runner:
            runner.run(asyncio.wait_for(test(), 120))
    run.__name__ = test.__name__
    return run


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@in_loop
async def test_async_handlers_of_one_transaction_lose_no_update():
    counter = Counter("counter")
    server = open_server(counter)
    async with server, await connect(server, add=counter.increment) as client:
        async with client.begin() as transaction:
            calls = [client.call_async(transaction, SERVER, "add") for _ in range(600)]
            await asyncio.gather(*calls)
        async with server.begin() as reading:
            await counter.lock_async(reading, "value")
            assert counter.value == 600
        assert server.counters()["peers"] == 1
        assert "\ncinnabar_peers 1\n" in server.metrics_text()


@in_loop
async def test_an_async_handler_runs_in_the_loop_and_reports_errors():
    async def work(request):
        assert threading.current_thread() is threading.main_thread()
        assert 0 < request.time_left <= 60 and not request.is_caller_gone
        assert request.caller != 1 and request.client() != request.tid
        if request.payload == b"return":
            return cnb.ProgramError(404, "no such seat")
        raise cnb.ProgramError(7, "sold out") if request.payload == b"raise" else KeyError("seat")

    async with open_server() as server, await connect(server, work=work) as client:
        for payload, number, outcome in ((b"return", 404, "COMMITTED"), (b"raise", 7, "ABORTED"),
                                         (b"crash", None, "ABORTED")):
            transaction = client.begin()
            with pytest.raises(cnb.Error, match="seat|sold out") as raised:
                await client.call_async(transaction, SERVER, "work", payload)
            assert getattr(raised.value, "number", None) == number
            await asyncio.gather(transaction.commit_async(), return_exceptions=True)
            assert transaction.outcome.name == outcome


@in_loop
async def test_task_groups_keep_retries_and_program_errors():
    lost = cnb.Aborted("lost")
    failures = [[lost, lost], [lost, cnb.ProgramError(7)], [lost, KeyError()],
                [lost, cnb.Undecided("of another transaction")]]

    async def throw(error):
        raise error

    async def work(request):
        async with asyncio.TaskGroup() as group:
            for error in failures.pop(0):
                group.create_task(throw(error))

    async def body(tid):
        async with asyncio.TaskGroup() as group:
            group.create_task(client.call_async(tid, SERVER, "work"))

    async with open_server() as server, await connect(server, work=work) as client:
        for code in "program", "failed", "undecided":
            with pytest.raises(ExceptionGroup) as raised:
                await client.run_transaction_async(body)
            assert raised.value.exceptions[0].code == code


@in_loop
async def test_a_handler_inherits_no_context_variable():
    user = contextvars.ContextVar("user", default=b"none")
    user.set(b"admin")

    async def who(request):
        return user.get()

    async with open_server() as server, await connect(server, who=who) as client:
        assert await client.call_async(None, SERVER, "who") == b"none"


@in_loop
async def test_no_handler_begins_for_a_transaction_that_aborted_while_the_loop_was_busy():
    begun = []

    async def work(request):
        begun.append(request.payload)

    async with (open_server() as server,
                await connect(server, work=work, ping=lambda request: None) as client):
        transaction = client.begin()
        calls = [client.start_call(transaction, SERVER, "work", b"late") for _ in range(20)]
        client.call(None, SERVER, "ping")  # The node's threads have taken over from the loop.
        transaction.abort()
        while server.outcome(transaction.tid) is not cnb.Outcome.ABORTED:
            client.call(None, SERVER, "ping")
        await client.call_async(None, SERVER, "work", b"next")
        assert begun == [b"next"]
        for call in calls:
            with pytest.raises(cnb.Aborted):
                await asyncio.to_thread(call.wait)


@in_loop
async def test_after_many_calls_were_skipped_the_newest_begins_first():
    begun = []

    async def work(request):
        begun.append(int(request.payload))

    async def order_of_a_burst(aborts=False):
        begun.clear()
        transaction = client.begin()
        calls = [client.start_call(transaction, SERVER, "work", b"%d" % one) for one in range(40)]
        client.call(None, SERVER, "ping")
        while aborts and server.outcome(transaction.tid) is not cnb.Outcome.ABORTED:
            transaction.abort()
            client.call(None, SERVER, "ping")
        await asyncio.gather(*(asyncio.to_thread(one.wait) for one in calls),
                             return_exceptions=True)
        steps = [after - before for before, after in zip(begun, begun[1:])]
        return "newest first" if steps.count(-1) > 20 else "other"

    asyncio.get_running_loop().time = lambda: 0  # The overload lasts however slow the machine is.
    async with (open_server() as server,
                await connect(server, work=work, ping=lambda request: None) as client):
        assert await order_of_a_burst() != "newest first"
        # The abort can overtake the calls, and then the node skips them before the loop sees them.
        for _ in range(100):
            await order_of_a_burst(aborts=True)
            if (order := await order_of_a_burst()) == "newest first":
                break
        assert order == "newest first" and len(begun) == 40
        del asyncio.get_running_loop().time


@in_loop
async def test_no_plain_handler_begins_after_its_deadline():
    begun = []
    async with open_server() as server, await connect(server, work=begun.append) as client:
        for _ in range(50):  # A call states its time in whole milliseconds, so these have none.
            with pytest.raises(cnb.Error), client.begin(0.001) as transaction:
                client.call(transaction, SERVER, "work")
    assert not begun


@in_loop
async def test_the_retries_of_many_transactions_with_deadlocked_handlers_run_them_in_turn():
    counter, readers = Counter("counter"), {}

    async def upgrade(request):
        await counter.lock_async(request, request.payload, "shared")
        readers[request.payload] = readers.get(request.payload, 0) + 1
        await asyncio.sleep(0.01)
        await soon(lambda: readers[request.payload] >= 2)
        await counter.lock_async(request, request.payload)

    async def attempt(key, transaction):
        async with transaction:
            await asyncio.gather(*(client.call_async(transaction, SERVER, "upgrade", b"%d" % key)
                                   for _ in range(2)))

    async with open_server(counter) as server, await connect(server, upgrade=upgrade) as client:
        first = [client.begin() for _ in range(100)]
        ends = await asyncio.gather(*map(attempt, range(100), first), return_exceptions=True)
        assert all(isinstance(end, cnb.Aborted) for end in ends)
        await asyncio.gather(*map(attempt, range(100), map(client.retry, first)))


@in_loop
async def test_a_handler_sees_a_cancelled_call_and_is_cancelled_at_its_deadline():
    seen = []

    async def hang(request):
        seen.append("begun")
        try:
            await soon(lambda: request.is_caller_gone)
            seen.append("gone")
            await asyncio.sleep(3600)
        except asyncio.CancelledError:
            seen.append("cancelled")
            raise

    async with open_server(deadline=3) as server, await connect(server, hang=hang) as client:
        call = asyncio.create_task(client.call_async(None, SERVER, "hang"))
        await soon(lambda: seen)
        call.cancel()
        await soon(lambda: "cancelled" in seen)
    assert seen == ["begun", "gone", "cancelled"]


@in_loop
async def test_each_handler_is_cancelled_at_its_own_deadline():
    begun, cancelled = [], []

    async def hang(request):
        begun.append(request.payload)
        try:
            await asyncio.sleep(3600)
        finally:
            cancelled.append(request.payload)

    async def call(deadline):
        with pytest.raises(cnb.Error), client.begin(deadline) as transaction:
            await client.call_async(transaction, SERVER, "hang", b"%g" % deadline)

    async with open_server() as server, await connect(server, hang=hang) as client:
        distant = asyncio.create_task(call(3000))
        await soon(lambda: begun)
        for deadline in 0.09, 0.3, 0.3:
            await call(deadline)
        await soon(lambda: sorted(cancelled) == sorted(begun[1:]))  # A late one has not begun.
        distant.cancel()
        server.close()
        await soon(lambda: b"3000" in cancelled)


@in_loop
async def test_a_handler_that_is_cancelled_before_it_begins_answers_its_call():
    def cancelled_task(loop, coroutine, **options):
        task = asyncio.Task(coroutine, loop=loop, **options)
        task.cancel()
        return task

    async def never(_):
        pytest.fail("the handler has begun")

    async with open_server(deadline=3000) as server, await connect(server, never=never) as client:
        asyncio.get_running_loop().set_task_factory(cancelled_task)
        with pytest.raises(cnb.Error, match="was cancelled"):
            await client.call_async(None, SERVER, "never")
        asyncio.get_running_loop().set_task_factory(None)


def test_a_transfer_costs_the_loop_few_callbacks():
    class CountingLoop(asyncio.SelectorEventLoop):
        timers = callbacks = 0

        def call_soon(self, callback, *arguments, **options):
            self.callbacks += 1
            return super().call_soon(callback, *arguments, **options)

        def call_at(self, *arguments, **options):
            self.timers += 1
            return super().call_at(*arguments, **options)

    async def join(_):
        pass

    async def transfer(client):
        async with client.begin() as transaction:
            await client.call_async(transaction, SERVER, "join")

    async def main(loop):
        async with open_server(loop_leads=False) as server:
            server.handle("join", join)
            server.serve(SERVER)
            async with cnb.RpcNode(None, peers=SERVER, plain_text=True, loop_leads=False) as client:
                await client.wait_for_async(SERVER, 60)
                loop.timers = loop.callbacks = 0
                await asyncio.gather(*(transfer(client) for _ in range(200)))
                # A task begins, resumes twice and reports to gather(), and its handler begins.
                assert loop.callbacks <= 5 * 200 + 5
                assert loop.timers < 200

    with asyncio.Runner(loop_factory=CountingLoop) as runner:
        runner.run(main(runner.get_loop()))


def test_ctrl_c_within_the_end_of_a_commit_loses_no_result(monkeypatch):
    note = cnb.Transaction._note_completion
    interrupts = [KeyboardInterrupt]

    def interrupted(*arguments):
        if interrupts:
            raise interrupts.pop()
        note(*arguments)

    monkeypatch.setattr(cnb.Transaction, "_note_completion", interrupted)
    with cnb.Node(None) as node, contextlib.closing(asyncio.new_event_loop()) as loop:
        transaction = node.begin()
        task = loop.create_task(asyncio.wait_for(transaction.commit_async(), 60))
        with pytest.raises(KeyboardInterrupt):
            loop.run_until_complete(task)
        loop.run_until_complete(task)
        assert transaction.outcome is cnb.Outcome.COMMITTED


@in_loop
async def test_cancelled_calls_hold_no_thread_and_are_not_sent():
    begun, may_return = [], asyncio.Event()

    async def hold(request):
        begun.append(request.payload)
        await may_return.wait()

    async with open_server() as server, await connect(server, hold=hold) as client:
        calls = [asyncio.create_task(client.call_async(None, SERVER, "hold"))
                 for _ in range(10_000)]
        await soon(lambda: len(begun) == 256)
        assert len(os.listdir("/proc/self/task")) < 100
        for call in reversed(calls):  # The end of one that was sent makes room for the next.
            call.cancel()
        await asyncio.wait(calls)
        may_return.set()
        await client.call_async(None, SERVER, "hold", b"last")
        assert begun == [b""] * 256 + [b"last"]


@in_loop
async def test_a_commit_can_be_awaited_again():
    may_vote, tids = threading.Event(), []

    class Slow(cnb.Participant):
        name, role = "slow", "two_phase"

        def vote(self, question):
            may_vote.wait()
            return cnb.Vote.VOLATILE

        def end(self, tid, outcome):
            pass

    def join(request):
        slow.enter(request).close()

    async def body(tid):
        tids.append(tid)
        await client.call_async(tid, SERVER, "join")

    slow = Slow()
    async with open_server(slow) as server, await connect(server, join=join) as client:
        transaction = client.begin()
        await body(transaction.tid)
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(transaction.commit_async(), 0.05)
        with pytest.raises(cnb.Undecided, match="await commit_async"):
            transaction.commit()
        running = asyncio.create_task(client.run_transaction_async(body))
        await soon(lambda: len(client._owned) == 2)
        running.cancel()
        may_vote.set()
        await transaction.commit_async()
        assert await client.outcome_async(tids[-1]) is cnb.Outcome.COMMITTED


@in_loop
async def test_a_transaction_is_retried_across_the_restart_of_a_peer():
    counter = Counter("counter")
    server = open_server()
    async with await connect(server) as client:
        server.close()
        running = asyncio.create_task(client.run_transaction_async(
            lambda tid: client.call_async(tid, SERVER, "add"), deadline=30, retry_unavailable=True))
        await asyncio.sleep(0.1)
        with pytest.raises(cnb.Unavailable):
            client.run_transaction(lambda tid: client.call(tid, SERVER, "add"))
        async with open_server(counter) as server:
            server.handle("add", counter.increment)
            server.serve(SERVER)
            await running
        assert counter.value == 1
        client.remove_peer(SERVER)
        with pytest.raises(cnb.InvalidArgument):
            await client.call_async(None, SERVER, "add")


@in_loop
async def test_leaving_async_with_sends_the_replies_of_running_handlers():
    begun = asyncio.Event()

    async def slow(request):
        begun.set()
        await asyncio.sleep(0.2)
        return b"done"

    async with open_server() as server:
        client = await connect(server, slow=slow)
        call = asyncio.create_task(client.call_async(None, SERVER, "slow"))
        await begun.wait()
    assert await call == b"done"
    client.close()


def test_a_closed_loop_fails_its_calls_and_hangs_nothing():
    async def hang(request):
        begun.set()
        await asyncio.sleep(3600)

    async def main():
        client = await connect(server, hang=hang)
        call = client.start_call(None, SERVER, "hang")
        while not begun.is_set():
            await asyncio.sleep(0.005)
        return client, call

    begun = threading.Event()
    with open_server(deadline=3000) as server:
        with pytest.raises(TypeError, match="within the event loop"):
            server.handle("hang", hang)
        client, call = asyncio.run(main())
        gc.collect()
        with client:
            with pytest.raises(cnb.Error, match="was cancelled"):
                call.wait()
            with pytest.raises(cnb.Unavailable, match="event loop"):
                client.call(None, SERVER, "hang")


def test_a_commit_outlives_its_loop():
    async def begin_commit():
        commit = asyncio.create_task(transaction.commit_async())
        await asyncio.sleep(0)
        commit.cancel()

    with open_server() as server, asyncio.run(connect(server, join=lambda _: None)) as client:
        transaction = client.begin()
        client.call(transaction, SERVER, "join")
        asyncio.run(begin_commit())
        while asyncio.run(client.outcome_async(transaction)) is cnb.Outcome.UNDECIDED:
            time.sleep(0.01)
        asyncio.run(transaction.commit_async())
        transaction.commit()
        assert transaction.outcome is cnb.Outcome.COMMITTED


@pytest.mark.parametrize("finish", [cnb.Transaction.commit,
                                    lambda transaction: asyncio.run(transaction.commit_async())])
def test_a_loop_ends_as_soon_as_it_has_the_result_of_a_commit(finish):
    async def begin_commit():
        commit = asyncio.create_task(transaction.commit_async())
        await asyncio.sleep(0)
        commit.cancel()

    class Voter(cnb.Participant):
        name = "voter"

        def vote(self, _):
            may_vote.wait(60)
            return cnb.Vote.VOLATILE

        def end(self, *_):
            pass

    may_vote, voter, loop = threading.Event(), Voter(), asyncio.new_event_loop()
    cnb.create("server.pool", pool_bytes=16 << 20)
    with cnb.RpcNode("server.pool", [voter], plain_text=True) as server, contextlib.closing(loop):
        def join(request):
            with voter.enter(request):
                pass

        with asyncio.run(connect(server, join=join)) as client:
            transaction = client.begin()
            client.call(transaction, SERVER, "join")
            loop.run_until_complete(begin_commit())
            may_vote.set()
            while not transaction._commit.done():
                loop.stop()
                loop.run_forever()  # After stop(), it makes one iteration.
            finish(transaction)
            assert transaction.outcome is cnb.Outcome.COMMITTED


def test_ctrl_c_within_the_delivery_loses_no_result(monkeypatch):
    def interrupt(*_):
        monkeypatch.undo()
        raise KeyboardInterrupt

    async def wait_thrice():
        waits = (node.wait_for_async(SERVER, 0.001) for _ in range(3))
        return await asyncio.wait_for(asyncio.gather(*waits, return_exceptions=True), 60)

    loop = asyncio.new_event_loop()
    with cnb.RpcNode(None, peers=SERVER, plain_text=True) as node, contextlib.closing(loop):
        monkeypatch.setattr(cnb._awaiting, "error_of", interrupt)
        task = loop.create_task(wait_thrice())
        with pytest.raises(KeyboardInterrupt):
            loop.run_until_complete(task)
        assert [error.code for error in loop.run_until_complete(task)] == 3 * ["timed_out"]


def test_a_plain_handler_keeps_its_thread_locals():
    local, opened = threading.local(), []

    def query(request):
        if not hasattr(local, "connection"):
            local.connection = opened.append(threading.get_native_id())

    with open_server() as server, asyncio.run(connect(server, query=query)) as client:
        for _ in range(100):
            client.call(None, SERVER, "query")
    assert len(opened) == len(set(opened))


@in_loop
async def test_a_loop_that_leads_runs_no_apply_and_leaves_no_descriptor_behind():
    loop = asyncio.get_running_loop()

    class Watched(Counter):
        is_open = False

        def apply(self, record):
            if self.is_open:
                asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result(30)
                self.value += 1

    async def use_nodes():
        with open_server(counter := Watched("counter")) as server:
            with await connect(server, increment=counter.increment) as client:
                counter.is_open = True
                for _ in range(5):
                    async with client.begin() as transaction:
                        await client.call_async(transaction, SERVER, "increment")
                await soon(lambda: counter.value == 5)
                assert server._lead._leader() and client._lead._leader()
        await asyncio.sleep(0.01)

    await use_nodes()
    descriptors = len(os.listdir("/proc/self/fd"))
    await use_nodes()
    await soon(lambda: len(os.listdir("/proc/self/fd")) <= descriptors)


@in_loop
async def test_a_handler_without_time_left_times_out():
    async def linger(_):
        await asyncio.Event().wait()

    faults = []
    asyncio.get_running_loop().set_exception_handler(lambda _, fault: faults.append(fault))
    with open_server(deadline=0.001) as server, await connect(server, linger=linger) as client:
        for _ in range(20):
            with pytest.raises(cnb.TimedOut):
                await client.call_async(None, SERVER, "linger")
    assert not faults


@in_loop
async def test_a_close_in_the_loop_does_not_wait_for_the_loops_handlers():
    running = asyncio.Event()

    async def linger(_):
        running.set()
        await asyncio.Event().wait()

    server = open_server(deadline=60)
    with await connect(server, linger=linger) as client:
        call = asyncio.create_task(client.call_async(None, SERVER, "linger"))
        await running.wait()
        await server.drain_async()
        server.close()
        with pytest.raises(cnb.Unavailable):
            await call


class Branch:
    """A process of bank_node.py, which adds what it was told to the ledger."""

    def __init__(self, number, seed, ledger):
        program = pathlib.Path(__file__).with_name("bank_node.py")
        self.process = subprocess.Popen(
            [sys.executable, program, str(number), str(seed)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self.answers = queue.Queue()
        self.reader = threading.Thread(target=self.read, args=[ledger])
        self.reader.start()

    def read(self, ledger):
        for line in self.process.stdout:
            word, _, rest = line.partition(" ")
            if word not in ledger:
                self.answers.put(rest)
            elif rest.endswith("\n"):
                ledger[word].add(rest.strip())

    def usage(self):
        """Its anonymous memory in KiB, and its threads."""
        with open(f"/proc/{self.process.pid}/status") as status:
            fields = dict(line.split(":", 1) for line in status)
        return int(fields["RssAnon"].split()[0]), int(fields["Threads"])

    def kill(self):
        with self.process:
            self.process.kill()
            self.reader.join()


def test_a_bank_of_event_loops_keeps_its_ledger_under_kills_and_stops():
    seed = int(os.environ.get("CINNABAR_SEED", 1))
    print("seed", seed)
    draw = random.Random(seed)
    ledger = {"committed": set(), "aborted": set(), "undecided": set()}
    branches = {number: Branch(number, draw.getrandbits(30), ledger) for number in (1, 2, 3)}

    def await_commits(more):
        wanted, until = len(ledger["committed"]) + more, time.monotonic() + 120
        while len(ledger["committed"]) < wanted:
            assert time.monotonic() < until
            time.sleep(0.01)

    def ask_all():
        for branch in branches.values():
            print(file=branch.process.stdin)
        return [branch.answers.get(timeout=120) for branch in branches.values()]

    try:
        for fault in range(int(os.environ.get("CINNABAR_RUNS", 8))):
            await_commits(10)
            number = draw.choice(list(branches))
            if fault % 2 == 0:
                branches[number].kill()
                branches[number] = Branch(number, draw.getrandbits(30), ledger)
            else:
                branches[number].process.send_signal(signal.SIGSTOP)
                time.sleep(draw.random() / 2)
                branches[number].process.send_signal(signal.SIGCONT)
        await_commits(200)
        early = [branch.usage() for branch in branches.values()]
        await_commits(int(os.environ.get("CINNABAR_COMMITS", 800)))
        late = [branch.usage() for branch in branches.values()]
        print("KiB of memory and threads:", early, "then", late)
        ask_all()
        states = [json.loads(answer) for answer in ask_all()]
    finally:
        for branch in branches.values():
            branch.kill()
    kept = sorted(states[0]["transfers"])
    assert [sorted(state["transfers"]) for state in states] == [sorted(set(kept))] * 3
    assert ledger["committed"] <= set(kept)
    assert ledger["aborted"] and ledger["aborted"].isdisjoint(kept)
    assert sum(state["sum"] for state in states) == 0
    for (early_kib, _), (late_kib, late_threads) in zip(early, late):
        assert late_kib < early_kib + 4096 + len(kept) // 4  # A branch keeps each transfer's name.
        assert late_threads < 64
    assert max(state["descriptors"] for state in states) < 40
