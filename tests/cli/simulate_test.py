"""`cinnabar simulate`: what it prints, how a violation is told, and what it says of bad words."""
import glob
import json
import signal
import subprocess
import time
import unittest

from program import OK, PROGRAM, USAGE, ProgramTest, full_suite_only

VIOLATION = 8
SMALL = ("--nodes", 3, "--transactions", 20)


class SimulateCommit(ProgramTest):
    def clean_run(self):
        done = json.loads(self.ok("simulate", "commit", "--seeds", 30, *SMALL, "--json"))
        self.assertEqual((done["schema"], done["runs"], done["failures"]), (1, 30, []))
        self.assertGreater(done["committed"], 100)
        self.assertGreater(done["power_failures"], 10)
        self.assertGreater(len(done["places"]), 3)
        return done

    def test_a_clean_run_says_what_it_was(self):
        self.clean_run()

    @full_suite_only
    def test_the_text_says_what_the_json_says(self):
        done = self.clean_run()
        text = self.ok("simulate", "commit", "--seeds", 30, *SMALL).decode()
        self.assertRegex(text, r"(?m)^30 runs of 3 nodes and 20 transactions: clean; \d+ runs per")
        self.assertIn(f"committed {done['committed']}, aborted {done['aborted']}", text)

    def test_a_seed_is_a_story(self):
        story = self.ok("simulate", "commit", "--seed", 3, *SMALL, "--story")
        self.assertGreater(story.count(b"begins"), 10)
        self.assertEqual(story, self.ok("simulate", "commit", "--seed", 3, *SMALL, "--story"))

    @full_suite_only
    def test_a_violation_is_told_and_its_seed_shows_it_again(self):
        words = ("simulate", "commit", "--break", "vote_given_early")
        done = json.loads(self.expect(VIOLATION, *words, "--seeds", 500, "--json").stdout)
        failure = done["failures"][-1]
        seed = failure["where"].removeprefix("seed ")
        text = self.expect(VIOLATION, *words, "--seed", seed).stdout.decode()
        self.assertIn(f"seed {seed}: {failure['what']}\n  source: {done['source']}\n", text)
        self.assertIn("\n".join(failure["time_line"]), text)
        self.assertRegex(text, r"(?m)^ +\d+\.\d{3} ms  node \d  \d\.\d+\.\d+ VIOLATION: ")

    def test_words_that_cannot_be(self):
        for words, sentence in (
                (("--seed", "x"), "'x' is not a whole number"),
                (("--nodes", 0), "from 1 to 99"),
                (("--seeds", 0), "'0' is below 1"),
                (("--seed", 1, "--seeds", 2), "cannot be used together"),
                (("--story",), "requires"),
                (("--break", "nothing"), "unknown mutant 'nothing'; choose from: outcome_told")):
            done = self.expect(USAGE, "simulate", "commit", *words)
            self.assertIn(sentence, done.stderr.decode(), words)
            self.assertEqual(done.stdout, b"")

    def test_it_leaves_nothing(self):
        """Nor where it is told to end, or nobody reads on."""
        for words, end in (((*SMALL, "--seed", 1), OK),
                           (("--seed", 1, "--transactions", 500, "--story"), -signal.SIGPIPE),
                           (("--seeds", 1000000), -signal.SIGINT),
                           (("--seeds", 1000000), -signal.SIGTERM)):
            with subprocess.Popen([PROGRAM, "simulate", "commit", *map(str, words)],
                                  stdout=subprocess.PIPE) as running:
                if "--seeds" in words:
                    while not self.pools_of(running):
                        time.sleep(0.01)
                    running.send_signal(-end)
                running.stdout.readline()  # and no more
            self.assertEqual(running.returncode, end)
            self.assertEqual(self.pools_of(running), [])

    def pools_of(self, running):
        return glob.glob(f"/dev/shm/cinnabar-cluster.{running.pid}.*")


if __name__ == "__main__":
    unittest.main()
