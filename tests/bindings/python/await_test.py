"""Appends, commits, followers and lock waits in an event loop."""
import asyncio
import gc
import os
import runpy
import signal
import socket
import subprocess
import sys
import threading
import time

import pytest

import cinnabar_log as cnb

MEDIA = pytest.mark.parametrize("emulate", [None, "cache_line"])


def run(main):
    return asyncio.run(asyncio.wait_for(main, 50))


@pytest.fixture
def store(source):
    return runpy.run_path(source / "bindings/examples/key_value.py")["Store"]("store")


@MEDIA
def test_an_awaited_append_is_durable(pool, emulate):
    async def append(stream, number):
        lsn = await stream.append_async(b"%d" % number, kind=7)
        assert stream.state.durable > lsn

    async def main(stream):
        await asyncio.gather(*(append(stream, number) for number in range(200)))

    with cnb.Log(pool, cnb.Options(emulate=emulate)) as log:
        stream = log.stream("s", create=True)
        run(main(stream))
        assert [(one.payload, one.kind) for one in stream] == [(b"%d" % n, 7) for n in range(200)]


def test_a_refused_force_raises_at_once(pool):
    with cnb.Log(pool) as log, pytest.raises(cnb.Error, match="never appended"):
        run(log.stream("s", create=True).force_async(1 << 30))


def test_a_cancelled_append_disturbs_no_other(pool):
    async def main(stream):
        tasks = [asyncio.create_task(stream.append_async(b"x")) for _ in range(20)]
        await asyncio.sleep(0)
        for task in tasks[::2]:
            task.cancel()
        return await asyncio.gather(*tasks[1::2])

    with cnb.Log(pool) as log:
        stream = log.stream("s", create=True)
        assert max(run(main(stream))) < stream.state.durable


def test_a_close_finishes_what_is_in_flight(pool):
    async def main():
        with cnb.Log(pool) as log:
            stream = log.stream("s", create=True)
            tasks = [asyncio.create_task(stream.append_async(b"x")) for _ in range(20)]
            await asyncio.sleep(0)
        return await asyncio.gather(*tasks)

    lsns = run(main())
    with cnb.Log(pool) as log:
        assert [one.lsn for one in log.stream("s")] == lsns


def test_loops_leave_no_descriptor_open(pool):
    with cnb.Log(pool) as log:
        stream = log.stream("s", create=True)
        before = len(os.listdir("/proc/self/fd"))
        for _ in range(20):
            run(stream.append_async(b"x"))
    gc.collect()
    assert len(os.listdir("/proc/self/fd")) <= before


def test_lazy_records_become_durable_without_a_force(pool):
    with cnb.Log(pool, cnb.Options(force_lazy_within=0.005)) as log:
        stream = log.stream("s", create=True)
        stream.wait_durable(stream.append(b"x", force=False), 50)
    with cnb.Log(pool) as log:
        stream = log.stream("s")
        lsn = stream.append(b"y", force=False)
        stream.request_force(lsn)
        stream.wait_durable(lsn, 50)


def test_followers_hold_no_thread_and_may_share_a_reader(pool):
    async def main(stream):
        threads = len(os.listdir("/proc/self/task"))
        shared = stream.read()
        own = [asyncio.create_task(stream.read().next_async()) for _ in range(2000)]
        sharing = [asyncio.create_task(shared.next_async()) for _ in range(2)]
        await asyncio.sleep(0.1)
        assert len(os.listdir("/proc/self/task")) < threads + 10
        own.pop().cancel()
        stream.append(b"one")
        stream.append(b"two")
        assert {record.payload for record in await asyncio.gather(*own)} == {b"one"}
        assert {record.payload for record in await asyncio.gather(*sharing)} == {b"one", b"two"}
        last = asyncio.create_task(shared.next_async())
        await asyncio.sleep(0.01)
        shared.close()
        with pytest.raises(cnb.Closed):
            await last

    with cnb.Log(pool) as log:
        run(main(log.stream("s", create=True)))


def test_a_follower_shares_the_loop_with_the_writer(pool):
    async def follow(stream, seen):
        async for record in stream.follow_async():
            seen.put_nowait(record.payload)

    async def main(stream):
        seen = asyncio.Queue()
        follower = asyncio.create_task(follow(stream, seen))
        for word in b"one", b"two", b"three":
            await stream.append_async(word)
            assert await seen.get() == word
        follower.cancel()
        assert [one.payload async for one in stream.follow_async(timeout=0.01)][-1] == b"three"

    with cnb.Log(pool) as log:
        run(main(log.stream("s", create=True)))


