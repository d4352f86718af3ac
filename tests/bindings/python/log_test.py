"""The log, from Python."""
import array
import concurrent.futures
import contextlib
import gc
import os
import pickle
import sys
import threading
import time
import weakref

import pytest

import cinnabar_log as cnb

FAST = cnb.Options(emulate="cache_line")


@pytest.fixture
def log(pool):
    with cnb.Log(pool, FAST) as opened:
        yield opened


@pytest.fixture
def stream(log):
    return log.stream("ore", create=True, reserve=True)


def code_of(call, *arguments):
    with pytest.raises(cnb.Error) as raised:
        call(*arguments)
    return raised.value.code


def test_records_come_back(pool):
    with cnb.Log(pool) as log:
        stream = log.stream("ore", create=True)
        first = stream.append(b"red")
        second = stream.append(bytearray(b"a"), array.array("H", [98]), memoryview(b"c"),
                               force=False, service=3, kind=4, previous=first)
        reader = iter(stream)
        assert (len(list(reader)), len(list(stream.read(published=True)))) == (1, 2)
        stream.force(second)
        assert next(reader) == cnb.Record(second, b"ab\0c", second, 3, 4, first, False, True)
        assert reader.position == stream.state.durable
        assert stream.append_many(b"", 2) is None
        last = stream.append_many(b"xxyy", 2)
        assert stream.state[-6:-3] == (4, 3, 11)
    assert cnb.copy(pool, "copy")["streams"][0]["records"] == 4
    with cnb.Log("copy", cnb.Options(read_only=True)) as log:
        assert [record.payload for record in log.stream("ore").read(last)] == [b"yy"]
        assert (log.check(), log.medium["domain"]) == ([], "page")
        assert code_of(log.stream("ore").append, b"x") == "read_only"


@pytest.mark.parametrize("options", [cnb.Options(), FAST])
def test_a_batch_comes_back(pool, options):
    records = [b"tin", bytearray(b"c" * 300), memoryview(b"lead"), array.array("H", [98])]
    with cnb.Log(pool, options) as log:
        stream = log.stream("ore", create=True)
        lsns = stream.append_batch(iter(records), service=3, kind=4)
        assert stream.state.forces == 1
        assert [(one.lsn, one.payload, one.service, one.kind) for one in stream] == [
            (lsn, bytes(record), 3, 4) for lsn, record in zip(lsns, records, strict=True)]
        assert stream.append_batch([b"lazy"], force=False)[0] >= stream.state.durable
        assert len(stream.append_batch([bytes(4096)] * 300)) == 300
        assert stream.state.durable == stream.state.appended


