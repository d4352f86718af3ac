"""KeyValueStore in one node: against a model, and with threads, event loops, forks and Ctrl-C."""
import array
import asyncio
import contextlib
import itertools
import os
import random
import re
import signal
import tempfile
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor

import pytest

import cinnabar_log as cnb


@contextlib.contextmanager
def opened(pool, **options):
    store = cnb.KeyValueStore("store")
    with cnb.Node(pool, [store], **options) as node:
        yield node, store


def fill(node, store, rows):
    with node.begin() as transaction:
        for key, value in rows.items():
            store.put(transaction, key, value)


def raises_code(code):
    @contextlib.contextmanager
    def check():
        with pytest.raises(cnb.Error) as raised:
            yield
        assert raised.value.code == code
    return check()


async def until(condition):
    while not condition():
        await asyncio.sleep(0.001)


def random_key(rng):
    return bytes(rng.choices(b"\0a\xfe\xff", k=rng.randrange(5)))


def random_scan(rng):
    begin, end = sorted((random_key(rng), random_key(rng)))
    options = dict(begin=begin, end=end, prefix=random_key(rng)[:2], reverse=True,
                   limit=rng.choice([0, 1, 3, 17, 50]))
    return {name: value for name, value in options.items() if rng.random() < 0.4}


def scan_of(model, begin=b"", end=None, prefix=b"", limit=None, reverse=False):
    return [(key, value) for key, value in sorted(model.items(), reverse=reverse)
            if begin <= key and (end is None or key < end) and key.startswith(prefix)][:limit]


async def random_transaction(rng, node, store, model):
    """Returns the rows after it."""
    async def call(name, *arguments, **options):
        if rng.random() < 0.5:
            return getattr(store, name)(transaction, *arguments, **options)
        return await getattr(store, name + "_async")(transaction, *arguments, **options)

    transaction, own = node.begin(), dict(model)
    for _ in range(rng.randrange(25)):
        key, mode = random_key(rng), rng.choice(["shared", "exclusive"])
        match rng.randrange(6):
            case 0:
                assert await call("get", key, mode=mode) == own.get(key)
            case 1:
                options = random_scan(rng)
                assert await call("scan", mode=mode, **options) == scan_of(own, **options)
            case 2:
                own.pop(key, None)
                assert await call("erase", key) is None
            case _:
                own[key] = rng.randbytes(rng.choice([0, 1, 20, 3000]))
                assert await call("put", key, own[key]) is None
    if rng.random() < 0.2:
        transaction.abort()
        return model
    await transaction.commit_async()
    return own


@pytest.mark.parametrize("seed", range(3))
def test_it_agrees_with_a_model_over_aborts_snapshots_checkpoints_and_restarts(pool, seed):
    async def run(node, store, model):
        for _ in range(25):
            model = await random_transaction(rng, node, store, model)
            if rng.random() < 0.1:
                store.write_checkpoint()
            snapshots.append((store.snapshot(), model))
            snapshot, rows = rng.choice(snapshots)
            options, key = random_scan(rng), random_key(rng)
            assert list(snapshot.scan(**options)) == scan_of(rows, **options)
            assert snapshot.get(key) == rows.get(key)
        return model

    rng, model, snapshots = random.Random(seed), {}, []
    for _ in range(4):
        with opened(pool) as (node, store):
            assert dict(store.snapshot().scan()) == model
            model = asyncio.run(run(node, store, model))


def test_keys_and_values_are_bytes_like_and_a_key_may_be_text(pool):
    with opened(pool) as (node, store), node.begin() as tid:
        store.put(tid, "é\0", bytearray(b"1"))
        store.put(tid, memoryview(b"k"), array.array("B", b"2"))
        assert store.get(tid, bytearray(b"\xc3\xa9\0")) == b"1"
        assert store.scan(tid, prefix="é") == [(b"\xc3\xa9\0", b"1")]
        assert store.scan(tid, "a", memoryview(b"l"), limit=2**70) == [(b"k", b"2")]
        for wrong, said in [(lambda: store.put(tid, b"k", "text"), "encode text"),
                            (lambda: store.put(tid, b"k", None), "not NoneType"),
                            (lambda: store.get(tid, 7), "a key is"),
                            (lambda: store.scan(tid, cnb.KeyPrefix(b"k")), "a key is"),
                            (lambda: store.scan(tid, limit=1.5), "integer")]:
            with pytest.raises(TypeError, match=said):
                wrong()
        for wrong in (lambda: store.get(tid, b"k", mode="write"), lambda: store.scan(tid, limit=-1),
                      lambda: store.scan(tid, b"b", b"a"), lambda: store.snapshot().scan("b", "a"),
                      lambda: store.get(tid, "\ud800")):
            with pytest.raises(ValueError):
                wrong()


