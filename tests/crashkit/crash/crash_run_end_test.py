"""cinnabar crash run: workloads, and the command itself, that end otherwise than they should."""
import json
import os
import re
import resource
import signal
import subprocess
import time
import unittest

from crash_run import CrashRun, IO, LEDGER, OK, PROGRAM, REDO, USAGE, VIOLATION


class End(CrashRun):
    def test_a_folder_that_is_full(self):
        """In place of a disk, a limit on the size of files cuts the recording short."""
        with open(self.file, "wb") as file:
            file.truncate(16384)
        for how in "right", "count_first", "count_first+dies":
            write = f"trap '' XFSZ; ulimit -f 1; {LEDGER} write {self.file} {how}"
            done = self.run_crash(IO, ["sh", "-c", write], f"{LEDGER} check right")
            self.assertIn(f"'{self.images}/cinnabar-run/recording' was not written completely: is "
                          "the file system full?", done.stderr)
            self.assertEqual(done.stdout, "")

    def interrupted(self, by, workload, command, *options):
        """The signal comes once somebody has written his number into "pid"; and what was said.
        Nothing that it has started is left, and no file or folder of a moment."""
        pid = self.images + "/pid"
        with subprocess.Popen([PROGRAM, "crash", "run", "--file", self.file, "--image-dir",
                               self.images, "--recover-cmd", command, *options, "--", *workload],
                              stderr=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                              preexec_fn=lambda: signal.signal(by, signal.SIG_DFL)) as running:
            self.wait_until(lambda: os.path.exists(pid) and os.path.getsize(pid) > 0)
            running.send_signal(by)
            running.send_signal(by)  # by who does not want to wait
            said = running.communicate(timeout=60)
            self.assertEqual(running.returncode, -by)
        with open(pid, encoding="utf-8") as file:
            for number in file.read().split():
                self.assertFalse(os.path.exists(f"/proc/{number}"), "it has ended before")
        os.remove(pid)
        self.assertEqual(self.folders(), [])
        self.assertFalse(os.path.exists(f"{self.images}/cinnabar-run/recording"))
        return said

    def test_an_interrupted_workload(self):
        sleeps = f"setsid sleep 100 & echo $! > {self.images}/pid; wait"
        write = ["sh", "-c", f"{LEDGER} write {self.file} right; {sleeps}"]
        out, said = self.interrupted(signal.SIGTERM, write, f"{LEDGER} check right")
        self.assertIn("interrupted by a signal (Terminated)", out)
        self.assertIn("searching what was recorded", said)

    def test_an_interrupted_search(self):
        """It reports what it has found. The signal comes during the nth recovery, which is one of
        the search, of a reduction, or of a fix."""
        count = self.images + "/count"
        sleeps = f"{{ setsid sleep 100 & echo $! > {self.images}/pid; wait; }}"
        write = [LEDGER, "write", self.file, "no_flush_last"]
        check = f"echo >> {count}; test $(wc -l < {count}) != %d || {sleeps}; {LEDGER} check right"
        self.run_crash(VIOLATION, write, check % 0, "--fixes", "0")
        with open(count, encoding="utf-8") as file:
            before_fix = len(file.readlines())
        for by, nth in ((signal.SIGTERM, 2), (signal.SIGINT, before_fix - 3),
                        (signal.SIGHUP, before_fix + 5), (signal.SIGQUIT, before_fix + 6)):
            os.remove(self.file)
            os.remove(count)
            out, _ = self.interrupted(by, write, check % nth, "--images", "15", "--random", "3")
            self.assertIn(f" interrupted by a signal ({signal.strsignal(by)})", out)
            self.assertEqual("violation (wrong): acknowledged and lost" in out, nth > 2, out)
            self.assertEqual(" the search was interrupted\n" in out, nth > before_fix, out)

    def test_a_replay_that_is_interrupted(self):
        done = self.ledger(VIOLATION, "count_first", "right", "--json", "-", "--fixes", "0")
        line = json.loads(done.stdout)["violations"][0]["replay"]
        hangs = f"echo $$ > {self.images}/pid; exec sleep 100"
        said = self.interrupted(signal.SIGINT, ["sh", "-c", hangs], "true", "--replay", line,
                                "--image", self.images + "/again")[1]
        self.assertIn("interrupted by a signal (Interrupt), and there is no report", said)

    def test_who_ignores_signals(self):
        """As under nohup: so does the command."""
        write = f"kill -HUP $PPID; {LEDGER} write {self.file} right"
        self.run_crash(OK, ["sh", "-c", write], f"{LEDGER} check right", restore_signals=False,
                       preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_IGN))

    def test_who_ignores_the_ends_of_children(self):
        done = self.run_crash(OK, [LEDGER, "write", self.file, "right"], f"{LEDGER} check right",
                              "--workload-seconds", "20", restore_signals=False,
                              preexec_fn=lambda: signal.signal(signal.SIGCHLD, signal.SIG_IGN))
        self.assertIn("no violation\n", done.stdout)

    def test_a_workload_whose_main_thread_ends(self):
        """While another one maps the file: who recovers images lives on."""
        done = self.ledger(OK, "in_thread")
        self.assertIn("13 crash points, ", done.stdout)
        self.assertIn("no violation\n", done.stdout)

    def test_a_workload_that_stores_in_another_thread(self):
        """Any threads may store, whichever of them maps the file and ends the program."""
        for how in ("joined", "mapped_here", "two_threads", "one_after_other"):
            os.path.exists(self.file) and os.remove(self.file)
            done = self.ledger(OK, how)
            self.assertIn("13 crash points, ", done.stdout, how)
            self.assertIn("no violation\n", done.stdout)

    def test_a_thread_that_goes_on(self):
        """What it does when main() has returned is no part of the workload."""
        for _ in range(5):
            done = self.ledger(OK, "goes_on")
            self.assertIn("no violation\n", done.stdout)
            os.remove(self.file)

    def test_two_threads_at_once(self):
        """They are no two programs."""
        for _ in range(5):
            self.assertIn("no violation\n", self.ledger(OK, "together").stdout)
            os.remove(self.file)

    def test_what_a_parent_has_stored(self):
        """Is not forced because it forks."""
        done = self.ledger(VIOLATION, "before_fork")
        self.assertIn("violation (wrong): acknowledged and lost: entry 1\n", done.stdout)

    def test_a_file_that_is_replaced_at_the_end(self):
        """What was stored to it by then is known, and tried."""
        done = self.ledger(VIOLATION, "no_flush_last+rotated", "right", "--fixes", "0")
        self.assertIn("violation (wrong): acknowledged and lost: entry 6\n", done.stdout)
        self.assertIn("violation (misuse): another file replaced", done.stdout)

    def test_a_command_that_is_killed(self):
        """It can end nothing any more, and the workload ends all the same."""
        words = ["crash", "run", "--file", self.file, "--image-dir", self.images, "--recover-cmd",
                 f"{LEDGER} check right", "--", LEDGER, "write", self.file, "hangs"]
        with subprocess.Popen([PROGRAM, *words], stderr=subprocess.PIPE) as run:
            self.wait_until(lambda: os.path.exists(self.images + "/cinnabar-run/recording"))
            time.sleep(0.5)
            self.assertTrue(self.processes(self.file))
            run.kill()
        self.wait_until(lambda: not self.processes(self.file))

    @unittest.skipIf(os.getuid() != 0, "only root becomes another user")
    def test_a_workload_that_becomes_another_user(self):
        """Who recovers images for it is not his to kill, and ends all the same."""
        self.ledger(OK)
        os.remove(self.file)
        folders = os.path.dirname(self.file), self.images, self.images + "/cinnabar-run"
        for folder in folders:
            os.chmod(folder, 0o777)
        done = self.ledger(OK, "other_user", "right", "--workload-seconds", "60")
        self.assertIn("13 crash points, ", done.stdout)
        self.assertTrue(done.stdout.endswith("no violation\n"), done.stdout)

    def test_a_child_that_stores_too(self):
        self.assertIn("remark: a process that the workload forked after mapping the file",
                      self.ledger(OK, "child_stores").stdout)

    def test_a_workload_that_signals_its_group(self):
        """Which is not ours."""
        done = self.run_crash(OK, ["setsid", LEDGER, "write", self.file, "signals_group"],
                              f"{LEDGER} check right")
        self.assertIn("no violation\n", done.stdout)

    def test_a_workload_that_closes_what_is_not_its_own(self):
        """And opens files in that place: nothing else is written to them, and all is looked at."""
        looked_at = set()
        write = [LEDGER, "write", self.file, "takes_numbers"]
        subprocess.run(write, check=True, capture_output=True)
        with open(self.file, "rb") as file:
            right = file.read()
        os.remove(self.file)
        for how in "right", "takes_numbers", "takes_later":
            done = self.run_crash(OK, [*write[:3], how], f"{LEDGER} check right")
            self.assertIn("no violation\n", done.stdout)
            with open(self.file, "rb") as file:
                self.assertTrue(right == file.read(), how)
            looked_at.add(re.search(".* images", done.stdout).group())
            os.remove(self.file)
        self.assertEqual(len(looked_at), 1, looked_at)
        done = self.run_crash(VIOLATION, [*write[:3], "count_first+takes_later"],
                              f"{LEDGER} check right")
        self.assertIn("  fix tried: with a flush and a fence", done.stdout)

    def test_a_workload_whose_first_process_ends_before(self):
        """The shell's, or one that becomes a daemon as a child of itself."""
        write = f"{LEDGER} write {self.file} count_first"
        check = f"{LEDGER} check right"
        for workload in (["sh", "-c", f"{write} &"], ["sh", "-c", f"(sleep 0.5; {write}) &"],
                         ["sh", "-c", f"setsid sh -c '{write} &' &"], (write + "+daemon").split()):
            done = self.run_crash(VIOLATION, workload, check, "--json", self.images + "/j")
            self.assertIn("violation (wrong): not written: entry 1\n", done.stdout)
            with open(self.images + "/j", encoding="utf-8") as file:
                report = json.load(file)
            self.assertEqual((report["crash_points"], report["workload_end"]), (7, ""))
            with open(self.images + "/cinnabar-run/acknowledged", encoding="utf-8") as file:
                self.assertEqual(len(file.readlines()), 6)
            self.assertIn("  fix tried: ", done.stdout)
            os.remove(self.file)
        done = self.run_crash(VIOLATION, ["sh", "-c", f"{write}+dies &"], check)
        self.assertIn("the process that maps the file died or called _exit", done.stdout)
        os.remove(self.file)
        done = self.run_crash(VIOLATION, ["sh", "-c", f"{write}+hangs &"], check,
                              "--workload-seconds", "1")
        self.assertIn(" violations, and the workload's child processes did not finish within 1 s",
                      done.stdout)
        os.remove(self.file)
        # A helper that it leaves behind: that is waited for, and said after a while.
        waits = ("cinnabar: the workload's main process has exited; waiting for its child "
                 "processes\n")
        self.assertNotIn(waits, done.stderr)
        done = self.run_crash(OK, ["sh", "-c", f"{LEDGER} write {self.file} right; sleep 7 &"],
                              check)
        self.assertEqual(done.stderr, waits)

    def test_misuse_alone(self):
        """Is no verdict on the recovery: what is wrong is how the run is made."""
        folder = os.path.join(os.path.dirname(self.file), "pool")
        os.mkdir(folder)
        self.file = folder + "/ledger"
        with open(self.file, "wb") as file:
            file.truncate(16384)
        words = ["--file", folder, "--image-dir", self.images, "--recover-cmd",
                 f"{LEDGER} check right"]
        write = ["--", LEDGER, "write", self.file, "count_first"]
        done = self.run_words(*words, "--json", "-", *write)
        self.assertEqual(done.returncode, USAGE, done.stdout + done.stderr)
        self.assertEqual([one["kind"] for one in json.loads(done.stdout)["violations"]], ["misuse"])
        self.assertIn("no verdict on the recovery: the workload does something that is not "
                      "traced or "
                      "not modelled\n", done.stderr)
        # Beside a violation it is one.
        os.remove(self.file)
        done = self.ledger(VIOLATION, "count_first+grows")
        self.assertIn("violation (misuse): the file size changed", done.stdout)
        self.assertIn("violation (wrong): not written: entry 1\n", done.stdout)

    def test_what_the_system_refuses(self):
        """Is neither a violation nor misuse."""
        with open(self.file, "wb") as file:
            file.truncate(16384)
        limit = (8192, 8192)
        done = self.run_crash(IO, [LEDGER, "write", self.file, "count_first"], "true",
                              preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, limit))
        self.assertEqual(done.stderr, "cinnabar: cannot map memory for images: File too large\n")

    def test_workloads_that_end_badly(self):
        behind = "; its stores since the last crash point were not tested"
        for how, said in (("dies", "the workload died: Killed" + behind),
                          ("aborts", "the workload died: Aborted" + behind),
                          ("exits_3", "the workload exited with code 3")):
            done = self.ledger(IO, how)
            self.assertTrue(done.stdout.endswith(f"\nno violation, but {said}\n"), done.stdout)
            self.assertEqual(done.stderr, f"cinnabar: {said}\n")
            os.remove(self.file)
        self.ledger(OK, "leaves")
        os.remove(self.file)
        self.assertIn("the process that maps the file died or called _exit" + behind,
                      self.ledger(IO, "leaves", "right", "--printed-only").stderr)
        os.remove(self.file)
        self.ledger(OK, "forks")
        done = self.run_crash(IO, ["sh", "-c", "kill -9 $$"], "true")
        self.assertIn("the workload died: Killed, and there is no report", done.stderr)
        done = self.ledger(IO, "elsewhere")
        self.assertIn("called neither libpmem nor msync with an address in", done.stderr)
        done = self.run_crash(IO, ["/no/such/program"], "true")
        self.assertIn("'/no/such/program' cannot be run: No such file or directory\n", done.stderr)
        done = self.run_crash(IO, [f"{LEDGER} write {self.file} right"], "true")
        self.assertIn("; pass the program and its arguments separately: -- PROGRAM ARG ...\n",
                      done.stderr)

    def test_what_was_found_before_the_workload_died(self):
        """Is told as ever, in text, JSON and pages; also where a shell goes on behind it."""
        for how, end in (("dies", "died: Killed"), ("aborts", "died: Aborted"), ("leaves", "")):
            words = LEDGER, "write", self.file, "count_first+" + how
            for workload in words, ("sh", "-c", " ".join(words) + "; true"):
                done = self.run_crash(VIOLATION, workload, f"{LEDGER} check right", "--json",
                                      self.images + "/j", "--page", self.images)
                self.assertIn("violation (wrong): not written: entry 1\n", done.stdout)
                self.assertIn("  fix tried: ", done.stdout)
                with open(self.images + "/j", encoding="utf-8") as file:
                    report = json.load(file)
                if how == "leaves":  # After _exit, the end is a crash point too.
                    self.assertEqual((report["workload_end"], report["crash_points"]), ("", 7))
                else:
                    self.assertIn(end if workload is words else "maps the file died",
                                  report["workload_end"])
                    self.assertEqual(report["crash_points"], 6)
                for violation in report["violations"]:
                    self.assertTrue(os.path.exists(violation["image"]))
                    with open(violation["page"], encoding="utf-8") as file:
                        self.assertIn(violation["replay"], file.read())
                os.remove(self.file)

    def test_a_workload_that_hangs(self):
        """What was found is told; and all that it has started ends with it."""
        end = "the workload did not finish within 1 s (--workload-seconds); " \
              "its stores since the last crash point were not tested"
        done = self.run_crash(VIOLATION, [LEDGER, "write", self.file, "count_first+hangs"],
                              f"{LEDGER} check right", "--workload-seconds", "1")
        self.assertIn("violation (wrong): not written: entry 1\n", done.stdout)
        self.assertIn(f" violations, and {end}", done.stdout)
        os.remove(self.file)
        hangs = f"setsid {LEDGER} write {self.file} hangs & echo $! > {self.images}/pid; wait"
        done = self.run_crash(IO, ["sh", "-c", hangs], f"{LEDGER} check right",
                              "--workload-seconds", "1")
        self.assertTrue(done.stdout.endswith(f"\nno violation, but {end}\n"), done.stdout)
        self.assert_sleep_ends()
        done = self.run_crash(IO, ["sleep", "100"], "true", "--workload-seconds", "1")
        self.assertIn("(--workload-seconds), and there is no report", done.stderr)

    def test_who_was_there_before_is_not_killed(self):
        words = [PROGRAM, "crash", "run", "--file", self.file, "--image-dir", self.images,
                 "--recover-cmd", "true", "--workload-seconds", "1", "--", "sleep", "100"]
        done = subprocess.run(["sh", "-c", 'sleep 60 >&- 2>&- & echo $!; exec "$@"', "sh", *words],
                              capture_output=True, text=True, timeout=60)
        self.assertIn("did not finish within 1 s", done.stderr)
        os.kill(int(done.stdout), signal.SIGTERM)  # an error where there is none

    def test_recoveries_take_no_time_of_the_workload(self):
        begun = time.monotonic()
        self.run_crash(OK, [LEDGER, "write", self.file, "right"],
                       f"sleep 0.1; {LEDGER} check right", "--workload-seconds", "1", images=2)
        self.assertGreater(time.monotonic() - begun, 2)

    def test_interrupted_inside_of_a_recovery(self):
        hangs = f"case $LD_PRELOAD in *crash*) setsid sleep 100 & echo $! > {self.images}/pid; " \
                "wait;; esac"
        self.interrupted(signal.SIGTERM, [REDO, "write", self.file, "right"],
                         f"f() {{ {hangs}; {REDO} check right $1; }}; f")

    def test_a_second_program_behind_one_that_died(self):
        """Is not looked at, and does not hide what the first one did."""
        write = f"{LEDGER} write {self.file}"
        both = f"{write} count_first+dies; {write} right"
        done = self.run_crash(VIOLATION, ["sh", "-c", both], f"{LEDGER} check right")
        self.assertIn("not written: entry", done.stdout)
        os.remove(self.file)
        # Nor the one that began before it, and maps the file behind it.
        done = self.run_crash(VIOLATION, [LEDGER, "write", self.file, "child_first"],
                              f"{LEDGER} check right")
        self.assertIn("violation (wrong): not written: entry 1\n", done.stdout)
        self.assertNotIn("acknowledged and lost", done.stdout)
        os.remove(self.file)
        both = f"{write} dies; {write} count_first"
        done = self.run_crash(USAGE, ["sh", "-c", both], f"{LEDGER} check right")
        self.assertIn("two programs of the workload map", done.stderr)


if __name__ == "__main__":
    unittest.main()
