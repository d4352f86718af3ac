"""`cinnabar bench compare`, on made-up results and on real ones in the format of release 0.5.0."""
import copy
import json
import pathlib
import random
import statistics
import unittest

from program import IO, OK, USAGE, VERSION, ProgramTest

VIOLATION = 8
RELEASED = sorted(pathlib.Path(__file__).with_name("released").glob("*.json"))


def force_run(times, **environment):
    """`times` maps each engine to the times of its rounds."""
    return {"schema": 1, "environment": environment, "results": [
        {"engine": engine, "record_bytes": 256, "threads": 1, "round_record_ns": list(rounds)}
        for engine, rounds in times.items()]}


def around(median, spread=0.01, rounds=13):
    return [median * (1 + spread * (4 * i / (rounds - 1) - 2)) for i in range(rounds)]


def scaled(value, factor):
    """Multiplies every figure that has quartiles or rounds, and takes its noise away."""
    if isinstance(value, dict) and "median" in value:
        return dict.fromkeys(value, value["median"] * factor)
    if isinstance(value, dict):
        return {key: 9 * [statistics.median(inner) * factor] if key == "round_record_ns"
                else 9 if key == "rounds" else scaled(inner, factor)
                for key, inner in value.items()}
    return [scaled(inner, factor) for inner in value] if isinstance(value, list) else value


