"""cinnabar crash run --dir --operations: programs that read commands need no checker."""
import os
import shutil
import subprocess
import sys
import unittest
from pathlib import Path

from directory_run import FULL, IO, OK, PROGRAM, USAGE, VIOLATION, DirectoryRun
from disk_path import take_disk_path

BUDGET = ("--seconds", "10" if FULL else "1")

# "add X" appends a line, and "all" prints the lines. The variables choose its habits.
SHELL = """
    touch "$1/log" && sync "$1"
    eval "${AT_START:-}"
    while read -r verb word; do
        eval "${BEFORE:-}"
        if [ "$verb" = all ]; then cat "$1/log"; continue; fi
        { cat "$1/log"; echo "$word"; } > "$1/new"
        ${SYNC:-sync} "$1/new"
        mv "$1/new" "$1/log"
        ${SYNC_NAME:-sync} "$1"
        ${ANSWER:-echo} ok
    done
    eval "${AT_END:-}"
"""

# Any operation creates a file, and "all" lists the files. The arguments choose its habits.
STORE = """
import os, select, sys, threading, time
folder, habits = os.open(sys.argv[1], os.O_RDONLY), sys.argv[2:]
loop, ahead = select.epoll(), []
loop.register(0, select.EPOLLIN)
os.set_blocking(0, "polling" not in habits)

def tick():
    while True:
        time.sleep(0.001)

def next_byte():
    if ahead:
        return ahead.pop()
    if "epoll" in habits:
        loop.poll()
    if "select" in habits:
        select.select([0], [], [])
    while True:
        try:
            return os.read(0, 1)
        except BlockingIOError:
            time.sleep(0.005)

# As in Go's runtime, another thread sleeps in an epoll that lacks the input.
threading.Thread(target=tick if "timer" in habits else select.epoll().poll, daemon=True).start()
while line := b"".join(iter(lambda: next_byte().strip(b"\\n"), b"")):
    if line == b"all":
        print(sorted(os.listdir(folder)), flush=True)
        continue
    if "greedy" in habits and select.select([0], [], [], 0.1)[0]:  # As Java's readers are.
        ahead.append(os.read(0, 1))
    if "pauses" in habits:
        print("working", flush=True)
        time.sleep(0.2)
    os.close(os.open(line, os.O_CREAT, dir_fd=folder))
    if "late" not in habits:
        os.fsync(folder)
    print("ok", flush=True)
os.fsync(folder)
"""


class OperationsRun(DirectoryRun):
    parent_folder = "/dev/shm"
    initial_data = "true"  # This command makes it.

    def answer(self, code, program, *options, operations="add a\nadd b\n", queries="all"):
        shutil.rmtree(self.db)
        self.db.mkdir()
        self.shell(self.initial_data)
        for name, text in (("operations", operations), ("queries", queries)):
            (self.top / name).write_bytes(text if isinstance(text, bytes) else text.encode())
        if code == VIOLATION and "--complete" not in options:
            options += ("--complete",)  # What is found must not depend on the machine's speed.
        return self.crash(code, program, "", *options)

    def words(self, workload, _check, *options):
        if "--recovery-crashes" not in options:
            options += ("--recovery-crashes", "3")
        return [PROGRAM, "crash", "run", "--dir", "db", "--image-dir", "images", "--json",
                "report.json", "--operations", "operations", "--queries", "queries", "--fixes", "0",
                *(() if "--complete" in options else BUDGET), *options, "--", *workload]

    def script(self, **habits):
        self.write("shell", SHELL)
        return ["env", *(f"{name}={value}" for name, value in habits.items()), "sh", "shell", "db"]


