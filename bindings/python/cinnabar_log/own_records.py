"""The lists of a transaction's records that LoggedState.read() and look_up() pass to a callback.

The callback may keep or change its list, and a new list for each read would make a transaction
quadratic. So a large transaction reuses its lists, and each read appends only the new records. A
list that the program still refers to, or has changed, is left to the program and built again.
"""
import functools
import sys
import time
from collections.abc import Callable, Hashable
from typing import Any, Self, TypeVar, get_args

from . import _native
from ._callbacks import finish_read
from ._common import uninterrupted
from .errors import Error
from .participant import Role, Tid

Fields = tuple[bytes, ...]
_Result = TypeVar("_Result")
# The last two arguments of _native.state_read_after and _native.state_look_up.
_ReadAfter = Callable[[int, Callable[[list[Fields]], _Result]], _Result]
_RECORD_OVERHEAD_BYTES = 128
# Lists for overlapping keys repeat records, so together they could be quadratic in size. They may
# take this much memory beyond a few times the largest one.
_SPARE_BYTES = 128 << 20
# heapq.heapify compares at least half of the records, so it takes longer than this for each.
_HEAPIFY_NS_MIN = 2


class _WatchedList(list[Fields]):
    """A list that knows whether it was changed. Its copies are plain lists."""

    __slots__ = "_given_ns", "_original", "bytes"

    def __init__(self) -> None:
        self._original: list[Fields] | None = []  # None: one of its methods has changed it.
        self._given_ns = self.bytes = 0

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (self[:],)

    def add(self, records: list[Fields]) -> Self:
        assert self._original is not None
        super().extend(records)
        self._original += records
        for record in records:
            self.bytes += _RECORD_OVERHEAD_BYTES + sum(map(len, record))
        self._given_ns = time.monotonic_ns()
        return self

    def is_intact(self) -> bool:
        """The functions of heapq bypass the methods. heapify takes linear time, so a comparison of
        all records is needed only after that long. The rest change the length or first record."""
        original = self._original
        if original is None or len(self) != len(original) or self[0] is not original[0]:
            return False
        is_too_soon = time.monotonic_ns() - self._given_ns < len(self) * _HEAPIFY_NS_MIN
        return is_too_soon or self == original


def _watched(method: Callable[..., object]) -> Callable[..., object]:
    @functools.wraps(method)
    def change(self: _WatchedList, /, *arguments: object, **keywords: object) -> object:
        self._original = None
        return method(self, *arguments, **keywords)
    return change


for _name in ("__delitem__", "__iadd__", "__imul__", "__setitem__", "append", "clear", "extend",
              "insert", "pop", "remove", "reverse", "sort"):
    setattr(_WatchedList, _name, _watched(getattr(list, _name)))


class TransactionLists:
    """The lists of one transaction. A read takes its list out, so two threads never share one."""

    def __init__(self) -> None:
        self._lists: dict[Hashable, _WatchedList] = {}
        self._bytes = self._largest_bytes = 0

    def read(self, keys: Hashable, read_after: _ReadAfter[_Result],
             look: Callable[[list[Fields]], _Result]) -> _Result:
        """Returns look(own). `keys` identifies the records that `read_after` passes on."""
        own = self._take(keys)

        def complete(records: list[Fields]) -> _Result:
            return look(own.add(records) if own or len(records) >= _native.REUSED_FROM else records)

        try:
            return read_after(len(own), complete)
        finally:
            if own:
                self._keep(keys, own)

    def _take(self, keys: Hashable) -> _WatchedList:
        new, used = _WatchedList(), self._lists.pop(keys, None)
        if used is None:
            return new
        self._bytes -= used.bytes
        return used if sys.getrefcount(used) == sys.getrefcount(new) and used.is_intact() else new

    def _keep(self, keys: Hashable, own: _WatchedList) -> None:
        self._largest_bytes = max(self._largest_bytes, own.bytes)
        if self._bytes > _SPARE_BYTES + 8 * self._largest_bytes:
            self._lists, self._bytes = {}, 0
        self._lists[keys] = own
        self._bytes += own.bytes


class OwnRecordCache(dict[tuple[int, int, int], TransactionLists]):
    """The lists of one participant's large transactions. Any thread may use it. It is also the
    `hooks` of the native reads, which call finish() within the read and add() after a large one."""

    finish = staticmethod(finish_read)

    def __init__(self, node: _native.Handle | None = None) -> None:
        self._node = node

    def add(self, tid: tuple[int, int, int]) -> None:
        """Keeps the transaction's lists until it ends."""
        if self._node is not None and tid not in self:
            self._add(self._node, tid)

    @uninterrupted
    def _add(self, node: _native.Handle, tid: tuple[int, int, int]) -> None:
        self[tid] = TransactionLists()
        try:
            _native.node_on_end(node, Tid(*tid), get_args(Role).index("standard"),
                                lambda _: self.pop(tid, None))
        except Error:  # The transaction has ended meanwhile.
            self.pop(tid, None)
