"""Patches for states that the engine seldom leaves: gaps, carried copies, torn runs and unfinished
truncations. A patch is an offset in the file and the bytes to store there."""
import os
import struct

from catalogue import COPY_B, LINE, MARK_KEY, MARKS_AT, TRUNCATION, u32, u64
from crc32c import crc
from segments import (CARRIED, CARRIED_PREFIX, CLOSE, COPIES_AT, FRAME, FRAMES_AT, GAP, RECORD, RUN,
                      SEGMENT_MAGIC)


def apply(path, patches):
    """Returns the patches that undo these."""
    undo = []
    with open(path, "r+b", buffering=0) as file:
        for at, data in patches:
            undo.insert(0, (at, os.pread(file.fileno(), len(data), at)))
            os.pwrite(file.fileno(), data, at)
    return undo


def sealed(seed, frame, summed):
    """The frame with its checksum (section 2.1) over its first `summed` bytes."""
    unsummed = frame[:8] + bytes(4) + frame[12:]
    checksum = crc(seed, unsummed[:summed])
    return frame[:8] + u32(checksum) + frame[12:]


def frames(stream):
    """(segment, frame) of every frame below the recovered end, released or not."""
    return [(segment, frame) for segment in stream.kept
            for _, _, frame in segment.walk(FRAMES_AT, below=False)
            if frame and frame.lsn < stream.cut]


def records(stream):
    return [one for one in frames(stream) if one[1].type == RECORD]


def with_header(pool, frame, kind, length, back):
    word, bits, stated, distance, lsn, service, own, _ = FRAME.unpack_from(pool.data, frame.at)
    bits = kind << 29 | bits & 1 << 28 | length
    return FRAME.pack(word, bits, stated, distance, lsn, service, own, back)


def gap(pool, segment, frame):
    """A gap in the place of a record. Only its first line counts; the rest may be anything."""
    head = with_header(pool, frame, GAP, frame.bytes - 32, back=0)
    body = pool.data[frame.at + 32:frame.at + frame.bytes]
    return frame.at, sealed(segment.frame_seed, head + body, LINE)


def carried(pool, segment, frame, origin, copied, previous):
    """A carried copy in the place of a record. What it carries is the rest of that payload."""
    head = with_header(pool, frame, CARRIED, frame.length, back=0)
    body = pool.data[frame.at + 32 + CARRIED_PREFIX:frame.at + frame.bytes]
    prefix = struct.pack("<QQQ", origin, copied, previous)
    return frame.at, sealed(segment.frame_seed, head + prefix + body, frame.bytes)


def header(pool, number, generation):
    head = SEGMENT_MAGIC + struct.pack("<QI", generation, number) + bytes(40)
    return head + u32(crc(pool.pool_seed, head))


def link(pool, segment, number, generation, before=None):
    """The segment's link as it would stand in another segment or life; `before`: what precedes."""
    seed = crc(crc(pool.pool_seed, u32(number)), u64(generation))
    at = segment.at + FRAMES_AT
    frame = u32(generation & 0xFFFFFFFF) + pool.data[at + 4:at + LINE]
    if before:
        frame = frame[:36] + struct.pack("<IQ", *before) + frame[48:]
    return sealed(seed, frame, LINE)


def aged(pool, segment):
    """Headers and link of the generation before: all behind them is of a later life, and whole."""
    generation = segment.generation - 1
    head = header(pool, segment.number, generation)
    return [*((segment.at + copy, head) for copy in COPIES_AT),
            (segment.at + FRAMES_AT, link(pool, segment, segment.number, generation))]


def twin(pool, segment, generation):
    """The last segment of the first extent, which was never used, with the same place in the
    stream."""
    at, count = pool.superblock.extents[0]
    at += (count - 1) * pool.segment_bytes
    head = header(pool, count - 1, generation)
    return [*((at + copy, head) for copy in COPIES_AT),
            (at + FRAMES_AT, link(pool, segment, count - 1, generation, segment.predecessor))]


def unfitting(pool, segment):
    """A link that names another life of the segment before it."""
    number, generation = segment.predecessor
    return [(segment.at + FRAMES_AT,
             link(pool, segment, segment.number, segment.generation, (number, generation ^ 1)))]