class Habits(OperationsRun):
    def test_the_report_has_the_answer_and_both_that_were_allowed(self):
        text = self.answer(VIOLATION, self.script(SYNC="true"), "--violations", "40",
                           operations="add a\n\nadd b\n")
        self.assertIn("query 1 ('all') is answered with ", text)
        self.assertRegex(text, r"after a crash during operation 3 \('add b'\); allowed is 'a' if "
                               r"that was done, or 'a' if it was skipped")
        self.replay(text)
        self.assertTrue((self.top / "violation-1.replayed/log").exists())

    def test_the_last_operation_must_be_durable_even_without_an_answer(self):
        text = self.answer(VIOLATION, self.script(SYNC_NAME="true", ANSWER="true"),
                           operations="add a")
        self.assertIn("must be durable before operation 1 is over", text)

    def test_correct_programs_pass_however_they_print(self):
        greeting = 'if [ -s "$1/log" ]; then echo "$1 has $(wc -l < "$1/log")"; else echo new; fi'
        for habits in ({}, {"ANSWER": "true"}, {"AT_START": greeting, "AT_END": "echo bye"},
                       {"AT_START": "printf '> '", "ANSWER": "printf %s>"},
                       {"AT_START": "printf '> '", "ANSWER": "printf %.0s>", "AT_END": "echo"},
                       {"AT_END": 'cat "$1/log"'}, {"AT_END": "echo ok"},
                       {"AT_END": "echo $$ >&2; exit 3"}):
            with self.subTest(habits):
                self.assertIn("distinct places", self.answer(OK, self.script(**habits)))

    def test_a_program_may_buffer_its_answers(self):
        self.script()
        buffered = ["sh", "-c", 'echo "$(sh shell "$1")"', "sh"]
        self.answer(OK, ["env", "AT_START=echo hello", *buffered, "./db/"])
        self.answer(VIOLATION, ["env", "AT_START=echo hello", "SYNC=true", *buffered, self.db])

    def test_a_program_may_read_ahead_and_sleep_before_it_answers(self):
        self.script()
        self.answer(OK, ["env", "BEFORE=sleep 0.01", "sh", "-c", 'cat | sh shell "$1"', "sh", "db"])


class Idleness(OperationsRun):
    """No read shows the end of the last operation, or of one that was read ahead."""

    def test_a_shell_is_not_idle_between_two_children(self):
        self.script()
        for answer, reader in (("true", ""), ("echo working", ""), ("echo working", "cat |")):
            with self.subTest(answer=answer, reader=reader):
                children = f'[ $verb = all ] || {{ {answer}; for _ in $(seq 300); do (:); done; }}'
                program = ["env", f"BEFORE={children}", "sh", "-c", f'{reader} sh shell "$1"', "sh"]
                self.answer(OK, [*program, "db"], "--recovery-crashes", "0", operations="add a")

    def test_a_shell_is_not_idle_while_its_child_sleeps(self):
        for work in ("sleep 1", "echo working; sleep 0.2", "echo working; x=$(sleep 0.2)"):
            with self.subTest(work):
                self.answer(OK, self.script(BEFORE=f"[ $verb = all ] || {{ {work}; }}"),
                            "--recovery-crashes", "0", operations="add a")

    def test_a_program_is_not_idle_until_it_is_back_at_its_input(self):
        for waiting in ("read", "epoll", "select"):
            with self.subTest(waiting):
                self.store(OK, waiting, "pauses")

    def test_a_program_that_reads_ahead_is_not_done_at_its_first_output(self):
        self.store(OK, "greedy", "pauses", operations="add a\nadd b")

    # The wait for a program that works would exceed the time limit.
    def test_the_last_is_over_before_the_exit_however_the_program_waits(self):
        for waiting in ("read", "epoll", "select", "polling"):
            with self.subTest(waiting):
                self.assertIn("before operation 1 is over", self.store(VIOLATION, waiting, "late"))

    def test_the_last_is_over_before_the_exit_although_a_timer_keeps_waking(self):
        self.write("store.py", STORE)
        program = [sys.executable, "-S", "store.py", "db", "read", "late", "timer"]
        self.assertIn("before operation 1 is over",
                      self.answer(VIOLATION, program, operations="add a"))

    def store(self, code, *habits, operations="add a"):
        self.write("store.py", STORE)
        return self.answer(code, [sys.executable, "-S", "store.py", "db", *habits],
                           "--recovery-crashes", "0", "--workload-seconds", "25",
                           operations=operations)


