"""Transactions, and participants written in Python."""
import concurrent.futures
import pathlib
import pickle
import queue
import subprocess
import sys
import threading
import tracemalloc

import pytest

import cinnabar_log as cnb
from cinnabar_log import Outcome, Vote


class Till(cnb.Participant):
    name, keeps_records = "till", True

    def __init__(self):
        self.paid, self.ends = [], queue.SimpleQueue()

    def pay(self, transaction, amount):
        with self.enter(transaction.tid) as work:
            work.append(bytes([amount]))

    def recover(self, checkpoint, records):
        self.paid = list(checkpoint or b"")
        self.paid += [one.payload[0] for one in records if one.outcome is Outcome.COMMITTED]

    def end(self, tid, outcome):
        written = [one.payload[0] for one in reversed(self.read_back())]
        if outcome is Outcome.COMMITTED:
            self.paid += written
        self.ends.put(outcome)


@pytest.fixture
def till():
    return Till()


@pytest.fixture
def node(pool, till):
    with cnb.Node(pool, [till]) as opened:
        yield opened


def recovered():
    with cnb.Node("pool", [till := Till()]):
        return till.paid


def test_with_commits_and_an_exception_aborts(node, till):
    heard = []
    with node.begin() as first:
        till.pay(first, 1)
        node.on_end(first.tid, heard.append)
    assert [first.outcome] == heard == [node.outcome(first.tid)] == [Outcome.COMMITTED]
    assert first.forces == 1
    till.checkpoint(bytes(till.paid), [])
    with pytest.raises(KeyError), node.begin() as second:
        till.pay(second, 2)
        raise KeyError
    with node.begin() as third:
        till.pay(third, 3)
        third.abort()
    till.pay(node.begin(), 4)
    with pytest.raises(cnb.Aborted), node.begin() as doomed:
        pytest.raises(ValueError, till.pay, doomed, 256)
    with node.begin() as last:
        till.pay(last, 5)
    assert (second.reason, till.ends.qsize()) == ("requested", 6)
    node.close()
    assert till.paid == recovered() == [1, 5]
    cnb.Node("pool").remove_participant("till")
    assert recovered() == []


@pytest.mark.parametrize("vote, cause", [(lambda _: 1 / 0, ZeroDivisionError),
                                         (lambda _: None, TypeError), (lambda _: True, TypeError),
                                         (lambda _: Vote.ABORT, type(None))])
def test_a_vote_that_raises_aborts_and_is_the_cause(node, till, vote, cause):
    till.vote = vote
    with pytest.raises(cnb.Aborted, match="till") as raised, node.begin() as transaction:
        till.pay(transaction, 1)
    assert isinstance(raised.value.__cause__, cause)
    assert till.ends.get(timeout=20) is Outcome.ABORTED


def test_an_end_that_raises_is_told_and_changes_nothing(node, till, monkeypatch):
    monkeypatch.setattr(sys, "unraisablehook", lambda one: till.ends.put(one.exc_value))
    till.end = lambda *_: node.close()
    with node.begin() as transaction:
        till.pay(transaction, 1)
    assert "cannot be closed from a node callback" in str(till.ends.get_nowait())
    node.close()
    assert recovered() == [1]
    till = Till()
    till.recover = lambda *_: {}["lost"]
    pytest.raises(KeyError, cnb.Node, "pool", [till])
    assert recovered() == [1]


def test_an_exit_within_an_end_is_raised_and_loses_nothing(node, till):
    till.end = lambda *_: sys.exit()
    with pytest.raises(SystemExit), node.begin() as transaction:
        till.pay(transaction, 1)
    assert transaction.outcome is Outcome.COMMITTED
    pytest.raises(cnb.Error, till.checkpoint, b"", [])
    pytest.raises(cnb.Error, till.begin_checkpoint, [])
    node.close()
    assert recovered() == [1]


def test_a_close_commits_no_half_of_a_work(node, till):
    works = queue.SimpleQueue()

    def vote(question):
        del till.vote
        works.put(till.enter(question.tid))
        return Vote.RECOVERABLE

    till.vote, transaction = vote, node.begin()
    till.pay(transaction, 1)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        committing = threads.submit(transaction.commit)
        work = works.get(timeout=20)
        work.append(b"\2")
        node.close()
    assert isinstance(committing.exception(), cnb.Aborted) and recovered() == []


def test_a_vote_comes_later_or_never(node, till):
    def answer(question):
        question.append(b"\2")
        question.answer(Vote.RECOVERABLE)

    till.vote = lambda question: threading.Timer(0.02, answer, [question]).start() or Vote.LATER
    with node.begin() as transaction:
        till.pay(transaction, 1)
    assert till.paid == [1, 2]
    till.vote = lambda _: Vote.LATER
    with pytest.raises(cnb.Aborted, match="deadline"), node.begin(0.5) as transaction:
        till.pay(transaction, 3)


