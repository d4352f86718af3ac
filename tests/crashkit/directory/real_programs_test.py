"""cinnabar crash run --dir on Debian's SQLite, LevelDB, git and LMDB, and on a static program.

With CINNABAR_TEST_FULL all options are the defaults. Otherwise a search that must find nothing is
shortened, and one with many violations explains only the first. Each test prints the time of its
verdict.
"""
import os
import sys
import time
import unittest

from directory_run import CHECK_REPLACED, FULL, OK, PYTHON, VIOLATION, DirectoryRun
from plain_path import plain_path

STORES = plain_path(os.environ["STORES"])
STATIC_WRITER = plain_path(os.environ["STATIC_WRITER"])
FIRST_VIOLATIONS = () if FULL else ("--violations", "2", "--fixes", "0")

CHECK_SQLITE = """f() { n=$(wc -l); said=$(sqlite3 "$1/db" "pragma integrity_check;
    select count(*) >= $n from t" 2>&1 | tr '\\n' ' ')
    [ "$said" = "ok 0 " ] && said="an acknowledged commit is lost"
    [ "$said" = "ok 1 " ] || { echo "$said"; exit 1; }; }; f"""


class RealPrograms(DirectoryRun):
    may_print_last = False

    def verdict(self, code, workload, check, *options, **how):
        if code == OK and not FULL:
            options += ("--seconds", "1")
        begin = time.monotonic()
        text = self.crash(code, workload, check, *options, **how)
        report = self.report()
        print(f"{self.id().split('.')[-1]}: {time.monotonic() - begin:.1f} s, "
              f"{report['crash_points']} crash points, {report['images_distinct']} images, "
              f"{len(report['violations'])} violations", file=sys.stderr)
        if code == OK:
            rules = [remark["rule"] for remark in report["remarks"]]
            self.assertEqual([rule for rule in rules if not rule.startswith("limit: ")
                              and not (self.may_print_last and "buffered" in rule)], [])
            self.assertGreater(report["images_distinct"], report["crash_points"])
        return text

    def sqlite(self, code, journal, synchronous):
        self.shell(f"sqlite3 db/db 'pragma journal_mode={journal}; create table t(x)'")
        script = f"pragma synchronous={synchronous};\n" + "".join(
            f"insert into t values({row});\nselect 'commit {row}';\n" for row in (1, 2))
        return self.verdict(code, ["sqlite3", "db/db"], CHECK_SQLITE, input=script)

    def test_sqlite_full_loses_a_commit(self):
        self.sqlite(VIOLATION, "delete", "full")
        first = self.report()["violations"][0]
        self.assertEqual(first["what"], "an acknowledged commit is lost")
        self.assertRegex(first["lost"], r"^unlink of 'db-journal' \(call \d+\)$")
        self.assertIn("must be durable before 'commit 1' is printed", first["order"])
        self.assertIn("with an fsync of 'db/' after unlinking 'db-journal' no violation is found",
                      first["fix"])

    def test_sqlite_extra_is_clean(self):
        self.sqlite(OK, "delete", "extra")

    def test_sqlite_wal_is_clean(self):
        self.sqlite(OK, "wal", "full")

    def test_leveldb_loses_puts_before_a_synced_one(self):
        self.shell(f"{STORES} leveldb create - db")
        self.verdict(VIOLATION, [STORES, "leveldb", "write", "-", "db"],
                     f"{STORES} leveldb check -", *FIRST_VIOLATIONS)
        violations = self.report()["violations"]
        self.assertTrue(any("the synced put survives" in one["what"] and ".log'" in one["lost"]
                            for one in violations), violations)

    def test_git_commit_fails_fsck(self):
        git = "git -C db -c user.name=test -c user.email=test@example.org"
        self.shell(f"git init -q db; echo 1 > db/a; {git} add a; {git} commit -qm one; "
                   f"echo 2 > db/a; {git} add a")
        environment = {**os.environ, "GIT_CONFIG_GLOBAL": os.devnull}
        self.verdict(VIOLATION, f"{git} commit -qm two",
                     'f() { git -C "$1" fsck --no-dangling || exit 1; }; f', *FIRST_VIOLATIONS,
                     env=environment)
        self.assertTrue(any("'.git/objects/" in one["lost"] for one in self.report()["violations"]),
                        self.report())

    def lmdb(self, code, flag):
        self.shell(f"{STORES} lmdb create {flag} db")
        return self.verdict(code, [STORES, "lmdb", "write", flag, "db"],
                            f"{STORES} lmdb check {flag}")

    def test_lmdb_is_clean(self):
        self.lmdb(OK, "-")

    def test_lmdb_writemap_is_clean(self):
        self.lmdb(OK, "writemap")

    def test_lmdb_nosync_is_found(self):
        self.assertIn("write to 'data.mdb'", self.lmdb(VIOLATION, "nosync"))

    def expect_a_false_failure(self, workload, check, *options, images="2"):
        self.crash(VIOLATION, workload, check, "--fail", "sync", "--complete", "--images", images,
                   "--recovery-crashes", "0", "--violations", "1", *options)
        violation, = self.report()["violations"]
        self.assertEqual(violation["what"], "a failed commit has taken effect")
        return violation["where"]

    def test_lmdb_keeps_a_failed_commit(self):
        """It takes its meta page back without a sync, so that write has to be lost."""
        self.shell(f"{STORES} lmdb create - db")
        self.assertIn("failed synchronous write", self.expect_a_false_failure(
            f"{STORES} lmdb write report db", f"{STORES} lmdb check report", images="20"))

    def test_leveldb_keeps_a_failed_commit(self):
        self.shell(f"{STORES} leveldb create - db")
        self.assertIn(".log'", self.expect_a_false_failure(
            f"{STORES} leveldb write report db", f"{STORES} leveldb check report", "--restart"))

    def test_sqlite_wal_keeps_a_failed_commit(self):
        self.shell("sqlite3 db/db 'pragma journal_mode=wal; create table t(x)'")
        self.write("w.py", """
            import os, sqlite3
            db = sqlite3.connect("db/db", isolation_level=None)
            try: db.execute("insert into t values(?)", [os.getpid()])
            except sqlite3.Error: os.write(1, b"%d\\n" % os.getpid())""")
        check = """f() { read -r x || exit 0; sqlite3 "$1/db" 'select x from t' | grep -qx $x ||
            exit 0; echo "a failed commit has taken effect"; exit 1; }; f"""
        self.assertIn("'db-wal'", self.expect_a_false_failure(f"{PYTHON} w.py", check, "--restart"))

    def replace(self, code, sync, *options):
        self.shell("printf old > db/file0")
        return self.verdict(code, f"cd db; printf new > tmp; {sync}; mv tmp file0; sync .; "
                            "echo file0", CHECK_REPLACED, *options)

    def test_rename_with_fsync_is_clean(self):
        self.replace(OK, "sync tmp")

    def test_rename_without_fsync_is_found(self):
        text = self.replace(VIOLATION, "true")
        self.assertIn("order: write to 'tmp' (call 2) must be durable before rename of 'tmp' to "
                      "'file0' (call 3)\n", text)
        self.assertIn("with an fsync of 'tmp' after writing it no violation is found", text)

    def test_rename_without_fsync_is_clean_on_ext4(self):
        self.replace(OK, "true", "--model", "ext4")

    def static(self, code, threads, sync):
        self.shell("; ".join(f"printf old > db/file{number}" for number in range(threads)))
        return self.verdict(code, [STATIC_WRITER, str(threads), sync, "db"], CHECK_REPLACED)

    def test_static_program_is_traced(self):
        self.assertIn("write to 'file0.tmp'", self.static(VIOLATION, 1, "nosync"))

    def test_threads_are_traced(self):
        self.may_print_last = True  # The threads may all finish before any of them prints.
        self.static(OK, 4, "fsync")
        self.assertRegex(self.static(VIOLATION, 4, "nosync"), r"write to 'file\d.tmp'")


if __name__ == "__main__":
    unittest.main()
