"""An ordered store of byte strings, with snapshots: cinnabar/key_value_store.hpp."""
import json
import operator
from collections.abc import Iterator
from typing import Final

from . import _native
from ._awaiting import wait, wait_for_change
from ._common import Buffer, Closing
from .errors import Error, InvalidArgument
from .participant import AnyTid
from .state import LockMode, _mode

#: A str stands for its UTF-8 encoding.
Key = Buffer | str
Row = tuple[bytes, bytes]


def _end_of_prefix(prefix: bytes) -> bytes | None:
    """Returns the first key after all that start with `prefix`, if there is one."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else None


def _scan(begin: Key, end: Key | None, prefix: Key, limit: int | None, reverse: bool,
          mode: LockMode = "shared") -> tuple[bytes, bytes | None, int, bool, int]:
    """Returns the arguments as C takes them: one range, and 0 for no limit."""
    first, stem = _native.kv_key(begin), _native.kv_key(prefix)
    bound = None if end is None else _native.kv_key(end)
    if bound is not None and bound < first:
        raise InvalidArgument("the range of a scan ends before it begins: give the smaller key "
                              "first, also in reverse")
    rows = 0 if limit is None else operator.index(limit)
    if rows < 0:
        raise InvalidArgument(f"the limit of a scan is None or at least 0, not {limit}")
    first = max(first, stem)
    if (after_prefix := _end_of_prefix(stem)) is not None:
        bound = after_prefix if bound is None else min(bound, after_prefix)
    if (limit is not None and rows == 0) or (bound is not None and bound < first):
        bound = first
    return first, bound, min(rows, 2**63), bool(reverse), _mode(mode)


def _rows_of(cursor: _native.Handle) -> Iterator[Row]:
    while batch := _native.kv_cursor_next(cursor):
        yield from batch


class KeyValueSnapshot(Closing):
    """The rows of one store at one moment. It has every commit that had returned at this node, and
    nothing that is not durable. Its reads wait for no transaction, and stop no writer. A
    transaction must not base a write on a snapshot.

    It stays readable after its node has closed, and keeps at most one copy of the rows in memory.
    Any thread may call any method, also while another renews or closes it."""

    def get(self, key: Key) -> bytes | None:
        """Returns None if the key does not exist."""
        return _native.kv_snapshot_get(self._handle, key)

    def scan(self, begin: Key = b"", end: Key | None = None, *, prefix: Key = b"",
             limit: int | None = None, reverse: bool = False) -> Iterator[Row]:
        """As KeyValueStore.scan(), but it returns an iterator that copies about 64 KiB at a time.
        That stays at this moment after renew(). After close() its next copy raises Closed."""
        scan = _scan(begin, end, prefix, limit, reverse)
        return _rows_of(_native.kv_cursor_open(self._handle, scan))

    def renew(self) -> None:
        """Moves on to the present. If the node is closed, it raises Closed and changes nothing."""
        _native.kv_snapshot_renew(self._handle)


class KeyValueStore:
    """An ordered store of byte strings, whose rows are all in memory. Pass it to one Node, once.

    All that a transaction has read is durable when it has ended, by a commit or an abort. Before
    that, its owner's read with mode="exclusive" may be ahead of the disk, because the writers of
    one key share their syncs. So answer from that value after the transaction has ended. Shared
    reads, the reads of handlers and snapshots see only what is durable.

    The calls that take a transaction are serialisable, see its own writes, and hold their locks
    until it ends. A write is durable when its commit returns. Any thread may make any call. One
    that loses a deadlock raises Aborted, and Node.run_transaction() tries again. A key or a value
    beyond its limit raises Error, "record_too_large", and the transaction can go on. After any
    other Error of a write, abort it.

    Keys are bytes-like objects, or a str for its UTF-8 encoding. Values are bytes-like objects.
    Both may be empty, and both are returned as bytes."""

    KEY_BYTES_MAX: Final = 64 << 10
    VALUE_BYTES_MAX: Final = 64 << 20

    _cinnabar_handle: _native.Handle | None = None
    _cinnabar_node: _native.Handle | None = None

    def __init__(self, name: str) -> None:
        self.name = name  #: It identifies the store in the pool.

    def get(self, tid: AnyTid, key: Key, *, mode: LockMode = "shared") -> bytes | None:
        """Returns None if the key does not exist. Pass mode="exclusive" if a write of the key will
        follow. Two such transactions then queue instead of deadlocking."""
        return _native.kv_get(self._cinnabar_handle or self.__handle(), tid, key, _mode(mode))

    def put(self, tid: AnyTid, key: Key, value: Buffer) -> None:
        """Sets the key's value, under an exclusive lock."""
        _native.kv_put(self._cinnabar_handle or self.__handle(), tid, key, value)

    def erase(self, tid: AnyTid, key: Key) -> None:
        """Removes the key, under an exclusive lock. It is no error if the key does not exist."""
        _native.kv_erase(self.__handle(), tid, key)

    def scan(self, tid: AnyTid, begin: Key = b"", end: Key | None = None, *, prefix: Key = b"",
             limit: int | None = None, reverse: bool = False,
             mode: LockMode = "shared") -> list[Row]:
        """Returns the keys from `begin` up to, but without, `end` that start with `prefix`, each
        with its value. With `reverse` it begins with the greatest of the same keys. It locks the
        range up to its last row if it reaches the limit, and otherwise the whole range."""
        return _native.kv_scan(self.__handle(), tid,
                               _scan(begin, end, prefix, limit, reverse, mode))

    async def get_async(self, tid: AnyTid, key: Key, *, mode: LockMode = "shared") -> bytes | None:
        """As get(), while the event loop goes on. If it is cancelled, the transaction can go on."""
        store = self.__handle()
        value: bytes | None = await wait(self._cinnabar_node or store, _native.kv_get_async, store,
                                         tid, key, _mode(mode))
        return value

    async def put_async(self, tid: AnyTid, key: Key, value: Buffer) -> None:
        """As put(), while the event loop goes on. Await it before the commit. If it is cancelled,
        either nothing was written, or the transaction can only abort."""
        store = self.__handle()
        await wait_for_change(self._cinnabar_node or store, _native.kv_put_async, store, tid, key,
                              value)

    async def erase_async(self, tid: AnyTid, key: Key) -> None:
        """As erase(), and like put_async()."""
        store = self.__handle()
        await wait_for_change(self._cinnabar_node or store, _native.kv_erase_async, store, tid, key)

    async def scan_async(self, tid: AnyTid, begin: Key = b"", end: Key | None = None, *,
                         prefix: Key = b"", limit: int | None = None, reverse: bool = False,
                         mode: LockMode = "shared") -> list[Row]:
        """As scan(), and like get_async()."""
        store = self.__handle()
        rows: list[Row] = await wait(self._cinnabar_node or store, _native.kv_scan_async, store,
                                     tid, _scan(begin, end, prefix, limit, reverse, mode))
        return rows

    def snapshot(self) -> KeyValueSnapshot:
        """Returns the committed rows, in constant time. It waits for no lock and no sync, so an
        event loop may call it."""
        return KeyValueSnapshot(_native.kv_snapshot_open(self.__handle()))

    def write_checkpoint(self) -> None:
        """Saves the rows now, so that the next recovery is short. It is durable on return, and
        pauses no transaction. The node does so by itself when the log needs space."""
        _native.kv_checkpoint(self.__handle())

    def counters(self) -> dict[str, int]:
        """Returns "rows", "bytes" (of keys and values), "snapshots" and "oldest_snapshot_ms"."""
        return dict(json.loads(_native.kv_counters(self.__handle())))

    def __handle(self) -> _native.Handle:
        if self._cinnabar_handle is None:
            raise Error(f"participant '{self.name}' is not part of a node: pass it to Node()")
        return self._cinnabar_handle


class StoreOpener:
    """What Node() needs of a participant. A store keeps no row of an open that has failed."""

    has_recovered = False
    raised: BaseException | None = None

    def __init__(self, participant: KeyValueStore) -> None:
        self.participant = participant

    def open(self) -> _native.Handle:
        return _native.kv_open(self.participant.name)
