"""LoggedState, through the store of the example."""
import concurrent.futures
import runpy
import subprocess
import sys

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
