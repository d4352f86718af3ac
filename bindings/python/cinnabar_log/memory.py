"""Transactions over the bytes of mapped files: cinnabar/memory.hpp."""
import os
from collections.abc import Callable, Iterable
from typing import Literal, Self

from . import _native
from ._callbacks import check_result
from ._common import Buffer, Path, choice, uninterrupted
from .errors import Error, InvalidArgument
from .participant import AnyTid

_IN_PLACE, _NO_LOCKS = 1, 2
_NO_RESTORE = 1


def _position(offset: int) -> int:
    if not 0 <= offset < 2**63:
        raise InvalidArgument(f"{offset} is not a valid offset or length")
    return offset


class Edit:
    """The time during which a transaction uses the memory. As `with` it finishes at the end. An
    exception that leaves it, and an Error of the library, doom the transaction. One thread at a
    time. Positions are offsets in a region, so they can be stored as pointers, with 0 for none."""

    def __init__(self, handle: _native.Handle) -> None:
        self._handle = handle

    def read(self, offset: int, length: int, region: int = 0) -> bytes:
        """Takes a shared lock on the range."""
        into = bytearray(_position(length))
        _native.edit_read(self._handle, region, _position(offset), into)
        return bytes(into)

    def write(self, offset: int, data: Buffer, region: int = 0) -> None:
        """Declares the range, which locks it exclusively, and stores to it."""
        _native.edit_write(self._handle, region,
                           offset if 0 <= offset < 2**63 else _position(offset), data)

    def root(self, length: int, region: int = 0) -> int:
        """The root object of the region's heap. The first call allocates it."""
        return _native.edit_root(self._handle, region, _position(length))

    def allocate(self, length: int, region: int = 0) -> int:
        """A block of zeros in the region's heap."""
        return _native.edit_allocate(self._handle, region, _position(length))

    def free(self, offset: int, region: int = 0) -> None:
        """The block is not reused until the transaction has committed."""
        _native.edit_free(self._handle, region, _position(offset))

    @uninterrupted
    def finish(self) -> None:
        """Logs the new values, or keeps a few for the commit, which can then follow."""
        try:
            _native.edit_finish(self._handle)
        finally:
            self._handle.close()

    def __enter__(self) -> Self:
        return self

    @uninterrupted
    def __exit__(self, raised: object, *_: object) -> None:
        if raised:
            self._handle.close()
        else:
            self.finish()


def _run_lazy_body(body: Callable[[Edit], object], edit: _native.Handle) -> None:
    if (result := body(Edit(edit))) is not None:
        check_result(result, "the body of a lazy commit")


class RecoverableMemory:
    """A participant for one Node, once. Each region is a path and a size, and its file is created
    at first use. A larger size than before adds zeros, and a smaller one is refused. The options
    are those of MemoryOptions in C++."""

    _cinnabar_handle: _native.Handle | None = None

    def __init__(self, name: str, regions: Iterable[tuple[Path, int]], *, in_place: bool = False,
                 lock_ranges: bool = True,
                 emulate: Literal[None, "cache_line", "byte"] = None) -> None:
        self.name = name  #: It identifies the participant's records in the log.
        self._regions = [(os.fsencode(path), _position(size)) for path, size in regions]
        self._flags = (_IN_PLACE if in_place else 0) | (0 if lock_ranges else _NO_LOCKS)
        self._emulate = choice("emulate", emulate, (None, "cache_line", "byte"))

    def edit(self, tid: AnyTid, *, no_restore: bool = False) -> Edit:
        """With no_restore, old values are not copied, and an abort is slow."""
        return Edit(_native.memory_edit(self.__handle(), tid, _NO_RESTORE if no_restore else 0))

    def commit_lazily(self, body: Callable[[Edit], object], *, no_restore: bool = False) -> None:
        """Runs body(edit) in a transaction of its own. The commit is durable only after flush() or
        the next ordinary edit or the node's close. A crash before that loses it. Signal handlers
        wait for the body."""
        _native.memory_commit_lazily(self._cinnabar_handle or self.__handle(),
                                     _NO_RESTORE if no_restore else 0, _run_lazy_body, body)

    def flush(self) -> None:
        """Makes the lazy commits durable."""
        _native.memory_flush(self.__handle())

    def truncate(self) -> None:
        """Writes the commits to the files, and releases the log. The node does so by itself."""
        _native.memory_truncate(self.__handle())

    def __handle(self) -> _native.Handle:
        if self._cinnabar_handle is None:
            raise Error(f"participant '{self.name}' is not part of a node: pass it to Node()")
        return self._cinnabar_handle


class MemoryOpener:
    """What Node() needs of a participant. This one has no callbacks."""

    has_recovered = False
    raised: BaseException | None = None

    def __init__(self, participant: RecoverableMemory) -> None:
        self.participant = participant

    def open(self) -> _native.Handle:
        memory = self.participant
        return _native.memory_open(memory.name, memory._regions, memory._flags, memory._emulate)
