"""Segments and their frames: FORMAT.md, sections 5 and 6."""
import functools
import struct
from dataclasses import dataclass

from catalogue import LINE, u32, u64
from crc32c import crc

SEGMENT_MAGIC = b"CSEGMENT"
FRAMES_AT = 512         # frame 0 in its segment
COPIES_AT = 0, 256      # the two header copies
ZERO_LINE = bytes(LINE)
NO_SEGMENT = 0xFFFFFFFF
U64_MASK = (1 << 64) - 1

PIECE, RECORD, LINK, PAD, CLOSE, CARRIED, GAP, RUN = range(8)
NO_TESTIMONY = 0xFFFFFFFF
CARRIED_PREFIX = 24
RUN_PAYLOAD = 16        # the end LSN and the record length
FRAME = struct.Struct("<IIIIQHHI")


@dataclass
class Frame:
    at: int             # offset in the file
    type: int
    forced: bool
    length: int         # of the payload
    bytes: int          # that it takes
    distance: int
    lsn: int
    service: int
    kind: int
    back: int
    run_end: int = 0        # §6.5: of a run frame
    record_length: int = 0

    @property
    def testimony(self):
        """§6.4: everything below this LSN was durable when the frame was written."""
        if self.distance == NO_TESTIMONY:
            return 0
        return max(0, self.lsn - LINE * self.distance)


def padded(length):
    return (32 + length + LINE - 1) // LINE * LINE


def frame_bytes(kind, length, offset, segment_bytes):
    """§6.2: what such a frame takes at this offset; 0: it is not possible there."""
    room = segment_bytes - offset
    payload_max = (segment_bytes - FRAMES_AT) // 4 // LINE * LINE - 32
    first = offset == FRAMES_AT
    if kind == LINK:
        return LINE if first and length == 32 else 0
    if kind == PAD:
        return room if length == room - 32 else 0
    if kind == CLOSE:
        return LINE if length == 0 and not first else 0
    if first or padded(length) > room:
        return 0
    possible = {RECORD: 1 <= length <= payload_max,
                PIECE: 1 <= length <= payload_max,
                RUN: length in (RUN_PAYLOAD, RUN_PAYLOAD + CARRIED_PREFIX),
                CARRIED: CARRIED_PREFIX + 1 <= length <= payload_max + CARRIED_PREFIX,
                GAP: length == padded(length) - 32 and length <= payload_max}
    return padded(length) if possible.get(kind) else 0


# A frame is evaluated by the scan, the delivery and the check, and again in each corrupted copy.
_frame_crc = functools.lru_cache(1 << 15)(crc)


