"""cinnabar crash run --dir: its files, and what it does with bad input."""
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import unittest

from directory_run import (CHECK_REPLACED, IO, OK, PROGRAM, REFUSED, USAGE, VIOLATION,
                           DirectoryRun, manual_example)

UNSYNCED = "cd db; printf new > tmp; mv tmp file0"
SYNCED = "cd db; printf new > tmp; sync tmp; mv tmp file0; sync .; echo file0"


class Command(DirectoryRun):
    def setUp(self):
        super().setUp()
        (self.db / "file0").write_text("old")

    def test_the_examples_of_the_manual(self):
        for name, guide in (("sqlite", "CRASH_TESTING.md"), ("server", "CRASH_DIRECTORY.md"),
                            ("retry", "CRASH_DIRECTORY.md")):
            commands, shown = manual_example(name, guide)
            (self.top / name).mkdir()
            done = subprocess.run(commands, shell=True, cwd=self.top / name, capture_output=True,
                                  text=True)
            self.assertEqual(done.returncode, VIOLATION, done.stderr)
            self.assertEqual(done.stdout[:len(shown)], shown)

    def test_the_replay_line_rebuilds_the_image_without_the_workload(self):
        text = self.crash(VIOLATION, UNSYNCED, CHECK_REPLACED)
        command = text.split("replay: ")[1].split("\n  image: ")[0].replace("cinnabar", PROGRAM, 1)
        shutil.rmtree(self.db)
        for code in (OK, REFUSED):
            done = subprocess.run(command, shell=True, cwd=self.top, capture_output=True, text=True)
            self.assertEqual(done.returncode, code, done.stderr)
        self.shell("diff -r violation-1.replayed images/violation-1.dir")
        self.assertNotIn((self.top / "violation-1.replayed/file0").read_text(), ("old", "new"))

    def test_a_run_replaces_only_its_own_files(self):
        (self.images / "mine").write_text("kept")
        self.crash(VIOLATION, UNSYNCED, CHECK_REPLACED, "--page", "images")
        self.crash(OK, SYNCED, CHECK_REPLACED, "--page", "images")
        self.assertEqual(sorted(os.listdir(self.images)), ["cinnabar-recording", "mine"])

    def test_the_page_has_a_row_for_each_file_and_escapes_names(self):
        name = shlex.quote("<b>\nx")
        text = self.crash(VIOLATION, f"cd db; printf new > {name}; mv {name} file0; echo 1 > other",
                          CHECK_REPLACED, "--page", ".")
        self.assertIn("write to '<b>\\x0ax' (call 2)", text)
        page = (self.top / "violation-1.html").read_text()
        self.assertNotIn("<b>", page)
        for row in (">db/</text>", ">&lt;b&gt;\nx</text>", "an fsync of", "--replay"):
            self.assertIn(row, page)
        self.assertNotIn("cache line", page)

    def test_a_name_in_latin_1_is_escaped_and_one_in_utf_8_is_not(self):
        workload = 'cd db; n=$(printf "caf\\351-\u20ac"); printf new > "$n"; mv "$n" file0'
        text = self.crash(VIOLATION, workload, CHECK_REPLACED)
        self.assertIn("write to 'caf\\xe9-\u20ac' (call 2)", text)
        self.assertNotIn("\ufffd", text)

    def test_the_page_marks_the_blamed_call_and_tells_rows_apart(self):
        same = "a-long-ending-that-both-names-share"
        check = CHECK_REPLACED.replace('echo "a file is n', 'printf "\\377\\233 \u20ac is n')
        text = self.crash(VIOLATION, f"cd db; echo 1 > one-{same}; echo 1 > two-{same}; echo 1 > "
                          "tmp; rm tmp; printf new > tmp; mv tmp file0", check, "--page", ".")
        self.assertIn("(wrong): \\xff\\x9b \u20ac is neither", text)
        page = (self.top / "violation-1.html").read_bytes().decode()
        rows = re.findall(r'<g class="lane"><text[^>]*>([^<]*)', page)
        self.assertEqual((len(rows), len(set(rows))), (5, 5), rows)
        self.assertRegex(page, r'class="blamed"[^>]*><circle[^>]*><title>write to .tmp. .call 9')

    def test_a_workload_that_never_syncs_or_prints_gets_a_verdict(self):
        self.crash(VIOLATION, "printf new > db/file0", CHECK_REPLACED)
        self.assertEqual(self.report()["violations"][0]["where"], "the end")

    def test_a_clean_run_that_checked_nothing_gets_remarks(self):
        text = self.crash(OK, UNSYNCED, "true")
        self.assertIn("never opened a file of its image", text)
        self.assertIn("acknowledged nothing", text)
        self.assertIn("buffered", self.crash(OK, UNSYNCED + "; printf '1\\n2\\n'", "ls"))

    def test_exit_codes_of_the_recovery(self):
        self.assertIn("refused every image", self.crash(USAGE, UNSYNCED, "exit 2;"))
        after = 'f() { [ -z "$(cat)" ] || %s; }; f'
        self.assertIn("rejected the image", self.crash(VIOLATION, SYNCED, after % "exit 2"))
        self.assertIn("with signal 11", self.crash(VIOLATION, SYNCED, after % "kill -SEGV $$"))
        self.assertIn("cannot be run", self.crash(USAGE, SYNCED, "./missing"))
        self.assertFalse((self.top / "report.json").exists())
        self.crash(OK, SYNCED, "sleep 100 & true")
        self.assertIn("(hung)", self.crash(VIOLATION, SYNCED, after % "sleep 100",
                                           "--milliseconds", "1500"))

    def test_a_recovery_that_fails_without_a_crash_gives_no_verdict(self):
        for check, words in (("echo typo; exit 1;", "It says: typo"), ("exit 2;", "rejected"),
                             ("kill -SEGV $$;", "signal 11"), ("sleep 100;", "did not finish")):
            options = ("--milliseconds", "50") if "sleep" in check else ()
            text = self.crash(USAGE, SYNCED, check, *options)
            self.assertIn("fails without a crash, both before and after", text)
            self.assertIn(words, text)
            self.assertNotIn("violation", text)

    def test_only_a_new_directory_may_be_refused(self):
        check = 'f() { grep -qs "old\\|new" "$1/file0" || exit 2; }; f'
        self.assertIn("it accepts the data that the directory started with",
                      self.crash(VIOLATION, "printf new > db/file0; sync db/file0", check))
        self.shell("rm db/file0")
        self.assertIn("refused 3 images", self.crash(OK, "printf new > db/file0", check))

    def test_a_later_line_does_not_hide_a_violation(self):
        check = 'f() { [ "$(tail -1)" != stored ] || [ -s "$1/key" ]; }; f'
        self.crash(VIOLATION, "echo 1 > db/key; echo stored; echo deleting; rm db/key", check)

    def test_the_recovery_may_not_use_the_tested_directory(self):
        text = self.crash(USAGE, SYNCED, f"echo bad >> {self.db}/file0;")
        self.assertIn("it must use the path that it is given", text)
        self.assertEqual((self.db / "file0").read_text(), "new")
        self.assertIn("the recovery reads 'file0' in the tested directory",
                      self.crash(OK, SYNCED, "cat db/file0; ls"))

    def test_sockets_and_permissions_of_a_recovery_are_undone(self):
        self.shell("ln db/file0 db/link; chmod 644 db/link")
        (self.top / "check.py").write_text(
            "import os, socket, sys\nos.chdir(sys.argv[1])\n"
            "socket.socket(socket.AF_UNIX).bind('socket')\n"
            "assert os.stat('link').st_mode & 0o777 == 0o644\nos.chmod('file0', 0o600)\n")
        self.crash(OK, "echo 1 > db/other", f"{sys.executable} check.py")

    def test_a_change_from_outside_is_never_a_pass(self):
        for change, words in (("printf bad > db/file0", "file0' differs in the sector at 0"),
                              ("echo longer > db/file0", "file0' has 7 bytes instead of 3"),
                              ("touch db/new", "new' is unexpected"),
                              ("rm db/file0", "file0' is missing")):
            self.shell("rm -f go done db/*; printf old > db/file0; mkfifo go done")
            with subprocess.Popen(f"read x < go; {change}; echo > done", shell=True, cwd=self.top):
                text = self.crash(USAGE, "echo 1 > db/own; echo > go; read x < done", "true")
            self.assertIn("do not reproduce the directory", text)
            self.assertIn(words, text)

    def test_io_uring_is_not_available(self):
        # io_uring_setup has the number 425 on every architecture.
        (self.top / "ring.py").write_text(
            "import ctypes as c, errno\nlibrary = c.CDLL(None, use_errno=True)\n"
            "assert library.syscall(425, 1, c.create_string_buffer(120)) == -1\n"
            "assert c.get_errno() == errno.ENOSYS\n")
        ring = f"{sys.executable} -S ring.py"
        text = self.crash(OK, f"{ring}; {SYNCED}", ring, "--images", "1")
        self.assertIn("io_uring_setup was made to fail with ENOSYS", text)

    def test_a_file_that_is_moved_in_is_never_a_pass(self):
        self.assertIn("test a directory that contains both",
                      self.crash(USAGE, "echo 1 > outside; mv outside db/file0", "true"))

    def test_a_system_that_forbids_tracing(self):
        for call, words in (("ptrace", "forbids ptrace"), ("prctl", "forbids seccomp")):
            text = self.crash(IO, SYNCED, "true", prefix=[os.environ["WITHOUT_CALL"], call])
            self.assertIn(words, text)
            self.assertEqual((self.db / "file0").read_text(), "old")

    def test_a_workload_that_dies_or_hangs(self):
        text = self.crash(IO, SYNCED + "; kill -KILL $$", CHECK_REPLACED)
        self.assertIn("no violation, but the workload died: Killed", text)
        text = self.crash(VIOLATION, UNSYNCED + "; setsid sleep 100 & sleep 100", CHECK_REPLACED,
                          "--workload-seconds", "2")
        self.assertRegex(text, "did not finish within 2000 ms .still running: .*'sleep'")
        self.assertIn("cannot be run", self.crash(IO, ["./missing"], "true"))

    def test_no_process_outlives_a_signal(self):
        for number in (signal.SIGTERM, signal.SIGKILL):
            for workload, check in (("touch began; setsid sleep 100", "true"),
                                    ("date +%N > db/f", "touch began; sleep 100;")):
                (self.top / "began").unlink(missing_ok=True)
                words = self.words(workload, check, "--milliseconds", "100000")
                with subprocess.Popen(words, cwd=self.top, stdout=subprocess.DEVNULL) as run:
                    self.wait_until((self.top / "began").exists)
                    run.send_signal(number)
                self.assertEqual(run.returncode, -number)
                self.wait_until(lambda: not self.processes())

    def test_nothing_is_written_through_a_link_that_leads_out(self):
        self.shell(f"mkdir outside; printf mine > outside/f; ln -s {self.top}/outside db/out")
        for workload, check in (("echo 1 > db/out/f", "true"), ("rm db/out/f", "true"),
                                ("echo 1 > $(realpath db/out/f)", "true"),
                                ("echo 1 > db/h", 'f() { cd "$1/out"; rm f; }; f'),
                                ("echo 1 > db/g", 'f() { echo 1 > "$1/out/f"; }; f')):
            self.assertIn("leads out of the directory", self.crash(USAGE, workload, check))
        # The tool itself follows no link, even one that a recovery puts in a directory's place.
        self.crash(OK, "mkdir db/d; cat db/out/f > db/d/f; rm db/out",
                   f'f() {{ rm -rf "$1/d"; ln -s {self.top}/outside "$1/d"; }}; f')
        self.assertEqual((self.top / "outside/f").read_text(), "mine")

    def test_a_link_into_the_directory_leads_into_the_copy(self):
        (self.top / "alias").symlink_to("db")
        for target in (self.db / "file0", self.top / "alias/file0", "../db/file0"):
            self.shell(f"ln -sf {target} db/link")
            self.crash(OK, SYNCED, 'f() { printf bad > "$1/link"; grep -q bad "$1/file0"; }; f')
            self.assertEqual((self.db / "file0").read_text(), "new")

    def test_directories_that_overlap_are_refused(self):
        self.images.rmdir()
        self.images.symlink_to("db")
        self.assertIn("must be outside the tested directory", self.crash(USAGE, SYNCED, "true"))
        self.images.unlink()
        self.shell("mkdir images; mv db images/violation-1.dir; ln -s images/violation-1.dir db")
        self.assertIn("is overwritten by each run", self.crash(USAGE, SYNCED, "true"))
        self.assertEqual(os.listdir(self.db), ["file0"])

    def test_too_much_data_is_refused(self):
        self.assertIn("the recording of the workload exceed 1 MiB",
                      self.crash(USAGE, "cat /dev/urandom > db/big", "true", "--dir-size", "1M"))
        self.shell("head -c 2M /dev/urandom > db/big")
        self.assertIn("holds more than 1 MiB",
                      self.crash(USAGE, SYNCED, "true", "--dir-size", "1M"))
        self.assertEqual((self.db / "file0").read_text(), "old")

    def test_large_and_sparse_files_keep_their_content_when_they_move(self):
        self.shell("head -c 1M /dev/urandom > big; cp big db/a; truncate -s 100G db/sparse")
        self.crash(OK, "cd db; mv a b; mv b c; echo 1 >> sparse",
                   'f() { cmp "$1"/[abc] big || exit 1; '
                   'for x in "$1"/[abc]; do echo >> "$x"; done; }; f')
        self.assertGreater(self.report()["recoveries"], 3)

    def test_it_needs_no_root(self):
        prefix = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
        prefix *= os.getuid() == 0
        # The build directory may be closed to other users.
        self.shell(f"mkdir bin; cp {PROGRAM} {PROGRAM}-crash bin; chmod -R a+rwX .")
        words = self.words(UNSYNCED + "; chmod 444 file0", 'g() { f "$1"; mkdir -p "$1/d/e"; '
                           'chmod 0 "$1/d"; }; ' + CHECK_REPLACED.removesuffix("f") + "g")
        done = subprocess.run([*prefix, "bin/cinnabar", *words[1:]], cwd=self.top,
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, VIOLATION, done.stderr)
        self.assertIn("after writing it no violation is found", done.stdout)


if __name__ == "__main__":
    unittest.main()
