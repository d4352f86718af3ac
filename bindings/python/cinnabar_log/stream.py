"""Appending and reading."""
import contextlib
import functools
import math
import os
import sys
import threading
import time
import weakref
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Any, NamedTuple, Self

from . import _native
from ._awaiting import completion
from ._common import Buffer, Closing, Writer, uninterrupted
from .errors import Closed, Error, InvalidArgument, NotFound, TimedOut

_WAIT_STEP = 0.05  # Signals and closes are noticed between waits of this many seconds.
_WAIT_MAX = 1e9    # A longer timeout never ends.
_TURN = 0.001      # A follower lets other tasks run after this many seconds.
_MANY_MAX = 4096   # The C library delivers no more records in one call.


class Record(NamedTuple):
    lsn: int
    payload: bytes | memoryview
    origin: int  #: where it was first written: another LSN if it was carried forward
    service: int
    kind: int
    previous: int | None
    forced: bool
    known_durable: bool


class State(NamedTuple):
    """The frontiers of a stream, and what it has done since the log was opened."""

    low_water: int
    oldest_end: int
    durable: int
    published: int
    appended: int
    record_bytes_max: int
    records: int
    forces: int
    payload_bytes: int
    fences: int
    lines: int
    bytes: int


class Reservation(Closing):
    """Space that a full log does not refuse. What is left of it is given back when it is closed."""

    @property
    def bytes_left(self) -> int:
        return _native.reservation_bytes_left(self._handle)


class RecordWriter(Writer):
    """Of Stream.begin_record. The record exists only once it is finished. Until then the stream's
    other writers may have to wait, and appends of the same thread may raise InvalidArgument."""

    lsn: int | None = None  #: of the record, once it is finished

    def write(self, data: Buffer) -> int:
        """Adds bytes to the record and returns their number, as a file does."""
        return _native.record_writer_write(self._handle, data)

    @uninterrupted
    def finish(self) -> int:
        """Appends the record, closes the writer, and returns the LSN."""
        self.lsn = _native.record_writer_finish(self._handle)
        self.close()
        return self.lsn