@dataclass
class Segment:
    """One generation of a segment, in a pool or in a file of its archive."""
    data: bytes         # the whole file
    at: int             # offset in the file
    size: int
    pool_seed: int
    number: int
    generation: int
    one_copy: bool = False
    archived: bool = False
    # The following are set if the segment is linked.
    stream: int | None = None
    base: int = 0
    predecessor: tuple = (NO_SEGMENT, 0)
    link: Frame | None = None
    truncating: range = range(0)    # §6.6: the LSNs of its stream's unfinished truncation

    @functools.cached_property
    def frame_seed(self):
        return self._seed(self.generation)

    @property
    def ordinal(self):
        return self.base // (self.size - FRAMES_AT)

    def lsn_at(self, offset):
        return self.base + offset - FRAMES_AT

    def payload(self, frame):
        return self.data[frame.at + 32:frame.at + 32 + frame.length]

    def _seed(self, generation):
        return crc(self.pool_seed, u32(self.number) + u64(generation))

    def look(self, offset, below):
        """§6.3 and §6.6: the verdict for a position, and the frame if it is valid."""
        lsn = self.lsn_at(offset)
        if offset != FRAMES_AT and lsn in self.truncating:
            return "valid", Frame(self.at + offset, CLOSE, True, 0, LINE, 0, lsn, 0, 0, 0)
        return self._judge(offset, lsn, below)

    def _judge(self, offset, expected_lsn, below):
        at = self.at + offset
        word, bits, stated, distance, lsn, service, kind, back = FRAME.unpack_from(self.data, at)
        if word == 0:
            return ("corrupt_unwritten" if below else "unwritten"), None
        newer = word - self.generation & 0xFFFFFFFF
        type_, length = bits >> 29, bits & 0x0FFFFFFF
        size = frame_bytes(type_, length, offset, self.size)
        if size:
            seed = self._seed(self.generation + newer) if newer else self.frame_seed
            summed = self.data[at:at + (LINE if type_ in (PAD, GAP) else size)]
            if _frame_crc(seed, summed[:8] + bytes(4) + summed[12:]) == stated:
                if newer:
                    return "corrupt_future", None
                if lsn != expected_lsn & U64_MASK:
                    return "corrupt_foreign", None
                run = struct.unpack_from("<QQ", summed, 32) if type_ == RUN else ()
                return "valid", Frame(at, type_, bool(bits >> 28 & 1), length, size, distance, lsn,
                                      service, kind, back, *run)
        if newer:
            return ("corrupt_stale" if below else "stale"), None
        if below:
            return ("corrupt_sum" if size else "corrupt_length"), None
        return "torn", None

    def frame_at_own_lsn(self, offset):
        """§5.3: the frame on this line if it is valid at the LSN that it states, or None."""
        word, _, _, _, lsn, *_ = FRAME.unpack_from(self.data, self.at + offset)
        if word != self.generation & 0xFFFFFFFF:
            return None
        return self._judge(offset, lsn, below=False)[1]

    def frames_in_place(self, offset):
        """§7.2, step 3: the frames that verify in place, line by line from this offset."""
        for line in range(offset, self.size, LINE):
            word, _, _, _, lsn, *_ = FRAME.unpack_from(self.data, self.at + line)
            if (word == self.generation & 0xFFFFFFFF and lsn == self.lsn_at(line)
                    or self.lsn_at(line) in self.truncating):
                _, frame = self.look(line, below=False)
                if frame:
                    yield frame

    def walk(self, offset, below):
        """Yields (offset, verdict, frame) of consecutive frames, up to one that is not valid."""
        while offset < self.size:
            verdict, frame = self.look(offset, below)
            yield offset, verdict, frame
            if frame is None:
                return
            offset += frame.bytes


def read_segments(pool):
    """Steps 4 and 5 of §1: the segments that have a valid header. Notes corruption in the pool."""
    places = [at + i * pool.segment_bytes for at, count in pool.superblock.extents
              for i in range(count)]
    found = []
    for number, at in enumerate(places):
        segment = _read_headers(pool, number, at)
        if segment:
            _read_link(pool, segment)
            found.append(segment)
    return found


def _read_headers(pool, number, at):
    """§5.2: the segment if its header is valid."""
    generations = [_header_copy(pool, number, at + copy) for copy in COPIES_AT]
    if max(generations):
        return Segment(pool.data, at, pool.segment_bytes, pool.pool_seed, number, max(generations),
                       generations[0] != generations[1])
    copy_1 = at + COPIES_AT[1]
    if pool.data[copy_1:copy_1 + LINE] != ZERO_LINE or _has_any_link(pool, number, at):
        pool.note("corrupt_segment_header", at, FRAMES_AT)
    return None


def _header_copy(pool, number, at):
    """The generation of a copy that verifies, or 0."""
    header = pool.data[at:at + LINE]
    if header[:8] != SEGMENT_MAGIC:
        return 0
    generation, stated = struct.unpack_from("<QI", header, 8)
    right = u32(crc(pool.pool_seed, header[:60])) == header[60:]
    return generation if right and stated == number else 0


def _has_any_link(pool, number, at):
    (low,) = struct.unpack_from("<I", pool.data, at + FRAMES_AT)
    high = (pool.ceiling or 0) >> 32
    for generation in {half << 32 | low for half in (high, max(high - 1, 0)) if low}:
        segment = Segment(pool.data, at, pool.segment_bytes, pool.pool_seed, number, generation)
        frame = segment.frame_at_own_lsn(FRAMES_AT)
        if frame and frame.type == LINK:
            return True
    return False


def _read_link(pool, segment):
    """§5.3"""
    frame = segment.frame_at_own_lsn(FRAMES_AT)
    if frame and frame.type == LINK and frame.lsn % (segment.size - FRAMES_AT) == 0:
        segment.stream, *before = struct.unpack_from("<IIQ", segment.payload(frame))
        segment.predecessor, segment.base, segment.link = tuple(before), frame.lsn, frame
    elif any(segment.frame_at_own_lsn(line) for line in range(FRAMES_AT, segment.size, LINE)):
        pool.note("corrupt_link", segment.at + FRAMES_AT, LINE)
