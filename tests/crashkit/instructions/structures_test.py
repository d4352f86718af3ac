"""Three structures are clean, and the removal of any of their flushes and fences is found."""
import os
import pty
import re
import subprocess
import unittest

from instruction_run import (BUILDS, FENCE, FLUSH, HERE, IS_FULL, NODE, OK, PROGRAM, REPOSITORY,
                             VIOLATION, InstructionRun, lines_that_match)


class Structures(InstructionRun):
    def judge(self, code, build, lines, *options):
        (self.top / "structure.c").write_text("\n".join(lines))
        self.compile(build, "structure.c", "structure")
        return self.crash(code, "./structure insert FILE", "exec ./structure check", "--fixes", "0",
                          "--images", "300", *options)

    def check_structure(self, source, barriers):
        lines = source.read_text().split("\n")
        flushes, fences = lines_that_match(FLUSH, lines), lines_that_match(FENCE, lines)
        self.assertEqual(len(flushes + fences), barriers)
        for build in BUILDS:
            with self.subTest(build=build):
                self.assertNotIn("traced", self.judge(OK, build, lines))
        for turn, removed in enumerate(flushes + fences):
            for build in BUILDS if IS_FULL else [BUILDS[turn % len(BUILDS)]]:
                with self.subTest(build=build, removed=removed):
                    report = self.judge(VIOLATION, build,
                                        [*lines[:removed - 1], "", *lines[removed:]])
                    named = re.findall(r"source: a (\w+) is missing after .*? at structure.c:(\d+)",
                                       report)
                    # Each barrier is at most three lines after the store or flush that needs it.
                    self.assertTrue(any(kind == ("flush" if removed in flushes else "fence") and
                                        0 < removed - int(line) <= 3 for kind, line in named),
                                    report)

    def test_a_sorted_node_that_shifts_its_entries(self):
        self.check_structure(NODE, 4)

    def test_a_hash_table_that_resizes(self):
        self.check_structure(HERE / "resizing_table.c", 6)

    def test_a_queue_with_two_threads(self):
        self.check_structure(HERE / "two_thread_queue.c", 6)

    def test_the_order_of_two_stores_to_one_line_matters(self):
        lines = (HERE / "resizing_table.c").read_text().split("\n")
        (key,) = lines_that_match(r"slot->key = key", lines)
        lines[key - 2:key] = reversed(lines[key - 2:key])
        self.assertIn("has a wrong value", self.judge(VIOLATION, BUILDS[1], lines))

    def test_a_replay_rebuilds_the_image(self):
        lines = [line for line in NODE.read_text().split("\n") if "this flush" not in line]
        command = self.judge(VIOLATION, BUILDS[1], lines).split("replay: ")[1].split("\n")[0]
        subprocess.run(command.replace("cinnabar", PROGRAM, 1), shell=True, cwd=self.top,
                       check=True)
        self.assertEqual((self.top / "violation-1.image").read_bytes(),
                         (self.images / "violation-1.image").read_bytes())

    def test_the_example_of_the_manual(self):
        manual = (REPOSITORY / "engine/doc/guides/CRASH.md").read_text()
        commands = manual.split("<!-- command: node -->\n```sh\n")[1].split("```")[0]
        shown = manual.split("<!-- output: node -->\n```text\n")[1].split("...\n")[0]
        (self.top / NODE.name).write_text(NODE.read_text())
        commands = commands.replace("cinnabar", PROGRAM).replace("/dev/shm", str(self.images))
        done = subprocess.run(commands, shell=True, cwd=self.top, capture_output=True, text=True)
        self.assertEqual(done.returncode, VIOLATION, done.stderr)
        said, shown = (re.sub(r"\+0x\w+", "", text) for text in (done.stdout, shown))
        self.assertEqual(said[:len(shown)], shown)

    def test_a_long_recording_shows_progress_on_a_terminal(self):
        self.compile(BUILDS[1], HERE / "resizing_table.c", "table")
        reader, terminal = pty.openpty()
        self.addCleanup(os.close, reader)
        command = self.command("./table insert FILE 300000", "./table check",
                               "--workload-seconds", "30")
        with subprocess.Popen(command, cwd=self.top, stdout=terminal, stderr=terminal) as running:
            os.close(terminal)
            try:
                shown = b""
                while not re.search(rb"recording: [1-9]\d* stores, flushes and fences", shown):
                    shown += os.read(reader, 1000)
            finally:
                running.kill()


if __name__ == "__main__":
    unittest.main()
