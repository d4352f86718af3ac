"""Signals and child processes, around every kind of object."""
import contextlib
import gc
import multiprocessing
import os
import pickle
import random
import runpy
import signal
import subprocess
import sys
import threading
import time

import pytest

import cinnabar_log as cnb

EMULATED = cnb.Options(emulate="cache_line")


class Counter(cnb.Participant):
    name, commits = "counter", 0

    def end(self, tid, outcome):
        self.commits += outcome is cnb.Outcome.COMMITTED


@pytest.fixture
def store(source):
    return runpy.run_path(source / "bindings/examples/key_value.py")["Store"]("store")


@pytest.fixture(autouse=True)
def handlers():
    signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


def interrupt_often(kind, step):
    """The exceptions are kept, as a program that logs them may do, and with them all frames."""
    def handler(*_):
        raise kind

    # In Python 3.13, `try` misses a signal at the end of a loop of its own function (gh-130279).
    def step_until_interrupted():
        deadline = time.monotonic() + 20
        signal.setitimer(signal.ITIMER_REAL, dice.uniform(1e-5, 5e-4))
        while time.monotonic() < deadline:
            step()
        pytest.fail("the signal was lost")

    seed = int(os.environ.get("CINNABAR_SEED", 1))
    print(f"CINNABAR_SEED={seed}")
    dice, caught = random.Random(seed), []
    gc.collect()  # Python would drop an exception in the finalizers of earlier tests.
    signal.signal(signal.SIGALRM, handler)
    for _ in range(1000):
        try:
            step_until_interrupted()
        except kind as raised:
            caught.append(raised)


@pytest.mark.parametrize("kind", [KeyboardInterrupt, TimeoutError])
def test_an_interrupted_transaction_is_whole_and_holds_no_lock(pool, store, kind):
    counter, memory = Counter(), cnb.RecoverableMemory("memory", [("region", 4096)])
    begun = []

    def step():
        with node.begin(deadline=30) as transaction:
            begun.append(transaction)
            count = int(store.get(transaction.tid, b"count") or 0)
            store.put(transaction.tid, b"count", b"%d" % (count + 1))
            with counter.enter(transaction.tid), memory.edit(transaction.tid) as edit:
                assert int.from_bytes(edit.read(0, 4)) == count == counter.commits
                edit.write(0, (count + 1).to_bytes(4))

    with cnb.Node(pool, [store, counter, memory], options=EMULATED) as node:
        interrupt_often(kind, step)
        step()
        store.write_checkpoint()
    assert sum(one.outcome is cnb.Outcome.COMMITTED for one in begun) == counter.commits


def test_an_interrupted_log_goes_on_and_closes(pool):
    def step():
        with stream.begin_record() as writer:
            writer.write(b"whole")
        assert stream.at(writer.lsn).payload == next(stream.read(writer.lsn)).payload == b"whole"

    with cnb.Log(pool, EMULATED) as log:
        stream = log.stream("s", create=True)
        interrupt_often(KeyboardInterrupt, step)
        step()


def test_a_handler_runs_once_after_the_commit_and_may_commit_itself(pool, store):
    def put(key):
        with node.begin() as transaction:
            store.put(transaction.tid, key, b"")

    applied = []
    store.apply = lambda record: (record[0] == b"first" and signal.raise_signal(signal.SIGUSR1),
                                  applied.append(record[0]))
    signal.signal(signal.SIGUSR1, lambda *_: put(b"handler"))
    with cnb.Node(pool, [store]) as node:
        put(b"first")
    assert applied == [b"first", b"handler"]


