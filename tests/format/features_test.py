"""The engine and the independent reader agree on every feature bit, and both deliver what was
written. Nothing here is left to chance; independent_reader_test.py is random."""
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import agreement
import craft
import mirror
import reader
import scenarios
from archive import HEADER, Archive
from catalogue import ARCHIVE, ARCHIVE_ROWS_AT, GROWTH, LINE, MIRROR, RUNS, TRUNCATION, u64
from segments import FRAMES_AT, LINK, PAD, PIECE, RECORD, RUN


def payloads(stream):
    """The delivered payloads by origin LSN. No record may be delivered twice."""
    found = {one[1]: bytes.fromhex(one[7]) for one in stream["records"]}
    assert len(found) == len(stream["records"])
    return found


def sample(cases):
    """Every third case, or all of them in the full suite."""
    return cases if os.environ.get("CINNABAR_TEST_FULL") == "1" else cases[::3]


def flip(pool, at):
    return at, bytes([pool.data[at] ^ 4])


class FeatureTest(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
        self.folder = Path(tempfile.mkdtemp(prefix="cinnabar-format.", dir=memory))
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)
        self.path, self.copy = self.folder / "pool", self.folder / "copy"
        self.driver = scenarios.Driver(os.environ["CINNABAR_POOL_DRIVER"])
        self.addCleanup(self.driver.close)
        self.teller = agreement.Helper(os.environ["CINNABAR_POOL_TELLER"])
        self.addCleanup(self.teller.close)

    def make(self, scenario, *arguments):
        self.path.unlink(missing_ok=True)
        self.written = scenario(self.driver, self.path, *arguments).written
        self.pool = reader.Pool(self.path.read_bytes())
        self.stream = self.pool.streams[0]

    def patch(self, patches):
        """The file becomes the scenario's pool with these patches."""
        self.path.write_bytes(self.pool.data)
        craft.apply(self.path, patches)

    def both(self, path=None, with_archive=False):
        """Compares both readers. Returns the first stream, and the verdicts of the check."""
        path = path or self.path
        engine = agreement.engine_says(self.teller, path, with_archive)
        _, read = agreement.reader_says(path.read_bytes(), with_archive)
        self.assertEqual(agreement.differences(engine, read), [])
        return read["streams"][0], [one[1] for one in read["damage"]]

    def expect_sound(self, written, path=None, with_archive=False):
        stream, verdicts = self.both(path, with_archive)
        self.assertEqual((verdicts, stream["losses"]), ([], []))
        self.assertEqual(payloads(stream), written)
        return stream

    def expect_appendable(self, written, path=None):
        """Returns the LSN of the appended record."""
        said = json.loads(self.teller.ask(f"append {path or self.path}"))
        self.assertNotIn("error", said)
        _, lsn, payload = said["appended"][0]
        self.expect_sound({**written, lsn: bytes.fromhex(payload)}, path)
        return lsn

    def expect_error(self, code, call, **arguments):
        with self.assertRaises(scenarios.EngineError) as raised:
            self.driver.call(call, **arguments)
        self.assertEqual(raised.exception.code, code, raised.exception)

    def copied(self, call, path=None, **arguments):
        """Calls copy, salvage or restore, and returns the new pool's path."""
        self.copy.unlink(missing_ok=True)
        self.driver.call(call, path=path or self.path, to=self.copy, **arguments)
        return self.copy

    def features(self, path=None):
        return reader.open_pool(path or self.path).superblock.incompatible_features

    def written_below(self, lsn):
        return {at: payload for at, payload in self.written.items() if at < lsn}

    def frames(self, *types):
        return [frame for _, frame in craft.frames(self.stream) if not types or frame.type in types]


