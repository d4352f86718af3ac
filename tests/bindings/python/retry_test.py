"""Node.run_transaction and Node.retry."""
import concurrent.futures
import pathlib
import runpy
import signal
import time
from collections.abc import Iterator
from typing import Any

import pytest

import cinnabar_log as cnb


class Reluctant(cnb.Participant):
    name, refusals = "reluctant", 2

    def vote(self, question: cnb.Question) -> cnb.Vote:
        self.refusals -= 1
        return cnb.Vote.ABORT if self.refusals >= 0 else cnb.Vote.READ_ONLY

    def end(self, tid: cnb.Tid, outcome: cnb.Outcome) -> None:
        pass


@pytest.fixture
def store(source: pathlib.Path) -> Any:
    return runpy.run_path(str(source / "bindings/examples/key_value.py"))["Store"]("store")


@pytest.fixture
def node(pool: pathlib.Path, store: Any) -> Iterator[cnb.Node]:
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with cnb.Node(pool, [store], deadline=3600) as opened:
        yield opened


def begin_younger(node: cnb.Node) -> cnb.Transaction:
    time.sleep(0.001)  # Ages have the resolution of a clock, and may be equal without this.
    return node.begin()


def win_a_deadlock(store: Any, winner: cnb.Tid, loser: cnb.Transaction) -> None:
    def lose() -> None:
        with pytest.raises(cnb.Aborted, match="deadlock"), loser:
            store.lock(loser.tid, b"a")

    store.lock(winner, b"a")
    store.lock(loser.tid, b"b")
    threads = concurrent.futures.ThreadPoolExecutor()
    lost = threads.submit(lose)
    threads.shutdown(wait=False)  # If `winner` loses, the thread ends only after its abort.
    store.lock(winner, b"b")
    lost.result()


def test_threads_that_deadlock_all_commit(node: cnb.Node, store: Any) -> None:
    def count(tid: cnb.Tid) -> int:
        before = int(store.get(tid, b"count") or 0)
        store.put(tid, b"count", b"%d" % (before + 1))
        return before

    with concurrent.futures.ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(node.run_transaction, [count] * 100)) == list(range(100))
    assert store.data == {b"count": b"100"}


def test_a_refused_commit_is_retried() -> None:
    with cnb.Node(None, [reluctant := Reluctant()]) as node:
        node.run_transaction(lambda tid: reluctant.enter(tid).close())
    assert reluctant.refusals == -1


def test_a_retry_has_the_age_of_the_failed_transaction(node: cnb.Node, store: Any) -> None:
    failed, younger = node.begin(), begin_younger(node)
    failed.abort()
    with node.retry(failed) as again:
        assert again.tid != failed.tid
        win_a_deadlock(store, again.tid, younger)
    with pytest.raises(cnb.Error), node.retry(again, deadline=0.001) as late, node.begin() as other:
        store.lock(other.tid, b"a")
        store.lock(late.tid, b"a")


def test_each_attempt_has_the_age_of_the_first(node: cnb.Node, store: Any) -> None:
    others = []

    def body(tid: cnb.Tid) -> int:
        others.append(begin_younger(node))
        if len(others) < 3:
            raise cnb.Aborted("again")
        assert len(others) == 3
        win_a_deadlock(store, tid, others[0])
        return len(others)

    assert node.run_transaction(body) == 3


@pytest.mark.parametrize("error, patience, attempts", [
    (cnb.Aborted("no"), 60, 2), (cnb.Aborted("no"), 0, 1),
    (cnb.Aborted("\0\udc80; a retry cannot help"), 60, 1),
    (cnb.Aborted("; a retry cannot help; a retry can help"), float("inf"), 2),
    (cnb.TimedOut("; a retry can help"), 60, 1), (LookupError(), 60, 1)])
def test_only_an_abort_is_retried(node: cnb.Node, store: Any, error: Exception, patience: float,
                                  attempts: int) -> None:
    tids = []

    def body(tid: cnb.Tid) -> None:
        tids.append(tid)
        store.put(tid, b"%d" % len(tids), b"")
        if len(tids) == 1:
            raise error

    if attempts == 1:
        assert pytest.raises(type(error), node.run_transaction, body, patience).value is error
    else:
        node.run_transaction(body, patience)
    assert node.outcome(tids[0]) is cnb.Outcome.ABORTED
    assert len(tids) == attempts and store.data == ({b"2": b""} if attempts == 2 else {})


def give_up(tid: cnb.Tid) -> None:
    raise cnb.Aborted("always")


def test_patience_ends(node: cnb.Node) -> None:
    pytest.raises(cnb.Aborted, node.run_transaction, give_up, 0.01)
    for patience in -1, float("nan"):
        pytest.raises(cnb.InvalidArgument, node.run_transaction, give_up, patience)


def test_ctrl_c_ends_the_body(node: cnb.Node, store: Any) -> None:
    tids = []

    def body(tid: cnb.Tid) -> None:
        tids.append(tid)
        store.put(tid, b"a", b"")
        signal.raise_signal(signal.SIGINT)
        tids.clear()  # The signal was deferred.

    pytest.raises(KeyboardInterrupt, node.run_transaction, body)
    assert [node.outcome(tid) for tid in tids] == [cnb.Outcome.ABORTED]


def test_ctrl_c_ends_a_pause(node: cnb.Node, monkeypatch: pytest.MonkeyPatch) -> None:
    whole_pauses = []

    def sleep(seconds: float) -> None:
        signal.raise_signal(signal.SIGINT)
        whole_pauses.append(seconds)

    def body(tid: cnb.Tid) -> None:
        node.on_end(tid, lambda outcome: None)  # The abort defers signals for this callback.
        if not whole_pauses:
            give_up(tid)

    monkeypatch.setattr(time, "sleep", sleep)
    pytest.raises(KeyboardInterrupt, node.run_transaction, body)
    assert not whole_pauses


def test_the_body_may_close_the_node(node: cnb.Node) -> None:
    pytest.raises(cnb.Closed, node.run_transaction, lambda tid: node.close())


def test_an_async_body_is_refused(node: cnb.Node) -> None:
    async def body(tid: cnb.Tid) -> None:
        pass

    pytest.raises(TypeError, node.run_transaction, body)