class Verdicts(OperationsRun):
    def test_an_additional_first_answer_is_no_greeting(self):
        junk = '[ ! -e "$1/new" ] || [ "$verb" != all ] || echo junk'
        for farewell in ("true", "echo bye"):
            self.assertIn("is answered with 'junk'", self.answer(
                VIOLATION, self.script(BEFORE=junk, AT_END=farewell), operations="add a"))

    def test_what_a_program_prints_at_its_end_is_checked_without_queries(self):
        self.answer(VIOLATION, self.script(SYNC_NAME="true", AT_END='cat "$1/log"'),
                    operations="add a", queries="")

    def test_a_start_on_zeros_may_be_refused_but_none_on_data(self):
        start = ('[ ! -e "$1/half" ] || exit 1; [ -e "$1/made" ] || '
                 '{ : > "$1/half"; mv "$1/half" "$1/made"; sync "$1"; }')
        for code, self.initial_data in ((OK, "truncate -s 1M db/pool"),
                                        (VIOLATION, "echo data > db/pool")):
            self.answer(code, self.script(AT_START=start), operations="add a")

    def test_the_copies_keep_hard_links_and_named_pipes(self):
        self.initial_data = "mkfifo db/pipe; : > db/one; ln db/one db/two"
        self.answer(OK, self.script(AT_START='[ "$1/one" -ef "$1/two" ] || exit 1'),
                    operations="add a")

    def test_a_program_that_fails_on_an_image_is_a_violation(self):
        text = self.answer(VIOLATION,
                           self.script(AT_START='[ ! -e "$1/new" ] || { echo torn >&2; exit 4; }'))
        self.assertIn("the program exits with code 4, saying 'torn' after a crash during", text)

    def test_a_hang_is_reduced(self):
        hangs = '[ ! -e "$1/new" ] || [ -s "$1/new" ] || sleep 1000'
        self.answer(VIOLATION, self.script(AT_START=hangs), "--milliseconds", "500", "--violations",
                    "1", operations="add a")
        (violation,) = self.report()["violations"]
        self.assertEqual(violation["kind"], "hung")
        self.assertIn("'new'", violation["order"])
        self.write("known", "cause: recovery did not finish within N ms | lost: no single call")
        self.assertIn("no new violation", self.answer(
            OK, self.script(AT_START=hangs), "--milliseconds", "500", "--accept", "known",
            operations="add a"))

    def test_a_repair_is_crashed_without_the_operations(self):
        repair = ('if [ -e "$1/new" ]; then old=$(cat "$1/log"); rm "$1/new"; '
                  '[ -z "$old" ] || echo "$old" > "$1/log"; sync "$1/log" "$1"; fi')
        text = self.answer(VIOLATION, self.script(AT_START=repair), "--recovery-crashes", "40",
                           "--complete", operations="add a\nadd b")
        self.assertIn("then during recovery", text)

    def test_keeping_going_passes_the_limit_on_failing_images(self):
        many = "".join(f"add {number}\n" for number in range(12))
        self.answer(VIOLATION, self.script(SYNC="true"), "--keep-going", "--complete", "--images",
                    "4", operations=many)
        causes = [one["cause"] for one in self.report()["violations"]]
        self.assertEqual(len(causes), len(set(causes)))
        self.assertGreater(sum(one["images"] for one in self.report()["violations"]), 10)

    def test_a_long_answer_is_shown_where_it_differs(self):
        text = self.answer(VIOLATION, self.script(SYNC_NAME="true", BEFORE="printf %0300d 0"),
                           operations="add a")
        self.assertRegex(text, r"allowed is '\.\.\.0{40}a'")


