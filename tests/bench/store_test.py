"""A quick run of cinnabar_store_bench, and its table. Usage: store_test.py PROGRAM"""
import json
import pathlib
import subprocess
import sys
import tempfile
import unittest

import figure_page
import figure_tables
from figure_runs import STORE_CASES, NotMeasured, Runs

PAGE = pathlib.Path(__file__).resolve().parents[2] / "engine/doc/BENCHMARKS.md"
PROGRAM = sys.argv.pop(1)


def run(*options: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PROGRAM, "--quick", *options], capture_output=True, text=True)


class StoreBench(unittest.TestCase):
    def test_a_quick_run_fills_the_rows_of_the_page(self) -> None:
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(dir=".")))
        done = run(f"--disk={folder}", "--benchmark_format=json",
                   "--benchmark_filter=" + "|".join(STORE_CASES.values()))
        self.assertEqual(done.returncode, 0, done)
        self.assertEqual(list(folder.iterdir()), [])
        runs = Runs(folder)
        runs.store = json.loads(done.stdout)
        self.assertIn("keeps all its data in memory", runs.store["context"]["cinnabar"])

        lacks_baseline = any("not measured" in runs.store["context"][name]
                             for name in ("rocksdb", "lmdb", "sqlite"))
        if lacks_baseline or any("NOT " in row["label"] for row in runs.store["benchmarks"]):
            self.assertRaises(NotMeasured, figure_tables.store, runs)
            return
        table = figure_tables.store(runs)
        published = figure_page.tables_in(PAGE.read_text("utf-8"))["store"]
        self.assertEqual([row[0] for row in table], [row[0] for row in published])
        for row in table[1:]:
            self.assertRegex(row[1], "[1-9]", row)

    def test_the_other_cases_keep_the_counters_of_release_0_5_0(self) -> None:
        waits = {"commits_per_s", "state_mb", "longest_wait_ms", "median_longest_wait_ms",
                 "save_ms"}
        counters = {"checkpoint/tmpfs/save": waits, "checkpoint/tmpfs/snapshot": waits,
                    "different_keys/tmpfs": {"two_threads_per_s", "ratio_to_one_thread"},
                    "transfers/tmpfs": {"plain_aborted_percent", "exclusive_longest_wait_ms"}}
        done = run("--no_baselines", "--benchmark_format=json",
                   "--benchmark_filter=" + "|".join(counters))
        self.assertEqual(done.returncode, 0, done)
        rows = {row["name"].split("/iterations")[0]: row
                for row in json.loads(done.stdout)["benchmarks"]}
        for case, names in counters.items():
            self.assertLessEqual(names, rows[case].keys(), case)

    def test_bad_options_are_refused(self) -> None:
        for option, code, message in (("--keys=0", 1, "--keys takes a number"),
                                      ("--fast", 1, "unknown option --fast"),
                                      (f"--disk={PAGE}", 2, "is not a directory")):
            done = run(option, "--benchmark_filter=transfers/disk")
            self.assertEqual(done.returncode, code, done)
            self.assertIn(message, done.stdout + done.stderr)


if __name__ == "__main__":
    unittest.main()