@pytest.mark.parametrize("place", ["look_up", "read", "commit_lazily"])
def test_a_handler_waits_for_a_read_or_a_lazy_body_and_may_close_the_node(pool, store, place):
    def callback(_):
        signal.raise_signal(signal.SIGUSR1)
        events.append("callback")

    def stop(*_):
        store.write_checkpoint()
        node.close()
        events.append("closed")

    events, memory = [], cnb.RecoverableMemory("memory", [("region", 4096)])
    with cnb.Node(pool, [store, memory]) as node:
        transaction = node.begin()
        store.get(transaction.tid, b"key")  # The handler is newer than the first read.
        signal.signal(signal.SIGUSR1, stop)
        if place == "commit_lazily":
            memory.commit_lazily(callback)
        else:
            getattr(store, place)(transaction.tid, b"key", callback)
        assert list(events) == ["callback", "closed"]
    assert signal.getsignal(signal.SIGUSR1) is stop


def test_a_signal_during_the_wait_for_a_lock_is_handled_after_the_read(pool, store):
    def signal_and_release():
        time.sleep(0.05)  # If the read is not waiting yet, the test only proves less.
        signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
        holder.commit()

    handled = []
    signal.signal(signal.SIGUSR1, lambda *_: handled.append(store.write_checkpoint()))
    with cnb.Node(pool, [store]) as node, node.begin() as reader:
        store.put((holder := node.begin()).tid, b"key", b"value")
        (thread := threading.Thread(target=signal_and_release)).start()
        assert store.get(reader.tid, b"key") == b"value"
        thread.join()
    assert handled == [None]


def test_handlers_work_as_usual_between_the_reads_of_a_transaction(pool, store):
    def handler(*_):
        handled.append(None)

    handled = []
    signal.signal(signal.SIGUSR1, handler)
    with cnb.Node(pool, [store]) as node:
        with node.begin() as transaction:
            store.get(transaction.tid, b"key")
            signal.raise_signal(signal.SIGUSR1)
            assert len(handled) == 1
            saved = signal.signal(signal.SIGUSR1, signal.SIG_IGN)
        assert signal.getsignal(signal.SIGUSR1) is signal.SIG_IGN
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
        signal.signal(signal.SIGUSR1, saved)
        signal.raise_signal(signal.SIGUSR1)
    assert len(handled) == 2 and signal.getsignal(signal.SIGUSR1) is handler


def test_a_later_second_ctrl_c_ends_a_callback_that_hangs():
    def hang(*_):
        for _ in range(300):
            signal.raise_signal(signal.SIGINT)
            time.sleep(0.1)
        counter.commits = 1

    counter = Counter()
    counter.end = hang
    with cnb.Node(None, [counter]) as node:
        with pytest.raises(KeyboardInterrupt), node.begin() as transaction:
            counter.enter(transaction.tid).close()
    assert counter.commits == 0


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_workers_do_not_lock_out_the_next_run(pool):
    with contextlib.ExitStack() as workers:
        for _ in range(2):
            with cnb.Node(pool, [cnb.RecoverableMemory("memory", [("region", 4096)])]) as node:
                others = workers.enter_context(multiprocessing.get_context("fork").Pool(1))
                pytest.raises(cnb.Locked, others.apply, cnb.Log, [pool])
                pytest.raises(TypeError, pickle.dumps, node)


CHILD_EXITS = """
import os, sys, cinnabar_log as cnb
class Idle(cnb.Participant):
    name = "idle"
    def end(self, *_):
        print("ended")
memory, idle = cnb.RecoverableMemory("memory", [("region", 4096)], in_place=True), Idle()
with cnb.Node("pool", [memory, idle]) as node:
    with node.begin() as one, idle.enter(one.tid), memory.edit(one.tid) as edit:
        edit.write(0, b"kept")
        if os.fork() == 0:
            sys.exit()
        assert os.wait()[1] == 0
    with node.begin() as one, memory.edit(one.tid) as edit:
        print(edit.read(0, 4).decode())
"""


def test_a_child_that_exits_through_every_block_changes_nothing(pool):
    said = subprocess.check_output([sys.executable, "-Wignore", "-c", CHILD_EXITS], timeout=60,
                                   stderr=subprocess.STDOUT)
    assert said == b"ended\nkept\n"
