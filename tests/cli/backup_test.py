"""cinnabar backup, and restore --from."""
import json
import os
import random
import shutil
import signal
import subprocess
import tarfile
import time
import unittest
from pathlib import Path

from plain_path import plain_path
from program import CORRUPT, GAPS, IO, LOCKED, OK, PROGRAM, TIMEOUT_S, USAGE, ProgramTest

GOLDEN = Path(__file__).parent.parent / "golden"
LATE = 8
DAY_S = 86400


class BackupTest(ProgramTest):
    def setUp(self):
        super().setUp()
        self.backup, self.new = Path(self.folder, "backup"), Path(self.folder, "new")

    def restored(self, *words, stream="s"):
        self.new.unlink(missing_ok=True)
        self.report = self.ok_json("restore", "--from", self.backup, self.new, *words)
        self.ok("check", self.new)
        return self.ok("dump", self.new, "--stream", stream)

    def start(self, *words, **options):
        process = subprocess.Popen([PROGRAM, *map(str, words)], stdout=subprocess.PIPE, **options)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def follow(self, interval="20ms"):
        follower = self.start("backup", self.pool, self.backup, "--follow", "--interval", interval,
                              "--json", stderr=subprocess.PIPE)
        self.assertIn("time", json.loads(follower.stdout.readline()))
        return follower


