"""The golden pool of a Raft log: the engine and the second reader find what raft-1.txt lists."""
import hashlib
import lzma
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "format"))

import raft_reader      # noqa: E402 (its folder has to be known first)
import reader           # noqa: E402

EXPECTED = HERE / "raft-1.txt"


def shown(data):
    if len(data) <= 32:
        return repr(bytes(data))
    return f"{len(data)} bytes {hashlib.sha256(data).hexdigest()[:16]}"


def run_engine(verb, pool):
    return subprocess.run([os.environ["CINNABAR_GOLDEN_RAFT"], verb, pool], check=True, text=True,
                          stdout=subprocess.PIPE, timeout=100).stdout


def engine_lines(pool):
    return [" ".join(shown(bytes.fromhex(word[1:])) if word[0] == "x" else word
                     for word in line.split()) for line in run_engine("read", pool).splitlines()]


def records_of(pool):
    _, records, exit_code = reader.dump(reader.Pool(pool.read_bytes()), "raft")
    raft_reader.require(exit_code == 0, "the stream is corrupt")
    return records


def reader_lines(pool):
    member, groups = raft_reader.replay(records_of(pool))
    lines = [f"member {shown(member)}"]
    for number, group in sorted(groups.items()):
        lines.append(f"group {number} {group.bounds.index + 1} {group.bounds.term}")
        lines += [f"entry {index} {entry.term} {entry.type} {shown(entry.data)}"
                  for index, entry in sorted(group.entries.items())]
        lines += [f"value {shown(key)} {shown(data)}" for key, data in sorted(group.values.items())]
    return lines


class GoldenRaft(unittest.TestCase):
    NAME = "raft-1.pool.xz"
    IS_CLAIMED = False

    def setUp(self):
        memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
        folder = self.enterContext(tempfile.TemporaryDirectory(prefix="cinnabar-golden.",
                                                               dir=memory))
        self.pool = Path(folder, "pool")
        self.data = lzma.decompress((HERE / self.NAME).read_bytes())
        self.pool.write_bytes(self.data)
        self.expected = [line for line in EXPECTED.read_text().splitlines() if line[0] != "#"]

    def test_both_readers_find_everything_and_change_nothing(self):
        self.assertEqual(engine_lines(self.pool), self.expected)
        self.assertEqual(reader_lines(self.pool), self.expected)
        self.assertTrue(self.pool.read_bytes() == self.data)

    def test_it_has_every_kind_of_item_and_large_entries(self):
        items = [item for record in records_of(self.pool)
                 for item in raft_reader.items(record.payload)]
        self.assertEqual({item.kind for item in items}, set(range(1, 7)))
        quarter_segment = reader.Pool(self.data).segment_bytes // 4
        self.assertEqual({item.kind for item in items if len(item.data) > quarter_segment},
                         {raft_reader.ENTRY, raft_reader.RELOCATED_ENTRY})
        # The replay meets the group's last entry first, and then what was relocated.
        self.assertEqual([(item.kind, item.index) for item in items if item.group == 2],
                         [(raft_reader.ENTRY, 1003), (raft_reader.RELOCATED_ENTRY, 1002),
                          (raft_reader.BOUNDS, 1001)])

    def test_it_is_written_to_and_relocated_without_a_loss(self):
        last_lsn = records_of(self.pool)[-1].lsn
        run_engine("append", self.pool)
        self.assertGreater(records_of(self.pool)[0].lsn, last_lsn)
        after = self.expected.index("entry 3 2 0 b'replacement'") + 1
        self.expected.insert(after, "entry 4 2 0 b'appended'")
        self.assertEqual(engine_lines(self.pool), self.expected)
        self.assertEqual(reader_lines(self.pool), self.expected)

    def test_the_service_owns_the_pool_after_an_open_for_writing(self):
        self.assertEqual(run_engine("claimed", self.pool), f"{self.IS_CLAIMED:d}\n")
        run_engine("append", self.pool)
        self.assertEqual(run_engine("claimed", self.pool), "1\n")


class GoldenClaimedRaft(GoldenRaft):
    NAME = "raft-1-claimed.pool.xz"
    IS_CLAIMED = True


if __name__ == "__main__":
    unittest.main()
