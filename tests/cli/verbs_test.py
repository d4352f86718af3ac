"""Every verb: its JSON, what is on which stream, and that the reading verbs change nothing."""
import contextlib
import ctypes
import errno
import gzip
import json
import os
import pathlib
import pty
import signal
import struct
import subprocess
import sys
import termios
import time
import unittest

from program import IO, OK, PROGRAM, REFUSED, USAGE, ProgramTest


class Verbs(ProgramTest):
    def test_every_verb_speaks_json(self):
        made = self.ok_json("create", self.pool, "--size", "16M", "--segment-size", "64K")
        self.assertEqual((made["pool_bytes"], made["segment_bytes"]), (16 << 20, 64 << 10))
        self.assertEqual(self.ok_json("stream", "add", self.pool, "s")["stream"], "s")
        self.ok_json("stream", "add", self.pool, "t", "--writers", "many")
        self.assertEqual(self.ok_json("stream", "list", self.pool)["streams"],
                         [{"name": "s", "writers": "one", "reserve": False},
                          {"name": "t", "writers": "many", "reserve": False}])
        service = self.ok_json("service", "add", self.pool, "v", "--stream", "t")["service"]
        appended = self.ok_json("append", self.pool, "--stream", "t", "--service", "v",
                                stdin=b"ab\nc\n")
        self.assertEqual((appended["records"], appended["payload_bytes"]), (2, 5))

        first, second = self.json_lines("dump", self.pool, "--stream", "t")
        self.assertEqual(first["lsn"], appended["first_lsn"])
        self.assertEqual(second["lsn"], appended["last_lsn"])
        self.assertEqual((first["payload_bytes"], first["payload_base64"]), (3, "YWIK"))
        self.assertEqual(second["payload_base64"], "Ywo=")
        self.assertEqual(first["service"], service["number"])
        self.assertEqual(first["durability"], "forced")

        released = self.ok_json("release", self.pool, "--service", "v", "--to", second["lsn"])
        self.assertEqual(released["low_water_lsn"], second["lsn"])
        self.assertEqual(self.ok_json("service", "list", self.pool)["services"],
                         [{"name": "v", "number": service["number"], "stream": "t",
                           "low_water_lsn": second["lsn"]}])
        info = self.ok_json("info", self.pool)
        self.assertEqual(info["segment_bytes"], 64 << 10)
        self.assertEqual({stream["name"] for stream in info["streams"]}, {"s", "t"})
        self.assertEqual(info["services"][0]["low_water_lsn"], second["lsn"])
        self.assertIn("page", info["medium"]["sentence"])
        self.assertTrue(info["recovery"]["clean"])
        self.assertEqual(self.ok_json("check", self.pool)["damage"], [])
        self.ok_json("service", "remove", self.pool, "v")
        self.ok_json("stream", "remove", self.pool, "t")
        self.assertEqual(self.ok_json("stream", "list", self.pool)["streams"],
                         [{"name": "s", "writers": "one", "reserve": False}])
        self.assertEqual(self.ok_json("service", "list", self.pool)["services"], [])

    def test_a_node_s_stream_is_its_own(self):
        """What its services hold is no space to give away, and they know it by their numbers."""
        self.create()
        self.ok("stream", "add", self.pool, "transactions", "--writers", "many")
        self.ok("service", "add", self.pool, "accounts", "--stream", "transactions")
        lsn = self.ok_json("append", self.pool, "--stream", "transactions", "--service",
                           "accounts", stdin=b"y\n" * 3000)["last_lsn"]
        self.ok("service", "add", self.pool, "node 1", "--stream", "transactions")
        for words in (["append", self.pool, "--stream", "transactions"],
                      ["release", self.pool, "--service", "accounts", "--to", lsn],
                      ["service", "add", self.pool, "more", "--stream", "transactions"],
                      ["service", "remove", self.pool, "accounts"],
                      ["stream", "remove", self.pool, "transactions"]):
            done = self.run_program(*words, stdin=b"z\n")
            self.assertEqual(done.returncode, USAGE, words)
            self.assertIn(b"belongs to a node, which would lose", done.stderr)

    def test_what_a_node_holds_is_no_room_for_others(self):
        """It fills the pool, and the other stream has nothing to give."""
        self.create()
        self.ok("stream", "add", self.pool, "transactions", "--writers", "many")
        self.ok("service", "add", self.pool, "accounts", "--stream", "transactions")
        much = (b"y" * 9999 + b"\n") * 1700
        full = self.run_program("append", self.pool, "--stream", "transactions", "--service",
                                "accounts", "--force", "end", stdin=much)
        self.assertIn(b"--service accounts --to", full.stderr, "it is no node's yet")
        self.ok("service", "add", self.pool, "node 1", "--stream", "transactions")
        full = self.run_program("append", self.pool, "--stream", "s", "--force", "end", stdin=much)
        self.assertIn(b"to add space: cinnabar grow", full.stderr)

    def test_a_stream_with_a_restart_reserve(self):
        self.create()
        self.ok("stream", "add", self.pool, "careful", "--reserve")
        self.assertEqual(self.ok_json("stream", "list", self.pool)["streams"][1],
                         {"name": "careful", "writers": "one", "reserve": True})
        info = self.ok_json("info", self.pool)
        self.assertEqual(info["segments_kept_back"], 3)
        self.assertTrue(info["streams"][1]["reserve"])
        self.assertIn(b"3 of them reserved", self.ok("info", self.pool))
        small = self.pool + ".small"
        self.ok("create", small, "--size", "15M", "--segment-size", "2M")
        done = self.expect(REFUSED, "stream", "add", small, "careful", "--reserve")
        self.assertIn(b"free segments", done.stderr)
        self.assertEqual(self.ok("stream", "list", small), b"")

    def json_lines(self, *words, **options):
        documents = [json.loads(line)
                     for line in self.ok(*words, "--json", **options).splitlines()]
        for document in documents:
            self.assertEqual(document["schema"], 1)
        return documents

    def test_acknowledgements_in_json(self):
        self.create()
        *acks, summary = self.json_lines("append", self.pool, "--stream", "s", "--ack",
                                         stdin=b"a\nb\n")
        self.assertEqual([ack["acknowledged_lsn"] for ack in acks],
                         [summary["first_lsn"], summary["last_lsn"]])

    def test_errors_in_json(self):
        done = self.expect(IO, "info", self.pool, "--json")
        self.assertEqual(json.loads(done.stdout)["error"]["code"], "not_found")

    def test_data_on_stdout_talk_on_stderr(self):
        done = self.expect(OK, "create", self.pool, "--size", "16M")
        self.assertEqual(done.stdout, b"")
        self.assertIn(b"16 MiB", done.stderr)
        self.ok("stream", "add", self.pool, "s")
        done = self.expect(OK, "append", self.pool, "--stream", "s", stdin=b"a\n")
        self.assertEqual(done.stdout, b"")
        done = self.expect(OK, "dump", self.pool, "--stream", "s")
        self.assertEqual((done.stdout, done.stderr), (b"a\n", b""))

    def test_reading_verbs_change_nothing(self):
        self.create()
        self.ok("service", "add", self.pool, "v", "--stream", "s")
        self.append(b"a\nb\n")
        before = self.file_bytes()
        for words in (["info"], ["check"], ["stream", "list"], ["service", "list"],
                      ["dump", "--stream", "s"]):
            self.ok(*words, self.pool)
            self.assertEqual(self.file_bytes(), before, words)

    def test_fall_backs_are_named(self):
        """On a system without membarrier and without wiping on fork."""
        self.create()
        self.ok("append", self.pool, "--stream", "s", stdin=b"a\n",
                preexec_fn=refuse_membarrier_and_wipe_on_fork)
        notes = self.ok_json("info", self.pool,
                             preexec_fn=refuse_membarrier_and_wipe_on_fork)["recovery"]["notes"]
        for word in ("membarrier", "fork"):
            self.assertEqual(len([note for note in notes if word in note]), 1, notes)
        text = self.ok("info", self.pool, preexec_fn=refuse_membarrier_and_wipe_on_fork)
        self.assertRegex(text, rb"(?m)^note .*membarrier.*locked instruction")
        done = self.expect(OK, "check", self.pool, preexec_fn=refuse_membarrier_and_wipe_on_fork)
        self.assertIn(b"membarrier", done.stderr)

    def test_usage_errors(self):
        self.create()
        for words in ([], ["no-such-verb"], ["create"], ["create", self.pool, "--size", "many"],
                      ["create", self.pool, "--size", "1T"], ["info", self.pool, "--nonsense"],
                      ["create", self.pool + "2", "--segment-size", "3K"],
                      ["create", self.pool + "2", "--size", "99999999999G"],
                      ["stream"], ["stream", "add", self.pool, "x", "--writers", "some"],
                      ["stream", "add", self.pool, "a/b"], ["append", self.pool],
                      ["append", self.pool, "--stream", "s", "--force", "0"],
                      ["append", self.pool, "--stream", "s", "--force", "often"],
                      ["append", self.pool, "--stream", "s", "--emulate", "magic"],
                      ["append", self.pool, "--stream", "s", "--lock-timeout", "-1"],
                      ["release", self.pool, "--service", "v"], ["bench"],
                      ["bench", "force", "--record-bytes", "7"],
                      ["bench", "force", "--segments", "cold"]):
            with self.subTest(words):
                done = self.expect(USAGE, *words)
                self.assertEqual(done.stdout, b"")
                self.assertNotEqual(done.stderr, b"")
        self.assertEqual(os.listdir(self.folder), ["pool"])

    def test_a_word_that_is_no_verb_is_named_with_the_verbs(self):
        for words, wrong, verbs in ((["frob"], b"'cinnabar frob'", b"append, dump, check"),
                                    (["frob", "--json"], b"'cinnabar frob'", b"append, dump"),
                                    (["stream", "drop", self.pool], b"'cinnabar stream drop'",
                                     b"list, add, remove"),
                                    ([], b"missing subcommand", b"append, dump, check"),
                                    (["service"], b"after 'cinnabar service'", b"list, add"),
                                    (["--frob"], b"no option '--frob'", b"")):
            with self.subTest(words):
                done = self.expect(USAGE, *words)
                self.assertIn(wrong, done.stderr)
                self.assertIn(verbs, done.stderr)
                self.assertEqual(len(done.stderr.splitlines()), 1)

    def test_a_name_that_is_not_there_is_answered_with_those_that_are(self):
        self.create()
        self.ok("stream", "add", self.pool, "t")
        self.ok("service", "add", self.pool, "v", "--stream", "t")
        for words in (["append", "--stream", "x"], ["dump", "--stream", "x"],
                      ["stream", "remove", "x"], ["service", "add", "y", "--stream", "x"]):
            with self.subTest(words):
                at = 2 if words[0] in ("stream", "service") else 1
                done = self.expect(IO, *words[:at], self.pool, *words[at:])
                self.assertIn(b"streams of this pool: 's', 't'", done.stderr)
        for words in (["release", self.pool, "--service", "x", "--to", "0"],
                      ["service", "remove", self.pool, "x"]):
            done = self.expect(IO, *words)
            self.assertIn(b"services of this pool: 'v'", done.stderr)

    def test_a_record_of_a_service_of_another_stream_is_refused(self):
        self.create()
        self.ok("stream", "add", self.pool, "t")
        self.ok("service", "add", self.pool, "v", "--stream", "t")
        self.ok("service", "add", self.pool, "w", "--stream", "s")
        for name in ("v", "1", "x"):
            with self.subTest(name):
                done = self.expect(IO, "append", self.pool, "--stream", "s", "--service", name,
                                   stdin=b"a\n")
                self.assertIn(b"services of this stream: 'w'\n", done.stderr)
        self.assertEqual(self.dump(), b"")
        self.append(b"a\n", "--service", "w")

    def test_sizes_have_one_form_in_text(self):
        made = self.expect(OK, "create", self.pool, "--size", "16M", "--segment-size", "64K")
        self.ok("stream", "add", self.pool, "s")
        appended = self.expect(OK, "append", self.pool, "--stream", "s", stdin=b"x" * 1023 + b"\n")
        copied = self.expect(OK, "copy", self.pool, self.pool + ".copy")
        info = self.ok("info", self.pool)
        for text, size in ((made.stderr, b"16 MiB in segments of 64 KiB"),
                           (appended.stderr, b"1 record, 1 KiB,"), (copied.stderr, b"16 MiB"),
                           (info, b"16 MiB\n")):
            self.assertIn(size, text)
            self.assertNotRegex(text, rb"\d bytes")

    def test_help_and_version(self):
        self.assertIn(b"append", self.ok("--help"))
        self.assertIn(b"--length-prefixed", self.ok("append", "--help"))
        self.assertRegex(b" ".join(self.ok("stream", "add", "--help").split()),
                         rb"reservations.* The command line writes none")
        self.assertIn(b"cinnabar check", b" ".join(self.ok("info", "--help").split()))
        self.assertRegex(self.ok("--version"), rb"^cinnabar \d+\.\d+\.\d+\n$")

    def test_names_that_are_not_there_or_are_already(self):
        self.create()
        self.ok("service", "add", self.pool, "v", "--stream", "s")
        for words in (["append", "--stream", "x"], ["dump", "--stream", "x"],
                      ["append", "--stream", "s", "--service", "x"],
                      ["append", "--stream", "s", self.folder + "/no-file"],
                      ["release", "--service", "x", "--to", "0"],
                      ["stream", "remove", self.pool, "x"], ["service", "remove", self.pool, "x"],
                      ["service", "add", self.pool, "y", "--stream", "x"]):
            with self.subTest(words):
                if self.pool not in words:
                    words.insert(1, self.pool)
                self.expect(IO, *words)
        for words in (["create", self.pool], ["stream", "add", self.pool, "s"],
                      ["service", "add", self.pool, "v", "--stream", "s"]):
            with self.subTest(words):
                self.expect(REFUSED, *words)
        done = self.run_program("stream", "remove", self.pool, "s")
        self.assertIn(done.returncode, (USAGE, REFUSED))
        self.assertIn(b"'v'", done.stderr)

    def test_output_that_cannot_be_written(self):
        if not os.path.exists("/dev/full"):
            self.skipTest("no /dev/full here")
        self.create()
        self.append(b"a\n" * 1000)
        for words in (["dump", self.pool, "--stream", "s"], ["info", self.pool],
                      ["check", self.pool, "--json"]):
            with self.subTest(words), open("/dev/full", "wb") as full:
                done = subprocess.run([PROGRAM, *words], stdout=full, stderr=subprocess.PIPE,
                                      timeout=60)
                self.assertEqual(done.returncode, IO)
                self.assertIn(b"standard output", done.stderr)

    def test_the_help_has_every_verb_under_a_job(self):
        text = self.ok("--help")
        self.assertIn(b"\nInspect a pool:\n  info ", text)
        self.assertNotIn(b"Subcommands:", text)

    def test_bench_force(self):
        bench = ["bench", "force", "--quick", "--rounds", "1", "--slice-ms", "2",
                 "--record-bytes", "256", "--only", "cinnabar", "--area", "16M"]
        if b"bench" not in self.ok("--help"):
            self.skipTest("built without the benchmark")
        path = os.path.join(self.folder, "results.json")
        done = self.expect(OK, *bench, "--json", path)
        with open(path, "rb") as file:
            results = json.load(file)
        self.assertEqual(results["schema"], 1)
        self.assertIn("cinnabar", {row["engine"] for row in results["results"]})
        self.assertIn(b"cinnabar", done.stdout)
        self.assertEqual(json.loads(self.ok(*bench, "--json"))["schema"], 1)

    def test_bench_that_is_stopped_leaves_no_file(self):
        """By the terminal, which signals the workers too, and by whoever ends the program alone."""
        if b"bench" not in self.ok("--help"):
            self.skipTest("built without the benchmark")
        for bench in (["force", "--rounds", "99999", "--record-bytes", "256", "--only",
                       "cinnabar,msync,fdatasync", "--area", "8M", "--disk-directory", self.folder],
                      ["recovery", "--rounds", "100", "--scan", "64M", "--log", "64M"]):
            for number, everybody in ((signal.SIGINT, True), (signal.SIGTERM, False)):
                with self.subTest(bench=bench[0], signal=number):
                    process = subprocess.Popen(
                        [PROGRAM, "bench", *bench, "--directory", self.folder],
                        stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, start_new_session=True)
                    self.addCleanup(process.kill)
                    while not os.listdir(self.folder):
                        self.assertIsNone(process.poll())
                        time.sleep(0.01)
                    time.sleep(0.3)
                    (os.killpg if everybody else os.kill)(process.pid, number)
                    _, talk = process.communicate(timeout=30)   # minutes otherwise
                    self.assertEqual(process.returncode, IO, talk)
                    self.assertIn(f"stopped by signal {number.value}".encode(), talk)
                    self.assertEqual(os.listdir(self.folder), [])


