"""A second reader of a Raft log's records, which follows FORMAT.md, section 18."""
from dataclasses import dataclass, field

ENTRY, RELOCATED_ENTRY, BOUNDS, VALUE, REMOVAL, MEMBER = range(1, 7)
INDEX_MAX = 2**63 - 1
DATA_BYTES_MAX = {ENTRY: 64 << 20, RELOCATED_ENTRY: 64 << 20, VALUE: 64 << 10, MEMBER: 255}


class Corrupt(Exception):
    """A record is malformed, or the replay has left a hole."""


def require(holds, what):
    if not holds:
        raise Corrupt(what)


@dataclass
class Item:
    kind: int
    type: int
    group: int
    index: int
    term: int
    last_index: int = 0
    key: bytes = b""
    data: bytes = b""


class Cursor:
    def __init__(self, payload):
        self.payload, self.at = payload, 0

    def take(self, count):
        require(self.at + count <= len(self.payload), "an item ends after its record")
        self.at += count
        return self.payload[self.at - count:self.at]

    def varint(self):
        digits = [self.take(1)[0]]
        while digits[-1] >= 0x80:
            digits.append(self.take(1)[0])
        value = sum((digit & 0x7F) << 7 * place for place, digit in enumerate(digits))
        require(value < 2**64 and (digits[-1] != 0 or len(digits) == 1), "a malformed number")
        return value


def items(payload):
    """Section 18.1."""
    cursor = Cursor(payload)
    while cursor.at < len(payload):
        require(cursor.at < 4064, "an item begins too late")
        item = Item(*cursor.take(2), cursor.varint(), cursor.varint(), cursor.varint())
        require(ENTRY <= item.kind <= MEMBER and item.index <= INDEX_MAX, "a kind or an index")
        if item.kind == BOUNDS:
            item.last_index = int.from_bytes(cursor.take(8), "little")
            require(item.index <= item.last_index <= INDEX_MAX, "the last index")
        else:
            item.key = cursor.take(cursor.varint())
            item.data = cursor.take(cursor.varint())
        require(len(item.key) <= 255, "a long key")
        require(len(item.data) <= DATA_BYTES_MAX.get(item.kind, len(item.data)), "long data")
        require(item.index > 0 or item.kind not in (ENTRY, RELOCATED_ENTRY), "the index 0")
        yield item


@dataclass
class Group:
    bounds: Item | None = None
    last_index: int = 0
    entries: dict = field(default_factory=dict)
    values: dict = field(default_factory=dict)

    def keep(self, first, last):
        self.entries = {index: one for index, one in self.entries.items() if first <= index <= last}
        self.last_index = last

    def apply(self, item):
        if item.kind == VALUE:
            self.values[item.key] = item.data
        elif item.kind == BOUNDS:
            self.bounds = item
            self.keep(item.index + 1, item.last_index)
        else:
            require(not self.bounds or item.index > self.bounds.index, "a compacted entry")
            if item.kind == ENTRY:
                self.keep(0, item.index)
            self.entries[item.index] = item
            self.last_index = max(self.last_index, item.index)


def replay(records):
    """Section 18.2. Returns the member's name and the groups."""
    member, groups = b"", {}
    for record in records:
        require(record.kind == 1, "another version")
        for item in items(record.payload):
            if item.kind == MEMBER:
                member = item.data
            elif item.kind == REMOVAL:
                groups.pop(item.group, None)
            else:
                groups.setdefault(item.group, Group()).apply(item)
    for group in groups.values():
        require(group.bounds, "a group has no bounds")
        require(len(group.entries) == group.last_index - group.bounds.index, "a hole")
    return member, groups