class Runs(FeatureTest):
    def test_ordinary_records_set_no_bit(self):
        self.make(scenarios.plain)
        self.assertEqual((self.features(), self.pool.superblock.compatible_features), (0, 0))

    def test_every_kind_of_run(self):
        self.make(scenarios.runs)
        self.assertEqual(self.features(), RUNS)
        kinds = {(run.length, bool(run.record_length)) for run in self.frames(RUN)}
        self.assertEqual(kinds, {(16, False), (16, True), (40, True)})
        self.expect_sound(self.written)
        self.expect_appendable(self.written)

    def test_a_copy_keeps_the_bit_and_records_its_end(self):
        self.make(scenarios.runs)
        self.expect_sound(self.written, self.copied("copy"))
        copy = reader.open_pool(self.copy)
        self.assertEqual(self.features(self.copy), RUNS)
        self.assertEqual(copy.superblock.copied_from, self.pool.superblock.pool_id)
        self.assertEqual(copy.streams[0].row.durable, self.stream.cut)

    def test_a_run_that_lacks_any_frame_is_torn(self):
        for lengths in ((400,), (3500,), (10, 20, 30), (280, 280, 1500, 30)):
            self.make(scenarios.last_run, *lengths)
            self.expect_sound(self.written)
            run = craft.last_run(self.stream)
            frames = [one for one in self.frames(RUN, PIECE, RECORD) if one.lsn >= run.lsn]
            for frame in sample(frames[:-1]) + frames[-1:]:
                with self.subTest(lengths=lengths, lsn=frame.lsn):
                    self.patch(craft.torn(frame) + craft.no_recorded_end(self.stream))
                    before = self.written_below(run.lsn)
                    stream = self.expect_sound(before)
                    verdict = "unwritten" if frame == run else "torn"
                    self.assertEqual((stream["end_lsn"], stream["end_verdict"]), (run.lsn, verdict))
                    self.expect_sound(before, self.copied("salvage"))
                    self.assertEqual(self.expect_appendable(before), run.lsn)

    def test_a_run_that_lacks_its_last_segment_is_torn(self):
        self.make(scenarios.last_run, 3500)
        self.patch([(self.stream.kept[-1].at + FRAMES_AT, bytes(self.pool.span))]
                   + craft.no_recorded_end(self.stream))
        before = self.written_below(craft.last_run(self.stream).lsn)
        self.assertEqual(self.expect_sound(before)["end_verdict"], "torn")
        self.expect_sound(before, self.copied("copy"))
        self.expect_appendable(before)

    def test_a_mark_within_a_run_makes_all_of_it_durable(self):
        self.make(scenarios.last_run, 10, 20, 30)
        run, last = craft.last_run(self.stream), self.frames(RECORD)[-1]
        self.patch(craft.torn(last) + craft.low_water(self.pool, run.lsn + LINE)
                   + craft.no_recorded_end(self.stream))
        stream, verdicts = self.both()
        self.assertEqual((stream["testified_lsn"], verdicts), (run.run_end, ["corrupt_unwritten"]))

    def test_a_mark_within_a_run(self):
        self.make(scenarios.runs)
        for frame in sample(self.frames(RUN, PIECE, RECORD)):
            if frame.lsn > self.stream.mark:
                with self.subTest(lsn=frame.lsn):
                    self.patch(craft.low_water(self.pool, frame.lsn))
                    stream, verdicts = self.both()
                    self.assertEqual((verdicts, stream["losses"]), ([], []))
                    self.assertLessEqual(payloads(stream).items(), self.written.items())

    def test_corruption_costs_a_salvage_only_the_record_that_it_is_in(self):
        self.make(scenarios.runs)
        sound = self.expect_sound(self.written)["records"]
        ends = {frame.lsn: frame.run_end or frame.lsn + frame.bytes for frame in self.frames()}
        for frame in sample(self.frames(RUN, PIECE, RECORD, PAD, LINK)):
            if frame.lsn < self.stream.mark:
                continue
            with self.subTest(lsn=frame.lsn, type=frame.type):
                self.patch([flip(self.pool, frame.at + 33)])
                stream, verdicts = self.both()
                self.assertNotEqual(verdicts, [])
                self.assertLessEqual(payloads(stream).items(), self.written.items())
                stream, verdicts = self.both(self.copied("salvage"))
                self.assertLessEqual(set(verdicts), {"gap"})
                self.assertLessEqual(payloads(stream).items(), self.written.items())
                hit = {one[1] for one in sound if one[0] <= frame.lsn < ends[one[0]]}
                self.assertLessEqual(self.written.keys() - payloads(stream).keys(), hit)

    def test_a_salvage_delivers_the_copy_of_a_corrupt_large_record(self):
        self.make(scenarios.runs)
        original = next(run for run in self.frames(RUN) if run.record_length == 900)
        for frame in self.frames(RUN, PIECE):
            if original.lsn <= frame.lsn < original.run_end:
                with self.subTest(lsn=frame.lsn):
                    self.patch([flip(self.pool, frame.at + 33)])
                    self.assertEqual(payloads(self.both(self.copied("salvage"))[0]), self.written)

    def test_a_gap_over_the_end_of_a_large_record(self):
        """That includes a carried copy that is skipped because its original was delivered."""
        self.make(scenarios.runs)
        frames = self.frames(RUN, PIECE, RECORD)
        for last, following in zip(frames, frames[1:]):
            if last.type == PIECE and following.type != PIECE and last.lsn > self.stream.mark:
                with self.subTest(lsn=last.lsn):
                    self.patch(craft.torn(last) + craft.torn(following))
                    stream, _ = self.both(self.copied("salvage"))
                    self.assertEqual({one[0] for one in stream["losses"]}, {"gap"})

    def test_a_run_frame_that_verifies_and_is_wrong(self):
        self.make(scenarios.runs)
        segment, run = next(one for one in craft.frames(self.stream) if one[1].record_length == 900)
        for end, length in ((run.run_end, 899), (run.run_end, 901), (run.run_end, 1 << 62),
                            (run.run_end - 256, 900), (run.lsn, 900), (0, 900),
                            (self.stream.cut + LINE, 900)):
            with self.subTest(end=end, length=length):
                self.patch(craft.run_frame(segment, run, end, length))
                stream, _ = self.both()
                self.assertEqual([one[:2] for one in stream["losses"]], [["corrupt", run.lsn]])


