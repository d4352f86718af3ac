"""Continuous backup into a folder, which alone restores the pool: cinnabar/backup.hpp.

Each call returns its report as a dict. The times in it are text, such as
"2026-03-14T09:26:53.589793Z", and restore_point takes that too.
"""
import json
import math
import os
from datetime import datetime, timedelta, timezone
from typing import Any

from . import _native
from ._common import Path
from .errors import InvalidArgument

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


def _microseconds(time: datetime | str) -> int:
    try:
        moment = datetime.fromisoformat(time) if isinstance(time, str) else time
    except ValueError:
        raise InvalidArgument(f"{time!r} is not a time in the form of ISO 8601") from None
    if moment.utcoffset() is None:
        raise InvalidArgument(f"{moment} is ambiguous, because it has no time zone; give it one, "
                              "for example with astimezone()")
    return (moment - _EPOCH) // timedelta(microseconds=1) or -1  # In C, 0 means the newest.


def backup(pool: Path, folder: Path, *, allow_partial: bool = False) -> dict[str, Any]:
    """Adds a restore point with all that is durable in the pool, also beside a writer. It copies
    only what the folder lacks. For a node with recoverable memory, use Node.backup. If the point
    lacks data that a participant keeps outside of the pool, it is added, and Gap is raised, unless
    `allow_partial` is true."""
    return dict(json.loads(
        _native.backup_pool(os.fsencode(pool), os.fsencode(folder), allow_partial)))


def restore_point(folder: Path, new: Path, *, until: datetime | str | None = None,
                  with_released: bool = False, pool_bytes: int = 0, allow_partial: bool = False,
                  allow_loss: bool = False) -> dict[str, Any]:
    """Makes a pool of the newest complete point, or of the last one at or before `until`. Regions
    are put into the directory of `new`. `with_released` begins with the oldest records of that
    point's history, instead of its low-water marks. Without `until`, newer archived segments are
    added where that is consistent; "segments_left_out" counts the others.

    It raises Gap and makes nothing if the point lacks data that a participant keeps outside of the
    pool, unless `allow_partial` is true. It does the same if the folder has lost files with records
    that were asked for, unless `allow_loss` is true."""
    return dict(json.loads(_native.backup_restore(
        os.fsencode(folder), os.fsencode(new), 0 if until is None else _microseconds(until),
        pool_bytes, with_released, allow_partial, allow_loss)))


def verify_backup(folder: Path) -> dict[str, Any]:
    """Reads the whole folder. The result has the restorable "ranges", and the "faults": files that
    are missing or corrupt. "left_out" names the data that is not in the backup. Neither raises an
    exception."""
    return dict(json.loads(_native.backup_verify(os.fsencode(folder))))


def prune_backup(folder: Path, keep: float | timedelta, *, dry_run: bool = False,
                 across_gaps: bool = False) -> dict[str, Any]:
    """Deletes the files that are not needed to restore any moment of the `keep` seconds before the
    newest point. If that span reaches into a longer gap between two points, the clock may have
    jumped. Then it deletes nothing and sets "is_stopped_by_gap", unless `across_gaps` is true."""
    seconds = keep.total_seconds() if isinstance(keep, timedelta) else keep
    if not 0 <= seconds:
        raise InvalidArgument(f"the time to keep must be 0 or more, not {keep}")
    return dict(json.loads(_native.backup_prune(
        os.fsencode(folder), math.ceil(min(seconds, 1 << 62)), dry_run, across_gaps)))
