"""With random operations and no checker, each removed flush or fence of a structure is found."""
import random
import re
import subprocess
import unittest

from instruction_run import (BUILDS, FENCE, FLUSH, HERE, IS_FULL, NODE, OK, PROGRAM, VIOLATION,
                             InstructionRun, lines_that_match)

SEED = 1
OPERATIONS = 2000 if IS_FULL else 120
KEYS = 200 if IS_FULL else 24


def script():
    """The keys grow with time, and a key is often asked for soon after it was added."""
    print("seed", SEED)
    numbers = random.Random(SEED)
    operations, added = [], 1
    for index in range(OPERATIONS):
        key = numbers.randint(1, 4 + (KEYS - 4) * index // OPERATIONS)
        if numbers.random() < 1 / 3:
            operations.append(f"add {key}")
            added = key
        else:
            operations.append(f"ask {numbers.choice([key, added])}")
    return operations, [f"ask {key}" for key in range(1, KEYS + 1)]


class Structures(InstructionRun):
    def judge(self, code, kind, build, lines):
        (self.top / "structure.c").write_text("\n".join(lines))
        self.compile(build, HERE / "structure_shell.c", "shell", f"-D{kind}", f"-I{self.top}",
                     '-DSOURCE="structure.c"')
        return self.answer(code, "./shell", *script(), "--fixes", "0", "--seconds",
                           "10" if code == OK and not IS_FULL else "60", "--violations", "3")

    def check_structure(self, kind, source):
        lines = source.read_text().split("\n")
        places = re.search(r"tried at (\d+) of \1 distinct places",
                           self.judge(OK, kind, BUILDS[1], lines))
        self.assertGreater(int(places[1]), 1)
        flushes, fences = lines_that_match(FLUSH, lines), lines_that_match(FENCE, lines)
        for turn, removed in enumerate(flushes + fences):
            with self.subTest(removed=removed):
                report = self.judge(VIOLATION, kind, BUILDS[turn % len(BUILDS)],
                                    [*lines[:removed - 1], "", *lines[removed:]])
                named = re.findall(r"source: a (\w+) is missing after .*? at structure.c:(\d+)",
                                   report)
                self.assertTrue(any(what == ("flush" if removed in flushes else "fence") and
                                    0 < removed - int(line) <= 3 for what, line in named), report)

    def test_a_sorted_node(self):
        self.check_structure("NODE", NODE)

    def test_a_hash_table_that_resizes(self):
        self.check_structure("TABLE", HERE / "resizing_table.c")

    def test_a_queue_with_two_threads(self):
        self.check_structure("QUEUE", HERE / "two_thread_queue.c")

    def test_a_replay_rebuilds_the_image(self):
        lines = [line for line in NODE.read_text().split("\n") if "this flush" not in line]
        report = self.judge(VIOLATION, "NODE", BUILDS[1], lines)
        self.assertRegex(report,
                         r"is answered with '\d' after a crash during operation \d+ \('add ")
        command = report.split("replay: ")[1].split("\n")[0]
        subprocess.run(command.replace("cinnabar", PROGRAM, 1), shell=True, cwd=self.top,
                       check=True)
        self.assertEqual((self.top / "violation-1.image").read_bytes(),
                         (self.images / "violation-1.image").read_bytes())


if __name__ == "__main__":
    unittest.main()
