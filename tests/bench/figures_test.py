"""tools/figures: how it reads, compares and rewrites the pages. Usage: figures_test.py BUILD"""
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest
from xml.etree import ElementTree

import figure_chart
import figure_page
from figure_runs import Runs
from figure_summary import force_costs, summaries
from figure_tables import TABLES, number

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = sys.argv.pop(1)
PAGES = "README.md", "engine/doc/BENCHMARKS.md"
CHART = "engine/doc/force.svg"


def published_tables() -> dict[str, figure_page.Table]:
    return figure_page.tables_in("".join((ROOT / page).read_text("utf-8") for page in PAGES))


def contents(root: pathlib.Path) -> list[str]:
    return [(root / name).read_text("utf-8") for name in (*PAGES, CHART)]


def set_cell(table: figure_page.Table, row: list[str], column: str, text: str) -> None:
    (found,) = (cells for cells in table if cells[:len(row)] == row)
    found[table[0].index(column)] = text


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
        self.assertEqual(published_tables().keys(), {*TABLES, "summary", "readme"})

    def test_tables_between_nodes_have_the_published_headings(self) -> None:
        runs = Runs(pathlib.Path(BUILD))
        released = ROOT / "tests/bench/released"
        report = json.loads((released / "processes.json").read_text("utf-8"))
        runs.processes = {"tcp": {**report, "metadata_cpu_us": None}, "grpc": report}
        for name in "processes", "calls":
            self.assertEqual(TABLES[name](runs)[0], published_tables()[name][0])

        shape = {"operation": "call", "tls": False, "clients": 1, "participants": 1}
        runs.links = {"results": [
            {**shape, "link": link, "us": {"median": us}, "grpc_us": {"median": 200},
             "ratio_to_grpc": {"median": 200 / us}} for link, us in (("tcp", 20), ("ucx", 5))]}
        headings, row = TABLES["links"](runs)
        self.assertEqual(headings, published_tables()["links"][0])
        self.assertEqual([row[headings.index(link)] for link in ("TCP", "UCX", "gRPC")],
                         ["20 µs", "5 µs", "200 µs"])

    def test_larger_is_better_in_the_readme(self) -> None:
        """Here cinnabar is twice as fast as every peer, in cells of times and of rates."""
        tables = published_tables()
        for name, row, column, text in (
                ("force", ["256 B"], "cinnabar", "0.50 ×"),
                ("force", ["256 B"], "libpmemlog", "1.00 ×"),
                ("disk", ["256 B"], "rate against `fdatasync`", "2.00 ×"),
                ("group_commit", ["256 B, 32 threads"], "RocksDB", "2.00 ×"),
                ("store", ["disk, four puts, 32 threads"], "against `TransactionDB`", "2 ×"),
                ("links", ["transaction", "no", "1", "1"], "TCP against gRPC", "2.00 ×"),
                ("links", ["transaction", "no", "1", "1"], "UCX against gRPC", "2.00 ×"),
                ("transfers", ["TCP", "emulated", "1"], "against the floor", "0.50 ×"),
                ("transfers", ["TCP", "emulated", "64 in one loop"], "against the floor", "0.50 ×"),
                ("transfers", ["TCP", "emulated", "16"], "transfer", "1,200 µs"),
                ("transfers", ["TCP with TLS"], "transfer", "600 µs")):
            set_cell(tables[name], row, column, text)
        self.assertEqual({row[2] for row in summaries(tables)["readme"][1:]}, {"2.00 ×"})

    def test_a_peer_that_was_not_measured_has_no_figure_and_no_bar(self) -> None:
        tables = published_tables()
        set_cell(tables["force"], ["256 B"], "libpmemlog", "not measured")
        self.assertEqual(summaries(tables)["readme"][1][1:], ["libpmemlog", "not measured"])
        self.assertNotIn("libpmemlog", figure_chart.svg(force_costs(tables)))

    def test_bars_are_in_proportion(self) -> None:
        bars = [figure_chart.Bar("a < b", 1, is_ours=True), figure_chart.Bar("c", 2)]
        chart = ElementTree.fromstring(figure_chart.svg([figure_chart.Group("d & e", bars)]))
        widths = {bar.get("class"): int(bar.attrib["width"]) for bar in chart.findall("{*}rect")}
        self.assertEqual(widths["peer"], 2 * widths["ours"])

    def copy_of_the_tool(self) -> pathlib.Path:
        copy = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "bench/figures", copy / "bench/figures")
        subprocess.run(["cp", "--parents", *PAGES, CHART, "tools/figures", copy], cwd=ROOT,
                       check=True)
        return copy

    def test_the_summaries_and_the_chart_agree_with_their_rows(self) -> None:
        copy = self.copy_of_the_tool()
        (copy / CHART).unlink()
        stale = {name: [["case"], ["stale"]] for name in ("summary", "readme")}
        for page in PAGES:
            text = figure_page.rewritten((copy / page).read_text("utf-8"), stale)
            (copy / page).write_text(text, "utf-8")
        subprocess.run([copy / "tools/figures", "--redraw"], check=True)
        self.assertEqual(contents(copy), contents(ROOT), "run tools/figures --redraw")

    def test_a_missing_row_is_named_and_nothing_is_written(self) -> None:
        copy = self.copy_of_the_tool()
        page = copy / PAGES[1]
        page.write_text(page.read_text("utf-8").replace("| TCP with TLS |", "| TLS |"), "utf-8")
        before = contents(copy)
        done = subprocess.run([copy / "tools/figures", "--redraw"], capture_output=True, text=True)
        self.assertEqual(done.returncode, 1)
        self.assertIn("transfers has no number in the row 'TCP with TLS", done.stderr)
        self.assertEqual(contents(copy), before)

    def test_a_measured_figure_is_shown_beside_the_published_one(self):
        done = subprocess.run([ROOT / "tools/figures", "--build", BUILD, "--only", "batch"],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done)
        published = figure_page.tables_in((ROOT / PAGES[1]).read_text("utf-8"))["batch"][1][1]
        self.assertRegex(done.stdout, rf"as a batch +([\d.]+ × \()?{published}")

    def test_a_run_that_fails_writes_nothing(self):
        copy = self.copy_of_the_tool()
        (copy / "CMakeCache.txt").touch()
        done = subprocess.run([copy / "tools/figures", "--build", copy, "--write"],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, 1)
        self.assertIn("nothing was written", done.stderr)
        self.assertEqual(contents(copy), contents(ROOT))


if __name__ == "__main__":
    unittest.main()