class Stream(Closing):
    """Of Log.stream. Records go from their buffers straight to the pool; of one that another thread
    changes meanwhile some mixture is stored. Appending and forcing keep the GIL on persistent
    memory, and give it up in the page domain, for more than 1 MiB, and while a RecordWriter is
    open; all else that may take long gives it up."""

    def __init__(self, handle: _native.Handle, name: str, log: _native.Handle,
                 may_block: bool) -> None:
        super().__init__(handle)
        self.name, self._log, self._may_block = name, log, may_block

    def close(self) -> None:
        close_with_readers(self._handle)

    def append(self, record: Buffer, *more: Buffer, force: bool = True, service: int = 0,
               kind: int = 0, previous: int | None = None, reservation: Reservation | None = None,
               checkpoint: bool = False) -> int:
        """Appends one record, gathered from all pieces, and returns its LSN. With `force` it is
        durable at return, and all before it."""
        options = ((not force) + (2 if checkpoint else 0), service, kind, previous or 0,
                   reservation and reservation._handle)
        if more:
            return _native.stream_gather(self._handle, self._may_block, (record, *more), options)
        return _native.stream_append(self._handle, self._may_block, record, options)

    def begin_record(self, *, force: bool = True, service: int = 0, kind: int = 0,
                     previous: int | None = None, checkpoint: bool = False) -> RecordWriter:
        """Appends one record of any length in pieces, in constant memory."""
        options = ((not force) + (2 if checkpoint else 0), service, kind, previous or 0, None)
        return RecordWriter(_native.stream_begin_record(self._handle, options))

    def append_many(self, records: Buffer, record_bytes: int, *, force: bool = True,
                    service: int = 0, kind: int = 0) -> int | None:
        """A buffer of records of one size, with one force; returns the LSN of the last. They are no
        unit: a crash leaves the first ones, and so does an Error, whose `appended` counts them."""
        return _native.stream_append_many(self._handle, records, record_bytes,
                                          (int(not force), service, kind, 0, None))

    def append_batch(self, records: Iterable[Buffer], *, force: bool = True, service: int = 0,
                     kind: int = 0, atomic: bool = False) -> list[int]:
        """Appends records of any sizes, with one force and no other thread's record between them,
        and returns their LSNs. A batch that is empty, has an empty or too large record, or does
        not fit raises an Error and appends nothing. A crash during the call may leave a prefix,
        unless the batch is `atomic`."""
        options = ((not force) + (4 if atomic else 0), service, kind, 0, None)
        return _native.stream_append_batch(self._handle, self._may_block, records, options)

    def truncate_after(self, lsn: int) -> None:
        """Discards every record with a greater LSN, durably. Those LSNs are not used again. While a
        reader or a view of this log is in a segment that would change: Error, "pinned"."""
        _native.stream_truncate_after(self._handle, lsn)

    def force(self, lsn: int) -> None:
        """Makes that record durable, and all before it."""
        _native.stream_force(self._handle, self._may_block, lsn)

    def request_force(self, lsn: int) -> None:
        """As force(), but returns at once. wait_durable and signal_durable report the result."""
        _native.stream_request_force(self._handle, lsn)

    async def force_async(self, lsn: int) -> None:
        """As force(), while the event loop goes on. Cancelling it does not stop the force."""
        await completion(lambda completions, token: completions.force(token, self._handle, lsn))

    async def append_async(self, record: Buffer, *more: Buffer, service: int = 0, kind: int = 0,
                           previous: int | None = None, reservation: Reservation | None = None,
                           checkpoint: bool = False) -> int:
        """A lazy append() and force_async(). If it is cancelled, the record stays appended."""
        lsn = self.append(record, *more, force=False, service=service, kind=kind,
                          previous=previous, reservation=reservation, checkpoint=checkpoint)
        await self.force_async(lsn)
        return lsn

    def wait_durable(self, lsn: int, timeout: float = math.inf) -> None:
        """Until somebody else has forced it."""
        until = time.monotonic() + timeout
        while True:  # in short waits, between which signals are handled
            left = max(0, until - time.monotonic())
            try:
                return _native.stream_wait_durable(self._handle, lsn, int(min(left, 0.05) * 1e9))
            except TimedOut:
                if left <= 0.05:
                    raise

    def signal_durable(self, lsn: int, event_fd: int) -> None:
        """For event loops: adds 1 to an os.eventfd then, or when the log fails or closes."""
        _native.stream_signal_durable(self._handle, lsn, event_fd)

    def reserve(self, record_bytes: int, records: int = 1, *, again: bool = False) -> Reservation:
        """With `again`: what an earlier life had reserved, before anything is appended."""
        return Reservation(_native.stream_reserve(self._handle, record_bytes, records, again))

    def carry_forward(self, lsns: Iterable[int], release_to: int | None = None) -> list[int]:
        """Copies records to the end, so that their space can be released; says where they stand."""
        return _native.stream_carry_forward(self._handle, list(lsns), release_to)

    def locate(self, origin: int) -> int:
        """Where a record stands now."""
        return _native.stream_locate(self._handle, origin)

    @property
    def state(self) -> State:
        return State(*_native.stream_state(self._handle))

    def oldest(self) -> int:
        """The oldest LSN that can be read: the low-water mark, or the start of the archive."""
        return _native.stream_oldest(self._handle)

    @uninterrupted
    def read(self, start: int | None = None, *, published: bool = False,
             copy: bool = True) -> "Reader":
        """The durable records from that LSN on, or from the low-water mark; with `published`, lazy
        ones too. Without `copy`, each is as of view(), and must not be below the mark."""
        with _opening:
            if self._handle in _closing or self._log in _closing:
                raise Closed("the stream is being closed")
            return Reader(_native.reader_open(self._handle, start, published), self, copy)

    def __iter__(self) -> "Reader":
        return self.read()

    def follow(self, start: int | None = None, *, timeout: float = math.inf,
               published: bool = False) -> Iterator[Record]:
        """Reader.follow of a new reader."""
        return self.read(start, published=published).follow(timeout)

    async def follow_async(self, start: int | None = None, *, timeout: float = math.inf,
                           published: bool = False) -> AsyncIterator[Record]:
        """As follow(), for `async for`. To go on after Gap or Discarded, use Reader.next_async."""
        with self.read(start, published=published) as reader:
            while (record := await reader.next_async(timeout)) is not None:
                yield record

    def backwards(self, before: int | None = None) -> Iterator[Record]:
        """The records before that LSN, or all durable ones, newest first."""
        return self.read(self.state.durable if before is None else before).backwards()

    def __reversed__(self) -> Iterator[Record]:
        return self.backwards()

    def at(self, lsn: int, *, published: bool = False) -> Record:
        """A copy of the record at that LSN. Reader.at is faster for many of them."""
        with self.read(lsn, published=published) as reader:
            return reader.at(lsn)

    def view(self, lsn: int) -> Record:
        """Its payload is a memoryview of the pool itself. Until that is released or dropped, its
        space is not used again, and the log cannot be closed. A large record, and any record of a
        read-only log, is a view of a copy."""
        fields = _native.stream_view(self._handle, lsn)
        if fields is not None and fields[0] == lsn:
            return Record(*fields)
        del fields  # the traceback would keep the view
        raise NotFound(f"no record of stream '{self.name}' starts at LSN {lsn}")


