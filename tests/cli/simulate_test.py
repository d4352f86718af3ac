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


class SimulateScale(ProgramTest):
    FEW = ("simulate", "scale", "--nodes", 10, "--transactions", 100)

    def test_each_combination_has_a_row_with_the_counts_of_the_protocol(self):
        rows = self.ok_json(*self.FEW, "--participants", "1,4")["results"]
        keys = ("participants", "force_us", "votes", "decisions")
        self.assertEqual([tuple(row[key] for key in keys) for row in rows],
                         [(participants, force, votes, decisions) for participants in (1, 4)
                          for force in (5000, 100, 0.3) for decisions in ("log", "etcd")
                          for votes in ("requested", "reply")])
        for row in rows:
            count, in_etcd = row["participants"], row["decisions"] == "etcd"
            each = {"requested": 4, "reply": 2}[row["votes"]]
            self.assertEqual(row["messages_per_commit"], each * count + 3 * in_etcd, row)
            self.assertEqual(row["forces_per_commit"], count + 1 - in_etcd, row)

    def test_the_options_set_the_times(self):
        words = (*self.FEW, "--coordinators", 1, "--participants", 1, "--votes", "requested",
                 "--force-us", " 7 ", "--round-trip-us", 1000, "--message-us", 20, "--call-us",
                 300, "--cas-us", 5000, "--etcd-operation-us", 0)
        in_log, in_etcd = self.ok_json(*words)["results"]
        self.assertEqual((in_log["commit_p50_us"], in_log["transaction_p50_us"]), (1054, 2354))
        self.assertEqual(in_etcd["commit_p50_us"], 6067)
        self.assertRegex(self.ok(*words).decode(), r"log +requested +1054.0 .* 2354.0 ")

    def test_a_seed_gives_one_result(self):
        first, again, other = (self.ok_json(*self.FEW, "--seed", seed)["results"]
                               for seed in (7, 7, 8))
        self.assertEqual(first, again)
        self.assertNotEqual(first, other)

    def test_a_thousand_nodes(self):
        small, large = self.ok_json("simulate", "scale", "--nodes", "10,1000", "--force-us", "pmem",
                                    "--votes", "reply", "--decisions", "log")["results"]
        self.assertAlmostEqual(large["commits_per_s"] / small["commits_per_s"], 100, delta=5)

    def test_bad_values_are_refused(self):
        many = ",".join(map(str, range(200)))
        for words, sentence in (
                (("--nodes", "10,1001"), "'1001' is not a whole number from 2 to 1000"),
                (("--nodes", ""), "--nodes: "),
                (("--nodes", ","), "--nodes: "),
                (("--force-us", "tape"), "'tape' is neither 'disk' nor 'flash' nor 'pmem' nor a"),
                (("--round-trip-us", "nan"), "'nan' is not a number of microseconds from 0"),
                (("--message-us", "-1"), "'-1' is not a number of microseconds"),
                (("--cas-us", "1ms"), "'1ms' is not a number of microseconds"),
                (("--call-us", 0), "microseconds from 1 to"),
                (("--votes", "early"), "'early' is neither 'requested' nor 'reply'"),
                (("--participants", 10), "--participants 10 must be below --nodes 10"),
                (("--coordinators", 11), "--coordinators 11 must not be above --nodes 10"),
                (("--force-cpu-us", 1), "--force-cpu-us is a part of --force-us"),
                (("--clients", 1000), "lower --clients"),
                (("--force-us", many, "--message-us", many), "more than 10000 combinations")):
            done = self.expect(USAGE, "simulate", "scale", *words)
            self.assertIn(sentence, done.stderr.decode(), words)
            self.assertEqual(done.stdout, b"")
        done = self.expect(USAGE, "simulate", "scale", "--participants", 10, "--json")
        self.assertEqual(json.loads(done.stdout)["error"]["code"], "invalid_argument")


if __name__ == "__main__":
    unittest.main()