class Commands(BackupTest):
    def setUp(self):
        super().setUp()
        self.create()
        self.append(b"one\n")

    def test_the_folder_alone_restores_any_time(self):
        first = self.ok("backup", self.pool, self.backup).decode().strip()
        time.sleep(1)
        times = [subprocess.check_output(["date", *words], text=True, env={"TZ": "EST5EDT"})
                 for words in ([], ["-Is"], ["-R"], ["-u"], ["-Ins"])]
        self.append(b"two\n")
        self.assertTrue(self.ok_json("backup", self.pool, self.backup)["is_new"])
        self.assertFalse(self.ok_json("backup", self.pool, self.backup)["is_new"])
        os.unlink(self.pool)
        self.assertEqual(self.restored(), b"one\ntwo\n")
        self.assertIn(b"ambiguous", self.expect(USAGE, "restore", "--from", self.backup, "x",
                                                "--until-time", times[0], env={"TZ": "UTC"}).stderr)
        for text in first, *times[1:]:
            self.assertEqual(self.restored("--until-time", text), b"one\n", text)
            self.assertEqual(self.report["time"], first)
        self.assertIn(first.encode(), self.expect(IO, "restore", "--from", self.backup, "x",
                                                  "--until-time", "2001-01-01 00:00 UTC").stderr)

    def test_verify_and_prune(self):
        for line in b"two\n", b"three\n":
            self.ok("backup", self.pool, self.backup)
            self.append(line)
        self.assertEqual(self.ok_json("backup", "--verify", self.backup)["ranges"][0]["points"], 2)
        prune = ("backup", "--prune", self.backup, "--keep")
        self.assertEqual(self.ok_json(*prune, "7d")["deleted"], [])
        listed = self.ok(*prune, "0s", "--dry-run").decode().splitlines()
        self.assertEqual(self.ok_json(*prune, "0s")["deleted"], listed)
        self.assertEqual(self.restored(), b"one\ntwo\n")
        self.ok("backup", "--verify", self.backup)
        lost = min(self.backup.glob("points/*.zst"))
        lost.unlink()
        self.assertIn(f"'{lost}' is missing",
                      self.expect(CORRUPT, "backup", "--verify", self.backup).stdout.decode())

    def test_wrong_words(self):
        for words, said in [
                (["backup"], "POOL is missing"), (["backup", "p"], "FOLDER is missing"),
                (["backup", "--prune", "f"], "--keep is missing"),
                (["backup", "--prune", "f", "--keep", "7"], "not a duration"),
                (["backup", "p", "f", "--dry-run"], "--prune"),
                (["backup", "p", "f", "--across-gaps"], "--prune"),
                (["backup", "p", "f", "--follow", "--check-lag", "1s"], "cannot be used together"),
                (["backup", "p", "--verify", "f"], "cannot be used together"),
                (["backup", "p", "f", "--follow", "--interval", "0s"], "at least"),
                (["restore", "--from", "f"], "NEW is missing"),
                (["restore", "--from", "f", "a", "b"], "only NEW"),
                (["restore", "--from", "f", "a", "--until", "5"], "cannot be used together"),
                (["restore", "a", "b", "c", "--until-time", "@5"], "--from"),
                (["restore", "a", "b"], "NEW is missing")]:
            self.assertIn(said, self.expect(USAGE, *words, cwd=self.folder).stderr.decode())
        self.expect(IO, "backup", self.pool + "x", self.backup)
        self.expect(IO, "backup", "--verify", self.backup)
        self.assertEqual(os.listdir(self.folder), ["pool"])

    def test_a_record_that_is_corrupt_in_a_closed_pool_but_in_the_backup(self):
        self.append(b"old 0\n" + b"".join(b"%0999d\n" % n for n in range(200)),
                    "--force", "end")
        self.ok("backup", self.pool, self.backup)
        self.append(b"new\n", "--force", "end")
        records = self.dump()
        self.patch(self.file_bytes().index(b"old 0"), b"X")
        self.assertIn("backup has that record",
                      self.ok_json("backup", self.pool, self.backup)["notes"][0])
        self.assertEqual(self.restored(), records)

    def test_a_full_target(self):
        place = self.small_tmpfs("1M")
        if not place:
            self.skipTest("cannot mount a tmpfs")
        self.backup = Path(place, "backup")
        self.ok("backup", self.pool, self.backup)
        before = sorted(self.backup.glob("points/*"))
        self.append(random.Random(1).randbytes(3 << 20).replace(b"\n", b" "))
        refused = self.expect(IO, "backup", self.pool, self.backup, "--json")
        self.assertEqual(json.loads(refused.stdout)["error"]["code"], "disk_full")
        self.assertIn(b"prune", refused.stderr)
        self.assertEqual(sorted(self.backup.glob("points/*")), before)
        self.assertEqual(self.restored(), b"one\n")

    def test_info_and_check_report_the_archive(self):
        self.ok("archive", self.pool, self.backup)
        self.assertIsNone(self.ok_json("info", self.pool)["archive_newest_time"])
        point = self.ok_json("backup", self.pool, self.backup)["time"]
        for verb in "info", "check":
            found = self.ok_json(verb, self.pool)
            self.assertEqual(found["archive_newest_time"], point)
            self.assertIn(found["archive_age_s"], range(TIMEOUT_S))
        shutil.rmtree(self.backup)
        self.assertIn(b"cannot be used", self.ok("info", self.pool))
        self.assertIn(b"is not an archive", self.expect(IO, "check", self.pool).stderr)

    @unittest.skipUnless(os.getuid() == 0, "needs root")
    def test_what_root_makes_belongs_to_the_owner_of_the_pool(self):
        os.chown(self.pool, 4711, 4711)
        for _ in range(2):
            self.append(b"more\n")
            self.ok("backup", self.pool, self.backup)
        self.ok("backup", "--prune", self.backup, "--keep", "0s")
        self.restored()
        for path in self.new, self.backup, *self.backup.rglob("*"):
            self.assertEqual(path.stat().st_uid, 4711, path)


