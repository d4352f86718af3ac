"""LoggedState, through the store of the example."""
import concurrent.futures
import copy
import heapq
import operator
import pickle
import random
import runpy
import subprocess
import sys
import threading
import weakref

import pytest

import cinnabar_log as cnb


@pytest.fixture
def make_store(source):
    return runpy.run_path(source / "bindings/examples/key_value.py")["Store"]


def put(node, store, key, value):
    with node.begin() as transaction:
        store.put(transaction.tid, key, value)


def recovered(pool, store):
    with cnb.Node(pool, [store]):
        return store.data


def test_both_examples_are_short_and_share_a_pool(source, build):
    examples = source / "bindings/examples"
    commands = [build / "bindings/examples/example_key_value"], [sys.executable,
                                                                 examples / "key_value.py"]
    for run in range(4):
        assert subprocess.check_output(commands[run % 2]) == b"run %d\n" % (run + 1)
    for name, after in ("key_value.cpp", "Result<int> count_run"), ("key_value.py", "if __name__"):
        assert (examples / name).read_text().partition(after)[0].count("\n") <= 40


def test_it_runs_in_a_fixed_pool_and_recovers(pool, make_store):
    store = make_store("store")
    with cnb.Node(pool, [store]) as node:
        for number in range(4000):
            put(node, store, b"%d" % (number % 7), bytes(10_000) + b"%d" % number)
        with pytest.raises(KeyError), node.begin() as aborted:
            store.put(aborted.tid, b"0", bytearray(b"own"))
            assert store.get(aborted.tid, b"0") == b"own"
            store.read(aborted.tid, "0", lambda own: {}["missing"])
    assert store.data[b"0"].endswith(b"3997")
    assert recovered(pool, make_store("store")) == store.data


def test_load_reads_what_save_wrote(pool, make_store):
    class Packed(make_store):
        def save(self):
            yield [part for item in self.data.items() for part in item]

        def load(self, record):
            self.data = dict(zip(record[::2], record[1::2]))

    with cnb.Node(pool, [store := Packed("store")]) as node:
        put(node, store, b"a", b"1")
        put(node, store, b"b", b"2")
        store.write_checkpoint()
        put(node, store, b"c", b"3")
    assert recovered(pool, Packed("store")) == {b"a": b"1", b"b": b"2", b"c": b"3"}


@pytest.mark.parametrize("keys", ["né", cnb.KeyPrefix("n"), cnb.KeyRange(b"m"),
                                  cnb.KeyRange(b"m", b"o")])
def test_the_younger_of_a_deadlock_aborts(pool, make_store, keys):
    with (cnb.Node(pool, [store := make_store("store")], deadline=3600) as node,
          concurrent.futures.ThreadPoolExecutor() as threads):
        older, younger = node.begin(), node.begin()
        store.lock(older.tid, keys, "shared")
        store.put(younger.tid, b"a", b"younger")
        waiting = threads.submit(store.put, older.tid, b"a", b"older")
        with pytest.raises(cnb.Aborted, match="deadlock"), younger:
            store.put(younger.tid, "né".encode(), b"")
        waiting.result()
        older.commit()
    assert store.data == {b"a": b"older"}


def test_closing_the_node_ends_a_wait(pool, make_store):
    with concurrent.futures.ThreadPoolExecutor() as threads:
        with cnb.Node(pool, [store := make_store("store")], deadline=3600) as node:
            holder, waiter = node.begin(), node.begin()
            store.lock(holder.tid, b"a")
            waiting = threads.submit(store.lock, waiter.tid, b"a")
            assert concurrent.futures.wait([waiting], timeout=0.1).not_done
        assert isinstance(waiting.exception(), cnb.Error | None)


def test_wrong_arguments_are_named(pool, make_store):
    store = make_store("store")
    with pytest.raises(cnb.Error, match="not part of a node"):
        store.write_checkpoint()
    with cnb.Node(pool, [store]) as node, node.begin() as transaction:
        for record in ("key", "value"), b"bare", (b"key", 5):
            with pytest.raises(TypeError, match="sequence of bytes"):
                store.write(transaction.tid, b"key", record)
        with pytest.raises(TypeError, match="not 5"):
            store.lock(transaction.tid, 5)
        with pytest.raises(cnb.InvalidArgument, match="ends before"):
            store.lock(transaction.tid, cnb.KeyRange("b", "a"))
        with pytest.raises(cnb.InvalidArgument, match="another kind"):
            cnb._native.participant_enter(store._cinnabar_handle, transaction.tid)


