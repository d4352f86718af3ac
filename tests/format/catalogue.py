"""The catalogue of a pool: FORMAT.md, section 3, and the archive row of section 15."""
import os
import struct
from dataclasses import dataclass

from crc32c import crc

LINE = 64
PAGE = 4096

u32 = struct.Struct("<I").pack
u64 = struct.Struct("<Q").pack

# ------------------------------------------------------------------------- damage and refusal

CORRUPT, TRUNCATED, UNSUPPORTED = "corrupt", "truncated", "unsupported_version"


class Refused(Exception):
    """The pool cannot be read at all. `code` is one of the three above."""

    def __init__(self, code, message):
        super().__init__(message)
        self.code = code


@dataclass(frozen=True)
class Damage:
    """§8: what does not verify, and where in the file."""
    stream: str | None
    verdict: str
    lsn: int | None
    offset_bytes: int
    length_bytes: int


# §3.2 ---------------------------------------------------------------------------- superblock

MAGIC = b"CINNABAR"
ENDIAN_MARK = 0x0102030405060708
CATALOGUE_BYTES = 28672
COPY_B = 4096           # copy B of the superblock behind copy A
SUPERBLOCK_BYTES = 512
CEILING_AT, LAST_STREAM_AT, MEDIUM_AT = 512, 576, 640
STREAM_ROWS_AT, SERVICE_ROWS_AT, MARKS_AT = 8192, 16384, 24576
ROWS, ROW_BYTES = 64, 128
EXTENTS_MAX = 16
ARCHIVE_ROWS_AT, ARCHIVE_ROW_BYTES = (1024, 5120), 1024

# §11: the incompatible feature bits, as masks.
RUNS, TRUNCATION, GROWTH, ARCHIVE, MIRROR = 1, 2, 4, 8, 16
KNOWN_FEATURES = RUNS | TRUNCATION | GROWTH | ARCHIVE | MIRROR


@dataclass
class Superblock:
    format_version: int
    checksum_algorithm: int
    incompatible_features: int
    compatible_features: int
    pool_id: bytes
    segment_bytes: int
    stream_rows: int
    service_rows: int
    extent_count: int
    extents: list       # of (file offset, segment count)
    max_pool_bytes: int
    copied_from: bytes

    @staticmethod
    def parse(data, at):
        (version, algorithm, incompatible, compatible, pool_id, segment_bytes, stream_rows,
         service_rows, extent_count) = struct.unpack_from("<IIQQ16sQIII", data, at + 16)
        extents = [struct.unpack_from("<QI", data, at + 80 + 16 * i)
                   for i in range(min(extent_count, EXTENTS_MAX))]
        return Superblock(version, algorithm, incompatible, compatible, pool_id, segment_bytes,
                          stream_rows, service_rows, extent_count, extents,
                          *struct.unpack_from("<Q16s", data, at + 336))

    def refuse(self, file_bytes):
        """§3.2: the reasons not to read on, in their order."""
        if self.format_version != 1:
            raise Refused(UNSUPPORTED, f"format version {self.format_version}")
        if self.checksum_algorithm != 1:
            raise Refused(UNSUPPORTED, f"checksum algorithm {self.checksum_algorithm}")
        if self.incompatible_features & ~KNOWN_FEATURES:
            raise Refused(UNSUPPORTED, f"feature bits {self.incompatible_features:#x}")
        size = self.segment_bytes
        if size & (size - 1) or not 2048 <= size <= 1 << 30:
            raise Refused(CORRUPT, f"segments of {size} bytes")
        if self.stream_rows != ROWS or self.service_rows != ROWS:
            raise Refused(CORRUPT, f"{self.stream_rows} and {self.service_rows} rows")
        if not 1 <= self.extent_count <= EXTENTS_MAX:
            raise Refused(CORRUPT, f"{self.extent_count} extents")
        for offset, count in self.extents:
            if offset % PAGE or count == 0:
                raise Refused(CORRUPT, f"an extent of {count} segments at {offset}")
            if offset + count * size > file_bytes:
                raise Refused(TRUNCATED, f"an extent ends at {offset + count * size}")


