"""cinnabar crash run --dir: rounds, jobs, saved recordings, fixes and crashes during recovery."""
import os
import subprocess
import unittest

from directory_run import CHECK_PUTS, CHECK_REPLACED, IO, OK, PYTHON, USAGE, VIOLATION, DirectoryRun

PUTS = "for n in $(seq %d); do echo put >> db/log; sync db/log; echo ok; done"
COMMITS = """
    import os
    log = os.open("db/log", os.O_WRONLY | os.O_APPEND)
    meta = os.open("db/meta", os.O_WRONLY)
    for n in range(40):
        os.write(log, b"%%04d" %% n * 1024); os.fsync(log); os.write(1, b"ok\\n")
        if n == 33: %s; os.fsync(meta)
"""


class Search(DirectoryRun):
    def setUp(self):
        super().setUp()
        (self.db / "log").write_text("")
        (self.db / "file0").write_text("old")

    def test_a_rare_call_is_reached_before_the_frequent_ones_are_exhausted(self):
        check = 'f() { echo >> seen; grep -qxE "a{2000}|b{2000}" "$1/meta"; }; f'
        for fault, order in (("os.ftruncate(meta, 0); os.write(meta, b'a' * 2000)", "no sync"),
                             ("os.write(meta, b'b' * 2000)", "is torn")):
            self.shell("rm -f seen; : > db/log")
            (self.db / "meta").write_text("a" * 2000)
            self.write("w.py", COMMITS % fault)
            self.crash(VIOLATION, f"{PYTHON} w.py", check, "--violations", "1", "--fixes", "0",
                       "--seconds", "200")
            self.assertIn(order, self.report()["violations"][0]["order"])
            self.assertLess(self.report()["images_distinct"], 25)

    def test_temporary_files_share_one_budget_and_one_fix(self):
        self.write("w.py", """
            import os, random, sys, tempfile
            tempfile._Random = lambda: random.Random(1)
            for n in range(int(sys.argv[1])):
                file, name = tempfile.mkstemp(dir="db", prefix="a-file")
                os.write(file, b"new")
                if sys.argv[2] == "sync": os.fsync(file)
                os.rename(name, "db/file0"); os.fsync(os.open("db", os.O_RDONLY))
            if sys.argv[2] == "sync": open("db/log", "r+").write("b" * 2000)""")
        (self.db / "log").write_text("a" * 2000)
        self.crash(VIOLATION, f"{PYTHON} w.py 60 sync",
                   'f() { grep -qxE "a{2000}|b{2000}" "$1/log"; }; f',
                   "--violations", "1", "--fixes", "0", "--seconds", "200")
        self.assertLess(self.report()["images_distinct"], 25)
        self.shell("printf old > db/file0")
        self.crash(VIOLATION, f"{PYTHON} w.py 6 nosync", CHECK_REPLACED, "--violations", "1")
        self.assertRegex(self.report()["violations"][0]["fix"],
                         "likewise for 5 more.* no violation is found")

    def test_a_clean_verdict_names_the_rounds(self):
        self.assertIn("completed, with every possible image of the workload's calls\nno violation",
                      self.crash(OK, PUTS % 2, CHECK_PUTS, "--seconds", "200"))
        self.write("w.py", "open('db/log', 'a').write('put' * 2000)")
        self.crash(OK, f"{PYTHON} w.py", "ls", "--images", "20", "--seconds", "200")
        self.assertIn("completed at all crash points: every prefix of the calls, the loss of all "
                      "unsynced calls, each single lost call, each torn write; unfinished: the d",
                      self.report()["rounds"])
        self.crash(OK, f"{PYTHON} w.py", "ls", "--images", "2")
        self.assertIn("(1 of 2), each single lost call (0 of 2), each torn write (0 of 3)",
                      self.report()["rounds"])

    def test_jobs_change_no_verdict_and_know_their_slots(self):
        check = 'echo $CINNABAR_SLOT >> slots; mkdir lock$CINNABAR_SLOT || exit 3; ' \
                'rmdir lock$CINNABAR_SLOT; ' + CHECK_PUTS
        self.crash(VIOLATION, PUTS.replace("sync db/log;", "") % 4, check, "--seconds", "200")
        alone = self.report()["violations"]
        self.crash(VIOLATION, [], check, "--recorded", "--jobs", "3", "--seconds", "200")
        self.assertEqual(self.report()["violations"], alone)
        self.assertEqual(set((self.top / "slots").read_text().split()), {"0", "1", "2"})

    def test_recoveries_that_collide_are_no_violation(self):
        self.write("bind.py", """
            import os, socket, time
            server = socket.socket(socket.AF_UNIX)
            server.bind("\\0" + os.getcwd())
            time.sleep(1)""")
        for check, cause in (("mkdir lock || exit 1; sleep 1; rmdir lock; :", "passes alone"),
                             (f"{PYTHON} bind.py", "port or socket in use")):
            text = self.crash(USAGE, PUTS % 5, check, "--jobs", "2")
            self.assertRegex(text, f"recoveries collide.*{cause}.*CINNABAR_SLOT")
            self.assertNotIn("violation", text)

    def test_a_saved_recording_is_searched_without_the_workload(self):
        workload = "echo >> runs; cd db; printf new > tmp; mv tmp file0"
        self.assertIn("no recording", self.crash(IO, [], "true", "--recorded"))
        self.crash(OK, workload, CHECK_REPLACED, "--model", "ext4")
        self.shell("rm -r db")
        text = self.crash(VIOLATION, [], CHECK_REPLACED, "--recorded")
        self.assertEqual((self.top / "runs").read_text(), "\n")
        self.replay(text)
        self.shell("diff -r violation-1.replayed images/violation-1.dir")
        self.assertIn("sectors of 512",
                      self.crash(USAGE, [], "true", "--recorded", "--sector-bytes", "4096"))
        with open(self.images / "cinnabar-recording", "r+b") as recording:
            recording.write(b"other")
        self.assertIn("not recorded by this build", self.crash(USAGE, [], "true", "--recorded"))

    def test_a_fix_that_only_moves_the_failure_is_not_credited(self):
        check = 'f() { [ -e "$1/file0" ] || { echo missing; exit 1; }; ' \
                '[ -s "$1/file0" ] || { echo empty; exit 1; }; }; f'
        self.crash(VIOLATION, "rm db/file0; seq 900 > db/file0; sync db/file0 db", check)
        missing = [one for one in self.report()["violations"] if one["what"] == "missing"]
        self.assertRegex(missing[0]["fix"], "^with 'file0' written under a temporary name")
        self.shell("echo 0 | tee db/a db/b")
        self.crash(VIOLATION, "echo 1 1<> db/a; echo 1 1<> db/b",
                   'f() { cmp -s "$1/a" "$1/b"; }; f')
        for one in self.report()["violations"]:
            self.assertIn("the violation remains", one["fix"])
            self.assertRegex(one["order"], "^no order helps")

    def test_two_syncs_are_tried_together(self):
        self.crash(VIOLATION, "cd db; printf new > note; echo note",
                   'f() { [ -z "$(cat)" ] || grep -qs new "$1/note" || exit 1; }; f')
        self.assertRegex(self.report()["violations"][0]["fix"],
                         "^with an fsync of .* and an fsync of .* no violation is found$")

    def test_an_order_names_no_call_or_line_that_came_before(self):
        check = 'f() { for x in $(cat); do grep -q $x "$1/log" || { echo $x; exit 1; }; done; }; f'
        self.crash(VIOLATION, "for x in one two; do { cat db/log; echo $x; } > db/tmp; "
                   "sync db/tmp; mv db/tmp db/log; echo $x; done", check)
        self.assertEqual({(one["what"], one["order"].split(" before ")[1].split()[0])
                          for one in self.report()["violations"]},
                         {("one", "'one'"), ("two", "'two'")})

    def test_the_blamed_call_has_its_source_line(self):
        self.crash(VIOLATION, [os.environ["STATIC_WRITER"], "1", "nosync", "db"], CHECK_REPLACED)
        with open(os.path.dirname(os.path.abspath(__file__)) + "/static_writer.cpp") as source:
            line = next(number for number, text in enumerate(source, 1) if "::write(file" in text)
        self.assertRegex(self.report()["violations"][0]["source"],
                         rf"^call 2 in \S+ at static_writer.cpp:{line}\b")

    def journal(self, code, steps, *options):
        """The workload leaves a journal for a while, and the recovery applies it."""
        self.write("recover.sh", f"""
            cd "$1"; if [ -e journal ]; then {steps}; fi
            case $(cat file0) in old|new) ;; *) echo neither; exit 1; esac""")
        self.shell("printf old > db/file0; printf new > db/ready")
        return self.crash(code, "cd db; mv ready journal; sync .; cp journal file0; sync file0; "
                          "rm journal", "sh recover.sh", "--seconds", "200", *options)

    def test_a_crash_during_recovery(self):
        text = self.journal(OK, "cp journal file0; sync file0; rm journal", "--recovery-crashes=2")
        self.assertIn("during recovery: ", text)
        self.assertEqual(self.report()["recoveries_crashed"], 2)
        self.journal(OK, "cp journal file0; rm journal", "--recovery-crashes", "0")
        text = self.journal(VIOLATION, "cp journal file0; rm journal")
        violation = self.report()["violations"][0]
        self.assertGreater(violation["recovery_crash_point"], 0)
        self.assertIn("then during recovery", violation["where"])
        self.assertIn("must be durable before unlink of 'journal'", violation["order"])
        self.replay(text)
        self.assertEqual(subprocess.run(["sh", "recover.sh", "violation-1.replayed"], cwd=self.top,
                                        capture_output=True).stdout, b"neither\n")

    def test_a_command_that_cannot_run_twice_is_not_crashed(self):
        self.assertIn("it fails when it runs a second time",
                      self.crash(OK, PUTS % 1, 'f() { mkdir "$1/scratch"; }; f'))


if __name__ == "__main__":
    unittest.main()