class Clocks(BackupTest):
    """Each record names the day on which it was backed up. Day 0 is now."""

    def setUp(self):
        super().setUp()
        self.create()

    @staticmethod
    def on(day):
        return {"env": {**os.environ, "LD_PRELOAD": plain_path(os.environ["SHIFTED_CLOCK"]),
                        "CLOCK_SHIFT_S": str(int(day * DAY_S)),
                        "ASAN_OPTIONS": "verify_asan_link_order=0"}}

    def back_up(self, *days):
        for day in days:
            self.append(f"{day}\n".encode())
            point = self.ok_json("backup", self.pool, self.backup, **self.on(day))["time"]
        return point

    def prune(self, today, *words):
        return self.ok_json("backup", "--prune", self.backup, "--keep", "7d", *words,
                            **self.on(today))

    def last_record_on(self, day):
        return self.restored("--until-time", f"@{int(time.time() + day * DAY_S)}").split()[-1]

    def test_retention_counts_from_the_newest_point(self):
        self.back_up(-12, -9, -6, -3, 0)
        self.assertEqual(self.prune(-365)["points_kept"], 5)
        self.assertEqual(self.prune(365)["points_kept"], 4)
        said = self.expect(OK, "backup", "--prune", self.backup, "--keep", "6m", "--dry-run")
        self.assertIn(b"the 6 minutes before", said.stderr)

    def test_a_gap_stops_pruning_until_a_whole_span_follows_it(self):
        self.back_up(-4, -2, 0, 365)
        report = self.prune(365)
        self.assertTrue(report["is_stopped_by_gap"] and not report["deleted"])
        self.assertEqual(self.prune(365, "--across-gaps", "--dry-run")["points_kept"], 2)
        self.back_up(369, 373)
        self.assertEqual(self.prune(373)["points_kept"], 3)

    def test_a_pool_that_is_often_idle_is_pruned_up_to_the_gap_before_the_last(self):
        self.back_up(-41, -40, -21, -20, -11, -10, -1, 0)
        report = self.prune(0)
        self.assertEqual((report["is_stopped_by_gap"], report["points_kept"]), (False, 5))
        self.back_up(365)
        self.prune(365)
        self.assertEqual(self.last_record_on(-7), b"-10")

    def test_a_point_of_the_future_blocks_nothing(self):
        self.back_up(-20, -18, 365)
        self.assertEqual(self.prune(-17)["points_kept"], 3)
        self.back_up(-16, -12, -8, -4, -1)
        self.assertEqual(self.restored(), self.dump())
        for day, record in (-19, b"-20"), (-17, b"-18"), (-10, b"-12"), (0, b"-1"):
            self.assertEqual(self.last_record_on(day), record)
        self.assertEqual(self.prune(0)["points_kept"], 3)
        self.assertEqual(len(list(self.backup.glob("points/*.clock"))), 3)
        self.ok("backup", "--verify", self.backup)

    def test_a_clock_before_1970_or_after_2262_loses_nothing(self):
        self.back_up(-4, -3, -30000, -2)
        self.assertEqual(self.prune(0)["points_kept"], 4)
        self.assertEqual(self.last_record_on(-3.5), b"-4")
        self.back_up(100000, -1)
        self.assertEqual(self.restored(), self.dump())
        self.assertEqual(self.ok_json("backup", "--verify", self.backup)["ranges"][0]["points"], 6)

    def test_a_time_that_the_clock_showed_twice_is_refused(self):
        first, second = self.back_up(-9, -6), self.back_up(-4, -7)
        self.back_up(-3)
        said = self.expect(USAGE, "restore", "--from", self.backup, self.new, "--until-time",
                           f"@{int(time.time() - 5 * DAY_S)}").stderr.decode()
        self.assertIn(f"{first} or {second}", said)
        self.assertEqual(self.restored("--until-time", second).split()[-1], b"-7")

    @unittest.skipUnless(os.path.exists("/usr/share/zoneinfo/right/UTC"), "needs that zone")
    def test_a_zone_with_leap_seconds(self):
        leaping = {"env": {**os.environ, "TZ": "right/UTC"}}
        self.append(b"one\n")
        point = self.ok_json("backup", self.pool, self.backup, **leaping)["time"]
        self.assertEqual(self.restored("--until-time", point), b"one\n")
        words = ("restore", "--from", self.backup, f"{self.new}2", "--until-time")
        self.expect(USAGE, *words, subprocess.check_output(["date", "-Is"], text=True, **leaping),
                    **leaping)
        self.ok(*words, point, **leaping)

    def test_the_lag_counts_from_the_last_backup_that_had_everything(self):
        check = ("backup", self.pool, self.backup, "--check-lag", "1d")
        self.expect(IO, *check)
        self.back_up(-9)
        self.assertEqual(self.ok_json(*check)["lag_s"], 0)
        self.assertFalse(self.ok_json("backup", self.pool, self.backup, **self.on(-0.5))["is_new"])
        self.append(b"new\n")
        self.assertTrue(self.ok_json(*check)["is_behind"])
        self.assertIn(b"the limit is 1 day", self.expect(LATE, *check, **self.on(0.6)).stderr)
        self.expect(LATE, *check, **self.on(-2))
        self.back_up(365, 0)
        self.append(b"newer\n")
        self.ok(*check)
        self.expect(LATE, *check, **self.on(2))

    def test_info_and_check_name_the_point_of_a_backup_that_has_stopped(self):
        self.ok("archive", self.pool, self.backup)
        self.ok("service", "add", self.pool, "v", "--stream", "s")
        point = self.back_up(-2)
        last = self.append(b"%0999d\n" % 0 * 200, "--ack").split()[-1].decode()
        self.ok("release", self.pool, "--service", "v", "--to", last)
        for verb in "info", "check":
            found = self.ok_json(verb, self.pool)
            self.assertEqual(found["archive_newest_point"], point)
            self.assertTrue(found["archive_age_s"] < DAY_S < found["archive_point_age_s"])
        self.assertIn(f"{point}, made 2 days ago".encode(), self.ok("info", self.pool))