@MEDIA
def test_tasks_on_one_key_take_turns(pool, store, emulate):
    async def count(tid):
        await store.lock_async(tid, b"key")
        before = int(store.get(tid, b"key") or 0)
        await asyncio.sleep(0)
        store.put(tid, b"key", b"%d" % (before + 1))
        return before

    async def main(node):
        return await asyncio.gather(*(node.run_transaction_async(count) for _ in range(40)))

    with cnb.Node(pool, [store], options=cnb.Options(emulate=emulate)) as node:
        assert sorted(run(main(node))) == list(range(40))
    again = type(store)("store")
    with cnb.Node(pool, [again]):
        assert again.data == {b"key": b"40"}


def test_a_deadlock_between_tasks_is_retried(pool, store):
    async def main(node):
        both_hold_one, holders = asyncio.Event(), []

        def body(first, second):
            async def write_both(tid):
                await store.lock_async(tid, first)
                holders.append(tid)
                if len(holders) == 2:
                    both_hold_one.set()
                await both_hold_one.wait()
                await store.lock_async(tid, second)
                store.put(tid, first, b"done")
            return node.run_transaction_async(write_both)

        await asyncio.gather(body(b"a", b"b"), body(b"b", b"a"))
        assert len(holders) >= 3

    with cnb.Node(pool, [store]) as node:
        run(main(node))
    assert store.data == {b"a": b"done", b"b": b"done"}


def test_a_cancelled_lock_wait_gives_up_its_place(pool, store):
    async def put(node, value):
        async with node.begin() as transaction:
            await store.lock_async(transaction.tid, b"key")
            store.put(transaction.tid, b"key", value)
        return transaction.outcome

    async def main(node):
        async with node.begin() as holder:
            store.put(holder.tid, b"key", b"first")
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(put(node, b"cancelled"), 0.05)
        assert await put(node, b"last") is cnb.Outcome.COMMITTED
        node.drain()

    with cnb.Node(pool, [store]) as node:
        run(main(node))
    assert store.data == {b"key": b"last"}


def test_thousands_of_waiters_hold_no_thread(pool, store):
    async def lock(node):
        async with node.begin() as transaction:
            await store.lock_async(transaction, b"key")

    async def main(node):
        # In its debug mode, asyncio spends most of the time on a traceback for each task.
        asyncio.get_running_loop().set_debug(False)
        async with node.begin() as holder:
            await store.lock_async(holder, b"key")
            threads = len(os.listdir("/proc/self/task"))
            tasks = [asyncio.create_task(lock(node)) for _ in range(10_000)]
            await asyncio.sleep(0)
            assert len(os.listdir("/proc/self/task")) <= threads
            for task in tasks[100:]:
                task.cancel()
        await asyncio.wait(tasks)
        return [task.cancelled() or task.result() for task in tasks]

    with cnb.Node(pool, [store]) as node:
        assert run(main(node)) == [None] * 100 + [True] * 9900


def test_a_cancelled_write_leaves_its_transaction_usable(pool, store):
    async def main(node):
        async with node.begin() as holder, node.begin() as writer:
            await store.lock_async(holder, b"key")
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(store.write_async(writer, b"key", [b"key", b"never"]), 0.02)
            await store.write_async(writer, b"other", [b"other", b"value"])

    with cnb.Node(pool, [store]) as node:
        run(main(node))
    assert store.data == {b"other": b"value"}


@pytest.mark.parametrize("wait", [lambda store, tid: store.lock(tid, b"key"),
                                  lambda store, tid: store.write(tid, b"key", [b"key", b"never"]),
                                  lambda store, tid: store.look_up(tid, b"key", len)])
def test_ctrl_c_ends_a_wait_for_a_lock(pool, store, wait):
    earlier = signal.signal(signal.SIGINT, signal.default_int_handler)
    with cnb.Node(pool, [store], deadline=3000) as node:
        holder, waiter = node.begin(), node.begin()
        store.lock(holder, b"key")
        with pytest.raises(KeyboardInterrupt):
            threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT)).start()
            wait(store, waiter)
        waiter.commit()
        # A handler that raises nothing lets the wait go on.
        signal.signal(signal.SIGINT, lambda *_: holder.abort())
        with node.begin() as patient:
            threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT)).start()
            wait(store, patient)
    signal.signal(signal.SIGINT, earlier)


@pytest.mark.parametrize("wait", [
    lambda edit: edit.write(0, b"2", 1), lambda edit: edit.read(0, 1, 1),
    lambda edit: edit.allocate(10), lambda edit: edit.root(8)])
