"""The archive folder of a pool: FORMAT.md, section 15."""
import functools
import os
import re
import struct
from pathlib import Path

from crc32c import crc
from delivery import Corrupt, Delivery
from segments import FRAMES_AT, Segment

MAGIC = b"CNBARCH1"
HEADER = struct.Struct("<8s16sQQQQII60xI")


class Archive:
    """The archived segments of one pool. `folder` overrides the path in the archive row."""

    def __init__(self, pool, folder=None):
        self.pool, self.folder = pool, Path(folder or pool.archive)

    def is_of_pool(self):
        owner = self.folder / "pool-id"
        return owner.is_file() and owner.read_text() == self.pool.superblock.pool_id.hex() + "\n"

    def path(self, stream_number, base):
        return self.folder / f"{stream_number}-{base:020}.segment"

    def bases(self, stream_number):
        """The base LSNs of a stream's archived segments, in order."""
        names = (re.fullmatch(rf"{stream_number}-(\d{{20}})\.segment", name)
                 for name in os.listdir(self.folder))
        return sorted(int(name[1]) for name in names if name)

    def segment(self, stream_number, base):
        """An archived segment and its end LSN. Raises Corrupt."""
        path, pool = self.path(stream_number, base), self.pool
        data = path.read_bytes() if path.is_file() else b""
        if len(data) == HEADER.size + pool.segment_bytes:
            (magic, pool_id, size, generation, stated_base, end, stream, number,
             checksum) = HEADER.unpack_from(data)
            expected = MAGIC, pool.superblock.pool_id, pool.segment_bytes, base, stream_number
            if (checksum == crc(0xFFFFFFFF, data[:HEADER.size - 4])
                    and (magic, pool_id, size, stated_base, stream) == expected
                    and base < end <= base + size - FRAMES_AT):
                return Segment(data, HEADER.size, size, pool.pool_seed, number, generation,
                               archived=True, stream=stream, base=base), end
        raise Corrupt("archive", base, None)

    def deliver(self, stream):
        """The records and losses of a stream of the pool, from its oldest archived segment."""
        archived = self._segment_of(stream.number)

        def segment_of(lsn):
            return archived(lsn) if lsn < stream.begin else stream.segment_of(lsn)

        oldest = min([stream.begin] + self.bases(stream.number))
        return Delivery(segment_of, oldest, stream.cut, min(stream.testified, stream.cut))

    def deliver_removed(self, stream_number):
        """The same for a stream that was removed, and so exists only in the archive."""
        bases = self.bases(stream_number)
        _, end = self.segment(stream_number, bases[-1])
        return Delivery(self._segment_of(stream_number), bases[0], end, end)

    def _segment_of(self, stream_number):
        load = functools.lru_cache(1)(lambda base: self.segment(stream_number, base)[0])
        return lambda lsn: load(lsn - lsn % self.pool.span)