def test_what_exceeds_a_limit_is_refused_and_the_transaction_goes_on(pool):
    key, value = bytes(cnb.KeyValueStore.KEY_BYTES_MAX), os.urandom(2 << 20)
    with opened(pool) as (node, store), node.begin() as tid:
        for wrong, limit in [((key + b"!", b""), store.KEY_BYTES_MAX),
                             ((b"", bytes(store.VALUE_BYTES_MAX + 1)), store.VALUE_BYTES_MAX)]:
            with pytest.raises(cnb.Error, match=f"the limit is {limit} bytes"):
                store.put(tid, *wrong)
            with raises_code("record_too_large"):
                asyncio.run(store.put_async(tid, *wrong))
        with raises_code("record_too_large"):
            asyncio.run(store.get_async(tid, key + b"!"))
        store.put(tid, key, value)
    with opened(pool) as (_, store):
        assert store.snapshot().get(key) == value


def test_a_store_serves_one_node_and_refuses_foreign_records(pool):
    class Other(cnb.LoggedState):
        apply = save = lambda *_: None

    store = cnb.KeyValueStore("taken")
    with pytest.raises(cnb.Error, match="pass it to Node"):
        store.snapshot()
    with cnb.Node(pool, [other := Other("taken")]) as node, node.begin() as tid:
        other.write(tid, b"k", [b"a record"])
    with raises_code("unsupported_version"):
        cnb.Node(pool, [store])
    cnb.create("other", pool_bytes=8 << 20, segment_bytes=64 << 10)
    cnb.Node("other", [store]).close()
    with pytest.raises(cnb.InvalidArgument, match="create a new one"):
        cnb.Node("other", [store])
    with pytest.raises(cnb.Closed):
        store.snapshot()


def test_the_node_counts_rows_bytes_and_snapshots(pool):
    with opened(pool) as (node, store):
        fill(node, store, {b"a": b"12", b"b": b""})
        with store.snapshot() as snapshot:
            unfinished = snapshot.scan()
            for counters in store.counters(), node.counters()["stores"]["store"]:
                assert counters.pop("oldest_snapshot_ms") >= 0
                assert counters == {"rows": 2, "bytes": 4, "snapshots": 1}
            assert '\ncinnabar_store_rows{store="store"} 2\n' in node.metrics_text()
        assert next(store.snapshot().scan()) == (b"a", b"12")
        assert store.counters()["snapshots"] == 0
        with pytest.raises(cnb.Closed):
            next(unfinished)


def test_a_scan_of_a_snapshot_keeps_its_moment_in_bounded_memory(pool):
    rows = {b"%03d" % number: bytes(10_000) for number in range(300)}
    with opened(pool) as (node, store):
        fill(node, store, rows)
        snapshot = store.snapshot()
        earlier = snapshot.scan(reverse=True)
        assert next(earlier)[0] == b"299"
        fill(node, store, {b"000": b"new"})
        snapshot.renew()
    del node, store
    with pytest.raises(cnb.Closed, match="node"):
        snapshot.renew()
    assert snapshot.get(b"000") == b"new"
    tracemalloc.start()
    assert sum(rows[key] == value for key, value in earlier) == 299
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 300_000


def test_threads_share_a_snapshot_while_it_is_renewed_and_its_node_closes(pool):
    def read():
        with contextlib.suppress(cnb.Closed):
            while True:
                values = [value for _, value in snapshot.scan()]
                assert values == values[:1] * 40
                assert int(snapshot.get(b"0")) >= int(values[0])

    def renew():
        with contextlib.suppress(cnb.Closed):
            while True:
                snapshot.renew()
                store.snapshot()

    with ThreadPoolExecutor(4) as threads, contextlib.ExitStack() as after_the_node:
        with opened(pool) as (node, store):
            for number in range(15):
                fill(node, store, {b"%d" % key: b"%d" % number for key in range(40)})
                if number == 0:
                    snapshot = after_the_node.enter_context(store.snapshot())
                    running = [threads.submit(work) for work in (read, renew, read, renew)]
                    threading.Event().wait(0.01)
    for one in running:
        one.result()


def test_threads_that_deadlock_are_retried(pool):
    def increment(tid):
        store.put(tid, b"n", b"%d" % (int(store.get(tid, b"n") or 0) + 1))

    with opened(pool) as (node, store), ThreadPoolExecutor(4) as threads:
        list(threads.map(node.run_transaction, [increment] * 200))
        assert store.snapshot().get(b"n") == b"200"


@pytest.mark.parametrize("call", [
    lambda store, tid: store.get(tid, b"k"), lambda store, tid: store.put(tid, b"k", b"2"),
    lambda store, tid: store.erase(tid, b"k"), lambda store, tid: store.scan(tid, limit=1)])