class Following(BackupTest):
    def setUp(self):
        super().setUp()
        self.create()

    def test_a_signal_is_followed_by_a_last_point(self):
        for number in signal.SIGTERM, signal.SIGINT:
            follower = self.follow("1h")
            self.expect(LOCKED, "backup", self.pool, self.backup)
            self.append(b"last\n")
            follower.send_signal(number)
            if signal.getsignal(number) == signal.SIG_IGN:  # As in a shell's background job.
                follower.terminate()
            self.assertEqual(follower.wait(TIMEOUT_S), OK)
            self.assertEqual(self.restored(), self.dump())

    def test_an_idle_pool_gets_no_file_and_a_vanished_folder_is_an_error(self):
        self.append(b"one\n")
        follower = self.follow("5ms")
        before = sorted(self.backup.rglob("*"))
        time.sleep(0.3)
        self.assertEqual(sorted(self.backup.rglob("*")), before)
        shutil.rmtree(self.backup)
        self.assertEqual(follower.wait(TIMEOUT_S), IO)
        self.assertIn(b"is gone", follower.stderr.read())

    def test_writer_and_backup_are_killed_in_turn(self):
        seed = int(os.environ.get("CINNABAR_SEED", random.getrandbits(32)))
        print(f"CINNABAR_SEED={seed}")
        draw = random.Random(seed)
        for turn in range(6):
            follower = self.follow("1ms")
            writer = self.start("append", self.pool, "--stream", "s", "--ack",
                                stdin=subprocess.PIPE, bufsize=0)
            acknowledged = self.dump()
            for number in range(draw.randrange(1, 200)):
                line = b"%d %d %s\n" % (turn, number, b"x" * draw.randrange(2000))
                writer.stdin.write(line)
                writer.stdout.readline()
                acknowledged += line
            for process in draw.sample([writer, follower], 2):
                process.kill()
                process.wait()
            self.assertTrue(acknowledged.startswith(self.restored()))
            self.ok("backup", "--verify", self.backup)
        self.assertFalse(self.ok_json("backup", self.pool, self.backup)["is_base"])
        self.assertEqual(self.restored(), acknowledged)


