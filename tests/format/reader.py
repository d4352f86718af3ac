#!/usr/bin/env python3
"""A second reader of cinnabar pools, written from engine/doc/internals/FORMAT.md alone.

It shares no line with the engine, so where both say the same, the text is right and complete. The
numbers behind the sign § are the sections of FORMAT.md. Nothing here writes.

    reader.py check POOL                 what `cinnabar check --json` says
    reader.py dump POOL --stream NAME    the payloads, as `cinnabar dump`; --json: one per line
        --archive FOLDER                 start at the oldest archived segment
    reader.py pair POOL MIRROR           why the two are not a sound pair with the same log

The modules catalogue, segments, recovery, delivery, archive and mirror are its parts.
"""
import argparse
import base64
import json
import mmap
import os
import sys

from archive import Archive
from catalogue import (ARCHIVE_ROWS_AT, COPY_B, LAST_STREAM_AT, MEDIUM_AT, SUPERBLOCK_BYTES,
                       UNSUPPORTED, Catalogue, Damage, Refused)
from delivery import Delivery, Loss, Record
from mirror import pair_faults
from recovery import Stream
from segments import FRAMES_AT, read_segments


class Pool(Catalogue):
    """One pool file, read in the ten steps of §1. Raises Refused."""

    def __init__(self, data):
        super().__init__(data)
        self.span = self.segment_bytes - FRAMES_AT
        self.segments = read_segments(self)
        self.streams = [Stream(self, row) for row in self.stream_rows]

    def damage_at_open(self):
        """§8: the corruption outside the streams that may have hidden records."""
        harmless = [self.catalogue + at for at in (LAST_STREAM_AT, MEDIUM_AT, *ARCHIVE_ROWS_AT)]
        return [one for one in self.damage if one.offset_bytes not in harmless]

    def deliver(self, stream):
        """§7.4: records and losses in order. A loss that is not a gap is the last."""
        return Delivery(stream.segment_of, stream.mark, stream.cut,
                        min(stream.testified, stream.cut))

    def check(self):
        """§8: all corruption, and the gaps."""
        found = list(self.damage)
        for stream in self.streams:
            found += stream.check()
        for at, right in zip((self.catalogue, self.catalogue + COPY_B), self.copies):
            if not right:
                found.append(Damage(None, "corrupt_superblock_copy", None, at, SUPERBLOCK_BYTES))
        return sorted(set(found), key=lambda one: (one.offset_bytes, one.verdict, str(one.stream)))


# ------------------------------------------------------------------------- the command line

EXIT_OK, EXIT_NOT_FOUND, EXIT_CORRUPT, EXIT_GAPS, EXIT_UNSUPPORTED = 0, 2, 3, 4, 6


def exit_code(refused):
    return EXIT_UNSUPPORTED if refused.code == UNSUPPORTED else EXIT_CORRUPT


def stream_json(stream):
    return {"name": stream.name, "begin_lsn": stream.begin, "low_water_lsn": stream.mark,
            "testified_lsn": stream.testified, "end_lsn": stream.cut,
            "end_verdict": stream.end_verdict}


def record_json(stream, record):
    return {"schema": 1, "stream": stream.name, "lsn": record.lsn, "origin_lsn": record.origin,
            "durability": "forced" if record.forced else "lazy",
            "service": record.service or None, "kind": record.kind,
            "previous_lsn": record.previous, "known_durable": record.known_durable,
            "payload_bytes": len(record.payload),
            "payload_base64": base64.b64encode(record.payload).decode()}


def check_json(pool):
    """The document and the exit code of `cinnabar check --json`, for a pool without a mirror."""
    damage = [{**vars(one), "in_mirror": False, "repairable": False} for one in pool.check()]
    document = {"schema": 1, "streams": [stream_json(one) for one in pool.streams],
                "damage": damage}
    if any(one["verdict"] != "gap" for one in damage):
        return document, EXIT_CORRUPT
    return document, EXIT_GAPS if damage else EXIT_OK


def dump(pool, name, archive=None):
    """The stream, its records and the exit code of `cinnabar dump`. §8, its end."""
    stream = next((one for one in pool.streams if one.name == name), None)
    if stream is None:
        return None, [], EXIT_NOT_FOUND
    delivered = list((archive or pool).deliver(stream))
    records = [one for one in delivered if isinstance(one, Record)]
    losses = {one.verdict for one in delivered if isinstance(one, Loss)}
    if losses - {"gap"} or stream.damage or pool.damage_at_open():
        return stream, records, EXIT_CORRUPT
    return stream, records, EXIT_GAPS if losses else EXIT_OK


def open_pool(path):
    with open(path, "rb") as file:
        return Pool(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))


def check_pair(*paths):
    pool, mirror = map(os.path.abspath, paths)
    return pair_faults(open_pool(pool), pool, open_pool(mirror), mirror)


def main():
    parser = argparse.ArgumentParser(description="Reads a cinnabar pool by FORMAT.md alone.")
    verbs = parser.add_subparsers(dest="verb", required=True)
    verbs.add_parser("check").add_argument("pool")
    dumper = verbs.add_parser("dump")
    dumper.add_argument("pool")
    dumper.add_argument("--stream", required=True)
    dumper.add_argument("--json", action="store_true")
    dumper.add_argument("--archive", metavar="FOLDER")
    pair = verbs.add_parser("pair")
    pair.add_argument("pool")
    pair.add_argument("mirror")
    words = parser.parse_args()
    try:
        if words.verb == "pair":
            faults = check_pair(words.pool, words.mirror)
            sys.stdout.writelines(fault + "\n" for fault in faults)
            return EXIT_CORRUPT if faults else EXIT_OK
        pool = open_pool(words.pool)
    except Refused as refused:
        files = f"{words.pool} or {words.mirror}" if words.verb == "pair" else words.pool
        print(f"reader: {files}: {refused.code}: {refused}", file=sys.stderr)
        return exit_code(refused)
    if words.verb == "check":
        document, code = check_json(pool)
        print(json.dumps(document))
        return code
    archive = Archive(pool, words.archive) if words.archive else None
    if archive and not archive.is_of_pool():
        print(f"reader: {words.archive} is not the archive of this pool", file=sys.stderr)
        return EXIT_NOT_FOUND
    stream, records, code = dump(pool, words.stream, archive)
    for record in records:
        if words.json:
            print(json.dumps(record_json(stream, record)))
        else:
            sys.stdout.buffer.write(record.payload)
    return code


if __name__ == "__main__":
    sys.exit(main())
