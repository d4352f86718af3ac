"""The list of a transaction's records that LoggedState.read() passes to its callback.

The callback may keep or change that list, and a new list for each read would make a transaction
quadratic. So a large transaction reuses its list, and each read appends only the new records. A
list that the program still refers to, or has changed, is left to the program and built again.
"""
import functools
import sys
from collections import deque
from collections.abc import Callable
from typing import Any, Self, get_args

from . import _native
from ._common import uninterrupted
from .errors import Error
from .participant import Role, Tid

Fields = tuple[bytes, ...]
_Look = Callable[[list[Fields]], None]
_ReadAfter = Callable[[int, _Look], None]  # The last two arguments of _native.state_read_after.
# Converting fewer records again is cheaper than a handler for the end of the transaction.
_REUSED_FROM = 64


class _WatchedList(list[Fields]):
    """A list that knows whether it was changed. Its copies are plain lists."""

    __slots__ = ("intact_length",)

    def __init__(self) -> None:
        self.intact_length: int | None = 0  # None: one of its methods has changed it.

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (self[:],)

    def add(self, records: list[Fields]) -> Self:
        super().extend(records)
        self.intact_length = len(self)
        return self


def _watched(method: Callable[..., object]) -> Callable[..., object]:
    @functools.wraps(method)
    def change(self: _WatchedList, /, *arguments: object, **keywords: object) -> object:
        self.intact_length = None
        return method(self, *arguments, **keywords)
    return change


for _name in ("__delitem__", "__iadd__", "__imul__", "__setitem__", "append", "clear", "extend",
              "insert", "pop", "remove", "reverse", "sort"):
    setattr(_WatchedList, _name, _watched(getattr(list, _name)))


# A read takes the list out of its slot, so two threads never have the same one.
_Slot = deque[_WatchedList]


def _take_reusable(slot: _Slot) -> _WatchedList:
    new = _WatchedList()
    try:
        used = slot.pop()
    except IndexError:
        return new
    is_reusable = used.intact_length == len(used) and sys.getrefcount(used) == sys.getrefcount(new)
    return used if is_reusable else new


class OwnRecordCache:
    """The lists of one participant's large transactions. Any thread may call it."""

    def __init__(self, node: _native.Handle) -> None:
        self._node = node
        self._slots: dict[Tid, _Slot] = {}

    def read(self, tid: Tid, read_after: _ReadAfter, look: _Look) -> None:
        """Calls `look` with all records of the transaction."""
        slot = self._slots.get(tid)
        own = None if slot is None else _take_reusable(slot)
        is_large = False

        def complete(records: list[Fields]) -> None:
            nonlocal is_large
            is_large = len(records) >= _REUSED_FROM
            look(records if own is None else own.add(records))

        try:
            read_after(len(own or ()), complete)
        finally:
            if slot is not None and own is not None:
                slot.append(own)
            elif is_large:
                self._add_slot(tid)

    @uninterrupted
    def _add_slot(self, tid: Tid) -> None:
        self._slots[tid] = deque(maxlen=1)
        try:
            _native.node_on_end(self._node, tid, get_args(Role).index("standard"),
                                lambda _: self._slots.pop(tid, None))
        except Error:  # The transaction has ended meanwhile.
            self._slots.pop(tid, None)