def gaps_and_copies(pool, random):
    """Patches that make a few of each in every stream."""
    patches = []
    for stream in pool.streams:
        there = records(stream)
        for i in sorted(random.sample(range(len(there)), min(4, len(there)))):
            segment, frame = there[i]
            if frame.length <= CARRIED_PREFIX or random.randrange(3) == 0:
                patches.append(gap(pool, segment, frame))
                continue
            _, earlier = there[random.randrange(i + 1)]
            origin = random.choice((earlier.lsn, earlier.lsn // 2 // LINE * LINE))
            copied = random.choice((0, origin, earlier.lsn, stream.mark))
            previous = random.choice((0, origin // 2 // LINE * LINE))
            patches.append(carried(pool, segment, frame, origin, copied, previous))
    return patches


def some(pool, random):
    """The same, and sometimes a stream whose segments do not fit together."""
    patches = gaps_and_copies(pool, random)
    streams = [stream for stream in pool.streams if stream.kept]
    if not streams or random.randrange(3) == 0:
        return patches
    segments = random.choice(streams).kept
    segment = random.choice(segments[1:] or segments)
    generation = segment.generation + random.choice((-1, 1))
    return patches + random.choice((lambda: aged(pool, segments[-1]),
                                    lambda: twin(pool, segment, generation),
                                    lambda: unfitting(pool, segment)))()


def last_run(stream):
    """The run frame of the stream's last run that is not within another."""
    runs = [frame for _, frame in frames(stream) if frame.type == RUN]
    return next(run for run in runs if run.run_end > runs[-1].lsn)


def torn(frame):
    """The frame's first line did not reach the medium."""
    return [(frame.at, bytes(LINE))]


def run_frame(segment, frame, end, record_length):
    """The run frame with another payload."""
    raw = segment.data[frame.at:frame.at + frame.bytes]
    raw = raw[:32] + u64(end) + u64(record_length) + raw[48:]
    return [(frame.at, sealed(segment.frame_seed, raw, frame.bytes))]


def slot(pool, key, value):
    return u64(value) + u64(crc(pool.pool_seed, u32(key) + u64(value)))


def low_water(pool, lsn):
    """Sets the mark of every service."""
    return [(pool.catalogue + MARKS_AT + LINE * one.row, slot(pool, MARK_KEY + one.row, lsn) * 2)
            for one in pool.services]


def stream_line(pool, stream, durable, truncating):
    return [(stream.row.line_at, slot(pool, stream.number, durable)
             + slot(pool, ~stream.number & 0xFFFFFFFF, truncating))]


def no_recorded_end(stream):
    """The stream's line did not reach the medium, as after a power failure."""
    return [(stream.row.line_at, bytes(16))]


def feature_bit(pool, mask):
    head = pool.data[pool.catalogue:pool.catalogue + 508]
    head = head[:24] + u64(pool.superblock.incompatible_features | mask) + head[32:]
    return [(pool.catalogue + copy, head + u32(crc(0xFFFFFFFF, head))) for copy in (0, COPY_B)]


def unfinished_truncation(pool, stream, begin, random):
    """A crash in step 2 of section 6.6: each line from `begin` on is old, new, or torn."""
    patches = feature_bit(pool, TRUNCATION) + stream_line(pool, stream, stream.cut, begin)
    for segment in stream.kept:
        for offset in range(FRAMES_AT + LINE, segment.size, LINE):
            lsn = segment.lsn_at(offset)
            if begin <= lsn < stream.cut:
                head = FRAME.pack(segment.generation & 0xFFFFFFFF, CLOSE << 29 | 1 << 28, 0, 0, lsn,
                                  0, 0, 0)
                close = sealed(segment.frame_seed, head + bytes(32), LINE)
                patches.append((segment.at + offset, close[:random.choice((0, 0, 8, LINE))]))
    return patches


def some_truncation(pool, random):
    """An unfinished truncation at a record of any stream, if there is one to discard."""
    begins = [(stream, frame.lsn) for stream in pool.streams if not stream.row.truncating
              for _, frame in records(stream) if frame.lsn >= stream.mark]
    return unfinished_truncation(pool, *random.choice(begins), random) if begins else []