def test_a_refused_batch_appends_nothing(stream):
    before = stream.state
    held = bytearray(b"ok")
    for code, records in [("invalid_argument", []), ("invalid_argument", [held, b""]),
                          ("record_too_large", [held, bytes(before.record_bytes_max + 1)]),
                          ("full", [bytes(4096)] * 10000)]:
        assert code_of(stream.append_batch, records) == code
    for records in [held, "text"], b"one record", 7:
        with pytest.raises(TypeError):
            stream.append_batch(records)
    with pytest.raises(ZeroDivisionError):
        stream.append_batch(bytes(1 // n) for n in (1, 0))
    held.clear()  # This raises if the buffer is still exported.
    assert (stream.state.appended, stream.state.records) == (before.appended, 0)


def test_a_full_log(log, stream):
    service = log.add_service("ore", "mine")
    kept = stream.append(b"kept")
    with stream.reserve(1024) as room:
        with pytest.raises(cnb.Full) as full:
            stream.append_many(bytes(12 << 20), 1024)
        assert full.value.appended == stream.state.records - 1
        stream.append(bytes(1024), reservation=room)
        assert room.bytes_left < 1024
    mark = stream.append(bytes(1024), service=service, checkpoint=True)
    copies = stream.carry_forward([kept])
    log.release(service, mark)
    assert ([stream.locate(kept)], log.find_service("mine")) == (copies, (service, mark))
    assert [log.new_life(service) for _ in "12"] == [1, 2]


def test_low_space_may_release(pool):
    options = cnb.Options(low_space_segments=9,
                          on_low_space=lambda *_: log.release(service, stream.state.durable))
    with cnb.Log(pool, options) as log:
        stream = log.stream("ore", create=True)
        service = log.add_service("ore", "mine")
        assert max(stream.append(bytes(8000)) for _ in range(2000)) > 12 << 20


def test_damage_has_code_and_position(pool, log, stream):
    lsns = [stream.append(text) for text in (b"first", b"second", b"third")]
    log.close()
    at = pool.read_bytes().index(b"second")
    pool.write_bytes(pool.read_bytes().replace(b"second", b"Second"))
    with pytest.raises(cnb.Corrupt) as raised:
        list(cnb.Log(pool).stream("ore"))
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.code, error.lsn, at in error.byte_range) == ("corrupt", lsns[1], True)
    cnb.salvage(pool, "saved")
    reader = cnb.Log("saved").stream("ore").read()
    assert [next(reader).lsn, code_of(next, reader), next(reader).lsn] == [lsns[0], "gap", lsns[2]]


def test_a_view_is_the_pool_itself_and_keeps_it(pool, log, stream):
    service = log.add_service("ore", "mine")
    stream.append(b"vermilion")
    view = next(stream.read(copy=False)).payload[1:]
    with pytest.raises(cnb.Full):
        while True:
            log.release(service, stream.append(bytes(8000)))
    assert code_of(log.close) == "pinned"
    with open(pool, "r+b") as file:
        os.pwrite(file.fileno(), b"E", file.read().index(b"ermilion"))
    assert view.readonly and view == b"Ermilion"
    view.release()
    stream.append(bytes(8000))


def test_who_holds_a_view_holds_the_log(pool):
    stream = cnb.Log(pool).stream("ore", create=True)
    view = stream.view(stream.append(b"red")).payload
    del stream
    gc.collect()
    assert (view, code_of(cnb.Log, pool)) == (b"red", "locked")
    del view
    cnb.Log(pool)


def test_what_is_closed_says_so(log, stream):
    reader, room = stream.read(), stream.reserve(1)
    for one in log, log, stream, reader, room:
        one.close()
    for call in log.info, stream.read, reader.__next__, lambda: room.bytes_left:
        assert code_of(call) == "closed"


def test_bad_arguments_append_nothing(log, stream):
    for kind, call in ((TypeError, lambda: stream.append("text")),
                       (TypeError, lambda: stream.append(b"x", None)),
                       (BufferError, lambda: stream.append(memoryview(b"abcd")[::2])),
                       (ValueError, lambda: stream.append(b"")),
                       (ValueError, lambda: stream.append(b"x", kind=1 << 16)),
                       (ValueError, lambda: stream.append(b"x", reservation=stream)),
                       (ValueError, lambda: stream.append_many(b"x", 0)),
                       (ValueError, lambda: log.stream("ore\0s")),
                       (ValueError, lambda: cnb.Log("pool", cnb.Options(emulate="yes"))),
                       (ValueError, lambda: stream.signal_durable(0, -1)),
                       (ValueError, lambda: cnb.Node(None, id=0)),
                       (cnb.NotFound, lambda: stream.view(0)),
                       (cnb.NotFound, lambda: cnb.Log(b"\xff")),
                       (cnb.AlreadyExists, lambda: cnb.create("pool"))):
        pytest.raises(kind, call)
    assert stream.state.records == 0


def test_a_buffer_that_changes_is_stored_as_some_mixture(log, stream):
    buffer, changes = bytearray(4 << 20), 0
    service = log.add_service("ore", "mine")
    with concurrent.futures.ThreadPoolExecutor() as threads:
        while not changes:
            log.release(service, stream.state.durable)
            appending = threads.submit(stream.append_many, memoryview(buffer)[:2 << 20], 4096)
            while not appending.done():
                buffer[::512] = os.urandom(len(buffer) // 512)
                changes += not appending.done()
            appending.result()
    assert (log.check(), len(list(stream))) == ([], 512)


@pytest.mark.parametrize("emulate", [None, "cache_line"])
def test_a_force_gives_the_gil_up_in_the_page_domain_alone(pool, emulate, request):
    request.addfinalizer(lambda before=sys.getswitchinterval(): sys.setswitchinterval(before))
    stream = cnb.Log(pool, cnb.Options(emulate=emulate)).stream("ore", create=True)
    sys.setswitchinterval(100)
    go, ran = threading.Event(), []
    threading.Thread(target=lambda: ran.append(go.wait())).start()
    go.set()
    until = time.monotonic() + (0.3 if emulate else 30)
    while not ran and time.monotonic() < until:
        with contextlib.suppress(cnb.Full):
            stream.append(bytes(1000))
    assert bool(ran) == (emulate is None)


def test_threads_wait_read_and_are_closed_on(log, stream):
    lsn, event = stream.append(b"x", force=False), os.eventfd(0)
    stream.signal_durable(lsn, event)
    pytest.raises(TimeoutError, stream.wait_durable, lsn, 0.06)
    alone = log.stream("alone", create=True, writers="one")
    alone.append(b"x")

    def read_on(until=time.monotonic() + 60):
        while time.monotonic() < until:
            assert next(stream.read()).payload == b"x"

    with concurrent.futures.ThreadPoolExecutor() as threads:
        assert threads.submit(code_of, alone.append, b"x").result() == "wrong_thread"
        waiting = threads.submit(stream.wait_durable, lsn)
        stream.force(lsn)
        assert (waiting.result(), os.eventfd_read(event)) == (None, 1)
        lazy = stream.append(b"y", force=False)
        endless = [threads.submit(code_of, stream.wait_durable, lazy, 60),
                   *(threads.submit(code_of, read_on) for _ in range(3))]
        log.close()
        assert {one.result() for one in endless} == {"closed"}


def test_a_reader_that_is_just_being_dropped_does_not_keep_the_log_open(log, stream):
    reader = stream.read()
    weakref.finalize(reader, log.close)  # at this moment another thread may
    del reader
    assert code_of(log.info) == "closed"


def test_a_forked_child(log, stream):
    stream.append(b"before")
    reader = stream.read()
    if os.fork() == 0:
        try:
            codes = {code_of(stream.append, b"x"), code_of(next, reader), log.close()}
            os._exit(codes != {"forked", None})
        finally:
            os._exit(2)
    assert os.wait()[1] == 0
    stream.append(b"after")
    assert [record.payload for record in reader] == [b"before", b"after"]