def has_superblock(data, at):
    """§3.1: the page at `at` has a superblock, by magic, endian mark and sum."""
    if at < 0 or at + SUPERBLOCK_BYTES > len(data) or data[at:at + 8] != MAGIC:
        return False
    (mark,) = struct.unpack_from("<Q", data, at + 8)
    (stated,) = struct.unpack_from("<I", data, at + 508)
    return mark == ENDIAN_MARK and crc(0xFFFFFFFF, data[at:at + 508]) == stated


def find_catalogue(data):
    """§3.1: the catalogue's offset and which of its superblock copies verify."""
    at = data.find(MAGIC)
    while at >= 0:
        if at % PAGE == 0 and has_superblock(data, at):
            superblock = Superblock.parse(data, at)
            catalogue, copies = _which_copy(data, at, superblock)
            behind = catalogue + CATALOGUE_BYTES
            if catalogue >= 0 and all(offset >= behind for offset, _ in superblock.extents):
                return catalogue, superblock, copies
        at = data.find(MAGIC, at + 1)
    raise _why_no_superblock(data)


def _which_copy(data, at, superblock):
    if has_superblock(data, at + COPY_B):
        return at, (True, True)
    seed = crc(0xFFFFFFFF, superblock.pool_id)
    if (read_register(data, at + CEILING_AT, seed, CEILING_KEY) is not None
            or read_register(data, at + LAST_STREAM_AT, seed, LAST_STREAM_KEY) is not None):
        return at, (True, False)
    return at - COPY_B, (False, True)


def _why_no_superblock(data):
    """§3.2, its end: a newer format or a foreign byte order is no damage."""
    for at in range(0, len(data) - COPY_B - SUPERBLOCK_BYTES, PAGE):
        if data[at:at + 8] == MAGIC and data[at:at + 32] == data[at + COPY_B:at + COPY_B + 32]:
            mark, version, algorithm, incompatible = struct.unpack_from("<QIIQ", data, at + 8)
            if mark == int.from_bytes(u64(ENDIAN_MARK), "big"):
                return Refused(UNSUPPORTED, "a pool of the other byte order")
            unknown = incompatible & ~KNOWN_FEATURES
            if mark == ENDIAN_MARK and (version, algorithm, unknown) != (1, 1, 0):
                return Refused(UNSUPPORTED, "a newer format")
    return Refused(CORRUPT, "no superblock verifies")


# §3.3 ----------------------------------------------------------------------------- registers

CEILING_KEY, LAST_STREAM_KEY, MARK_KEY = 0x00010000, 0x00020000, 0x00030000


def read_slot(data, at, pool_seed, key):
    """The value of a slot, or None if it does not verify."""
    value, stated = struct.unpack_from("<QQ", data, at)
    return value if crc(pool_seed, u32(key) + u64(value)) == stated else None


def read_register(data, at, pool_seed, key):
    """The greater value of the slots that verify; None: corrupt_register."""
    if at + LINE > len(data):
        return None
    values = [read_slot(data, slot, pool_seed, key) for slot in (at, at + 16)]
    return max((value for value in values if value is not None), default=None)


# §3.4, §3.5 ----------------------------------------------------------------------------- rows


@dataclass
class StreamRow:
    number: int
    name: str
    kept_from: int
    line_at: int        # §3.8: the stream line's offset in the file
    durable: int        # its slots; 0 if a slot does not count
    truncating: int


@dataclass
class ServiceRow:
    row: int
    service: int
    stream: int
    name: str


CORRUPT_ROW = "corrupt_row"     # stands where a row does that does not verify


def parse_name(raw):
    """1 to 63 bytes of UTF-8 without control characters and '/', then zeros; else None."""
    text, _, rest = raw.partition(b"\0")
    if not text or len(text) > 63 or any(rest):
        return None
    try:
        name = text.decode("utf-8")
    except UnicodeDecodeError:
        return None
    return None if any(byte < 0x20 or byte in b"\x7f/" for byte in text) else name


