"""Pools: making, opening, growing, checking and copying them, and who holds their space."""
import dataclasses
import json
import os
from collections.abc import Callable
from typing import Any, Literal

from . import _native
from ._callbacks import checked
from ._common import Closing, Path, choice, milliseconds
from .errors import AlreadyExists, InvalidArgument
from .stream import Stream, close_with_readers


def create(path: Path, *, pool_bytes: int = 64 << 20, segment_bytes: int = 1 << 20,
           max_pool_bytes: int = 0, exist_ok: bool = False) -> None:
    """Makes a pool file, durably. With `max_pool_bytes` it grows by itself up to that size."""
    try:
        _native.log_create(os.fsencode(path), pool_bytes, segment_bytes, max_pool_bytes)
    except AlreadyExists:
        if not exist_ok:
            raise


def copy(old: Path, new: Path, *, pool_bytes: int = 0) -> dict[str, Any]:
    """Copies a sound pool, with the same LSNs. Size 0: as the old one. Beside a writer this is an
    online backup, with every record that was durable when the call began."""
    return dict(json.loads(_native.log_copy(os.fsencode(old), os.fsencode(new), pool_bytes, False)))


def salvage(old: Path, new: Path, *, pool_bytes: int = 0) -> dict[str, Any]:
    """The same of a damaged one: what does not verify becomes a gap."""
    return dict(json.loads(_native.log_copy(os.fsencode(old), os.fsencode(new), pool_bytes, True)))


def restore(backup: Path, archive: Path, new: Path, *, until: int | None = None, stream: str = "",
            with_released: bool = False, pool_bytes: int = 0,
            lock_timeout: float = 0, allow_unproved: bool = False) -> dict[str, Any]:
    """Makes a pool of a backup and of the segments that were archived since. `until` is the last
    LSN to restore of `stream`, which may be left out if the pool has only one. `with_released`
    begins with the oldest archived segment instead of the backup's low-water marks.
    `allow_unproved` restores although nothing proves that the archive continues the backup."""
    last = 0 if until is None else until or 1  # In C, 0 means all. No record starts at 0 or 1.
    return dict(json.loads(_native.log_restore(
        os.fsencode(backup), os.fsencode(archive), os.fsencode(new), last, stream, pool_bytes,
        with_released, milliseconds(lock_timeout), allow_unproved)))


def set_mirror(path: Path, mirror: Path | None, *, lock_timeout: float = 0) -> None:
    """Copies the pool to the new file `mirror`, and keeps the two equal from now on. Call it again
    after moving either file. None ends mirroring. It locks the pool as a writer does."""
    _native.log_set_mirror(os.fsencode(path), b"" if mirror is None else os.fsencode(mirror),
                           milliseconds(lock_timeout))


def repair(path: Path, *, lock_timeout: float = 0) -> dict[str, Any]:
    """Restores a pool and its mirror from each other; `path` names either. The result lists the
    "repaired" ranges, and names the file that was "rebuilt", or has "" there. What is corrupt in
    both files stays, and Log.check lists it. It locks the pool as a writer does."""
    return dict(json.loads(_native.log_repair(os.fsencode(path), milliseconds(lock_timeout))))


@dataclasses.dataclass(frozen=True, kw_only=True)
class Options:
    """How a pool is opened: OpenOptions of cinnabar/log.hpp."""

    #: Takes no lock, and follows a writer that has the pool open.
    read_only: bool = False
    #: Treats a file as persistent memory. Nothing survives a power failure then.
    emulate: Literal[None, "cache_line", "byte"] = None
    modelled_fence_ns: int = 0
    modelled_line_ns: int = 0
    lock_timeout: float = 0
    spare_segments: int = 4  #: 1 or more
    forced_cached: bool = False
    low_space_segments: int = 0
    #: Called with the stream, the segments that are free, and who holds the others.
    on_low_space: Callable[[str, int, str], object] | None = None
    #: A thread of the log begins to force each lazy record within so many seconds.
    force_lazy_within: float | None = None

    def _for_c(self) -> tuple[object, ...]:
        if self.spare_segments == 0:
            raise InvalidArgument("spare_segments must be at least 1")
        on_low_space = (None if self.on_low_space is None
                        else checked(self.on_low_space, "on_low_space"))
        return (self.read_only, choice("emulate", self.emulate, (None, "cache_line", "byte")),
                self.modelled_fence_ns, self.modelled_line_ns, milliseconds(self.lock_timeout),
                self.spare_segments, self.forced_cached, self.low_space_segments, on_low_space,
                0 if self.force_lazy_within is None else milliseconds(self.force_lazy_within))


