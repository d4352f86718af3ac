"""The mirror rows and the epoch of a pool, and the test for a pair: FORMAT.md, section 16.

Each file is read by itself. Nothing here reconciles the two.
"""
import os
import struct
from dataclasses import dataclass

from catalogue import MIRROR, read_register
from crc32c import crc

MAGIC = b"CNBMIRR1"
ROW = struct.Struct("<8s16sI480sI")
ROW_AT, EPOCH_AT, EPOCH_KEY = 4608, 704, 0x00040000


@dataclass(frozen=True)
class Row:
    is_mirror: bool
    other: str          # The path of the other file; empty after mirroring has ended.


@dataclass(frozen=True)
class Epoch:
    count: int
    random: int
    is_open: bool

    def is_stale(self, other):
        return (self.count + 2 <= other.count
                or self.count == other.count and self.random != other.random)


def row_offsets(pool):
    return pool.catalogue + ROW_AT, pool.superblock.extents[0][0] - ROW.size


def read_rows(pool):
    """Both copies of the row. A copy that does not verify is None."""
    return [_read_row(pool, at) for at in row_offsets(pool)]


def _read_row(pool, at):
    magic, pool_id, role, path, checksum = ROW.unpack_from(pool.data, at)
    other, terminator, _ = path.partition(b"\0")
    if (checksum != crc(0xFFFFFFFF, pool.data[at:at + ROW.size - 4])
            or (magic, pool_id) != (MAGIC, pool.superblock.pool_id) or role > 1 or not terminator):
        return None
    return Row(role == 1, os.fsdecode(other))


def row_in_use(pool, path):
    """The first copy that verifies, preferring one that does not name `path`, its own file."""
    rows = [row for row in read_rows(pool) if row]
    return min(rows, key=lambda row: row.other == path, default=None)


def read_epoch(pool):
    """None if the register does not verify."""
    value = read_register(pool.data, pool.catalogue + EPOCH_AT, pool.pool_seed, EPOCH_KEY)
    return None if value is None else Epoch(value >> 24, value >> 1 & 0x7FFFFF, bool(value & 1))


def _log_of(pool):
    streams = [(one.name, one.mark, one.cut, list(pool.deliver(one))) for one in pool.streams]
    return streams, pool.services, pool.marks, pool.archive


def pair_faults(pool, pool_path, mirror, mirror_path):
    """Lists why two files are not a sound pair that holds one log. The paths are absolute.

    After a crash the files of a pair may differ in records that were not acknowledged.
    """
    if not pool.superblock.incompatible_features & mirror.superblock.incompatible_features & MIRROR:
        return ["a file lacks feature bit 4"]
    if pool.superblock.pool_id != mirror.superblock.pool_id:
        return ["the pool ids differ"]
    pool_path, mirror_path = os.fspath(pool_path), os.fspath(mirror_path)
    faults = (_file_faults("pool", pool, pool_path, Row(False, mirror_path), mirror)
              + _file_faults("mirror", mirror, mirror_path, Row(True, pool_path), pool))
    if len(pool.data) != len(mirror.data):
        faults.append("the sizes differ")
    if _log_of(pool) != _log_of(mirror):
        faults.append("the logs differ")
    return faults


def _file_faults(name, file, path, expected_row, other):
    row, epoch, other_epoch = row_in_use(file, path), read_epoch(file), read_epoch(other)
    faults = {"has a corrupt mirror row": None in read_rows(file),
              "has the wrong role": row and row.is_mirror != expected_row.is_mirror,
              "does not name the other file": not row or row.other != expected_row.other,
              "has a corrupt epoch": not epoch,
              "is stale": epoch and other_epoch and epoch.is_stale(other_epoch),
              "has a corrupt log": any(one.verdict != "gap" for one in file.check())}
    return [f"the {name} {fault}" for fault, found in faults.items() if found]
