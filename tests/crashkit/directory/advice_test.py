"""The advice of cinnabar crash run --dir can be followed."""
import unittest

from directory_run import CHECK_LINES, OK, VIOLATION, DirectoryRun

WHOLE = 'f() { cmp -s "$1/state" old || cmp -s "$1/state" new || %s || { echo torn; exit 1; }; }; f'
REMEDY = "under a temporary name, synced and renamed, and its directory synced, no violation"


class Advice(DirectoryRun):
    def expect_the_remedy(self, workload, check):
        self.assertNotIn("called first", self.crash(VIOLATION, workload, check, "--complete"))
        for violation in self.report()["violations"][:3]:
            self.assertIn(REMEDY, violation["fix"], violation)

    def test_a_file_that_must_be_whole_needs_a_rename(self):
        self.shell("seq 1000 1200 > old; seq 2000 2200 > new")
        self.expect_the_remedy("cat new > db/state; sync db/state db",
                               WHOLE % '[ ! -e "$1/state" ]')
        for workload in ("cat new > db/state", "cat new 1<> db/state",
                         "rm db/state; cp new db/state",
                         "mv db/state db/state.bak; cp new db/state"):
            with self.subTest(workload):
                self.shell("cp old db/state")
                self.expect_the_remedy(workload + "; sync db/state db", WHOLE % "false")
        self.shell("cp old db/state")
        self.crash(OK, "cp new db/tmp; sync db/tmp; mv db/tmp db/state; sync db", WHOLE % "false")

    def test_so_does_a_directory(self):
        self.expect_the_remedy("mkdir db/d; echo 1 > db/d/f; sync db/d/f db/d db",
                               'f() { [ ! -e "$1/d" ] || grep -qs 1 "$1/d/f" || exit 1; }; f')

    def test_a_remedy_that_does_not_help_is_not_credited(self):
        self.crash(VIOLATION, "echo 1 > db/a; sync db/a db; echo 1 > db/b",
                   'f() { [ ! -e "$1/a" ] || cmp -s "$1/a" "$1/b" || exit 1; }; f', "--complete")
        for violation in self.report()["violations"]:
            self.assertNotIn("no violation", violation["fix"])

    def test_the_page_draws_a_failed_sync_as_failed(self):
        self.shell("mkdir pages; : > db/log")
        self.crash(VIOLATION, "echo ore >> db/log; sync db/log || sync db/log; echo ore",
                   CHECK_LINES, "--fail", "sync", "--page", "pages")
        page = (self.top / "pages/violation-1.html").read_text()
        self.assertRegex(page, '<title>failed fsync[^<]*</title><line class="failed"')
        self.assertRegex(page, '<title>fsync[^<]*</title><line class="fence"')


if __name__ == "__main__":
    unittest.main()