def test_an_exception_of_apply_is_reported_and_loses_nothing(pool, make_store, monkeypatch):
    class Broken(make_store):
        def apply(self, record):
            raise LookupError("broken")

    reported = []
    monkeypatch.setattr(sys, "unraisablehook", lambda hook: reported.append(hook.exc_type))
    with cnb.Node(pool, [store := Broken("store")]) as node:
        put(node, store, b"a", b"1")
        with pytest.raises(cnb.Error, match="open the node again"):
            store.write_checkpoint()
    assert reported == [LookupError]
    with pytest.raises(LookupError):
        cnb.Node(pool, [Broken("store")])
    assert recovered(pool, make_store("store")) == {b"a": b"1"}


def test_look_up_passes_the_records_of_its_keys(pool, make_store):
    with cnb.Node(pool, [store := make_store("store")]) as node, node.begin() as transaction:
        tid = transaction.tid
        for key, value in (b"a", b"1"), (b"b", b"2"), (b"a", b"3"):
            store.put(tid, key, value)
        assert store.look_up(tid, b"a", list) == [(b"a", b"1"), (b"a", b"3")]
        assert store.look_up(tid, cnb.KeyRange(b"b"), list) == [(b"b", b"2")]
        assert store.look_up(tid, b"c", list) == []
        assert store.get(tid, b"a") == b"3"
        pytest.raises(KeyError, store.look_up, tid, b"a", lambda own: {}["missing"])
        with pytest.raises(cnb.InvalidArgument, match="mode is one of"):
            store.look_up(tid, b"a", list, mode="update")


@pytest.mark.parametrize("method", ["read", "look_up"])
def test_reads_that_will_write_queue(pool, make_store, method):
    def read(transaction, **mode):
        return getattr(store, method)(transaction.tid, b"a", lambda _: store.data.get(b"a"), **mode)

    with (concurrent.futures.ThreadPoolExecutor() as threads,
          cnb.Node(pool, [store := make_store("store")]) as node):
        with node.begin() as first, node.begin() as second:
            assert read(first) is read(second) is None
        with node.begin() as second:
            with node.begin() as first:
                read(first, mode="exclusive")
                queued = threads.submit(read, second, mode="exclusive")
                assert concurrent.futures.wait([queued], timeout=0.05).not_done
                store.put(first.tid, b"a", b"first")
            assert queued.result() == b"first"


class Writes:
    """A transaction, and the records that read() or look_up() must pass to it."""

    def __init__(self, node, store, method, count, key=b"key"):
        self.method = getattr(store, method)
        self.store, self.transaction, self.key, self.records = store, node.begin(), key, []
        for _ in range(count):
            self.add()
            self.read(len)

    def add(self):
        self.records.append((self.key, b"%d" % -len(self.records)))
        self.store.write(self.transaction.tid, self.key, self.records[-1])

    def read(self, look):
        return self.method(self.transaction.tid, self.key, look)


@pytest.mark.parametrize("method, native", [("read", "state_read_after"),
                                            ("look_up", "state_look_up")])
def test_a_large_transaction_converts_each_record_once(pool, make_store, monkeypatch, method,
                                                       native):
    def read_after(*arguments):
        return original(*arguments[:-1],
                        lambda new: converted.append(len(new)) or arguments[-1](new))

    converted, original = [], getattr(cnb._native, native)
    with cnb.Node(pool, [store := make_store("store")]) as node:
        both = [Writes(node, store, method, 100, key) for key in (b"a", b"b")]
        monkeypatch.setattr(cnb._native, native, read_after)
        for writes in both * 10:
            writes.add()
            assert writes.read(lambda own: own[-1]) == writes.records[-1]
            pytest.raises(KeyError, writes.read, lambda own: {}["missing"])
        assert converted == [1, 0] * 20
        both[0].transaction.commit()
        both[1].transaction.abort()
        assert not store._cinnabar_own_records


@pytest.mark.parametrize("spare_bytes", [0, 1 << 30])
def test_look_ups_of_overlapping_keys_agree_with_a_model(pool, make_store, monkeypatch,
                                                         spare_bytes):
    monkeypatch.setattr(cnb.own_records, "_SPARE_BYTES", spare_bytes)
    dice, written = random.Random(1), []
    with cnb.Node(pool, [store := make_store("store")]) as node, node.begin() as transaction:
        for number in range(1000):
            written.append((bytes([dice.randrange(8)]), b"%d" % number))
            store.put(transaction.tid, *written[-1])
            first, end = sorted(dice.sample(range(9), 2))
            keys = cnb.KeyRange(bytearray([first]), bytes([end]))
            own = store.look_up(transaction.tid, keys if end > first + 1 else bytes([first]), list)
            assert own == [record for record in written if first <= record[0][0] < end]
        lists = store._cinnabar_own_records[transaction.tid]._lists.values()
        assert (sum(map(len, lists)) <= 9 * len(written)) == (spare_bytes == 0)