class Truncation(FeatureTest):
    def test_finished(self):
        self.make(scenarios.truncated)
        self.assertEqual((self.features(), self.stream.row.truncating), (TRUNCATION, 0))
        self.expect_sound(self.written)
        self.expect_sound(self.written, self.copied("copy"))
        self.assertEqual(self.features(self.copy), 0)
        self.expect_appendable(self.written)

    def test_unfinished(self):
        for scenario in (scenarios.plain, scenarios.runs):
            self.make(scenario)
            sound = self.expect_sound(self.written)["records"]
            for begin in sample([one[0] for one in sound][1:]):
                with self.subTest(scenario=scenario.__name__, begin=begin):
                    self.patch(craft.unfinished_truncation(self.pool, self.stream, begin,
                                                           random.Random(begin)))
                    kept = {one[1]: self.written[one[1]] for one in sound if one[0] < begin}
                    self.assertEqual(self.expect_sound(kept)["end_lsn"], self.stream.cut)
                    self.expect_sound(kept, self.copied("copy"))
                    self.expect_sound(kept, self.copied("salvage"))
                    self.assertGreaterEqual(self.expect_appendable(kept), self.stream.cut)
                    self.assertEqual(reader.open_pool(self.path).streams[0].row.truncating, 0)

    def test_a_torn_truncating_slot_discards_nothing(self):
        self.make(scenarios.truncated)
        begin = self.frames(RECORD)[1].lsn
        self.patch(craft.stream_line(self.pool, self.stream, self.stream.cut, begin)
                   + [(self.stream.row.line_at + 24, u64(0))])
        self.expect_sound(self.written)
        self.expect_appendable(self.written)

    def test_corruption_before_an_unfinished_truncation(self):
        self.make(scenarios.plain)
        before, first = self.frames(RECORD)[3:5]
        self.patch(craft.unfinished_truncation(self.pool, self.stream, first.lsn, random.Random(1))
                   + [flip(self.pool, before.at + 33)])
        self.assertEqual(self.both()[1], ["corrupt_sum"])
        stream, _ = self.both(self.copied("salvage"))
        self.assertEqual(payloads(stream), self.written_below(before.lsn))