class Catalogue:
    """Steps 1 to 3 of §1. Raises Refused."""

    def __init__(self, data):
        self.data = data
        self.damage = []        # The findings that belong to no stream (§8).
        self.catalogue, self.superblock, self.copies = find_catalogue(data)
        self.superblock.refuse(len(data))
        self.pool_seed = crc(0xFFFFFFFF, self.superblock.pool_id)
        self.segment_bytes = self.superblock.segment_bytes
        self._read_tables()

    def note(self, verdict, at, length):
        self.damage.append(Damage(None, verdict, None, at, length))

    def _read_tables(self):
        at = self.catalogue
        self.ceiling = self._register(at + CEILING_AT, CEILING_KEY)
        self.last_stream = self._register(at + LAST_STREAM_AT, LAST_STREAM_KEY)
        self._medium_row()
        stream_rows = [self._stream_row(row) for row in range(ROWS)]
        self.stream_rows = [row for row in stream_rows if isinstance(row, StreamRow)]
        self.all_streams_known = CORRUPT_ROW not in stream_rows
        service_rows = [self._service_row(row) for row in range(ROWS)]
        self.services = [row for row in service_rows if isinstance(row, ServiceRow)]
        self.marks = {row.service: self._register(at + MARKS_AT + LINE * row.row,
                                                  MARK_KEY + row.row) for row in self.services}
        self.all_marks_known = (CORRUPT_ROW not in service_rows
                                and None not in self.marks.values())
        self.archive = self._archive_row()

    def _register(self, at, key):
        value = read_register(self.data, at, self.pool_seed, key)
        if value is None:
            self.note("corrupt_register", at, LINE)
        return value

    def _row(self, at):
        """A row's bytes, or None where it is free; whether its sum is right."""
        row = self.data[at:at + ROW_BYTES]
        if not any(row):
            return None, True
        return row, crc(self.pool_seed, row[:124]) == struct.unpack_from("<I", row, 124)[0]

    def _corrupt_row(self, at):
        self.note("corrupt_row", at, ROW_BYTES)
        return CORRUPT_ROW

    def _medium_row(self):
        """§3.7"""
        at = self.catalogue + MEDIUM_AT
        row = self.data[at:at + LINE]
        if any(row) and crc(self.pool_seed, row[:60]) != struct.unpack_from("<I", row, 60)[0]:
            self.note("corrupt_row", at, LINE)

    def _stream_row(self, number):
        """§3.4"""
        at = self.catalogue + STREAM_ROWS_AT + ROW_BYTES * number
        row, right = self._row(at)
        if row is None:
            return None
        stream, _flags, raw_name, kept_from = struct.unpack_from("<II64sQ", row)
        name = parse_name(raw_name)
        last = self.last_stream
        if not right or name is None or stream == 0 or (last is not None and stream > last):
            return self._corrupt_row(at)
        line = self.catalogue + (2048 if number < 32 else 6144) + LINE * (number % 32)
        return StreamRow(stream, name, kept_from, line, self._stream_slot(line, stream),
                         self._stream_slot(line + 16, ~stream & 0xFFFFFFFF))

    def _stream_slot(self, at, key):
        """§3.8: the value of a slot that counts, or 0."""
        value = read_slot(self.data, at, self.pool_seed, key)
        return value if value and value % LINE == 0 else 0

    def _archive_row(self):
        """§15: the path of the archive, or an empty string."""
        if not self.superblock.incompatible_features & ARCHIVE:
            return ""
        paths = []
        for copy in ARCHIVE_ROWS_AT:
            at = self.catalogue + copy
            row = self.data[at:at + ARCHIVE_ROW_BYTES]
            if u32(crc(self.pool_seed, row[:-4])) == row[-4:]:
                paths.append(os.fsdecode(row[:-4].partition(b"\0")[0]))
            else:
                self.note("corrupt_row", at, ARCHIVE_ROW_BYTES)
        return paths[0] if paths else ""

    def _service_row(self, number):
        """§3.5"""
        at = self.catalogue + SERVICE_ROWS_AT + ROW_BYTES * number
        row, right = self._row(at)
        if row is None:
            return None
        stream, service, _zero, raw_name = struct.unpack_from("<IHH64s", row)
        name = parse_name(raw_name)
        known = any(one.number == stream for one in self.stream_rows)
        if (not right or name is None or service != number + 1
                or (self.all_streams_known and not known)):
            return self._corrupt_row(at)
        return ServiceRow(number, service, stream, name)

    def lowest_mark(self, row):
        """§3.6: the lowest that verifies; None: there is none."""
        return min((self.marks[one.service] for one in self.services
                    if one.stream == row.number and self.marks[one.service] is not None),
                   default=None)
