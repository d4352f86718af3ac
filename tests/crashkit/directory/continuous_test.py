"""cinnabar crash run --dir in a CI: complete rounds, accepted violations and JUnit XML."""
import os
import socket
import threading
import unittest
from pathlib import Path
from xml.etree import ElementTree

from directory_run import CHECK_LINES, IO, OK, PYTHON, USAGE, VIOLATION, DirectoryRun

# Each printed line names a file and a word in it.
CHECK_FILES = """f() { while read -r file word; do grep -aqw $word "$1/$file" ||
    { echo "'$word' is not in $1/$file"; exit 1; }; done; }; f"""
UNSYNCED = "for n in $(seq %d); do echo $n >> db/a; echo a $n; sync db/a; done; "
IGNORES_ERRORS = "for f in b c; do for n in 1 2; do echo $n >> db/$f; sync db/$f || :; " \
                 "echo $f $n; done; done"


class Continuous(DirectoryRun):
    def job(self, code, workload, *options):
        self.shell(": > db/a; : > db/b; : > db/c")
        return self.crash(code, workload, CHECK_FILES, "--complete", "--fixes", "0", *options)

    def causes(self, key="violations"):
        return sorted(one["cause"] for one in self.report()[key])

    def junit(self):
        suite = ElementTree.parse(self.top / "junit.xml").getroot()
        counts = [len(suite.findall(f"testcase/{tag}")) for tag in ("failure", "error", "skipped")]
        self.assertEqual([int(suite.get(key)) for key in ("failures", "errors", "skipped")], counts)
        return counts

    def test_complete_rounds_do_not_depend_on_the_speed(self):
        reports = []
        for pause in ("0", "0.05"):
            self.shell(": > db/log")
            self.crash(OK, "seq 400 >> db/log; seq 400 >> db/log; sync db/log || :",
                       f"sleep {pause}; ls", "--complete", "--fail", "write", "--fail-runs", "3")
            reports.append([self.report()[key]
                            for key in ("rounds", "images_distinct", "recoveries")])
        self.assertEqual(*reports)
        self.assertRegex(reports[0][0], "each torn write; .*failing calls: 3 of 10 .see")
        self.crash(USAGE, "true", "ls", "--complete", "--seconds", "1")

    def test_an_accepted_violation_hides_no_other(self):
        text = self.job(VIOLATION, UNSYNCED % 2)
        line, = {line for line in text.splitlines() if line.startswith("  cause: ")}
        self.assertEqual(line, "  cause: '...' is not in .../a | lost: write to 'a'")
        self.write("known", f"\ufeff# ticket 7\r\n\r\n{line} \r\ngone | lost: *\r\n")
        accept = ("--accept", "known", "--junit", "junit.xml")
        self.assertIn("no new violation", self.job(OK, UNSYNCED % 12, *accept, "--jobs", "2"))
        self.assertEqual(self.causes("accepted"), [line[9:]])
        self.assertEqual((self.report()["unmatched"], self.junit()),
                         (["gone | lost: *"], [0, 0, 2]))
        self.job(VIOLATION, UNSYNCED % 12 + "echo 1 > db/b; echo b 1", *accept)
        self.assertEqual((self.causes(), self.junit()),
                         (["'...' is not in .../b | lost: write to 'b'"], [1, 0, 1]))
        self.assertIn("| after the failed fsync of 'b'",
                      self.job(VIOLATION, UNSYNCED % 1 + IGNORES_ERRORS, *accept, "--fail", "sync"))

    def accept_all_causes_in(self, text):
        self.write("known", "\n".join(line for line in text.splitlines() if "cause: " in line))

    def test_an_accepted_violation_fails_the_run_when_it_grows(self):
        last = "; echo 9 >> db/a; echo a 9"
        commits = "for n in $(seq %d); do echo $n >> db/a; %s; done" + last
        self.accept_all_causes_in(self.job(VIOLATION, commits % (2, "sync db/a; echo a $n")))
        bounded = "'...' is not in .../a | lost: write to 'a' | unsynced at most 1 time"
        self.assertEqual(self.report()["violations"][0]["bounded_cause"], bounded)
        accept = ("--accept", "known", "--images", "2")
        self.assertNotIn("grown", self.job(OK, commits % (5, "sync db/a; echo a $n"), *accept))
        self.assertEqual(self.report()["unmatched"], [])
        for commit in ("echo a $n", "echo a $n; sync db/a"):
            self.assertIn("has grown from 1 to 3",
                          self.job(VIOLATION, commits % (2, commit), *accept))
        # The entry covers what follows a failed sync, but not what that failure loses.
        failing = (*accept, "--fail", "sync")
        self.job(OK, commits % (1, "if sync db/a; then echo a $n; fi"), *failing)
        self.job(VIOLATION, commits % (1, "sync db/a || :; echo a $n"), *failing)
        self.write("known", bounded.rsplit(" | ", 1)[0])
        self.assertRegex(self.job(OK, commits % (2, "echo a $n"), *accept),
                         "remark: .* may have grown.* unsynced at most 3 times")

    def test_no_entry_accepts_everything(self):
        entries = ("*" * 20, "* * *", "*-*-*", "* | *", "cause: * | lost: *", "*lost*", "*e*",
                   "* | * | *", "* | lost: * '*'", "* | unsynced at most 9 times")
        self.write("known", "\n".join(entries))
        text = self.job(VIOLATION, UNSYNCED % 1 + ":", "--accept", "known")
        self.assertIn("would accept every violation is ignored", text)
        self.write("known", "****\n* | lost: write to 'a'\n****\n")
        self.job(OK, UNSYNCED % 1 + ":", "--accept", "known")
        self.assertEqual(self.report()["unmatched"], [])

    def test_the_file_may_be_saved_in_any_usual_way(self):
        text = "# M\u00fcller\r\n\r\ufeff\u00a0 cause:  * | lost: write to 'a'\u00a0\n"
        for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
            for mark in ("", "\ufeff"):
                (self.top / "known").write_bytes((mark + text).encode(encoding))
                self.job(OK, UNSYNCED % 1 + ":", "--accept", "known", "--images", "2")

    def test_a_cause_has_no_temporary_name(self):
        self.job(VIOLATION, "t=$(mktemp -p db); echo 1 > $t; mv $t db/a; sync db; echo a 1")
        self.assertRegex(self.causes()[0], "lost: write to 'a' before its rename$")
        self.job(VIOLATION, "t=$(mktemp -d -p db); echo 1 > $t/f2; sync $t; mv $t db/d; sync db; "
                 "echo d/f2 1")
        self.assertRegex(self.causes()[0], "lost: write to 'd/fN' before its rename$")
        self.job(VIOLATION, "t=$(mktemp -p db); echo 1 > $t; sync $t && mv $t db/a; sync db; "
                 "echo a 1", "--fail", "sync", "--keep-going")
        self.assertEqual([cause.split(" | ")[2] for cause in self.causes()],
                         ["after the failed fsync of 'a' before its rename"])

    def test_a_failure_that_needs_an_accepted_loss_too_is_new(self):
        check = """f() { [ -z "$(cat)" ] || grep -aq 1 "$1/a" && exit 0
            grep -aq 1 "$1/b" && echo stale || echo gone; exit 1; }; f"""
        self.write("known", "stale | lost: write to 'a'")
        for code, sync in ((OK, "sync db/b"), (VIOLATION, ":")):
            self.shell(": > db/a; : > db/b")
            self.crash(code, f"echo 1 >> db/a; echo 1 >> db/b; {sync}; echo ok", check,
                       "--complete", "--accept", "known")

    def test_a_wrong_file_of_accepted_violations(self):
        self.assertIn("known", self.job(IO, "true", "--accept", "known"))
        self.write("known", "# fine\nviolation (wrong): ore is lost\n")
        self.assertIn("line 2 of 'known'", self.job(USAGE, "true", "--accept", "known"))
        (self.top / "known").write_text("a | b", "utf-32")
        self.assertIn("UTF-8", self.job(USAGE, "true", "--accept", "known"))
        self.job(USAGE, "true", "--accept", "known", "--junit", "./known")
        self.assertEqual((self.top / "known").read_text("utf-32"), "a | b")

    def test_failing_calls_go_on_and_are_grouped(self):
        text = self.job(VIOLATION, IGNORES_ERRORS, "--fail", "sync", "--keep-going")
        causes = self.causes()
        self.assertEqual((self.report()["failing_runs"], len(set(causes))), (12, len(causes)))
        self.assertEqual({cause.split(" | ")[2] for cause in causes},
                         {"after the failed fsync of 'b'", "after the failed fsync of 'c'"})
        for number, part in enumerate(text.split("violation (wrong)")[1:], 1):
            self.replay(part)
            self.shell(f"diff -r violation-{number}.replayed images/violation-{number}.dir")
        self.write("known", "\n".join(causes))
        self.job(OK, IGNORES_ERRORS, "--fail", "sync", "--accept", "known")
        self.assertEqual(os.listdir(self.images), ["cinnabar-recording"])

    def test_junit_holds_any_bytes_and_no_earlier_verdict(self):
        check = r"""f() { [ -z "$(cat)" ] || [ -s "$1/a" ] ||
            { printf '<&"]]>\0\033\377\357\277\276 \303\251'; exit 1; }; }; f"""
        self.crash(VIOLATION, UNSYNCED % 1, check, "--junit", "junit.xml")
        failure = ElementTree.parse(self.top / "junit.xml").find("testcase/failure")
        self.assertEqual(failure.get("message"), r'<&"]]>\x00\x1b\xff\xef\xbf\xbe é')
        for code, workload, errors in ((OK, "echo > db/a", 0), (IO, "true", 1),
                                       (IO, "echo > db/a; false", 1)):
            self.job(code, workload, "--junit", "junit.xml")
            self.assertEqual(self.junit(), [0, errors, 0])

    def test_a_running_checker_changes_no_later_image(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.addCleanup(listener.shutdown, socket.SHUT_RDWR)
        seen = set()

        def serve():
            while True:
                try:
                    client = listener.accept()[0]
                except OSError:
                    return
                with client:
                    image = Path(client.recv(9999).decode())
                    seen.add(tuple((path.name, path.read_text()) for path in image.glob("t*")))
                    repair(image)

        threading.Thread(target=serve, daemon=True).start()
        self.write("ask.py", f"""
            import socket, sys
            open(sys.argv[1] + "/log")
            checker = socket.create_connection({listener.getsockname()})
            checker.send(sys.argv[1].encode()); checker.recv(1)""")
        for repair in (lambda image: (image / "table").write_text("new"),
                       lambda image: (image / "table").unlink(missing_ok=True),
                       lambda image: (image / "twin").touch()):
            self.shell("printf old > db/table; : > db/log")
            text = self.crash(OK, "echo ore >> db/log; sync db/log; echo ore",
                              f'{PYTHON} ask.py "$1"; {CHECK_LINES}')
            self.assertEqual(seen, {(("table", "old"),)})
            self.assertIn("each image is built anew", text)


if __name__ == "__main__":
    unittest.main()