class Growth(FeatureTest):
    def test_grown(self):
        self.make(scenarios.grown)
        superblock = self.pool.superblock
        self.assertEqual((self.features(), superblock.compatible_features), (GROWTH, 1))
        self.assertEqual(superblock.max_pool_bytes, 32 * scenarios.MIB)
        self.assertGreater(self.stream.kept[-1].at, 8 * scenarios.MIB)
        self.expect_sound(self.written)
        self.expect_appendable(self.written)

    def test_a_file_that_is_longer_than_its_heap(self):
        self.make(scenarios.grown)
        os.truncate(self.path, len(self.pool.data) + scenarios.MIB)
        self.expect_sound(self.written)
        self.expect_appendable(self.written)
        self.assertEqual(self.path.stat().st_size, len(self.pool.data))

    def test_a_crash_before_superblock_b_has_the_new_segments(self):
        self.make(scenarios.grown)
        self.driver.call("open", path=self.path)
        self.driver.call("grow", pool_bytes=18 * scenarios.MIB)
        self.driver.call("close")
        copy_b = self.pool.catalogue + 4096
        craft.apply(self.path, [(copy_b, self.pool.data[copy_b:copy_b + 512])])
        self.assertGreater(reader.open_pool(self.path).superblock.extents,
                           self.pool.superblock.extents)
        self.expect_sound(self.written)
        self.expect_appendable(self.written)