class NoVerdict(OperationsRun):
    def test_answers_that_differ_between_two_runs(self):
        text = self.answer(USAGE, self.script(BEFORE='[ "$word" != b ] || echo "pid $$"'))
        self.assertRegex(text, r"line 2 of the output is first 'pid \d+', and then 'pid \d+'")
        self.assertEqual(list(self.db.iterdir()), [])

    def test_answers_that_show_no_data(self):
        self.assertIn("add --queries", self.answer(USAGE, self.script(), queries=""))
        self.assertIn("prints no answer", self.answer(USAGE, ["true", "db"]))

    def test_a_program_that_forgets_without_a_crash(self):
        self.assertIn("after a clean exit and a restart",
                      self.answer(USAGE, self.script(AT_START=': > "$1/log"')))

    def test_a_program_that_cannot_run_or_never_ends(self):
        self.assertIn("cannot be run", self.answer(USAGE, ["./missing", "db"]))
        self.assertIn("does not end in time", self.answer(USAGE, self.script(AT_END="sleep 1000"),
                                                          "--workload-seconds", "1"))
        self.assertIn("prints more than", self.answer(USAGE, ["yes", "db"]))

    def test_a_command_that_does_not_name_the_directory(self):
        self.assertIn("no argument of the program names",
                      self.answer(USAGE, ["sh", "-c", "cat > db/log"]))
        done = subprocess.run([PROGRAM, "crash", "run", "--dir", ".", "--image-dir", "../images",
                               "--operations", "../operations", "--", "tee", "log"], cwd=self.db,
                              capture_output=True, text=True)
        self.assertIn("run this command from outside", done.stderr)

    def test_a_program_that_uses_the_tested_directory_in_place_of_its_copy(self):
        self.assertIn("when it was given a copy",
                      self.answer(USAGE, self.script(AT_START="set -- db")))

    def test_files_as_people_save_them(self):
        for text in (b"\xef\xbb\xbfadd a\r\n \r\nadd b", b"add a\radd b\r"):
            self.answer(OK, self.script(), operations=text, queries=b"all\r\n")
            self.assertEqual((self.db / "log").read_text(), "a\nb\n")
        self.assertIn("save it as UTF-8",
                      self.answer(USAGE, self.script(), operations="add a".encode("utf-16")))
        self.assertIn("is empty", self.answer(USAGE, self.script(), operations="\n"))
        (self.top / "operations").unlink()
        self.crash(IO, self.script(), "")

    def test_a_link_that_leads_out_of_the_copies(self):
        self.answer(OK, self.script(), operations="add a")
        (self.db / "outside").symlink_to("../shell")
        self.assertIn("would lead out of a copy", self.crash(USAGE, self.script(), ""))

    def test_options_that_need_a_checker(self):
        for options in (["--recover-cmd", "true"], ["--fail", "sync"], ["--restart"]):
            self.assertIn("cannot be used together", self.answer(USAGE, self.script(), *options))


class RealPrograms(OperationsRun):
    def require(self, program):
        if not shutil.which(program):
            self.skipTest(f"{program} is not installed")

    def test_sqlite(self):
        self.require("sqlite3")
        script = {"operations": "CREATE TABLE t (k PRIMARY KEY, v);\n"
                                "INSERT INTO t VALUES (1, 'a'), (2, 'b');\n"
                                "BEGIN; UPDATE t SET v = 'c'; DELETE FROM t WHERE k = 1; COMMIT;\n",
                  "queries": "SELECT * FROM t;\nPRAGMA integrity_check;\n"}
        for code, level in ((OK, "EXTRA"), (VIOLATION, "OFF")):
            self.answer(code, ["sqlite3", "-cmd", f"PRAGMA synchronous = {level}", "db/test.db"],
                        **script)

    def test_rocksdb_needs_a_sync_before_each_answer(self):
        self.require("ldb")
        self.initial_data = "ldb --db=db --create_if_missing put z 0"
        script = {"operations": "put a 1\nput b 2\ndelete z\n", "queries": "get a\nget b\nget z\n"}
        self.assertIn("is answered with 'Not found", self.answer(
            VIOLATION, ["ldb", "--db=db", "query"], "--model", "ext4", **script))
        synced = ('ldb --db="$1" query | while read -r answer; do sync "$1"/*.log; echo "$answer"; '
                  'done')
        self.answer(OK, ["sh", "-c", synced, "sh", "db"], "--model", "ext4", **script)

    def test_the_example_of_the_manual(self):
        self.require("sqlite3")
        manual = (Path(__file__).parents[3] / "engine/doc/guides/CRASH_OPERATIONS.md").read_text()
        commands = manual.split("<!-- command: sqlite -->\n```sh\n")[1].split("```")[0]
        shown = manual.split("<!-- output: sqlite -->\n```text\n")[1].split("...\n")[0]
        self.db.rmdir()
        self.images.rmdir()
        done = subprocess.run(commands.replace("cinnabar", PROGRAM), shell=True, cwd=self.top,
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, VIOLATION, done.stderr)
        self.assertEqual(done.stdout[:len(shown)], shown)


class OwnStore(OperationsRun):
    parent_folder = None

    def test_it_loses_data_only_if_it_emulates_persistent_memory(self):
        if "STORE_SHELL" not in os.environ:
            self.skipTest("the examples are not built")
        take_disk_path(self, self.top)
        script = {"operations": "put a 1 b 2\nerase a\nput b 3 c 4\n", "queries": "list"}
        self.answer(OK, [os.environ["STORE_SHELL"], "db/pool"], **script)
        self.answer(VIOLATION, [os.environ["STORE_SHELL"], "db/pool", "emulate"], **script)


if __name__ == "__main__":
    unittest.main()