def test_the_deadline_comes_in_a_thread_of_the_node(node, till):
    transaction = node.begin(0.5)
    till.pay(transaction, 1)
    assert till.ends.get(timeout=20) is Outcome.ABORTED


def test_a_node_is_closed_under_its_threads(node, till):
    def pay_for_ever():
        count = 0
        with pytest.raises(cnb.Closed):
            while True:
                with node.begin() as transaction:
                    till.pay(transaction, 1)
                count += 1
        return count

    with concurrent.futures.ThreadPoolExecutor() as threads:
        paying = [threads.submit(pay_for_ever) for _ in range(4)]
        for _ in range(500):
            till.ends.get(timeout=20)
        node.close()
    assert sum(one.result() for one in paying) == len(recovered()) >= 500


def test_a_participant_serves_one_node_once(node, till):
    pytest.raises(cnb.InvalidArgument, cnb.Node, None, [till])
    pytest.raises(cnb.InvalidArgument, till.read_back)
    pytest.raises(cnb.Error, Till().pay, node.begin(), 1)
    pytest.raises(cnb.Locked, cnb.Node, "pool", [other := Till()])
    node.close()
    cnb.Node("pool", [other]).close()


def test_transactions_go_on_during_a_checkpoint(node, till):
    state = bytes(range(256)) * 400
    with till.begin_checkpoint([]) as writer:
        writer.write(state[:50_000])
        with node.begin() as transaction:
            till.pay(transaction, 1)
        writer.write(state[50_000:])
    with pytest.raises(KeyError), till.begin_checkpoint([]) as writer:
        writer.write(bytes(50_000))
        raise KeyError
    with pytest.raises(cnb.Closed), till.begin_checkpoint([]) as writer:
        writer.write(bytes(50_000))
        node.close()
    assert recovered() == [*state, 1]


def test_a_checkpoint_is_read_in_constant_memory(node, till):
    with till.begin_checkpoint([]) as writer:
        pickle.dump({"zeros": 2_000_000}, writer)
        writer.write(bytes(2_000_000))
    node.close()
    found = []
    till = Till()
    till.recover_in_pieces = lambda checkpoint, _: found.extend([
        pickle.load(checkpoint), sum(piece.count(0) for piece in checkpoint.pieces()), checkpoint])
    tracemalloc.start()
    try:
        cnb.Node("pool", [till]).close()
        assert tracemalloc.get_traced_memory()[1] < 1_000_000
    finally:
        tracemalloc.stop()
    header, zeros, checkpoint = found
    assert header["zeros"] == zeros == checkpoint.size - len(pickle.dumps(header))
    pytest.raises(cnb.Closed, checkpoint.read)


def test_an_empty_checkpoint_is_not_none(node, till):
    till.begin_checkpoint([]).finish()
    node.close()
    till = Till()
    till.recover = lambda checkpoint, _: till.paid.append(checkpoint)
    cnb.Node("pool", [till]).close()
    assert till.paid == [b""]


def test_the_interpreter_ends_in_the_middle_of_everything(pool):
    done = subprocess.run([sys.executable, "-B", "-c", f"""if True:
        import sys
        sys.path.append({str(pathlib.Path(__file__).parent)!r})
        from node_test import *
        till = Till()
        till.node = cnb.Node("pool", [till])
        work = till.enter((left := till.node.begin()).tid)
        till.node.on_end(left.tid, print)
        cnb.create("other")
        stream = cnb.Log("other").stream("ore", create=True)
        reader = stream.read()
        threading.Thread(target=lambda: all(iter(lambda: stream.state, 0)), daemon=True).start()
        """], capture_output=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (0, b"Outcome.ABORTED\n", b"")


def test_the_interpreter_ends_within_a_callback(pool):
    done = subprocess.run([sys.executable, "-B", "-c", """if True:
        import sys, threading, time
        import cinnabar_log as cnb
        class Busy(cnb.Participant):
            name, keeps_records = "busy", True
            def recover(self, checkpoint, records):
                is_within.set()
                while True:
                    time.sleep(0.001)
            def end(self, tid, outcome):
                pass
        class Slow:  # so that the thread wakes while the interpreter ends
            def __del__(self, sleep=time.sleep):
                sleep(0.2)
        is_within, sys.slow = threading.Event(), Slow()
        threading.Thread(target=cnb.Node, args=("pool", [Busy()]), daemon=True).start()
        is_within.wait()
        """], capture_output=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, b"")