class Archives(FeatureTest):
    def setUp(self):
        super().setUp()
        self.backup = self.folder / "backup"
        self.make(scenarios.archived, self.folder / "archive", self.backup)
        self.archive = Archive(self.pool)
        self.files = {base: self.archive.path(1, base) for base in self.archive.bases(1)}

    def retained(self):
        return {lsn: payload for lsn, payload in self.written.items() if lsn >= self.stream.mark}

    def test_the_folder(self):
        self.assertEqual(self.features(), RUNS | ARCHIVE)
        self.assertEqual(self.pool.archive, str(self.folder / "archive"))
        self.assertTrue(self.archive.is_of_pool())
        self.assertEqual(list(self.files), list(range(0, self.stream.begin, self.pool.span)))
        self.assertEqual((self.archive.folder / "tables").stat().st_size, 16384)
        self.assertEqual([len(one.payload) for one in self.archive.deliver_removed(2)],
                         [30, 2000, 50])

    def test_reading_across_archive_and_pool(self):
        self.expect_sound(self.written, with_archive=True)
        self.expect_sound(self.retained())
        dumped = subprocess.run([sys.executable, "-B", reader.__file__, "dump", self.path,
                                 "--stream", scenarios.STREAM, "--archive", self.archive.folder],
                                capture_output=True, check=True, timeout=agreement.TIMEOUT_S)
        self.assertEqual(dumped.stdout, b"".join(self.written.values()))

    def test_the_oldest_segments_may_be_deleted(self):
        for base, path in self.files.items():
            with self.subTest(base=base):
                path.unlink()
                self.expect_sound({lsn: payload for lsn, payload in self.written.items()
                                   if lsn > base + self.pool.span}, with_archive=True)

    def test_a_missing_or_corrupt_segment(self):
        for base, path in list(self.files.items())[1:]:
            sound = path.read_bytes()
            changes = {"missing": None, "short": sound[:-1], "other": self.files[0].read_bytes()}
            for at in (20, HEADER.size + FRAMES_AT + 40, HEADER.size + FRAMES_AT + LINE + 33):
                changes[f"flip at {at}"] = sound[:at] + bytes([sound[at] ^ 4]) + sound[at + 1:]
            for name, data in changes.items():
                with self.subTest(base=base, change=name):
                    path.unlink() if data is None else path.write_bytes(data)
                    stream, _ = self.both(with_archive=True)
                    self.assertEqual([one[0] for one in stream["losses"]], ["corrupt"])
                    self.assertLess(payloads(stream).items(), self.written.items())
                    if data is None and base == max(self.files):
                        continue    # Nothing in the backup or the archive refers to it.
                    self.expect_error("corrupt", "restore", path=self.backup,
                                      archive=self.archive.folder, to=self.copy)
            path.write_bytes(sound)

    def test_restore_leaves_out_the_run_that_is_cut_off(self):
        large = next(lsn for lsn, payload in self.written.items() if len(payload) == 4000)
        restored = self.copied("restore", self.backup, archive=self.archive.folder)
        self.expect_sound(self.written_below(large), restored)
        self.expect_appendable(self.written_below(large), restored)

    def test_restore_with_released_records(self):
        restored = self.copied("restore", archive=self.archive.folder, with_released=True)
        self.expect_sound(self.written, restored)
        self.assertEqual(self.features(restored), RUNS)

    def test_an_open_repairs_one_copy_of_the_row(self):
        for copy in ARCHIVE_ROWS_AT:
            with self.subTest(copy=copy):
                self.patch([flip(self.pool, self.pool.catalogue + copy + 3)])
                stream, verdicts = self.both(with_archive=True)
                self.assertEqual((payloads(stream), verdicts), (self.written, ["corrupt_row"]))
                self.expect_appendable(self.retained())
                self.assertEqual(reader.open_pool(self.path).archive, self.pool.archive)

    def test_without_the_row_nothing_is_released_until_the_archive_is_set(self):
        self.patch([(self.pool.catalogue + copy, bytes(1024)) for copy in ARCHIVE_ROWS_AT])
        self.assertEqual(self.both()[1], ["corrupt_row"] * 2)
        self.driver.call("open", path=self.path)
        self.driver.call("append", stream=scenarios.STREAM, payload=["x", 4000])
        end = self.driver.call("append", stream=scenarios.STREAM, payload=["x", 1])
        self.expect_error("corrupt", "release", service=1, lsn=end)
        self.driver.call("set_archive", folder=self.archive.folder)
        self.driver.call("release", service=1, lsn=end)
        self.driver.call("close")
        stream, verdicts = self.both(with_archive=True)
        self.assertEqual((len(stream["records"]), verdicts), (len(self.written) + 2, []))

    def test_the_row_is_free_without_the_bit(self):
        self.make(scenarios.plain)
        self.patch([(self.pool.catalogue + copy, b"/free") for copy in ARCHIVE_ROWS_AT])
        self.expect_sound(self.written)


