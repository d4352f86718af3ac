"""The alert rules in METRICS.md, under promtool and on the metrics of real pools."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import unittest

from nodes import DIRECT_CONFIG, METRICS, NodesTest

ROOT = pathlib.Path(__file__).resolve().parents[2]
MANUAL = (ROOT / "engine/doc/reference/METRICS.md").read_text()
RULES = re.search(r"```yaml\n(.*?)```", MANUAL, re.DOTALL)[1]
MINUTES = 30


def steady(page):
    """Returns series that keep the values of one scrape."""
    samples = (line.rsplit(" ", 1) for line in page.splitlines() if line.startswith("cinnabar_"))
    return {name: f"{value}+0x{MINUTES}" for name, value in samples}


class Alerts(NodesTest):
    def setUp(self):
        super().setUp()
        pathlib.Path("rules.yml").write_text(RULES)

    def promtool(self, *words, stdin=""):
        done = subprocess.run(["promtool", *words], input=stdin, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def expect_alerts(self, series, *names):
        """Exactly these alerts fire after the series."""
        firing = {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                  "eval_time": f"{MINUTES}m",
                  "exp_samples": [{"labels": f'{{alertname="Cinnabar{name}"}}', "value": 1}
                                  for name in names]}
        test = {"interval": "1m", "promql_expr_test": [firing],
                "input_series": [{"series": name, "values": one} for name, one in series.items()]}
        pathlib.Path("test.yml").write_text(json.dumps({"rule_files": ["rules.yml"],
                                                        "tests": [test]}))
        self.promtool("test", "rules", "test.yml")

    def node_page(self):
        self.serve(DIRECT_CONFIG + METRICS)
        return self.request(self.served["metrics_port"], "/metrics")[1]

    def page_of(self, kind, records, *sizes):
        pool = f"{kind}-{records}-{len(sizes)}"
        self.ok("create", pool, "--size", "12M", "--segment-size", "64K", *sizes)
        self.start(pool, os.environ["FILLED_LOG"], kind, pool, str(records))
        self.hears(pool, "\n")
        return self.request(int(self.said(pool)), "/metrics")[1]

    def test_the_rules_and_the_metrics_are_valid_and_documented(self):
        self.promtool("check", "rules", "rules.yml")
        pages = self.node_page(), self.page_of("log", 1), self.page_of("raft", 1)
        version = self.ok("--version").decode().split()[-1]
        for page in pages:
            self.promtool("check", "metrics", stdin=page)
            self.assertIn(f'\ncinnabar_build_info{{version="{version}"}} 1\n', page)
        served = set(re.findall(r"^cinnabar_\w+", "".join(pages), re.MULTILINE))
        self.assertLessEqual(set(re.findall(r"cinnabar_\w+", RULES)), served)
        for name in re.findall(r"# TYPE cinnabar_(\w+)", "".join(pages)):
            self.assertTrue(re.search(rf"^\| .*`{name}`", MANUAL, re.MULTILINE), name)

    def test_a_filling_pool_alerts_unless_it_can_grow(self):
        for kind, alert in ("log", "PoolFilling"), ("raft", "RaftPoolFilling"):
            with self.subTest(kind):
                self.expect_alerts(steady(self.page_of(kind, 100)))
                self.expect_alerts(steady(self.page_of(kind, 2000)), alert)
                self.expect_alerts(steady(self.page_of(kind, 2000, "--max-size", "1G")))

    def test_a_slow_disk_alerts(self):
        series = steady(self.node_page())
        buckets = {name: float(re.search('le="(.*)"', name)[1]) for name in series
                   if name.startswith("cinnabar_sync_seconds_bucket")}
        for slow_syncs, alerts in (5, ()), (20, ("SlowDisk",)):
            # Of a thousand syncs in a minute, the slow ones take 0.2 s and the others 1 ms.
            for name, bound in buckets.items():
                count = 1000 if bound >= 0.2 else 1000 - slow_syncs if bound >= 0.001 else 0
                series[name] = f"0+{count}x{MINUTES}"
            self.expect_alerts(series, *alerts)

    def test_each_trouble_of_a_node_has_its_alert(self):
        idle = steady(self.node_page())
        self.expect_alerts(idle)
        for name, values, *alerts in (
                ("in_doubt_oldest_seconds", "0+0x27 0+60x2", "TransactionInDoubt"),
                ("in_doubt_oldest_seconds", "20+0x30"),
                ("sync_running_seconds", "0+0x29 30", "DiskHangs"),
                ("log_failed", "0+0x29 1", "LogFailed"),
                ("alarms_total", "0+0x28 1 1", "Alarm"),
                ('transactions{state="mismatch"}', "1+0x30", "Mismatch")):
            with self.subTest(name):
                self.assertIn(f"cinnabar_{name}", idle)
                self.expect_alerts(idle | {f"cinnabar_{name}": values}, *alerts)


if __name__ == "__main__":
    if not shutil.which("promtool"):
        print("skipped: there is no promtool; tools/setup installs prometheus")
        sys.exit(77)
    unittest.main()
