"""The MapReduce example gives the result of `sort | uniq -c`, whichever processes are killed."""
import os
import pathlib
import random
import subprocess
import time
import unittest

from nodes import EXAMPLES, NodesTest
from program import IS_FULL_SUITE

SEED = int(os.environ.get("CINNABAR_SEED", 1))


class WordCount(NodesTest):
    def launch(self, name, **options):
        if name == "master":
            return self.start(name, f"{EXAMPLES}/example_word_count_master", "input", "job",
                              "unix:m", **options)
        return self.start(name, f"{EXAMPLES}/example_word_count_worker", "unix:m")

    def check_result(self, master):
        self.assertEqual(master.wait(200), 0, self.said("master"))
        words = pathlib.Path("input").read_bytes().split()
        expected = subprocess.check_output("LC_ALL=C sort | LC_ALL=C uniq -c", shell=True,
                                           input=b"\n".join(words))
        self.assertTrue(pathlib.Path("job/result").read_bytes() == expected)
        self.assertRegex(self.said("master"), rf"\b(\d+) of \1 tasks, {len(words)} words\n")
        self.assertEqual(list(pathlib.Path("job").glob("[123]-*")), [])

    def test_workers_and_the_master_are_killed_at_random(self):
        print(f"CINNABAR_SEED={SEED}", flush=True)
        dice = random.Random(SEED)
        words = [dice.randbytes(dice.randint(1, 60)) for _ in range(2000)]
        count = 800_000 if IS_FULL_SUITE else 200_000
        pathlib.Path("input").write_bytes(b" ".join(dice.choices(words, k=count)))

        def tasks_left():
            return len(list(pathlib.Path("job").glob("[123]-*")))

        # The first master dies with a commit in its log that is not in the folder.
        self.assertNotEqual(self.launch("master", crash_at="forced").wait(60), 0)
        running = {name: self.launch(name) for name in ("master", "a", "b", "c")}
        self.hears("master", "tasks")
        kills = 0
        while left := tasks_left():
            self.soon(lambda: tasks_left() < left)
            for name in (dice.choice("abc"), dice.choice(["master", "a", "b"])):
                time.sleep(dice.uniform(0, 0.01))
                self.kill(running[name])
                running[name] = self.launch(name)
                kills += 1
        print(f"{kills} kills")
        self.check_result(running["master"])

    def test_a_missing_an_empty_and_a_changed_input_and_a_result_in_the_way(self):
        self.assertEqual(self.launch("master").wait(20), 1)
        self.assertIn("cannot read 'input'", self.said("master"))
        pathlib.Path("input").touch()
        self.launch("a")
        pathlib.Path("job/result").touch()
        self.assertEqual(self.launch("master").wait(60), 1)
        self.assertIn("'result' exists", self.said("master"))
        os.remove("job/result")
        self.launch("b")
        self.check_result(self.launch("master"))
        pathlib.Path("input").write_text("other")
        self.assertEqual(self.launch("master").wait(20), 1)
        self.assertIn("another input", self.said("master"))


if __name__ == "__main__":
    unittest.main()