class Mirrors(FeatureTest):
    def setUp(self):
        super().setUp()
        self.mirror = self.folder / "mirror"
        self.make(scenarios.mirrored, self.mirror)

    def faults(self):
        return reader.check_pair(self.path, self.mirror)

    def epochs(self):
        return [mirror.read_epoch(reader.open_pool(path)) for path in (self.path, self.mirror)]

    def test_a_pair(self):
        self.assertEqual(self.faults(), [])
        for path, other in ((self.path, self.mirror), (self.mirror, self.path)):
            self.assertEqual(self.features(path), MIRROR)
            self.assertEqual(mirror.read_rows(reader.open_pool(path)),
                             [mirror.Row(path == self.mirror, str(other))] * 2)
            self.expect_sound(self.written, path)
        self.expect_appendable(self.written)
        self.assertEqual(self.faults(), [])

    def test_the_command_line(self):
        for files, code in (((self.path, self.mirror), 0), ((self.mirror, self.path), 3)):
            done = subprocess.run([sys.executable, "-B", reader.__file__, "pair", *files],
                                  capture_output=True, timeout=agreement.TIMEOUT_S)
            self.assertEqual((done.returncode, b"wrong role" in done.stdout), (code, code != 0))

    def test_an_open_and_a_close_each_raise_the_count_twice(self):
        count = self.epochs()[0].count
        for call, raised in (("open", 2), ("close", 4)):
            self.driver.call(call, path=self.path)
            ours, theirs = self.epochs()
            self.assertEqual(ours, theirs)
            self.assertEqual((ours.count, ours.is_open), (count + raised, call == "open"))

    def test_which_epochs_are_stale(self):
        epoch = self.epochs()[0]
        pool_stale, mirror_stale = "the pool is stale", "the mirror is stale"
        sound = self.mirror.read_bytes()
        for ahead, other_random, faults in ((-2, 0, [mirror_stale]), (2, 0, [pool_stale]),
                                            (0, 1, [pool_stale, mirror_stale]),
                                            (-1, 0, []), (-1, 1, []), (1, 1, [])):
            with self.subTest(ahead=ahead, other_random=other_random):
                value = epoch.count + ahead << 24 | (epoch.random ^ other_random) << 1
                self.patch([])
                self.mirror.write_bytes(sound)
                craft.apply(self.mirror, [(self.pool.catalogue + mirror.EPOCH_AT,
                                           craft.slot(self.pool, mirror.EPOCH_KEY, value) * 2)])
                self.assertEqual(self.faults(), faults)
                if faults:
                    self.expect_error("mirror_mismatch", "open", path=self.path)
                else:
                    self.expect_appendable(self.written)

    def test_an_old_mirror(self):
        old = self.mirror.read_bytes()
        self.expect_appendable(self.written)
        self.mirror.write_bytes(old)
        self.assertEqual(self.faults(), ["the mirror is stale", "the logs differ"])
        self.expect_error("mirror_mismatch", "open", path=self.path)

    def test_the_mirror_of_another_pool(self):
        other = self.mirror.read_bytes()
        self.mirror.unlink()
        self.make(scenarios.mirrored, self.mirror)
        self.mirror.write_bytes(other)
        self.assertEqual(self.faults(), ["the pool ids differ"])
        self.expect_error("mirror_mismatch", "open", path=self.path)

    def test_an_open_repairs_a_row_or_the_epoch(self):
        sound = self.mirror.read_bytes()
        first, second = mirror.row_offsets(self.pool)
        epoch = self.pool.catalogue + mirror.EPOCH_AT
        for patch, fault in ((flip(self.pool, first + 30), "mirror row"),
                             (flip(self.pool, second + 30), "mirror row"),
                             ((epoch, b"x" * 32), "epoch")):
            with self.subTest(at=patch[0]):
                self.mirror.write_bytes(sound)
                self.patch([patch])
                self.assertEqual(self.faults(), [f"the pool has a corrupt {fault}"])
                self.expect_appendable(self.written)
                self.assertEqual(self.faults(), [])

    def test_a_frame_that_is_corrupt_in_the_mirror(self):
        craft.apply(self.mirror, [flip(self.pool, self.frames(RECORD)[5].at + 33)])
        self.assertEqual(self.faults(), ["the mirror has a corrupt log", "the logs differ"])

    def test_the_end_of_mirroring_keeps_the_bit(self):
        self.driver.call("set_mirror", path=self.path, mirror="")
        self.assertEqual(self.features(), MIRROR)
        self.assertEqual(mirror.read_rows(reader.open_pool(self.path)), [mirror.Row(False, "")] * 2)
        self.assertIn("the pool does not name the other file", self.faults())
        self.expect_appendable(self.written)

    def test_a_copy_has_no_mirror(self):
        self.expect_sound(self.written, self.copied("copy"))
        self.assertEqual(reader.check_pair(self.copy, self.mirror), ["a file lacks feature bit 4"])


if __name__ == "__main__":
    unittest.main()
