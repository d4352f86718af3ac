"""The pages of `cinnabar bench --html`: their refusals, and what a real browser shows."""
import html
import json
import os
import re
import shutil
import subprocess
import unittest

from program import IO, PROGRAM, USAGE, ProgramTest

BROWSER = next(filter(None, map(shutil.which, (
    "chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"))), None)
FORCE = ["bench", "force", "--rounds", "1", "--slice-ms", "20", "--area", "8M"]
# Reports, for each chart, whether its canvas has any painted pixel.
PROBE = """<script>document.title = "painted " + [...document.querySelectorAll("canvas")].map(c =>
    c.getContext("2d").getImageData(0, 0, c.width, c.height).data.some(Boolean))</script>"""
# Reports the colour, and the dashes and marker, of each line of each chart.
STYLES = """<script>add(main, "pre", JSON.stringify(Object.values(Chart.instances).map(chart =>
    chart.data.datasets.map(d => [d.borderColor, `${d.borderDash} ${d.pointStyle}`]))))</script>"""


class BenchPageTest(ProgramTest):
    def setUp(self):
        super().setUp()
        if b"bench" not in self.ok("--help"):
            self.skipTest("built without the benchmark")
        refused = subprocess.run([PROGRAM, *FORCE, "--html", self.folder], capture_output=True)
        if b"this build has no Chart.js" in refused.stderr:
            self.assertEqual(refused.returncode, USAGE)
            self.skipTest("built without Chart.js")
        self.page = os.path.join(self.folder, "page.html")

    def render(self):
        """Returns the page's DOM without its scripts. The page must log and request nothing."""
        if BROWSER is None:
            self.skipTest("there is no chromium; tools/setup installs chromium-headless-shell")
        with open(self.page, "a", encoding="utf-8") as file:
            file.write(PROBE)
        log = os.path.join(self.folder, "requests.json")
        done = subprocess.run(
            [BROWSER, "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run",
             "--disable-background-networking", "--disable-component-update",
             "--user-data-dir=" + os.path.join(self.folder, "profile"), "--enable-logging=stderr",
             "--log-net-log=" + log, "--dump-dom", "file://" + self.page],
            capture_output=True, text=True, timeout=120)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual([line for line in done.stderr.splitlines() if "CONSOLE" in line], [])
        with open(log, encoding="utf-8") as file:
            urls = [event.get("params", {}).get("url") for event in json.load(file)["events"]]
        self.assertEqual([url for url in urls if url and not url.startswith("file:")], [])
        return re.sub(r"<script.*?</script>", "", done.stdout, flags=re.DOTALL)

    def test_draws_four_charts_for_each_medium(self):
        results = self.ok_json(
            *FORCE, "--record-bytes", "64,256", "--threads", "1,4", "--only",
            "cinnabar,cinnabar_disk_shared,fdatasync", "--directory", self.folder, "--emulate",
            "cache_line", "--disk-directory", self.folder, "--html", self.page)
        dom = self.render()
        self.assertEqual(re.findall(r"<figcaption>([^<]*)", dom), [
            title for baseline in ("floor", "fdatasync") for title in (
                "Cost against size", "Cost against " + baseline, "Throughput against threads",
                "Latency percentiles")])
        self.assertEqual(re.findall(r'data-series="([^"]*)"', dom),
                         4 * ["cinnabar floor"] + 4 * ["cinnabar_disk_shared fdatasync"])
        self.assertIn(f"<title>painted {','.join(8 * ['true'])}</title>", dom)
        self.assertIn("EMULATED persistent memory", dom)
        self.assertIn("checksum path: " + results["environment"]["checksum_path"], dom)
        self.assertIn("<li>Group commit, 4 threads, one stream: ", dom)
        self.assertEqual(dom.count("<td>yes</td>"), len(results["results"]))
        self.assertIn("Chart.js Contributors", dom)

    def test_the_page_of_a_device_shows_latency_over_time(self):
        self.ok("bench", "device", "/dev/shm", "--seconds", "0.2", "--html", self.page)
        dom = self.render()
        self.assertEqual(re.findall(r"<figcaption>([^<]*)", dom), [
            "Latency percentiles", "cinnabar", "fdatasync", "cinnabar, 32 writers",
            "cinnabar, 32 in flight", "fsync"])
        self.assertIn(f"<li>machine: {os.uname().nodename}, ", dom)
        self.assertRegex(dom, r"<li>measured at \d{4}-\d\d-\d\d")
        self.assertIn("<title>painted true,true,true,true,true,true</title>", dom)
        for text in "NOT DURABLE", "etcd asks for", "<td>cinnabar, 32 writers</td>":
            self.assertIn(text, dom)

    def test_no_two_lines_of_a_chart_look_alike_without_their_colours(self):
        self.ok(*FORCE, "--record-bytes", "256", "--directory", self.folder,
                "--disk-directory", self.folder, "--html", self.page)
        with open(self.page, "a", encoding="utf-8") as file:
            file.write(STYLES)
        charts = json.loads(re.search(r"<pre>(.*)</pre>", self.render())[1])
        self.assertGreaterEqual(max(map(len, charts)), 6)
        for lines in charts:
            colours, shapes = zip(*lines)
            self.assertEqual((len(set(colours)), len(set(shapes))), (len(lines), len(lines)))

    def test_pages_name_the_real_folder(self):
        os.mkdir(real := os.path.join(self.folder, "real"))
        os.symlink(real, os.path.join(self.folder, "link"))
        results = self.ok_json("bench", "device", ".", "--seconds", "0.1", "--html", self.page,
                               cwd=real)
        self.assertEqual(results["environment"]["medium"]["directory"], ".")
        self.assertIn(f"<h1>Forces in {real}</h1>", self.render())
        self.ok(*FORCE, "--record-bytes", "256", "--only", "fdatasync",
                "--directory", "link", "--disk-directory", "link", "--html", self.page,
                cwd=self.folder)
        self.assertEqual(re.findall(r"<h2>.*? at (.*?)</h2>", self.render()), [real, real])

    def test_a_path_stays_text(self):
        name = "<!--<script></script><img src=x>&amp;\"{{data}}"
        directory = os.fsencode(os.path.join(self.folder, name)) + b"\xff"
        os.makedirs(directory)
        done = subprocess.run([PROGRAM, *FORCE, "--record-bytes", "256", "--only", "floor",
                               "--directory", directory, "--html", self.page], capture_output=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        dom = self.render()
        self.assertIn(html.escape(name, quote=False) + "\ufffd", dom)
        self.assertNotIn("<img", dom)

    def test_the_file_is_checked_before_the_run(self):
        endless = ["bench", "force", "--rounds", "99999", "--directory", self.folder]
        done = self.expect(IO, *endless, "--html", "/nowhere/page.html")
        self.assertIn(b"cannot write the results to '/nowhere/page.html'", done.stderr)
        for name in ("", "-"):
            done = self.expect(USAGE, *endless, "--html", name)
            self.assertIn(b"is not a file name", done.stderr)
        done = self.expect(USAGE, *endless, "--html", self.page,
                           "--json", os.path.join(self.folder, ".", "page.html"))
        self.assertIn(b"name the same file", done.stderr)
        self.assertEqual(os.listdir(self.folder), [])


if __name__ == "__main__":
    unittest.main()
