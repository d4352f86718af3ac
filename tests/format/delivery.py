"""The records that a stream delivers: FORMAT.md, section 7.4."""
import struct
from dataclasses import dataclass

from catalogue import LINE
from segments import (CARRIED, CARRIED_PREFIX, FRAMES_AT, GAP, LINK, PAD, PIECE, RECORD, RUN,
                      RUN_PAYLOAD)


@dataclass
class Record:
    lsn: int
    origin: int
    forced: bool
    service: int
    kind: int
    previous: int | None
    known_durable: bool
    payload: bytes


@dataclass
class Loss:
    """A gap, or the corruption that ends a delivery."""
    verdict: str
    lsn: int
    range: tuple | None     # offset and length in the file


class Corrupt(Exception):
    """Ends a delivery. The arguments are those of a Loss."""


class Delivery:
    """Iterates over the records and losses from the LSN `begin` to `end`, in order.

    `segment_of` returns the segment that contains an LSN, or raises Corrupt. Records below
    `durable` are known durable.
    """

    def __init__(self, segment_of, begin, end, durable):
        self.segment_of, self.end, self.durable = segment_of, end, durable
        self.position = self.start = begin

    def __iter__(self):
        if self.position > self.end:
            yield Loss("low-water mark", self.end, None)
        if self.position >= self.end:
            return
        try:
            self._find_start()
            while self.position < self.end:
                delivered = self._deliver(*self._next_frame())
                if delivered:
                    yield delivered
        except Corrupt as corrupt:
            yield Loss(*corrupt.args)

    def _find_start(self):
        segment = self.segment_of(self.start)
        if segment.look(FRAMES_AT + self.start - segment.base, below=True)[1] is None:
            self.position = segment.base
            while self.position < self.start:
                self._next_frame()
            self.start = self.position

    def _next_frame(self):
        """Returns the segment and the frame at the position, and moves past the frame."""
        segment = self.segment_of(self.position)
        offset = FRAMES_AT + self.position - segment.base
        verdict, frame = segment.look(offset, below=True)
        if frame is None:
            raise Corrupt(verdict, self.position, _range(segment, segment.at + offset, LINE))
        self.position += frame.bytes
        return segment, frame

    def _deliver(self, segment, frame):
        """The record or loss that starts with this frame, or None."""
        if frame.type == GAP:
            return _gap(segment, frame)
        large = frame.type == RUN and frame.record_length != 0
        if frame.type not in (RECORD, CARRIED) and not large:
            return None
        if large and not frame.lsn < frame.run_end <= self.end:
            raise _malformed(frame)
        payload = segment.payload(frame)[RUN_PAYLOAD if large else 0:]
        origin = frame.lsn
        previous = frame.lsn - LINE * frame.back if frame.back else None
        if frame.type != RECORD and payload:
            origin, copied, previous = struct.unpack_from("<QQQ", payload)
            if copied != 0 and copied >= self.start:
                return None
            payload, previous = payload[CARRIED_PREFIX:], previous or None
        if large:
            payload = self._join_pieces(frame)
        if isinstance(payload, Loss):
            return payload
        return Record(frame.lsn, origin, frame.forced, frame.service, frame.kind, previous,
                      frame.lsn < self.durable, payload)

    def _join_pieces(self, run):
        """§6.5: the payload of a large record, or the first gap in it."""
        pieces = []
        while self.position < run.run_end:
            segment, frame = self._next_frame()
            if frame.type == GAP:
                return _gap(segment, frame)
            if frame.type == PIECE:
                pieces.append(segment.payload(frame))
            elif frame.type not in (LINK, PAD):
                raise _malformed(run)
        if sum(map(len, pieces)) != run.record_length:
            raise _malformed(run)
        return b"".join(pieces)


def _range(segment, at, length):
    """Only a position in the pool's own file has a byte range."""
    return None if segment.archived else (at, length)


def _gap(segment, frame):
    return Loss("gap", frame.lsn, _range(segment, frame.at, frame.bytes))


def _malformed(run):
    return Corrupt("large record", run.lsn, None)
