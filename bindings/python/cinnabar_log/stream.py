"""Appending and reading."""
import contextlib
import math
import os
import sys
import threading
import time
import weakref
from collections.abc import Iterable
from typing import NamedTuple, Self

from . import _native
from ._common import Buffer, Closing
from .errors import Closed, Error, NotFound, TimedOut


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


class Stream(Closing):
    """Of Log.stream. Records go from their buffers straight to the pool; of one that another thread
    changes meanwhile some mixture is stored. Appending and forcing keep the GIL on persistent
    memory, and give it up in the page domain; all else that may take long gives it up."""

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

    def append_many(self, records: Buffer, record_bytes: int, *, force: bool = True,
                    service: int = 0, kind: int = 0) -> int | None:
        """A buffer of records of one size, with one force; returns the LSN of the last. They are no
        unit: a crash leaves the first ones, and so does an Error, whose `appended` counts them."""
        return _native.stream_append_many(self._handle, records, record_bytes,
                                          (int(not force), service, kind, 0, None))

    def append_batch(self, records: Iterable[Buffer], *, force: bool = True, service: int = 0,
                     kind: int = 0) -> list[int]:
        """Appends records of any sizes, with one force and no other thread's record between them,
        and returns their LSNs. A batch that is empty, has an empty or too large record, or does
        not fit raises an Error and appends nothing. A crash during the call may leave a prefix."""
        return _native.stream_append_batch(self._handle, self._may_block, records,
                                           (int(not force), service, kind, 0, None))

    def force(self, lsn: int) -> None:
        """Makes that record durable, and all before it."""
        _native.stream_force(self._handle, self._may_block, lsn)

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

    def view(self, lsn: int) -> Record:
        """Its payload is a memoryview of the pool itself. Until that is released or dropped, its
        space is not used again, and the log cannot be closed."""
        fields = _native.stream_view(self._handle, lsn)
        if fields is not None and fields[0] == lsn:
            return Record(*fields)
        del fields  # the traceback would keep the view
        raise NotFound(f"no record of stream '{self.name}' starts at LSN {lsn}")


class Reader(Closing):
    """An iterator that goes on when more has been appended, as a file does; and behind a Gap. It
    keeps the space on which it stands."""

    def __init__(self, handle: _native.Handle, stream: Stream, copy: bool) -> None:
        super().__init__(handle)
        self._stream, self._copy = stream, copy
        self._lock = threading.RLock()  # until a payload is copied
        _readers[handle] = weakref.ref(self)
        weakref.finalize(self, _close_dropped, handle).atexit = False

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Record:
        with self._lock:
            fields = _native.reader_next(self._handle, self._copy)
        if fields is None:
            raise StopIteration
        return Record(*fields) if self._copy else self._stream.view(fields[0])

    @property
    def position(self) -> int:
        """From where another one would go on."""
        with self._lock:
            return _native.reader_position(self._handle)

    def close(self) -> None:
        if not sys.is_finalizing():  # a daemon thread may have the lock for ever
            with self._lock:
                super().close()


_readers: dict[_native.Handle, "weakref.ref[Reader]"] = {}
_opening = threading.RLock()  # no reader is open and not among these
_closing: list[_native.Handle] = []  # logs and streams that get no more


def _close_dropped(reader: _native.Handle) -> None:
    with contextlib.suppress(Error):  # it was in use at a fork
        reader.close()
    _readers.pop(reader, None)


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