class Reader(Closing):
    """An iterator that goes on when more has been appended, as a file does; and behind a Gap. It
    keeps the space on which it stands, unless the log is read-only."""

    def __init__(self, handle: _native.Handle, stream: Stream, copy: bool) -> None:
        super().__init__(handle)
        self._stream, self._copy = stream, copy
        self._lock = threading.RLock()  # until a payload is copied
        self._is_closing = False
        self._yield_at = 0.0
        self._in_pieces: object = None  # identifies the Pieces that may continue
        _readers[handle] = weakref.ref(self, functools.partial(_close_dropped, handle))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Record:
        with self._lock:
            self._in_pieces = None
            fields = _native.reader_next(self._handle, self._copy)
        if fields is None:
            raise StopIteration
        return Record(*fields) if self._copy else self._stream.view(fields[0])

    def _record(self, fields: tuple[Any, ...]) -> Record:
        return Record(*fields) if self._copy else self._stream.view(fields[0])

    def wait(self, timeout: float = math.inf) -> bool:
        """Waits until there is a record or a gap to read. Returns False when the time is over.
        Ctrl-C interrupts it. It raises Closed when another thread closes the reader or its log."""
        if math.isnan(timeout):
            raise InvalidArgument(f"{timeout} is not a valid duration")
        until = time.monotonic() + timeout
        while not self._is_closing:
            left = max(0, until - time.monotonic())
            with self._lock:
                self._in_pieces = None
                if _native.reader_wait(self._handle, int(min(left, _WAIT_STEP) * 1e9)):
                    return True
            if left <= _WAIT_STEP:
                return False
            time.sleep(0.0001)  # The lock is not fair, and another thread may want it.
        raise Closed("the reader is closed")

    def next(self, timeout: float = math.inf) -> Record | None:
        """Waits for the next record, as wait() does. Returns None when the time is over."""
        until = time.monotonic() + timeout
        while (record := next(self, None)) is None:
            if not self.wait(until - time.monotonic()):
                break
        return record

    async def next_async(self, timeout: float = math.inf) -> Record | None:
        """As next(), while the event loop goes on. Cancelling it loses no record."""
        if math.isnan(timeout):
            raise InvalidArgument(f"{timeout} is not a valid duration")
        until = time.monotonic() + timeout
        if time.monotonic() >= self._yield_at:  # A backlog of records must not hold up the loop.
            import asyncio
            await asyncio.sleep(0)
            self._yield_at = time.monotonic() + _TURN
        while (record := next(self, None)) is None and (left := until - time.monotonic()) > 0:
            await self._wait_async(-1 if left > _WAIT_MAX else int(left * 1e9))
        return record

    async def _wait_async(self, timeout_ns: int) -> None:
        with self._lock:
            waiting = completion(lambda to, token: to.record(token, self._handle, timeout_ns))
        try:
            await waiting
        except Error as error:
            if error.code != "cancelled":
                raise
            # Another task has used the reader. Without a pause, the two would cancel each other.
            import asyncio
            await asyncio.sleep(_WAIT_STEP)
        finally:
            if waiting.cancelled() or not waiting.done():
                with self._lock:
                    _native.reader_cancel_wait(self._handle)

    def follow(self, timeout: float = math.inf) -> Iterator[Record]:
        """The remaining records, and new ones as they arrive. It ends when none has arrived for
        `timeout` seconds, and can be continued after Gap or Discarded."""
        return iter(lambda: self.next(timeout), None)

    def next_many(self, count: int = 256) -> list[Record]:
        """Up to `count` records in one call. The list may be short although more records exist,
        and is empty only at the end."""
        if count < 1:
            raise InvalidArgument(f"count must be at least 1, not {count}")
        with self._lock:
            self._in_pieces = None
            many = _native.reader_next_many(self._handle, min(count, _MANY_MAX), self._copy)
        return [self._record(fields) for fields in many]

    def previous(self) -> Record | None:
        """The last record before the position, or None at Stream.oldest(). The position moves to
        that record, so next() would return it again."""
        with self._lock:
            self._in_pieces = None
            fields = _native.reader_previous(self._handle, self._copy)
        return None if fields is None else self._record(fields)

    def backwards(self) -> Iterator[Record]:
        """The records before the position, newest first."""
        return iter(self.previous, None)

    def at(self, lsn: int) -> Record:
        """The record at that LSN, in constant time. The position moves past it."""
        with self._lock:
            self._in_pieces = None
            fields = _native.reader_at(self._handle, lsn, self._copy)
        return self._record(fields)

    def next_in_pieces(self) -> "tuple[Record, Pieces] | None":
        """The next record in constant memory, or None at the end. The record's payload is empty,
        and the Pieces deliver its bytes."""
        with self._lock:
            self._in_pieces = token = object()
            found = _native.reader_next_in_pieces(self._handle)
        if found is None:
            return None
        fields, size = found
        return Record(*fields)._replace(payload=b""), Pieces(self, token, fields[1], size)

    def in_pieces(self) -> "Iterator[tuple[Record, Pieces]]":
        """The remaining records, each as next_in_pieces() returns it."""
        return iter(self.next_in_pieces, None)

    def _next_piece(self, token: object) -> bytes:
        with self._lock:
            if self._in_pieces is not token:
                raise InvalidArgument("the reader has left this record: read all of its pieces "
                                      "before the reader's next call")
            self._in_pieces = None  # After an exception a piece may be missing.
            piece = _native.reader_next_piece(self._handle)
            self._in_pieces = token
            return piece

    @property
    def position(self) -> int:
        """From where another one would go on."""
        with self._lock:
            return _native.reader_position(self._handle)

    def close(self) -> None:
        if not sys.is_finalizing():  # a daemon thread may have the lock for ever
            self._is_closing = True
            with self._lock:
                super().close()