class Compare(ProgramTest):
    def file(self, name, runs):
        path = pathlib.Path(self.folder, name)
        if not isinstance(runs, bytes):
            runs = "\n".join(map(json.dumps, runs if isinstance(runs, list) else [runs])).encode()
        path.write_bytes(runs)
        return path

    def compare(self, code, old, new, *words):
        return self.expect(code, "bench", "compare", self.file("old", old), self.file("new", new),
                           *words)

    def document(self, old, new, *words):
        return json.loads(self.compare(OK, old, new, *words, "--json").stdout)

    def verdicts(self, old, new, *words):
        return [change["verdict"] for change in self.document(old, new, *words)["changes"]]

    def test_only_a_change_beyond_the_noise_and_the_threshold_counts(self):
        old = force_run({"slower": around(100), "faster": around(100), "slightly": around(100, 0),
                         "noisy": around(100, 0.2)})
        new = force_run({"noisy": around(150, 0.2), "slightly": around(104, 0),
                         "faster": around(80), "slower": around(120)})
        self.assertEqual(self.verdicts(old, new), ["noisy", "same", "better", "worse"])
        self.assertEqual(self.verdicts(new, old), ["better", "worse", "same", "noisy"])
        self.assertEqual(self.verdicts(old, new, "--threshold", " 2.5 %")[1], "worse")
        self.assertRegex(self.compare(OK, old, new).stdout.decode(),
                         r"WORSE .*\n  slower, 256 B: time +100 ns +120 ns +\+20% +4.1%\n")
        done = self.compare(VIOLATION, old, new, "--fail-if-worse")
        self.assertIn(b"1 figure is worse", done.stderr)
        self.compare(OK, old, new, "--fail-if-worse", "--threshold", "25")
        self.compare(OK, old, new, "--fail-if-worse", "--only", "faster", "--only", "noisy")

    def test_runs_that_are_too_noisy_to_show_a_change_do_not_pass(self):
        old = force_run({"a": around(100, 0.2), "b": [100]})
        for median in 70, 100, 150:
            new = force_run({"a": around(median, 0.2), "b": [100]})
            done = self.compare(VIOLATION, old, new, "--fail-if-worse")
            self.assertIn(b"no figure could be judged, because the noise exceeds", done.stderr)
            self.assertRegex(done.stdout, rb"too noisy .*\n  a, 256 B: time .* 125%\n")
            self.assertRegex(done.stdout, rb"too few rounds .*\n  b, 256 B: time ")
            self.assertFalse(self.document(old, new)["passed"])
            self.compare(OK, old, new, "--fail-if-worse", "--threshold", "126")

    def test_noisy_rows_are_named_beside_those_that_pass(self):
        run = force_run({"steady": around(100), **{f"n{i}": around(100, 0.2) for i in range(9)}})
        text = self.compare(OK, run, run, "--fail-if-worse").stdout.decode()
        for i in range(9):
            self.assertIn(f"  n{i}, 256 B: time", text.partition("NOT JUDGED: too noisy")[2])
        self.assertIn("1 within 5%, 9 not judged.\nIn 9 figures, the noise could hide", text)
        self.compare(VIOLATION, run, run, "--fail-if-worse", "--only", "n0")

    def test_a_small_gain_does_not_cover_noise_on_the_worse_side(self):
        old = [force_run({"a": around(time, 0)}) for time in (100, 100, 150)]
        self.assertEqual(self.verdicts(old, force_run({"a": around(99, 0)})), ["noisy"])

    def test_a_run_that_is_even_worse_hides_no_change(self):
        old = [force_run({"a": around(100)})] * 3
        for times in (1000, 1000, 12000), (150, 150, 240):
            new = [force_run({"a": around(time)}) for time in times]
            self.assertEqual(self.verdicts(old, new), ["worse"])
            self.assertEqual(self.verdicts(new, old), ["better"])

    def test_runs_on_different_media_are_refused(self):
        runs = [force_run({"a": around(100)}, medium={"file_system": name})
                for name in ("ext4", "tmpfs")]
        self.assertIn(b"file system", self.compare(USAGE, runs[0], runs).stderr)

    def test_a_rate_of_zero_fails(self):
        old = json.loads(RELEASED[0].with_name("device.json").read_text())
        self.compare(VIOLATION, old, scaled(old, 0), "--fail-if-worse")

    def test_noise_alone_is_rarely_a_change_and_a_real_one_is_found(self):
        draw = random.Random(1)
        for old_rounds, new_rounds in (3, 3), (5, 5), (5, 11), (11, 11), (20, 20):
            def run(median, rounds):
                return force_run({str(row): [median * draw.lognormvariate(0, 0.1)
                                             for _ in range(rounds)] for row in range(300)})
            old = run(100, old_rounds)
            with self.subTest(rounds=(old_rounds, new_rounds)):
                found = self.verdicts(old, run(100, new_rounds))
                self.assertLessEqual(found.count("worse") + found.count("better"), 3)
                if old_rounds > 5:
                    self.assertGreaterEqual(self.verdicts(old, run(200, new_rounds)).count("worse"),
                                            297)

    def test_the_noise_between_runs_counts(self):
        def runs(*medians):
            return [force_run({"a": around(median)}) for median in medians]
        self.assertEqual(self.verdicts(runs(100), runs(120)), ["worse"])
        self.assertEqual(self.verdicts(runs(100, 125, 90), runs(120, 95, 130)), ["noisy"])
        found = self.document(runs(100, 103, 98), runs(130, 120, 121))
        self.assertEqual([(one["old"], one["new"], one["verdict"]) for one in found["changes"]],
                         [(100, 121, "worse")])

    def test_too_few_rounds_are_not_judged_and_do_not_pass(self):
        old, new = force_run({"a": [100, 100]}), force_run({"a": [900]})
        self.assertEqual(self.verdicts(old, new), ["unknown"])
        self.assertIn(b"no figure could be judged",
                      self.compare(VIOLATION, old, new, "--fail-if-worse").stderr)
        self.assertEqual(self.verdicts(3 * [old], 3 * [new]), ["worse"])

    def test_rows_that_are_missing_failed_or_zero_do_not_pass(self):
        old = force_run({"a": around(100), "b": around(100)})
        for key, change in (("missing_rows", {"engine": "c"}),
                            ("missing_rows", {"round_record_ns": [0, 0, 0]}),
                            ("missing_rows", {"round_record_ns": None}),
                            ("failed_rows", {"round_record_ns": [], "error": {"code": "io"}}),
                            ("failed_rows", {"round_record_ns": around(1), "verified": False})):
            new = copy.deepcopy(old)
            new["results"][1].update(change)
            with self.subTest(change):
                found = self.document(old, new)
                self.assertEqual((found[key], found["passed"]), (["b, 256 B"], False))
                self.compare(VIOLATION, old, new, "--fail-if-worse")
                if "engine" not in change:
                    self.compare(OK, new, old, "--fail-if-worse")

    def test_a_slower_machine_is_named_and_its_ratios_stay(self):
        def run(ns, cpu):
            results = force_run({"cinnabar": around(ns)}, cpu=cpu, medium={"emulated": True})
            results["results"][0].update(
                domain="cache_line", ratio_to_floor={"q1": 1.1, "median": 1.2, "q3": 1.3},
                ratio_to_fdatasync={"q1": ns, "median": ns, "q3": ns}, rounds=13)
            return results
        old, new = run(100, "Xeon"), run(300, "Atom")
        text = self.compare(VIOLATION, old, new, "--fail-if-worse").stdout
        self.assertIn(b"processor was Xeon, and is Atom", text)
        self.assertIn(b"EMULATED", text)
        self.assertEqual(self.verdicts(old, new, "--relative", "--threshold", "50"), ["same"])

    def test_each_figure_of_the_released_results_has_its_direction(self):
        self.assertEqual(len(RELEASED), 8)
        for path in RELEASED:
            run = {**json.loads(path.read_bytes()), "rounds": 9}
            rows = sum(len(rows) for key, rows in run.items()
                       if key in ("results", "disk_threads", "transfers", "coordinator_killed"))
            with self.subTest(path.name):
                same = self.ok_json("bench", "compare", path, path)["changes"]
                self.assertEqual(len({change["row"] for change in same}), rows)
                self.assertLessEqual({change["verdict"] for change in same},
                                     {"same", "noisy", "unknown"})
                for words in [], ["--relative"]:
                    for change in self.document(scaled(run, 1), scaled(run, 2), *words)["changes"]:
                        is_rate = change["figure"].endswith("_per_s") or change["figure"] in (
                            "ratio", "rate_to_fdatasync", "ratio_to_read", "ratio_to_one_thread",
                            "ratio_to_plain_calls", "ratio_to_grpc")
                        self.assertEqual(change["verdict"], "better" if is_rate else "worse")
                # A long path cannot be wrapped, so these are short wherever the clone is.
                text = self.ok("bench", "compare", path.name, path.name, "--verbose",
                               cwd=path.parent)
                self.assertLessEqual(max(map(len, text.splitlines())), 80)

    def test_new_results_of_a_device_are_compared_with_released_ones(self):
        words = "bench", "device", self.folder, "--seconds", "0.1", "--json"
        old, new = RELEASED[0].with_name("device.json").read_bytes(), self.ok(*words)
        found = self.document(old, new)
        self.assertEqual((len(found["changes"]), found["added_rows"]), (4, ["fsync, 2300 B"]))
        self.assertEqual({change["figure"] for change in self.document(new, new)["changes"]},
                         {"records_per_s", "round_ns_p50", "round_ns_p99"})
        self.assertIn(b"'cinnabar, 2300 B, 4 writers'; run the benchmark with the same options",
                      self.compare(USAGE, new, self.ok(*words, "--writers", 4)).stderr)

    def test_files_from_other_programs_give_the_same(self):
        run = force_run({"größe": around(100)})
        text = json.dumps(run, indent=2, ensure_ascii=False)
        for other in (text.replace("\n", "\r\n").encode("utf-8-sig"), text.encode("utf-16"),
                      ("\ufeff" + text).encode("utf-16-be"), text.replace("256", "256.0").encode(),
                      2 * text.encode("utf-8-sig")):
            self.assertEqual(self.verdicts(run, other), ["same"])
        self.ok("bench", "compare", self.file("old", run), "-", stdin=text.encode())

    def test_bad_files_are_named_with_the_cause(self):
        good = force_run({"a": around(100)})
        text = json.dumps(good, indent=1).encode()
        commit = json.loads(RELEASED[0].with_name("commit.json").read_bytes())
        for bad, sentence in (
                (b" \n", b"is empty"), (text[:-9], b"ends within its JSON, in line"),
                (text + b"\ncinnabar 0.5.0", b"is not JSON in line %d" % (text.count(b"\n") + 2)),
                (text.replace(b"100.0", b"NaN"), b"is not JSON in line"),
                (text.replace(b"100.0", b"1e999"), b"too large"),
                (text.replace(b"100.0", b'"100"'), b"round_record_ns of the row 'a, 256 B'"),
                (text.replace(b"100.0", b"-1"), b"numbers from 0 up"),
                (100_000 * b"[" + 100_000 * b"]", b"has no results of cinnabar bench"),
                ({"benchmarks": []}, b"has no results"), ({**good, "results": []}, b"has no res"),
                ({**good, "results": good["results"] + [7]}, b"a row that names no case"),
                ({"schema": 1, "error": {"message": "no room"}}, b"a run that failed: no room"),
                ({**good, "schema": "1"}, b"has its numbers as text"),
                ([good, commit], b"both bench force and bench commit"),
                (commit, b"from bench commit; compare results of one")):
            with self.subTest(sentence):
                said = self.compare(USAGE, good, bad, "--fail-if-worse").stderr
                self.assertIn(sentence, said)
                self.assertIn(self.folder.encode() + b"/new'", said)
        self.compare(VERSION, good, {**good, "schema": 2})
        for path in self.folder, self.folder + "/none":
            self.assertIn(path.encode(), self.expect(IO, "bench", "compare", path, path).stderr)
        for words in (["--threshold", "-1"], ["--threshold", "2,5"], ["--only", "b"],
                      ["--relative"], ["--json", self.folder + "/./old"]):
            self.compare(USAGE, good, good, *words)
        self.assertEqual(json.loads(pathlib.Path(self.folder, "old").read_bytes()), good)

    def test_names_stay_text(self):
        name = "\033[2J%s%n\nOf 1 figure: 0 worse"
        text = self.compare(OK, force_run({name: around(1)}, cpu=name),
                            force_run({name: around(9)}, cpu="x")).stdout
        self.assertNotIn(b"\033", text)
        self.assertIn(b"%s%n", text)
        self.assertEqual(text.count(b"\nOf 1 figure"), 1)


if __name__ == "__main__":
    unittest.main()
