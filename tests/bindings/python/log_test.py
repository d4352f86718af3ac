"""The log, from Python."""
import array
import concurrent.futures
import contextlib
import faulthandler
import gc
import os
import pickle
import signal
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


@pytest.fixture
def watchdog():
    """Ends the process after a deadlock, also one that holds the GIL."""
    faulthandler.dump_traceback_later(60, exit=True, file=sys.__stderr__)
    yield
    faulthandler.cancel_dump_traceback_later()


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
                          ("full", [held, bytes(12 << 20)]),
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


def test_a_large_record_comes_back_whole_and_in_pieces(stream):
    data = os.urandom(1_200_000)
    with stream.begin_record(kind=4) as writer:
        assert [writer.write(data[:7]), writer.write(data[7:])] == [7, len(data) - 7]
    small = stream.append(b"small")
    assert stream.at(writer.lsn).payload == next(stream.read(copy=False)).payload == data
    assert [(one.lsn, one.kind, pieces.size, b"".join(pieces))
            for one, pieces in stream.read().in_pieces()] == [(writer.lsn, 4, len(data), data),
                                                              (small, 0, 5, b"small")]
    reader = stream.read()
    _, pieces = reader.next_in_pieces()
    first = next(pieces)
    reader.at(small)
    assert code_of(next, pieces) == "invalid_argument"
    reader.close()
    assert first == data[:len(first)] != data


def test_an_unfinished_record_leaves_nothing(pool, log, stream):
    with pytest.raises(KeyError), stream.begin_record() as writer:
        writer.write(bytes(100_000))
        raise KeyError
    with stream.begin_record() as writer:
        writer.write(bytes(100_000))
        writer.abandon()
    with pytest.raises(cnb.Error, match="earlier write"), stream.begin_record() as writer:
        pytest.raises(cnb.Full, writer.write, bytes(12 << 20))
    stream.begin_record().write(bytes(100_000))
    with stream.begin_record() as writer:
        writer.write(b"kept")
        assert writer.finish() == writer.lsn
    with pytest.raises(cnb.Closed), stream.begin_record() as writer:
        writer.write(bytes(100_000))
        log.close()
    assert [one.payload for one in cnb.Log(pool).stream("ore")] == [b"kept"]


def test_an_append_that_waits_for_a_record_writer_releases_the_gil(stream, watchdog):
    with concurrent.futures.ThreadPoolExecutor() as threads:
        with stream.begin_record() as writer:
            writer.write(bytes(100_000))
            appending = threads.submit(stream.append, b"after")
            time.sleep(0.05)
        assert appending.result() > writer.lsn


def test_a_record_writer_may_begin_during_a_low_space_callback(pool, watchdog):
    is_low, has_begun = threading.Event(), threading.Event()
    options = cnb.Options(emulate="cache_line", low_space_segments=1000,
                          on_low_space=lambda *_: (is_low.set(), has_begun.wait()))

    def append_until_low():
        while not is_low.is_set():
            stream.append(bytes(8000))

    with cnb.Log(pool, options) as log, concurrent.futures.ThreadPoolExecutor() as threads:
        stream = log.stream("ore", create=True)
        appending = threads.submit(append_until_low)
        is_low.wait()
        with stream.begin_record() as writer:
            writer.write(bytes(20_000))
            has_begun.set()
            time.sleep(0.05)
        appending.result()


def test_reading_by_lsn_backwards_and_many(stream):
    assert list(reversed(stream)) == []
    lsns = stream.append_batch([b"%d" % n * 999 for n in range(100)], atomic=True)
    records = list(stream)
    assert lsns[0] == 128  # The frame that makes the batch atomic comes first.
    assert list(reversed(stream)) == records[::-1]
    assert list(stream.backwards(lsns[2])) == [records[1], records[0]]
    for copy in True, False:
        with stream.read(copy=copy) as reader:
            assert sum(iter(lambda: reader.next_many(30), []), []) == records
            assert reader.at(lsns[7]) == reader.previous() == reader.next() == records[7]
            assert code_of(reader.next_many, 0) == "invalid_argument"
            assert code_of(stream.truncate_after, lsns[0]) == "pinned"
    stream.truncate_after(lsns[0])
    assert list(stream) == records[:1] and code_of(stream.at, lsns[1]) == "invalid_argument"


def test_a_read_only_log_follows_its_writer(pool, stream):
    with cnb.Log(pool, cnb.Options(read_only=True)) as live:
        assert live.info()["report"]["has_writer"]
        assert list(live.stream("ore").follow(timeout=0.06)) == []
        records = live.stream("ore").follow(timeout=60)
        threading.Timer(0.07, stream.append_batch, [[b"a", b"b"]]).start()
        first, second = next(records), next(records)
        stream.truncate_after(first.lsn)
        stream.append(b"c")
        pytest.raises(cnb.Discarded, next, records)
        assert (second.payload, next(records).payload) == (b"b", b"c")


def test_a_blocking_read_ends_with_ctrl_c_or_a_close(log, stream, watchdog):
    signal.signal(signal.SIGINT, signal.default_int_handler)
    reader = stream.read()
    with pytest.raises(KeyboardInterrupt):
        threading.Timer(0.07, os.kill, [os.getpid(), signal.SIGINT]).start()
        reader.next()
    for one, waiting in (reader, reader.follow()), (log, stream.follow()):
        (closing := threading.Timer(0.07, one.close)).start()
        assert code_of(next, waiting) == "closed"
        closing.join()


def test_growth_archive_and_restore():
    cnb.create("pool", pool_bytes=12 << 20, segment_bytes=64 << 10, max_pool_bytes=32 << 20)
    with cnb.Log("pool", FAST) as log:
        stream = log.stream("ore", create=True)
        service = log.add_service("ore", "mine")
        log.set_archive(b"archive\xff")
        assert (log.archive, log.max_pool_bytes) == (os.path.abspath("archive\udcff"), 32 << 20)
        cnb.copy("pool", "backup")
        lsns = [stream.append(bytes(1 << 20)) for _ in range(13)]
        log.grow(40 << 20)
        assert log.info()["pool_bytes"] == os.path.getsize("pool") == 40 << 20
        log.release(service, lsns[4])
        assert [one.lsn for one in stream.read(stream.oldest())] == lsns
        cnb.restore("backup", log.archive, "restored", until=lsns[1], stream="ore")
        log.set_archive(None)
        assert log.archive is None
        pytest.raises(cnb.BelowLowWater, stream.at, lsns[0])
    assert [one.lsn for one in cnb.Log("restored").stream("ore")] == lsns[:2]


def test_a_log_has_metrics(log, pool):
    assert f"\ncinnabar_pool_bytes {pool.stat().st_size}\n" in log.metrics_text()