class Log(Closing):
    """An open pool, recovered. Any thread may use it; a forked child may not (Error, "forked")."""

    def __init__(self, path: Path, options: Options = Options()) -> None:
        super().__init__(_native.log_open(os.fsencode(path), options._for_c()))
        #: What the medium really is: "domain", "emulated", "file_system", ...
        self.medium: dict[str, Any] = self.info()["medium"]

    def close(self) -> None:
        """Also its streams, readers and record writers. While a view of a record is out: Error,
        "pinned"."""
        close_with_readers(self._handle)

    def info(self) -> dict[str, Any]:
        """Its sizes, "streams" and "services", and the "report" of its recovery. The report's
        "mirror_error" says why a read-only log uses only one file of a mirrored pool."""
        return dict(json.loads(_native.log_info(self._handle)))

    def metrics_text(self) -> str:
        """The metrics in Prometheus's text format, for the program's own HTTP server."""
        return _native.log_metrics(self._handle)

    def check(self) -> list[dict[str, Any]]:
        """Verifies every byte that can be, and lists the damage. An entry says whether it is
        "in_mirror", and whether it is "repairable" from the other file."""
        return list(json.loads(_native.log_check(self._handle)))

    def grow(self, pool_bytes: int) -> None:
        """Makes the file this long, durably, while appends go on. It may exceed max_pool_bytes."""
        _native.log_grow(self._handle, pool_bytes)

    @property
    def max_pool_bytes(self) -> int:
        """The size up to which the pool grows by itself, or 0."""
        return int(self.info()["max_pool_bytes"])

    def set_archive(self, folder: Path | None) -> None:
        """From now on each segment is copied to this folder before the pool reuses it. If the copy
        fails, release() raises and changes nothing. None ends archiving. Durable at return."""
        _native.log_set_archive(self._handle, b"" if folder is None else os.fsencode(folder))

    @property
    def archive(self) -> str | None:
        """The absolute path of the archive, if there is one."""
        return os.fsdecode(_native.log_get_archive(self._handle)) or None

    @property
    def mirror(self) -> str | None:
        """The absolute path of the mirror, if there is one."""
        return os.fsdecode(_native.log_get_mirror(self._handle)) or None

    def stream(self, name: str, *, create: bool = False, writers: Literal["one", "many"] = "many",
               reserve: bool = False) -> Stream:
        """With `create` it is added if it is not there: for one thread or many, and with `reserve`
        so that reservations, copies and checkpoints find room in a full log."""
        flags = bool(create) + 4 * choice("writers", writers, ("one", "many")) + 8 * bool(reserve)
        return Stream(_native.stream_open(self._handle, name, flags), name, self._handle,
                      self.medium["domain"] == "page")

    def remove_stream(self, name: str) -> None:
        """One that has no service, and is not open."""
        _native.log_remove_stream(self._handle, name)

    def add_service(self, stream: str, name: str, *,
                    hold_from: Literal["low_water", "durable"] = "low_water") -> int:
        """Returns its number. A stream keeps all from the lowest mark of its services on."""
        return _native.log_add_service(self._handle, stream, name,
                                       choice("hold_from", hold_from, ("low_water", "durable")))

    def find_service(self, name: str) -> tuple[int, int]:
        """Its number, and its low-water mark."""
        return _native.log_find_service(self._handle, name)

    def remove_service(self, service: int) -> None:
        _native.log_remove_service(self._handle, service)

    def release(self, service: int, to: int) -> None:
        """It needs no record below that LSN any more. Durable at return."""
        _native.log_release(self._handle, service, to)

    def new_life(self, service: int) -> int:
        """A number that it never gets again: 1, then 2. Durable at return."""
        return _native.log_new_life(self._handle, service)