def test_ctrl_c_ends_a_wait_for_a_lock(pool, call):
    async def interrupt():
        await until(lambda: node.counters()["lock_requests_waiting"])
        os.kill(os.getpid(), signal.SIGINT)

    earlier = signal.signal(signal.SIGINT, signal.default_int_handler)
    with opened(pool, deadline=20) as (node, store), ThreadPoolExecutor(1) as thread:
        holder, waiter = node.begin(), node.begin()
        store.put(holder, b"k", b"1")
        with pytest.raises(KeyboardInterrupt):
            thread.submit(asyncio.run, interrupt())
            call(store, waiter)
        waiter.commit()
    signal.signal(signal.SIGINT, earlier)


@pytest.mark.parametrize("call, result", [
    (lambda store, tid: store.get_async(tid, b"k"), b"1"),
    (lambda store, tid: store.get_async(tid, b"erased"), None),
    (lambda store, tid: store.put_async(tid, b"k", b"2"), None),
    (lambda store, tid: store.erase_async(tid, b"k"), None),
    (lambda store, tid: store.scan_async(tid, limit=1), [(b"k", b"1")])])
def test_a_wait_is_cancelled_with_its_task_and_can_be_repeated(pool, call, result):
    async def waiting(count):
        await asyncio.wait_for(until(lambda: node.counters()["lock_requests_waiting"] == count), 20)

    async def main():
        holder, waiter = node.begin(), node.begin()
        store.put(holder, b"k", b"1")
        store.erase(holder, b"erased")
        task = asyncio.create_task(call(store, waiter))
        await waiting(1)
        task.cancel()
        await waiting(0)
        task = asyncio.create_task(call(store, waiter))
        await waiting(1)
        await holder.commit_async()
        assert await task == result
        await waiter.commit_async()

    with opened(pool) as (node, store):
        asyncio.run(main())


def test_a_read_locks_in_its_mode_and_only_what_it_has_covered(pool):
    def is_locked(call, *arguments):
        try:
            with node.begin() as other:
                call(other, *arguments)
        except cnb.Aborted:
            return True
        return False

    with opened(pool, lock_timeout=0.01) as (node, store):
        fill(node, store, {b"a": b"", b"c": b""})
        reads = [lambda **mode: store.get(tid, b"a", **mode),
                 lambda **mode: store.scan(tid, limit=1, **mode),
                 lambda **mode: asyncio.run(store.get_async(tid, b"a", **mode)),
                 lambda **mode: asyncio.run(store.scan_async(tid, limit=1, **mode))]
        for read, mode in itertools.product(reads, ({}, {"mode": "exclusive"})):
            with node.begin() as tid:
                read(**mode)
                assert is_locked(store.get, b"a") == bool(mode)
                assert is_locked(store.erase, b"a") and not is_locked(store.erase, b"b")


def test_the_tasks_of_a_hot_key_share_their_syncs_on_a_disk(build):
    def syncs():
        return int(re.search(r"^cinnabar_sync_seconds_count (\d+)", node.metrics_text(), re.M)[1])

    async def increment(tid):
        number = int(await store.get_async(tid, b"n", mode="exclusive") or 0) + 1
        await store.put_async(tid, b"n", b"%d" % number)
        return number

    async def client():
        for _ in range(5):
            numbers.append(await node.run_transaction_async(increment))
            assert int(store.snapshot().get(b"n")) >= numbers[-1]

    async def main():
        await asyncio.gather(*(client() for _ in range(64)))

    numbers = []
    with tempfile.TemporaryDirectory(dir=build) as folder:
        cnb.create(f"{folder}/pool", pool_bytes=8 << 20, segment_bytes=256 << 10)
        with opened(f"{folder}/pool") as (node, store):
            before = syncs()
            asyncio.run(main())
            assert sorted(numbers) == list(range(1, 321))
            assert syncs() - before < 320
        with opened(f"{folder}/pool") as (_, store):
            assert store.snapshot().get(b"n") == b"320"


def test_a_forked_child_is_refused(pool):
    with opened(pool) as (node, store), node.begin() as tid, store.snapshot() as snapshot:
        rows = snapshot.scan()
        if (child := os.fork()) == 0:
            try:
                signal.alarm(20)
                for call in (lambda: store.get(tid, b"k"), lambda: store.put(tid, b"k", b""),
                             lambda: asyncio.run(store.scan_async(tid)), lambda: snapshot.get(b""),
                             lambda: next(rows), snapshot.scan, snapshot.renew, store.snapshot,
                             store.counters, store.write_checkpoint):
                    with raises_code("forked"):
                        call()
                snapshot.close()
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        assert list(rows) == []
