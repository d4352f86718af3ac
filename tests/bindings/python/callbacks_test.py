"""Callbacks that would not run, and finalizers that run within a callback."""
import asyncio
import faulthandler
import functools
import gc
import runpy
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import cinnabar_log as cnb


async def coroutine(*_: object) -> None:
    pass


async def async_generator(*_: object) -> Any:
    yield


def generator(*_: object) -> Any:
    yield


class AsyncObject:
    async def __call__(self, *_: object) -> None:
        pass


ASYNC = [coroutine, async_generator, functools.partial(coroutine, 1), AsyncObject(),
         AsyncObject().__call__, functools.partial(AsyncObject())]
EVIDENT = [*ASYNC, generator]
HIDDEN = [lambda *_, one=one: one() for one in (coroutine, async_generator, generator)]


class Idle(cnb.Participant):
    name, keeps_records = "idle", True

    def end(self, tid: cnb.Tid, outcome: cnb.Outcome) -> None:
        pass


@pytest.fixture
def make_store(source: Path) -> Any:
    return runpy.run_path(str(source / "bindings/examples/key_value.py"))["Store"]


def unraisable_texts(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    texts: list[str] = []
    monkeypatch.setattr(sys, "unraisablehook", lambda hook: texts.append(str(hook.exc_value)))
    return texts


@pytest.fixture(autouse=True)
def manual_collection() -> Iterator[None]:
    faulthandler.dump_traceback_later(120, exit=True, file=sys.__stderr__)
    gc.disable()
    yield
    gc.enable()
    faulthandler.cancel_dump_traceback_later()


def refused(function: Callable[..., object], *arguments: object) -> None:
    with pytest.raises(TypeError, match="would never run|cannot be an async function"):
        function(*arguments)


def eventually(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.001)


def test_a_node_refuses_a_participant_whose_method_would_not_run(make_store: Any) -> None:
    for make, methods in ((functools.partial(make_store, "store"), "apply load snapshot save"),
                          (Idle, "end vote recover_in_pieces")):
        for method in methods.split():
            for function in ASYNC if method == "save" else EVIDENT:
                one = make()
                one.uses_snapshot = True
                setattr(one, method, function)
                refused(cnb.Node, "absent.pool", [one])


@pytest.mark.parametrize("function", HIDDEN)
def test_a_hidden_apply_loses_no_commit(pool: Path, make_store: Any, function: Any,
                                        monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(method: str) -> Any:
        store = make_store("store")
        setattr(store, method, function)
        return store

    reported = unraisable_texts(monkeypatch)
    with cnb.Node(pool, [store := broken("apply")]) as node:
        node.run_transaction(lambda tid: store.put(tid, b"key", b"value"))
        pytest.raises(cnb.Error, store.write_checkpoint)
    assert "apply() of 'store' is" in reported[0]
    refused(cnb.Node, pool, [broken("apply")])
    with cnb.Node(pool, [store := make_store("store")]):
        store.write_checkpoint()
    for method in "apply", "load":
        refused(cnb.Node, pool, [broken(method)])
    with cnb.Node(pool, [store := make_store("store")]):
        assert store.data == {b"key": b"value"}


@pytest.mark.parametrize("function", HIDDEN)
def test_a_hidden_method_of_a_participant_fails(pool: Path, function: Any,
                                                monkeypatch: pytest.MonkeyPatch) -> None:
    reported = unraisable_texts(monkeypatch)
    for method in "recover", "recover_in_pieces":
        refused(cnb.Node, pool, [type("Broken", (Idle,), {method: function})()])
    with cnb.Node(pool, [one := type("Broken", (Idle,), {"end": function})()]) as node:
        node.run_transaction(lambda tid: one.enter(tid).close())
        pytest.raises(cnb.Error, one.checkpoint, b"", [])
    assert "end() of 'idle' is" in reported[0]


def test_other_callbacks_are_refused(pool: Path, make_store: Any,
                                     monkeypatch: pytest.MonkeyPatch) -> None:
    reported = unraisable_texts(monkeypatch)
    store, memory = make_store("store"), cnb.RecoverableMemory("memory", [("region", 4096)])
    with cnb.Node(pool, [store, memory]) as node, node.begin() as transaction:
        for function in EVIDENT:
            refused(node.on_end, transaction.tid, function)
            refused(cnb.Breadcrumbs(node, transaction.tid).user, "what", function)
            refused(cnb.Log, pool, cnb.Options(on_low_space=function))
            refused(node.run_transaction, function)
        for function in EVIDENT + HIDDEN:
            refused(memory.commit_lazily, function)
        for function in ASYNC + HIDDEN[:2]:
            refused(store.look_up, transaction.tid, b"key", function)
            refused(store.read, transaction.tid, b"key", function)
        for function in HIDDEN:
            node.on_end(transaction.tid, function)
            cnb.Breadcrumbs(node, transaction.tid).user("what", function)
    assert sum("would never run" in text for text in reported) == 2 * len(HIDDEN)


def test_a_body_cannot_leave_its_work_for_later(pool: Path, make_store: Any) -> None:
    def put_later(tid: cnb.Tid) -> Iterator[None]:
        yield store.put(tid, b"key", b"value")

    async def forget_to_await(tid: cnb.Tid) -> Any:
        return store.write_async(tid, b"key", (b"key", b"value"))

    with cnb.Node(pool, [store := make_store("store")]) as node:
        refused(node.run_transaction, lambda tid: put_later(tid))
        refused(asyncio.run, node.run_transaction_async(forget_to_await))
        assert list(node.run_transaction(lambda tid: generator(store.get(tid, b"key")))) == [None]


def test_a_generator_of_a_read_sees_the_state_of_that_read(pool: Path, make_store: Any) -> None:
    def scan(own: object) -> Iterator[bytes]:
        yield from store.data

    with cnb.Node(pool, [store := make_store("store")]) as node:
        node.run_transaction(lambda tid: store.put(tid, b"before", b""))
        keys = node.run_transaction(lambda tid: store.look_up(tid, cnb.KeyRange(), scan))
        node.run_transaction(lambda tid: store.put(tid, b"after", b""))
    assert list(keys) == [b"before"]


def in_cycle(kept: object) -> list[object]:
    cycle = [kept]
    cycle.append(cycle)
    return cycle


@pytest.mark.parametrize("is_collected", [False, True])
@pytest.mark.parametrize("place", ["look_up", "apply", "save", "snapshot", "lazy body"])
def test_transactions_that_are_dropped_within_a_callback_abort(
        pool: Path, make_store: Any, place: str, is_collected: bool) -> None:
    def begin() -> cnb.Transaction:
        tids.append((transaction := node.begin()).tid)
        store.put(transaction.tid, b"%d" % len(tids), b"")
        return transaction

    def suspended() -> Iterator[None]:
        with begin() as transaction, idle.enter(transaction.tid):
            with memory.edit(transaction.tid) as edit:
                edit.write(len(tids), b"x")
                yield

    def drop(*_: object) -> None:
        abandoned.clear()
        gc.collect()

    store, idle, tids, abandoned = make_store("store"), Idle(), [], []
    memory = cnb.RecoverableMemory("memory", [("region", 4096)])
    if place in ("apply", "save", "snapshot"):
        original, store.uses_snapshot = getattr(store, place), True
        setattr(store, place, lambda *arguments: drop() or original(*arguments))
    with cnb.Node(pool, [store, idle, memory], deadline=3600) as node:
        for _ in range(70):  # Some of them share a mutex with the callback's transaction.
            abandoned += begin(), suspended()
            next(abandoned[-1])
        if is_collected:
            abandoned[:] = [in_cycle(list(abandoned))]
        if place == "lazy body":
            memory.commit_lazily(drop)
        with node.begin() as transaction:
            if place == "look_up":
                store.look_up(transaction.tid, b"key", drop)
            store.put(transaction.tid, b"key", b"value")
        store.write_checkpoint()
        assert not abandoned
        eventually(lambda: {node.outcome(tid) for tid in tids} == {cnb.Outcome.ABORTED})
        with node.begin() as transaction, memory.edit(transaction.tid) as edit:
            assert store.look_up(transaction.tid, cnb.KeyRange(), lambda _: len(store.data)) == 1
            assert edit.read(0, 200) == bytes(200)


def test_a_read_can_abort_a_transaction_but_not_commit_it(pool: Path, make_store: Any) -> None:
    def look(own: object) -> None:
        with pytest.raises(cnb.InvalidArgument, match="after that function has returned"):
            committed.commit()
        aborted.abort()

    with cnb.Node(pool, [store := make_store("store")]) as node:
        committed, aborted = node.begin(), node.begin()
        store.put(committed.tid, b"committed", b"")
        store.put(aborted.tid, b"aborted", b"")
        store.look_up(aborted.tid, b"key", look)
        assert aborted.outcome is cnb.Outcome.ABORTED
        pytest.raises(cnb.Aborted, aborted.commit)
        node.retry(aborted).commit()
        committed.commit()
    assert list(store.data) == [b"committed"]


def test_the_collector_does_not_wait_for_a_lock_of_its_own_thread() -> None:
    class Locking(cnb.Participant):
        name = "locking"

        def end(self, tid: cnb.Tid, outcome: cnb.Outcome) -> None:
            with lock:
                outcomes.append(outcome)

    lock, outcomes = threading.Lock(), []
    with cnb.Node(None, [one := Locking()], deadline=3600) as node:
        one.enter(in_cycle(node.begin())[0].tid).close()
        with lock:
            gc.collect()
        eventually(lambda: outcomes == [cnb.Outcome.ABORTED])


def test_a_finalizer_can_run_a_transaction_of_its_own(pool: Path, make_store: Any) -> None:
    class Lease:
        def __del__(self) -> None:
            with node.begin() as first:
                store.put(first.tid, b"key", b"first")
                first.abort()
            node.run_transaction(lambda tid: store.put(tid, b"key", b"second"))

    with cnb.Node(pool, [store := make_store("store")], deadline=3600) as node:
        in_cycle(Lease())
        gc.collect()
    assert store.data == {b"key": b"second"}


def test_a_node_that_is_dropped_within_a_callback_closes(pool: Path, make_store: Any) -> None:
    cnb.create("other", pool_bytes=8 << 20, segment_bytes=64 << 10)
    in_cycle(cnb.Node("other"))
    with cnb.Node(pool, [store := make_store("store")]) as node:
        node.run_transaction(lambda tid: store.look_up(tid, b"key", lambda _: gc.collect()))
    cnb.Node("other", options=cnb.Options(lock_timeout=60)).close()