class Help(ProgramTest):
    PACKAGE = pathlib.Path(__file__).parents[2] / "tools" / "package"

    def verbs(self, *words):
        """Yields the words of this verb and of all below it, with their descriptions."""
        verb = self.ok_json("help", *words)
        yield words, verb
        for below in verb["verbs"]:
            if below not in ("serve", "txn", "kv") or os.path.exists(PROGRAM + "-node"):
                yield from self.verbs(*words, below)

    def test_every_help_fits_eighty_columns_and_loses_no_word(self):
        for words, verb in self.verbs():
            with self.subTest(words):
                text = self.ok(*words, "--help").decode()
                self.assertEqual(self.ok("help", *words).decode(), text)
                self.assertLessEqual(max(map(len, text.splitlines())), 80)
                self.assertEqual(verb["command"].split(), ["cinnabar", *words])
                for block in verb["blocks"]:
                    self.assertIn(" ".join(f"{block['term']} {block['text']}".split()),
                                  " ".join(text.split()))

    def test_the_help_keeps_its_tables_lists_and_examples(self):
        self.assertRegex(self.ok("bench", "help", "force").decode(),
                         r"\n  floor +the hardware .*\n {24}\w.*\n  cinnabar +this log")
        text = self.ok("crash", "help", "run").decode()
        for part in ("\n  0      The image", "\n- It is dynamically", "images \\\n      --recover"):
            self.assertIn(part, text)
        self.assertRegex(text, r"\n  --image-dir DIR +Directory[^(]*\(required\)")
        self.assertRegex(
            text, r"\(needs\s+--dir;\s+not\s+with\s+--fail,\s+--printed-only,\s+--operations\)")

    def test_a_mistyped_word_gets_a_suggestion(self):
        for typed, meant in (("craete", "cinnabar create"), ("INFO", "cinnabar info"),
                             ("benchmark", "cinnabar bench"), ("import", "cinnabar import-pmemlog"),
                             ("compare a b", "cinnabar bench compare"),
                             ("help bench devcie", "cinnabar bench device"),
                             ("crash rnu", "cinnabar crash run"), ("version", "cinnabar --version"),
                             ("--verison", "--version"), ("create p --sise=1M", "--size")):
            with self.subTest(typed):
                said = self.expect(USAGE, *typed.split(), cwd=self.folder).stderr.decode()
                self.assertIn(f"(did you mean '{meant}'?)", said)
        for typed in "frob", "x", "info p --nonsense":
            self.assertNotIn(b"did you mean", self.expect(USAGE, *typed.split()).stderr)

    def test_a_mistyped_option_is_named_instead_of_its_consequences(self):
        for typed, named in (("grow p --siz 1M", "--siz (did you mean '--size'?)"),
                             ("grow --siz=1M", "--siz=1M (did you mean '--size'?)"),
                             ("grow p -size 1M", "-size (did you mean '--size'?)"),
                             ("create p --sise 1M", "--sise (did you mean '--size'?)"),
                             ("append p --jsno", "--jsno (did you mean '--json'?)"),
                             ("stream add p --jsno", "--jsno (did you mean '--json'?)"),
                             ("crash run --dri d -- ls -l", "--dri (did you mean '--dir'?)"),
                             ("grow p --nonsense 1M", "--nonsense")):
            with self.subTest(typed):
                said = self.expect(USAGE, *typed.split(), cwd=self.folder).stderr.decode()
                self.assertIn(f": unexpected argument: {named}; see: ", said)
        self.assertIn(b"--size is missing; see", self.expect(USAGE, "grow", "--", "--siz").stderr)

    def test_the_manual_has_a_page_for_every_verb(self):
        subprocess.run([sys.executable, "-B", self.PACKAGE / "manual.py", os.path.dirname(PROGRAM),
                        self.folder], check=True)
        for words, verb in self.verbs():
            path = pathlib.Path(self.folder, "-".join(["cinnabar", *words]) + ".1.gz")
            page = gzip.decompress(path.read_bytes()).decode()
            rows = [block for block in verb["blocks"] if block["kind"] == "row"]
            self.assertEqual(page.count("\n.TP\n"), len(rows), words)

    def test_bash_completes_and_runs_nothing(self):
        script = 'source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); ' \
                 '_cinnabar "$1" "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[*]}"'
        for line, words in (("cre", "create"), ("crash ", "log run"), ("help bench dev", "device"),
                            ("create a.pool --s", "--size --segment-size"), ("create a.pool ", ""),
                            ("append --force ", "every end"), ("crash run --model ", "posix ext4"),
                            ("bench force --segments ", "warm recycled"),
                            ("create a.pool --size ", ""), ("atomic . -- touch file --d", "")):
            done = subprocess.run(["bash", "-c", script, self.PACKAGE / "completion.bash", PROGRAM,
                                   *line.split(" ")], capture_output=True, cwd=self.folder)
            self.assertEqual((done.stdout.decode(), done.stderr), (words + "\n", b""), line)
        self.assertEqual(os.listdir(self.folder), [])

    def test_a_terminal_gets_a_long_path_whole(self):
        mirror = os.path.join(self.folder, 12 * "a long name ")
        self.create("--mirror", mirror)
        ours, theirs = pty.openpty()
        termios.tcsetwinsize(theirs, (24, 80))
        subprocess.run([PROGRAM, "mirror", self.pool], stdout=theirs, check=True)
        self.assertEqual(os.read(ours, 4096).rstrip(b"\r\n"), mirror.encode())
        for end in ours, theirs:
            os.close(end)

    def test_a_terminal_of_eighty_columns_gets_no_longer_line(self):
        self.create()
        for words in (["frob"], ["create", self.pool + "2", "--size", "16M"], ["info", self.pool],
                      ["crash", "log", "--scenario", "closing", "--images", "1"],
                      ["simulate", "scale", "--nodes", "4", "--transactions", "20"]):
            ours, theirs = pty.openpty()
            termios.tcsetwinsize(theirs, (24, 80))
            said = b""
            with subprocess.Popen([PROGRAM, *words], stdout=theirs, stderr=theirs) as running:
                os.close(theirs)
                with contextlib.suppress(OSError):  # The program has closed the terminal.
                    while part := os.read(ours, 4096):
                        said += part
            os.close(ours)
            self.assertEqual(running.returncode, USAGE if words == ["frob"] else OK, said)
            self.assertLessEqual(max(map(len, said.replace(b"\033[K", b"").splitlines())), 80, said)


def refuse_membarrier_and_wipe_on_fork():
    """A seccomp filter of this process and those it becomes; x86-64."""
    membarrier, madvise, wipe_on_fork = 324, 28, 18
    load, equal, answer, allow, refuse = 0x20, 0x15, 0x06, 0x7FFF0000, 0x00050000
    program = b"".join(struct.pack("<HBBI", *step) for step in (
        (load, 0, 0, 0),                                # the number of the call
        (equal, 0, 1, membarrier), (answer, 0, 0, refuse | errno.ENOSYS),
        (equal, 0, 3, madvise), (load, 0, 0, 16 + 2 * 8),
        (equal, 0, 1, wipe_on_fork), (answer, 0, 0, refuse | errno.EINVAL),
        (answer, 0, 0, allow)))
    steps = ctypes.create_string_buffer(program, len(program))
    filter_of_steps = struct.pack("<HxxxxxxQ", len(program) // 8, ctypes.addressof(steps))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(38, 1, 0, 0, 0) != 0 or libc.prctl(22, 2, filter_of_steps) != 0:
        raise OSError(ctypes.get_errno(), "no seccomp filter here")


if __name__ == "__main__":
    unittest.main()