class Pieces:
    """An iterator over the bytes of one record. It raises InvalidArgument if its reader has read
    something else meanwhile. After any exception, discard the pieces that it has delivered."""

    def __init__(self, reader: Reader, token: object, first: bytes, size: int) -> None:
        self.size = size  #: of the whole record
        self._reader: Reader | None = reader
        self._token, self._first, self._left = token, first, size

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> bytes:
        if self._reader is None:
            raise StopIteration
        piece, self._first = self._first or self._reader._next_piece(self._token), b""
        self._left -= len(piece)
        if self._left == 0:
            self._reader = None  # A reader that is kept alive holds space and prevents truncation.
        return piece


_readers: dict[_native.Handle, "weakref.ref[Reader]"] = {}
_opening = threading.RLock()  # no reader is open and not among these
_closing: list[_native.Handle] = []  # logs and streams that get no more


@uninterrupted  # Python would ignore an exception of a signal handler here.
def _close_dropped(reader: _native.Handle, _: object = None) -> None:
    with contextlib.suppress(Error):  # it was in use at a fork
        reader.close()
    _readers.pop(reader, None)


@uninterrupted
def close_with_readers(handle: _native.Handle) -> None:
    if sys.is_finalizing():
        return
    with _opening:
        _closing.append(handle)
    try:
        for its_handle, weak in _readers.copy().items():
            if (reader := weak()) is None:  # the thread that has dropped it may not be done
                _close_dropped(its_handle)
            elif handle in (reader._stream._handle, reader._stream._log):
                reader.close()
        handle.close()
    finally:
        _closing.remove(handle)


def _unlock_readers() -> None:
    global _opening
    _opening = threading.RLock()
    for weak in _readers.copy().values():
        if reader := weak():
            reader._lock = threading.RLock()


os.register_at_fork(after_in_child=_unlock_readers)