@pytest.mark.parametrize("count", [3, 100])
@pytest.mark.parametrize("method", ["read", "look_up"])
def test_a_callback_may_use_keep_and_change_its_list(pool, make_store, method, count):
    def use(own):
        assert isinstance(own, list) and writes.records == own == operator.concat([], own)
        assert repr(own) == repr(writes.records)
        for other in copy.copy(own), copy.deepcopy(own), pickle.loads(pickle.dumps(own)):
            assert type(other) is list and other == writes.records

    changes = [
        heapq.heapify, lambda own: heapq.heapreplace(own, ()),
        heapq.heappop, lambda own: own.clear(), lambda own: own.reverse(),
        lambda own: own.sort(reverse=True), lambda own: operator.setitem(own, 1, ()),
        lambda own: (own.pop(0), own.append(())), lambda own: operator.iadd(own, [()])]
    with cnb.Node(pool, [store := make_store("store")]) as node:
        writes = Writes(node, store, method, count)
        for change in changes:
            writes.read(change)
            writes.add()
            writes.read(use)
        for keep in (lambda own: own), iter:
            kept, expected = writes.read(keep), list(writes.records)
            writes.add()
            writes.read(use)
            assert list(kept) == expected


def test_transactions_commit_while_a_snapshot_is_saved(pool, make_store):
    class Copy(dict):
        def records(self):
            is_saving.set()
            assert has_committed.wait(60)
            saved.update(self)
            return self.items()

    class Snapshots(make_store):
        uses_snapshot = True

        def snapshot(self):
            copies.append(weakref.ref(taken := Copy(self.data)))
            return taken.records

    is_saving, has_committed, saved, copies = threading.Event(), threading.Event(), {}, []
    with (concurrent.futures.ThreadPoolExecutor() as threads,
          cnb.Node(pool, [store := Snapshots("store")]) as node):
        put(node, store, b"a", b"before")
        checkpoint = threads.submit(store.write_checkpoint)
        assert is_saving.wait(60)
        put(node, store, b"b", b"meanwhile")
        has_committed.set()
        checkpoint.result()
    assert saved == {b"a": b"before"} and [one() for one in copies] == [None]
    assert recovered(pool, make_store("store")) == {b"a": b"before", b"b": b"meanwhile"}


@pytest.mark.parametrize("uses_snapshot, snapshot, error", [
    (False, lambda: 1 / 0, None), (True, lambda: None, None),
    (True, lambda: 1 / 0, ZeroDivisionError), (True, lambda: lambda: 1 / 0, ZeroDivisionError),
    (True, lambda: iter([]), TypeError)])
def test_a_snapshot_that_is_unused_or_fails_loses_nothing(pool, make_store, monkeypatch,
                                                          uses_snapshot, snapshot, error):
    reported = []
    monkeypatch.setattr(sys, "unraisablehook", lambda hook: reported.append(hook.exc_type))
    store = make_store("store")
    store.uses_snapshot, store.snapshot = uses_snapshot, snapshot
    with cnb.Node(pool, [store]) as node:
        put(node, store, b"a", b"1")
        if error:
            pytest.raises(cnb.Error, store.write_checkpoint)
        else:
            store.write_checkpoint()
        put(node, store, b"b", b"2")
    assert reported == ([error] if error else [])
    assert recovered(pool, make_store("store")) == {b"a": b"1", b"b": b"2"}


def test_a_call_that_meets_the_close_of_its_node_says_so(pool, make_store):
    def read_on(node, store, has_begun):
        with pytest.raises(cnb.Closed), node.begin() as transaction:
            has_begun.wait()
            while True:
                store.get(transaction.tid, b"key")

    with concurrent.futures.ThreadPoolExecutor(8) as threads:
        for _ in range(50):
            store, has_begun = make_store("store"), threading.Barrier(9)
            with cnb.Node(pool, [store]) as node:
                readers = [threads.submit(read_on, node, store, has_begun) for _ in range(8)]
                has_begun.wait()
            for reader in readers:
                reader.result()
