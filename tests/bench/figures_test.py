"""tools/figures: how it reads, compares and rewrites the pages. Usage: figures_test.py BUILD"""
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

import figure_page
from figure_tables import TABLES, number

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = sys.argv.pop(1)
PAGES = "README.md", "engine/doc/BENCHMARKS.md"


class Figures(unittest.TestCase):
    def test_only_marked_tables_are_rewritten(self):
        table = "| case | ratio |\n|---|---|\n| a | 1 |\n"
        page = f"{table}\n<!-- figures: one -->\n{table}\nText.\n"
        new = {"one": [["case", "ratio"], ["b", "2"], ["a", "3"]]}
        self.assertEqual(figure_page.beside(new["one"], figure_page.tables_in(page)["one"]),
                         "  case  ratio\n  b     2 (none)\n  a     3 (1)")
        page = figure_page.rewritten(page, new)
        self.assertEqual(figure_page.tables_in(page), new)
        self.assertTrue(page.startswith(table) and page.endswith("|\n\nText.\n"), page)

    def test_a_table_that_was_not_measured_stays(self):
        page = "<!-- figures: one -->\n| case |\n|---|\n| a |\n"
        self.assertEqual(figure_page.rewritten(page, {"other": [["case"], ["b"]]}), page)

    def test_rows_of_one_name_are_compared_in_order(self):
        table = [["case", "ratio"], ["a", "1"], ["a", "2"]]
        self.assertNotIn("(", figure_page.beside(table, table))

    def test_numbers_have_three_digits(self):
        self.assertEqual([number(n) for n in (0.7123, 16.0, 1234567)], ["0.712", "16", "1,230,000"])

    def test_the_pages_have_every_table(self):
        text = "".join((ROOT / page).read_text("utf-8") for page in PAGES)
        self.assertEqual(figure_page.tables_in(text).keys(), TABLES.keys())

    def test_a_measured_figure_is_shown_beside_the_published_one(self):
        done = subprocess.run([ROOT / "tools/figures", "--build", BUILD, "--only", "batch"],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done)
        published = figure_page.tables_in((ROOT / PAGES[1]).read_text("utf-8"))["batch"][1][1]
        self.assertRegex(done.stdout, rf"as a batch +([\d.]+ × \()?{published}")

    def test_a_run_that_fails_writes_nothing(self):
        copy = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "bench/figures", copy / "bench/figures")
        subprocess.run(["cp", "--parents", *PAGES, "tools/figures", copy], cwd=ROOT, check=True)
        (copy / "CMakeCache.txt").touch()
        done = subprocess.run([copy / "tools/figures", "--build", copy, "--write"],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, 1)
        self.assertIn("nothing was written", done.stderr)
        for page in PAGES:
            self.assertEqual((copy / page).read_bytes(), (ROOT / page).read_bytes())


if __name__ == "__main__":
    unittest.main()
