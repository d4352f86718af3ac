"""The search of --file covers a long workload, goes on after violations, and reduces a hang."""
import json
import re
import subprocess
import unittest

from instruction_run import BUILDS, HERE, OK, PROGRAM, VIOLATION, InstructionRun

OBJECTS = r"""
#include <libpmemobj.h>
int main(int argc, char** argv) {
    PMEMobjpool* pool = pmemobj_create(argv[1], "", PMEMOBJ_MIN_POOL, 0600);
    long* root = pmemobj_direct(pmemobj_root(pool, 64));
    for (int i = 0; i < 2; ++i) TX_BEGIN(pool) { pmemobj_tx_zalloc(64, 0); } TX_END
    *root = 1;
    pmemobj_persist(pool, root, 8);
    pmemobj_persist(pool, root, 8);  // line 9
    pmemobj_close(pool);
}
"""


class Coverage(InstructionRun):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.compile(BUILDS[0], HERE / "late_mistakes.c", "pairs")

    def search(self, code, steps, mistakes, *options, check="check"):
        self.text = self.crash(code, f"./pairs run FILE {steps} {mistakes}",
                               f"exec ./pairs {check}", "--json", "report.json", *options)
        return json.loads((self.top / "report.json").read_text())

    def blamed_lines(self, report):
        """Those of main, from which the lost stores were made."""
        return sorted(int(re.match(r"store by .*?from main at late_mistakes.c:(\d+)",
                                   one["order"])[1]) for one in report["violations"])

    def test_a_rare_place_is_tried_before_the_thousandth_common_one(self):
        report = self.search(VIOLATION, 1000, "r", "--fixes", "0", "--violations", "1")
        self.assertGreater(report["violations"][0]["crash_point"], 4000)
        self.assertLess(report["crash_points"], 300)
        self.assertIn("among the images tried", report["violations"][0]["since"])

    def test_a_clean_search_comes_to_every_crash_point_and_place(self):
        report = self.search(OK, 100, "-", "--seconds", "1")
        self.assertEqual((report["crash_points"], report["places"], report["places_tried"]),
                         (402, 6, 6))
        self.assertIn("tried at 6 of 6 distinct places", self.text)

    def test_a_search_that_stops_says_how_many_places_it_has_missed(self):
        report = self.search(VIOLATION, 100, "a", "--fixes", "0", "--violations", "1")
        self.assertEqual((report["places"], report["places_tried"]), (5, 1))

    def test_keeping_going_reports_each_cause_once_and_can_replay_it(self):
        self.assertEqual(len(self.search(VIOLATION, 30, "abr", "--fixes", "0")["violations"]), 2)
        report = self.search(VIOLATION, 30, "abr", "--keep-going")
        first = self.blamed_lines(report)[0]
        self.assertEqual(self.blamed_lines(report), [first, first + 1, first + 2])
        self.assertFalse(report["stopped"])
        command = self.text.split("replay: ")[3].split("\n")[0]
        subprocess.run(command.replace("cinnabar", PROGRAM, 1), shell=True, cwd=self.top,
                       check=True)
        self.assertEqual((self.top / "violation-3.image").read_bytes(),
                         (self.images / "violation-3.image").read_bytes())

    def test_hangs_are_reduced_and_do_not_end_a_search_that_keeps_going(self):
        report = self.search(VIOLATION, 3, "abr", "--keep-going", "--milliseconds", "1000",
                             "--seconds", "500", check="spin")
        self.assertEqual([(one["kind"], one["what"]) for one in report["violations"]],
                         3 * [("hung", "recovery did not finish within 1000 ms")])
        self.assertEqual(len(set(self.blamed_lines(report))), 3)
        self.assertEqual(self.text.count("minimal lost set"), 3)

    def test_only_the_programs_own_flushes_are_called_redundant(self):
        (self.top / "objects.c").write_text(OBJECTS)
        self.compile(BUILDS[0], "objects.c", "objects", "-lpmemobj")
        text = self.crash(OK, "./objects FILE", "true", "--images", "1", "--recovery-crashes", "0")
        self.assertEqual(set(re.findall(r"remark: redundant .*?(objects.c:\d+|$)", text, re.M)),
                         {"objects.c:9"}, text)


if __name__ == "__main__":
    unittest.main()
