"""The RocksDB plugin, preloaded into programs that do not know of it."""
import os
import pathlib
import random
import re
import shlex
import shutil
import subprocess
import tarfile
import time
import unittest

from disk_path import require_disk_path, take_disk_path
from plain_path import plain_path
from program import (CORRUPT, GAPS, IO, IS_FULL_SUITE, LOCKED, PROGRAM, USAGE, ProgramTest,
                     full_suite_only)

CLIENT = os.environ["CLIENT"]
PLUGIN = ["env", "LD_PRELOAD=" + plain_path(os.environ["PLUGIN"])]
URI = "--fs_uri=cinnabar://data/pool?size_mb=16"
GOLDEN = pathlib.Path(__file__).resolve().parents[2] / "golden/rocksdb-1.tar.xz"
VIOLATION = 8


def mutant(name):
    return ["env", "LD_PRELOAD=" + plain_path(os.environ["MUTANT_PLUGIN"]), "MUTANT=" + name]


class PluginTest(ProgramTest):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.folder)
        os.mkdir("data")
        take_disk_path(self, self.folder)

    def call(self, *words, code=0, given=""):
        done = subprocess.run(words, input=given, text=True, errors="replace",
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(done.returncode, code, done.stdout)
        return done.stdout.replace(" ==> ", " : ")  # The separator of `ldb scan` has changed.

    def ldb(self, *words, **options):
        return self.call(*PLUGIN, "ldb", URI, "--db=data/db", *words, **options)

    def stock(self, *words, **options):
        return self.call("ldb", "--db=data/db", *words, **options)

    def writer(self, flush_every, sync_every):
        return subprocess.Popen([*PLUGIN, CLIENT, "write", "100000", str(flush_every),
                                 str(sync_every), "data"], stdout=subprocess.PIPE, text=True)

    def crash_run(self, *workload, code=0):
        seconds = "120" if code else "25" if IS_FULL_SUITE else "1"
        os.mkdir("images")
        check = shlex.join([*PLUGIN, CLIENT, "check-stock"])
        # The check may create a database without the plugin, and RocksDB then omits this sync.
        with open("accepted", "w") as accepted:
            accepted.write("*/MANIFEST-N: No such file or directory | "
                           "lost: creation of 'db/MANIFEST-N' | during recovery\n")
        return self.call(PROGRAM, "crash", "run", "--dir", "data", "--recover-cmd", check,
                         "--accept", "accepted",
                         "--image-dir", "images", "--memory", "100G", "--seconds", seconds,
                         "--violations", "1", "--fixes", "0", "--", *workload, code=code)


class Tools(PluginTest):
    def test_db_bench_fills_a_growing_pool_and_starts_again(self):
        for threads in (1, 4):
            self.call(*PLUGIN, "db_bench", URI, "--db=data/db", "--benchmarks=fillsync,fillseq",
                      "--num=2000", "--value_size=5000", f"--threads={threads}")
        self.assertGreater(os.path.getsize("data/pool"), 40_000_000)
        self.assertIn("Keys in range: 2000", self.ldb("dump", "--count_only"))
        self.ok("check", "data/pool")

    def test_a_database_moves_onto_the_plugin_and_back(self):
        self.stock("--create_if_missing", "put", "a", "1")
        self.ldb("put", "b", "2")
        self.assertIn("LOCK", self.stock("--create_if_missing", "put", "c", "3", code=1))
        self.assertIn("CURRENT", self.stock("scan", code=1))
        self.assertIn("export-rocksdb", pathlib.Path("data/db/CURRENT").read_text())
        self.assertEqual(self.ldb("scan"), "a : 1\nb : 2\n")
        self.expect(IO, "export-rocksdb", "data/absent", "data/db")
        self.expect(IO, "export-rocksdb", "data/pool", "data")
        self.expect(IO, "export-rocksdb", "data/pool", "data/db", "--wal-dir", ".")
        self.ok("create", "other")
        self.expect(USAGE, "export-rocksdb", "other", "data/db")
        for files in (1, 0):
            self.assertEqual(len(self.ok_json("export-rocksdb", "data/pool", "data/db")["files"]),
                             files)
        self.assertEqual([log.stat().st_mode for log in pathlib.Path("data/db").glob("*.log*")],
                         [os.stat("data/pool").st_mode])
        self.stock("put", "c", "3")
        self.ldb("put", "d", "4")
        self.assertEqual(self.ldb("scan"), "a : 1\nb : 2\nc : 3\nd : 4\n")

    def test_a_tool_that_takes_no_lock_keeps_the_guard(self):
        for key in "ab":
            self.ldb("--create_if_missing", "put", key, "1")
        (table,) = pathlib.Path("data/db").glob("*.sst")
        self.ldb("unsafe_remove_sst_file", str(int(table.stem)))
        self.assertIn("CURRENT", self.stock("scan", code=1))
        self.assertEqual(self.ldb("scan"), "b : 1\n")

    def test_a_repair_without_the_plugin_fails(self) -> None:
        self.ldb("--create_if_missing", "put", "a", "1")
        self.assertIn("LOCK", self.stock("repair", code=1))
        self.assertEqual(self.ldb("scan"), "a : 1\n")

    def test_a_repair_of_an_earlier_release_without_the_plugin_can_be_made_good(self):
        self.ldb("--create_if_missing", "put", "a", "1")
        shutil.rmtree("data/db/LOCK")
        for placeholder in pathlib.Path("data/db").glob("*.in-pool"):
            placeholder.rename(placeholder.with_suffix(""))
        self.stock("repair")
        self.assertIn("copy lost/*.log back", self.ldb("put", "b", "2", code=1))
        for placeholder in pathlib.Path("data/db/lost").glob("*.log"):
            shutil.copy(placeholder, "data/db")
        self.ldb("repair")
        self.assertEqual(self.ldb("scan"), "a : 1\n")

    def test_a_pool_that_was_cut_short_is_salvaged_first(self):
        self.ldb("--create_if_missing", "put", "a", "1")
        os.truncate("data/pool", 12 << 20)
        self.assertIn("Corruption: cinnabar", self.ldb("scan", code=1))
        self.run_program("salvage", "data/pool", "whole")
        os.truncate("data/pool", 0)
        self.assertIn("is empty: ", self.ldb("put", "b", "2", code=1))
        self.ok("export-rocksdb", "whole", "data/db")
        self.assertEqual(self.stock("scan"), "a : 1\n")

    def test_a_corrupt_owner_record_costs_no_write(self):
        self.ldb("--create_if_missing", "put", "a", "1")
        self.pool = "data/pool"
        self.patch(self.file_bytes().rindex(b"data/db"), b"x")
        self.expect(GAPS, "export-rocksdb", "data/pool", "data/db", "--salvage")
        self.assertEqual(self.stock("scan"), "a : 1\n")

    def test_another_process_can_read_but_not_export(self):
        with self.writer(10**9, 1) as writer:
            try:
                writer.stdout.readline()
                self.assertEqual(self.ldb("get", "0"), "a\n")
                self.expect(LOCKED, "export-rocksdb", "data/pool", "data/db")
                self.expect(LOCKED, "export-rocksdb", "data/pool", "data/db", "--salvage")
                self.ok("copy", "data/pool", "copy")
                self.expect(LOCKED, "export-rocksdb", "copy", "data/db")
            finally:
                writer.kill()

    def test_a_corrupt_pool_is_refused_and_can_be_salvaged(self):
        self.call(*PLUGIN, CLIENT, "write", "20", "100", "1", "data")
        self.pool = "data/pool"
        self.patch(self.file_bytes().index(b"k" * 100), b"x")
        for words in (["scan"], ["put", "a", "1"]):
            self.assertIn("Corruption: cinnabar", self.ldb(*words, code=1))
        self.expect(CORRUPT, "export-rocksdb", "data/pool", "data/db")
        self.expect(GAPS, "export-rocksdb", "data/pool", "data/db", "--salvage")
        self.assertIn("Keys in range: 10", self.stock("dump", "--count_only"))

    def test_a_wrong_version_or_option_is_refused(self):
        put = "--db=data/db", "--create_if_missing", "put", "a", "1"
        both = f"{PLUGIN[1]} {plain_path(os.environ['OTHER_VERSION'])}"
        self.assertIn("but the program has 99.",
                      self.call("env", both, CLIENT, "check", "data", code=1))
        self.assertIn("unknown option 'x'", self.call(*PLUGIN, "ldb", URI + "&x", *put, code=1))
        self.assertEqual(os.listdir("data"), [])

    def test_the_golden_databases_open_whole_and_are_guarded_from_then_on(self):
        for version in 1, 2, 3:
            shutil.rmtree("data")
            with tarfile.open(GOLDEN.with_name(f"rocksdb-{version}.tar.xz")) as archive:
                archive.extractall("data")
            self.assertIn("Keys in range: 50", self.ldb("dump", "--count_only"))
            self.call(*PLUGIN, CLIENT, "check", "data", given="49")
            self.assertIn("LOCK", self.stock("repair", code=1))

    def test_the_golden_databases_survive_the_deletion_of_their_placeholders(self):
        for version in 1, 2, 3:
            shutil.rmtree("data")
            with tarfile.open(GOLDEN.with_name(f"rocksdb-{version}.tar.xz")) as archive:
                archive.extractall("data")
            for placeholder in pathlib.Path("data/db").glob("*.log*"):
                placeholder.unlink()
            if version == 1:
                self.assertIn("--salvage", self.call(*PLUGIN, CLIENT, "check", "data", code=1))
                self.ok("export-rocksdb", "data/pool", "data/db", "--salvage")
            self.assertIn("Keys in range: 50", self.ldb("dump", "--count_only"))
            self.call(*PLUGIN, CLIENT, "check", "data", given="49")


class Advice(PluginTest):
    """Each test does what an error says. An open flushes the write of the open before it."""

    def setUp(self) -> None:
        super().setUp()
        for key in "ab":
            self.ldb("--create_if_missing", "put", key, "1")

    def at(self, pool: str, database: str, *words: str, code: int = 0) -> str:
        return self.call(*PLUGIN, "ldb", f"--fs_uri=cinnabar://{pool}?size_mb=16",
                         f"--db={database}", *words, code=code)

    def check_works(self, keys: str, pool: str = "data/pool", database: str = "data/db") -> None:
        self.at(pool, database, "put", "z", "1")
        self.assertEqual(self.at(pool, database, "scan"),
                         "".join(f"{key} : 1\n" for key in keys + "z"))

    def repair_as_advised(self, pool: str = "data/pool", database: str = "data/db") -> None:
        for words in ["scan"], ["put", "x", "1"]:
            self.assertIn("repair the database with the plugin, which loses",
                          self.at(pool, database, *words, code=1))
        self.at(pool, database, "repair")

    def test_an_older_copy_of_the_database(self) -> None:
        shutil.copytree("data/db", "old")
        for aside in "pool.unmatched", "pool.unmatched2":
            self.ldb("put", "c", "1")
            shutil.rmtree("data/db")
            shutil.copytree("old", "data/db")
            self.repair_as_advised()
            self.check_works("a")
            self.assertTrue(b"\x01c\x011" in pathlib.Path("data", aside).read_bytes())

    def test_an_older_copy_keeps_the_writes_that_the_pool_has_and_spares_the_original(self) -> None:
        shutil.copytree("data/db", "old")
        current = pathlib.Path("old/CURRENT")  # As if the original had been closed since.
        current.write_text(re.sub(r"pool-2 \d+", "pool-2 7", current.read_text()))
        self.assertIn("repair it with a copy of the pool",
                      self.at("data/pool", "old", "repair", code=1))
        shutil.copy("data/pool", "copy")
        self.repair_as_advised("copy", "old")
        self.check_works("ab", "copy", "old")
        self.check_works("ab")

    def test_an_older_copy_of_the_pool(self) -> None:
        shutil.copy("data/pool", "old")
        self.ldb("put", "c", "1")
        self.assertIn("use the database's pool", self.at("old", "data/db", "repair", code=1))
        os.replace("old", "data/pool")
        self.repair_as_advised()
        self.check_works("ab")

    def overwrite_and_restore_an_earlier_pool(self) -> None:
        """The writer crashes. The table files have the new values, and the pool the old ones."""
        self.call(*PLUGIN, CLIENT, "overwrite", "data")
        os.replace("data/old", "data/pool")

    def test_a_copy_of_the_pool_from_earlier_in_a_run_that_crashed(self) -> None:
        self.overwrite_and_restore_an_earlier_pool()
        self.repair_as_advised()
        self.check_works("ab")

    def test_a_copy_of_the_pool_from_earlier_and_a_lost_current(self) -> None:
        self.overwrite_and_restore_an_earlier_pool()
        os.remove("data/db/CURRENT")
        self.ok("export-rocksdb", "data/pool", "data/db", "--salvage")
        self.ldb("repair")
        self.check_works("ab")

    def test_a_copy_of_the_pool_from_earlier_and_a_lost_manifest(self) -> None:
        self.overwrite_and_restore_an_earlier_pool()
        for manifest in pathlib.Path("data/db").glob("MANIFEST-*"):
            manifest.unlink()
        self.ldb("repair")
        self.check_works("ab")

    def overwrite_and_keep_only_an_earlier_pool(self) -> None:
        self.overwrite_and_restore_an_earlier_pool()
        for log in pathlib.Path("data/db").glob("*.log*"):
            log.unlink()

    def test_an_earlier_pool_and_lost_logs_bring_back_no_old_value(self) -> None:
        self.overwrite_and_keep_only_an_earlier_pool()
        self.ldb("repair")
        self.check_works("ab")

    def test_an_earlier_pool_and_a_corrupt_manifest_bring_back_no_old_value(self) -> None:
        self.overwrite_and_keep_only_an_earlier_pool()
        with max(pathlib.Path("data/db").glob("MANIFEST-*")).open("r+b") as manifest:
            manifest.write(b"corrupt")
        self.assertIn("Corruption", self.ldb("put", "x", "1", code=1))
        self.ldb("repair")
        self.check_works("ab")

    def test_an_earlier_pool_and_a_lost_current_bring_back_no_old_value(self) -> None:
        self.overwrite_and_keep_only_an_earlier_pool()
        os.remove("data/db/CURRENT")
        self.ok("export-rocksdb", "data/pool", "data/db", "--salvage")
        self.ldb("repair")
        self.check_works("ab")

    def test_a_placeholder_that_a_failed_open_restored_is_not_replayed(self) -> None:
        self.overwrite_and_keep_only_an_earlier_pool()
        with max(pathlib.Path("data/db").glob("MANIFEST-*")).open("r+b") as manifest:
            manifest.write(b"corrupt")
        self.ldb("put", "x", "1", code=1)
        os.remove("data/db/CURRENT")
        (flushed,) = pathlib.Path("data/db").glob("*.log*")
        os.makedirs(f"data/db/lost/{flushed.stem}.cinnabar-new")  # Its copy fails too.
        self.ldb("repair")
        self.check_works("ab")

    def leave_the_manifest_of_another_database(self) -> None:
        os.mkdir("other")
        self.call(*PLUGIN, CLIENT, "write", "20", "1", "1", "other")
        for name in "MANIFEST-000099", "MANIFEST-000005.bak":
            shutil.copy(max(pathlib.Path("other/db").glob("MANIFEST-*")), f"data/db/{name}")

    def test_a_stray_manifest_costs_no_write_in_a_repair(self) -> None:
        self.leave_the_manifest_of_another_database()
        self.ldb("repair")
        self.check_works("ab")

    def test_a_stray_manifest_costs_no_write_in_an_export(self) -> None:
        self.leave_the_manifest_of_another_database()
        for file in "data/db/CURRENT", *pathlib.Path("data/db").glob("*.log*"):
            os.remove(file)
        self.ok("export-rocksdb", "data/pool", "data/db", "--salvage")
        self.ldb("repair")
        self.check_works("ab")

    def test_a_database_that_has_lost_its_pool_and_its_manifest(self) -> None:
        for file in "data/pool", *pathlib.Path("data/db").glob("MANIFEST-*"):
            os.remove(file)
        self.repair_as_advised()
        self.check_works("a")

    def test_a_moved_database_whose_pool_is_lost(self) -> None:
        os.rename("data/db", "db")
        shutil.rmtree("data")
        self.at("other.pool", "other", "--create_if_missing", "put", "o", "1")
        os.rename("other", "renamed")
        pathlib.Path("notes").write_text("no pool")
        for wrong in "other.pool", "notes":
            self.assertIn("the path of a new pool", self.at(wrong, "db", "repair", code=1))
        self.repair_as_advised("pool", "db")
        self.check_works("a", "pool", "db")
        self.check_works("o", "other.pool", "renamed")
        self.assertEqual(pathlib.Path("notes").read_text(), "no pool")

    def test_a_moved_database_whose_pool_is_cut_short(self) -> None:
        os.rename("data", "moved")
        os.truncate("moved/pool", 12 << 20)
        self.assertIn("repair the database", self.at("moved/pool", "moved/db", "scan", code=1))
        self.at("moved/pool", "moved/db", "repair")
        self.check_works("ab", "moved/pool", "moved/db")

    def test_a_database_that_has_lost_current(self) -> None:
        keys, database = "ab", "data/db"
        for moves_to, deletes_logs in ("data/db", True), ("one", True), ("two", False):
            os.rename(database, moves_to)
            database = moves_to
            os.remove(f"{database}/CURRENT")
            for log in pathlib.Path(database).glob("*.log*") if deletes_logs else ():
                log.unlink()
            error = self.at("data/pool", database, "repair", code=1)
            advice = re.search("run cinnabar (.*), and then repair it", error)
            assert advice, error
            self.expect(IO, "export-rocksdb", "data/pool", "data", "--salvage")
            self.call(PROGRAM, *shlex.split(advice[1]))
            self.at("data/pool", database, "repair")
            keys += chr(ord(keys[-1]) + 1)
            self.at("data/pool", database, "put", keys[-1], "1")
        self.check_works(keys, database=database)


class Kills(PluginTest):
    def test_every_acknowledged_key_survives_200_kills(self):
        seed = int(os.environ.get("CINNABAR_SEED", 1))
        print(f"CINNABAR_SEED={seed}", flush=True)
        dice = random.Random(seed)
        last = -1
        for _ in range(200):
            with self.writer(dice.choice([5, 50]), dice.choice([1, 10**9])) as writer:
                # One kill in four does not wait for the recovery.
                lines = writer.stdout.readline() if dice.random() < 0.75 else ""
                if lines:
                    require_disk_path(writer)
                time.sleep(dice.uniform(0, 0.005 if lines else 0.06))
                writer.kill()
                numbers = [int(line) for line in (lines + writer.stdout.read()).split()]
            self.assertEqual(writer.returncode, -9)
            if numbers:  # A writer continues after the keys that it finds.
                self.assertGreater(numbers[0], last)
                last = numbers[-1]
        self.call(*PLUGIN, CLIENT, "check", "data", given=str(last))


class PowerFailures(PluginTest):
    def test_creation_writes_a_flush_and_an_export_are_clean(self):
        write = shlex.join([*PLUGIN, CLIENT, "write", "3", "2", "1", "data"])
        export = shlex.join([PROGRAM, "export-rocksdb", "data/pool", "data/db"])
        print(self.crash_run("sh", "-ec", f"{write}; {export}"))

    def test_a_new_database_takes_the_pool_of_a_destroyed_one(self):
        self.call(*PLUGIN, CLIENT, "write", "2", "9", "1", "data")
        self.call(*PLUGIN, CLIENT, "destroy", "data")
        print(self.crash_run(*PLUGIN, CLIENT, "write", "1", "9", "1", "data"))

    @full_suite_only
    def test_recovery_and_unsynced_writes_are_clean(self):
        self.call(*PLUGIN, CLIENT, "write", "2", "9", "1", "data")
        write = shlex.join([*PLUGIN, CLIENT, "write", "4", "4", "99", "data"])
        print(self.crash_run("sh", "-ec", f"echo 1; {write} > /dev/null"))


class Mutants(PluginTest):
    def check_found(self, name, message):
        self.call(*PLUGIN, CLIENT, "check", "data")
        report = self.crash_run(*mutant(name), CLIENT, "write", "2", "2", "1", "data",
                                code=VIOLATION)
        self.assertIn(message, report)

    def test_a_plugin_that_skips_the_force(self):
        self.check_found("force", "an acknowledged key is lost")

    def test_a_token_that_is_not_durable(self):
        self.check_found("current", "belongs to another database")

    def test_a_release_before_the_deletion_is_durable(self):
        self.check_found("deletion", "has been deleted from the pool")


if __name__ == "__main__":
    unittest.main()