def test_ctrl_c_ends_a_wait_in_recoverable_memory(pool, wait):
    earlier = signal.signal(signal.SIGINT, signal.default_int_handler)
    memory = cnb.RecoverableMemory("memory", [("heap", 1 << 16), ("plain", 10)])
    with cnb.Node(pool, [memory], deadline=3000) as node:
        holder = node.begin()
        with memory.edit(holder) as edit:
            edit.root(8)
            edit.write(0, b"1", 1)
        with pytest.raises(KeyboardInterrupt), node.begin() as waiter, memory.edit(waiter) as edit:
            threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT)).start()
            wait(edit)
        # A handler that raises nothing lets the wait go on.
        signal.signal(signal.SIGINT, lambda *_: holder.abort())
        with node.begin() as patient, memory.edit(patient) as edit:
            threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT)).start()
            wait(edit)
    signal.signal(signal.SIGINT, earlier)


def test_a_write_waits_while_the_loop_goes_on(pool, store):
    async def main(node):
        async with node.begin() as second:
            async with node.begin() as first:
                store.put(first.tid, b"key", b"first")
                write = asyncio.create_task(store.write_async(second.tid, b"key", [b"key", b"2"]))
                await asyncio.sleep(0.02)
                assert not write.done()
            await write

    with cnb.Node(pool, [store]) as node:
        run(main(node))
    assert store.data == {b"key": b"2"}


def test_a_pending_lock_wait_does_not_delay_the_exit(pool, source):
    subprocess.run([sys.executable, "-c", f"""if True:
        import asyncio, runpy, cinnabar_log as cnb
        store = runpy.run_path({str(source / "bindings/examples/key_value.py")!r})["Store"]("store")
        node = cnb.Node({str(pool)!r}, [store], deadline=3000)
        holder, waiter = node.begin(), node.begin()
        store.lock(holder.tid, b"key")
        async def main():
            await asyncio.wait([asyncio.create_task(store.lock_async(waiter.tid, b"key"))],
                               timeout=0.05)
        asyncio.run(main())"""], check=True, timeout=60)


def test_a_follower_with_a_backlog_lets_other_tasks_run(pool):
    async def main(stream):
        other = None
        async for _ in stream.follow_async(timeout=0):
            other = other or asyncio.create_task(asyncio.sleep(0))
            time.sleep(0.002)
        assert other.done()

    with cnb.Log(pool) as log:
        stream = log.stream("s", create=True)
        stream.append_many(b"x" * 80, 8)
        run(main(stream))


def test_a_commit_goes_on_after_its_task_was_cancelled(pool, store):
    async def commit(transaction):
        async with transaction:
            store.put(transaction.tid, b"key", b"value")

    async def main(node):
        transaction = node.begin()
        task = asyncio.create_task(commit(transaction))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        gc.collect()
        while transaction.outcome is cnb.Outcome.UNDECIDED:
            await asyncio.sleep(0.001)
        assert transaction.outcome is node.outcome(transaction.tid) is cnb.Outcome.COMMITTED

    with cnb.Node(pool, [store]) as node:
        run(main(node))


def test_an_aborted_commit_raises(pool, store):
    async def main(node):
        transaction = node.begin(deadline=0.001)
        while node.outcome(transaction.tid) is cnb.Outcome.UNDECIDED:
            time.sleep(0.001)
        with pytest.raises(cnb.Aborted, match="deadline"):
            await transaction.commit_async()
        assert transaction.outcome is cnb.Outcome.ABORTED

    with cnb.Node(pool, [store]) as node:
        run(main(node))


def test_the_example_server_keeps_what_it_has_answered(source):
    script = source / "bindings/examples/journal_server.py"
    answered = {}
    with subprocess.Popen([sys.executable, script, "pool", "socket"],
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as server:
        try:
            assert server.stdout.readline() == b"listening\n"
            clients = [socket.socket(socket.AF_UNIX) for _ in range(8)]
            for number, client in enumerate(clients):
                client.connect("socket")
                client.sendall(b"line %d\n" % number)
            for number, client in enumerate(clients):
                with client:
                    answered[int(client.recv(100))] = b"line %d\n" % number
            for sent, reply in (b"half a li", b""), (b"x" * 70_000, b"error: a line has"):
                with socket.socket(socket.AF_UNIX) as client:
                    client.connect("socket")
                    client.sendall(sent)
                    client.shutdown(socket.SHUT_WR)
                    assert client.recv(17) == reply
        finally:
            server.kill()
        assert server.stderr.read() == b""
    with cnb.Log("pool") as log:
        assert {one.lsn: one.payload for one in log.stream("journal")} == answered