class Golden(BackupTest):
    def unpack(self, name):
        with tarfile.open(GOLDEN / name) as archive:
            archive.extractall(self.folder)

    def test_version_1_restores(self):
        self.unpack("backup-1.tar.xz")
        points = json.loads(Path(self.folder, "points.json").read_text())
        ranges = self.ok_json("backup", "--verify", self.backup)["ranges"]
        self.assertEqual([one["points"] for one in ranges], [4, 2])
        for point, expected in points.items():
            for path in Path(self.folder).glob("region*"):
                path.unlink()
            self.assertEqual(self.restored("--until-time", point).decode(), expected["s"])
            self.assertEqual([Path(region["path"]).read_bytes()[65536:65540].decode()
                              for region in self.report["regions"]], expected["regions"])

    def test_points_that_were_made_while_the_clock_was_behind(self):
        self.unpack("backup-1-clock.tar.xz")
        self.assertEqual(self.ok_json("backup", "--verify", self.backup)["ranges"][0]["points"], 4)
        for day, records in ("02", b"1\n"), ("04", b"1\n2\n3\n"), ("06", b"1\n2\n3\n4\n"):
            self.assertEqual(self.restored("--until-time", f"2020-01-{day}T00:00Z"), records)

    def test_points_that_were_named_in_a_zone_with_leap_seconds(self):
        self.unpack("backup-1-leap.tar.xz")
        self.assertEqual(self.ok_json("backup", "--verify", self.backup)["ranges"][0]["points"], 2)
        self.ok("backup", "--prune", self.backup, "--keep", "0s")
        self.assertEqual(self.restored(), b"1\n2\n")

    def test_pools_of_every_feature_are_backed_up_as_they_are_copied(self):
        for packed in sorted(GOLDEN.glob("v1*/*.pool.xz")):
            with self.subTest(packed.name):
                Path(self.pool).write_bytes(subprocess.check_output(["xz", "-dc", packed]))
                copy = Path(self.folder, "copy")
                for path in copy, self.new:
                    path.unlink(missing_ok=True)
                shutil.rmtree(self.backup, ignore_errors=True)
                copied = self.run_program("copy", self.pool, copy, "--json")
                if "error" in json.loads(copied.stdout):
                    self.expect(copied.returncode, "backup", self.pool, self.backup)
                    continue
                self.ok("backup", self.pool, self.backup)
                self.expect(copied.returncode, "restore", "--from", self.backup, self.new)
                for stream in json.loads(copied.stdout)["streams"]:
                    # A restored pool knows that its last record is durable, and a copy may not.
                    dumps = [self.run_program("dump", path, "--stream", stream["name"], "--json")
                             .stdout.replace(b'durable":false', b'durable":true')
                             for path in (copy, self.new)]
                    self.assertEqual(*dumps)

    def test_a_backup_that_lacks_the_data_of_a_participant_fails(self):
        for name, said in ("postgres-1", "PostgreSQL"), ("postgres-2", "PostgreSQL"), (
                "rocksdb-2", "RocksDB"):
            with self.subTest(name), tarfile.open(GOLDEN / f"{name}.tar.xz") as archive:
                pool = max(archive.getmembers(), key=lambda member: member.size)
                Path(self.pool).write_bytes(archive.extractfile(pool).read())
                self.backup = Path(self.folder, name)
                restored = Path(f"{self.backup}.new")
                for words in (("backup", self.pool, self.backup),
                              ("backup", self.pool, self.backup, "--check-lag", "1h"),
                              ("backup", "--verify", self.backup),
                              ("restore", "--from", self.backup, restored)):
                    self.assertIn(said.encode(), self.expect(GAPS, *words).stderr)
                    self.assertEqual(restored.exists(), words[0] == "restore")
                    restored.unlink(missing_ok=True)
                    self.assertIn(said, self.ok_json(*words, "--allow-partial")["left_out"][0])
                self.expect(GAPS, "backup", self.pool, self.backup, "--follow")

    def test_a_restore_that_skips_a_newer_point_fails(self) -> None:
        pool, folder = Path(self.folder, "skipped.pool"), Path(self.folder, "skipped")
        self.pool = str(pool)
        self.create()
        times = []
        for record in b"ore\n", b"tin\n":
            self.append(record)
            times.append(self.ok_json("backup", pool, folder)["time"])
        max(folder.glob("points/*.zst")).unlink()
        for code, words in ((GAPS, []), (GAPS, ["--allow-partial"]),
                            (GAPS, ["--until-time", times[1]]), (OK, ["--until-time", times[0]])):
            pool.unlink()
            self.expect(code, "restore", "--from", folder, pool, *words)
            self.assertEqual(self.dump(), b"ore\n")


if __name__ == "__main__":
    unittest.main()
