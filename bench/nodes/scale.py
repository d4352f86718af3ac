#!/usr/bin/python3
"""Compares `cinnabar simulate scale` with measurements, and draws the charts of SCALE.md.

    scale.py CINNABAR compare REPORT...
        Simulates each case in reports of `cinnabar bench commit --processes --clients N --json`,
        from the primitives in the same report. The exit code is 8 if a rate, a processor time, or
        the latency of a commit with one client deviates by more than 25 %.
    scale.py CINNABAR measure FOLDER
        Runs that benchmark on a disk, and on emulated persistent memory beside a private etcd.
        Prints the reports over gRPC as JSON, with the simulation of each row, and those over TCP
        under the key "tcp". FOLDER must be on a disk.
    scale.py CINNABAR remake [FOLDER]
        Runs the simulations, and redraws the charts beside that page. With FOLDER it also runs
        the benchmarks and `links`, keeps their reports there, and prints the comparison. A report
        that is already there is not measured again.
    scale.py CINNABAR links FOLDER
        Measures the links, and leaves the reports and their chart in FOLDER, which is as above.
"""
import argparse
import contextlib
import io
import json
import os
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import matplotlib  # type: ignore[import]
from matplotlib.figure import Figure  # type: ignore[import]

Json = dict[str, Any]
CHARTS = Path(__file__).resolve().parents[2] / "engine/doc/internals/scale"
TOLERANCE = 0.25
MEMORY = Path("/dev/shm")


def run_json(program: str, *words: object) -> Json:
    done = subprocess.run([program, *map(str, words), "--json"], stdout=subprocess.PIPE, check=True)
    document: Json = json.loads(done.stdout)
    return document


def select(rows: list[Json], **wanted: object) -> list[Json]:
    return [row for row in rows if wanted.items() <= row.items()]


@dataclass
class Case:
    """A row of the benchmark, and the same row from the simulation."""
    measured: Json
    simulated: Json

    def deviation(self, key: str) -> float:
        return float(self.simulated[key] / self.measured[key]["median"] - 1)

    def judged(self) -> list[str]:
        """Under load, a commit's latency is mostly its wait for a core, which is not compared."""
        latency = ["commit_p50_us"] if self.measured["clients"] == 1 else []
        return ["commits_per_s", "cpu_us_per_commit", *latency]


def simulate_row(program: str, report: Json, row: Json) -> Json:
    """Takes only the workload from the row, and all times from the report's primitives."""
    (alone,) = select(report["processor_times"], clients=1, participants=1)
    (times,) = select(report["processor_times"], clients=row["clients"],
                      participants=row["participants"])
    # The processor time of a force is a small difference, which more servers would drown in noise.
    (forced,) = select(report["processor_times"], clients=row["clients"], participants=1)
    force_us = report["force_us"]["median"]
    # The measured round trip includes the processor time of its two messages.
    network_us = report["message_round_trip_us"]["median"] - 2 * alone["message_cpu_us"]["median"]
    options = {"nodes": row["participants"] + 1, "coordinators": 1,
               "cores": report["environment"]["cores"],
               "force-us": force_us, "round-trip-us": max(network_us, 0),
               "force-cpu-us": min(max(forced["force_cpu_us"]["median"], 0), force_us),
               "call-us": times["call_cpu_us"]["median"],
               "message-us": max(times["message_cpu_us"]["median"], 0)}
    options |= {key: row[key] for key in ("clients", "participants", "votes", "decisions")}
    if row["decisions"] == "etcd":
        options |= {"cas-us": report["etcd"]["cas_us"]["median"],
                    "etcd-operation-us": max(report["etcd"]["operation_us"]["median"], 0)}
    words = [f"--{name}={value}" for name, value in options.items()]
    simulated: Json = run_json(program, "simulate", "scale", "--one-machine", *words)["results"][0]
    return simulated


def cases_of(program: str, report: Json) -> list[Case]:
    return [Case(row, simulate_row(program, report, row)) for row in report["results"]]


def cores_used(report: Json) -> float:
    """If this is far below the number of cores, the machine had other work or the disk was slow."""
    return float(max(row["commits_per_s"]["median"] * row["cpu_us_per_commit"]["median"] / 1e6
                     for row in report["results"]))


def compare(program: str, paths: list[Path]) -> int:
    deviations = []
    for path in paths:
        report = json.loads(path.read_text())
        if not isinstance(report, dict) or "processor_times" not in report:
            sys.exit(f"scale.py: {path} is not a report of bench commit --processes --clients")
        print(f"{path}: {report['medium']}\n"
              f"{'commits/s':>65}{'CPU us':>30}{'commit p50 us':>30}\n"
              "clients servers votes     decisions" + "  measured simulated deviation" * 3)
        for case in cases_of(program, report):
            line = "{clients:7} {participants:7} {votes:9} {decisions:9}".format(**case.measured)
            for key in case.judged():
                deviations.append(case.deviation(key))
                line += (f" {case.measured[key]['median']:9.0f} {case.simulated[key]:9.0f}"
                         f" {deviations[-1]:+9.0%}")
            print(line)
        print(f"cores that the run got, at most: {cores_used(report):.1f}"
              f" of {report['environment']['cores']}\n")
    within = sum(abs(deviation) <= TOLERANCE for deviation in deviations)
    print(f"{within} of {len(deviations)} figures are within {TOLERANCE:.0%}")
    return 0 if within == len(deviations) else 8


@contextlib.contextmanager
def private_etcd(directory: Path) -> Iterator[str]:
    """Runs one etcd member on loopback, with its data in a temporary folder; yields its address."""
    # Both programs also take options from variables.
    clean = {"PATH": os.environ["PATH"], "ETCD_UNSUPPORTED_ARCH": "arm64"}
    with socket.create_server(("127.0.0.1", 0)) as one, \
            socket.create_server(("127.0.0.1", 0)) as other:
        client, peer = ("http://%s:%d" % port.getsockname() for port in (one, other))
    with tempfile.TemporaryDirectory(prefix="cinnabar-etcd.", dir=directory) as folder, \
            subprocess.Popen(["etcd", f"--data-dir={folder}/data", f"--listen-client-urls={client}",
                              f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
                              f"--initial-advertise-peer-urls={peer}", "--name=bench",
                              f"--initial-cluster=bench={peer}"],
                             stderr=subprocess.DEVNULL, env=clean) as server:
        try:
            subprocess.run(["etcdctl", f"--endpoints={client}", "--dial-timeout=60s",
                            "--command-timeout=60s", "endpoint", "health"],
                           capture_output=True, check=True, env=clean)
            yield client
        finally:
            server.kill()


def run_benchmark(program: str, parent: Path, *words: str) -> bytes:
    with tempfile.TemporaryDirectory(dir=parent) as logs:
        return subprocess.check_output([program, "bench", "commit", "--processes", *words,
                                        f"--directory={logs}", "--json", "-"])


def kept_report(program: str, path: Path, parent: Path, *words: str) -> Path:
    if not path.exists():
        path.write_bytes(run_benchmark(program, parent, *words))
    return path


def measure(program: str, folder: Path) -> int:
    def reports(link: str) -> Json:
        words = "--clients=16", "--rounds=3", f"--over={link}"
        with private_etcd(folder) as address:
            emulated = run_benchmark(program, MEMORY, *words, f"--etcd={address}")
        return {"emulated": json.loads(emulated),
                "disk": json.loads(run_benchmark(program, folder, *words))}

    over_grpc = reports("grpc")
    for report in over_grpc.values():
        for row in report["results"]:
            row["simulated"] = simulate_row(program, report, row)
    print(json.dumps({**over_grpc, "tcp": reports("tcp")}))
    return 0


# --- Charts ---------------------------------------------------------------------------------------

FORCES = "--force-us=0.3,1,3,10,30,50,100,200,300,500,1000,2000,5000"
ONE_CLIENT = ("--nodes=10", "--coordinators=1", "--decisions=log", "--transactions=200")
MEDIA = {0.3: "persistent memory", 100: "flash", 5000: "disk"}


def simulate(program: str, *words: str) -> list[Json]:
    rows: list[Json] = run_json(program, "simulate", "scale", *words)["results"]
    return rows


def column(rows: list[Json], key: str, **wanted: object) -> list[float]:
    return [row[key] for row in select(rows, **wanted)]


@contextlib.contextmanager
def chart(name: str, folder: Path = CHARTS, has_bars: bool = False) -> Iterator[Any]:
    """Yields two panels, and saves them as an SVG file that the same data always reproduces."""
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": name, "font.size": 9,
                                "axes.titlesize": 9, "axes.grid": True, "grid.color": "0.9",
                                "axes.spines.top": False, "axes.spines.right": False,
                                "axes.formatter.min_exponent": 8, "legend.frameon": False,
                                "xtick.minor.bottom": False, "ytick.minor.left": False}):
        figure = Figure(figsize=(8, 2.9), layout="constrained")
        panels = figure.subplots(1, 2)
        yield panels
        for panel in panels:
            for axis in (panel.xaxis,) if has_bars else (panel.xaxis, panel.yaxis):
                axis.set_major_formatter(lambda value, _: f"{value:,.10g}")
                axis.set_minor_formatter("")
        text = io.StringIO()
        figure.savefig(text, format="svg", metadata=dict.fromkeys(("Date", "Creator", "Format",
                                                                   "Type")))
    path = folder / f"{name}.svg"
    path.write_text("".join(line.strip() + "\n" for line in text.getvalue().splitlines()))


def draw_forces(program: str) -> None:
    with chart("forces") as (latency, rate):
        rows = simulate(program, *ONE_CLIENT, FORCES, "--votes=requested",
                        "--round-trip-us=10,100,1000")
        for trip in (10, 100, 1000):
            latency.loglog(column(rows, "force_us", round_trip_us=trip),
                           column(rows, "transaction_p50_us", round_trip_us=trip),
                           label=f"round trip {trip:,} µs")
        latency.set(title="One client", xlabel="force, µs", ylabel="transaction, µs")
        latency.legend()
        rows = simulate(program, "--nodes=10", "--clients=256", "--votes=requested",
                        "--decisions=log", "--message-us=1,5,10,20,50,100,200")
        for (force, medium), style in zip(MEDIA.items(), ("k-", "C4--", "C5-")):
            rate.semilogx(column(rows, "message_cpu_us", force_us=force),
                          [total / 10 for total in column(rows, "commits_per_s", force_us=force)],
                          style, label=medium)
        rate.set(title="256 clients at each of 10 nodes", xlabel="processor time of a message, µs",
                 ylabel="commits/s at each node", ylim=0)
        rate.legend()


def draw_votes(program: str) -> None:
    rows = simulate(program, *ONE_CLIENT, FORCES, "--participants=1,2,8",
                    "--round-trip-us=100,1000")
    with chart("votes") as panels:
        for panel, trip in zip(panels, (100, 1000)):
            for count in (1, 2, 8):
                own = select(rows, participants=count, round_trip_us=trip)
                reply, requested = (column(own, "transaction_p50_us", votes=votes)
                                    for votes in ("reply", "requested"))
                panel.semilogx(column(own, "force_us", votes="reply"),
                               [one / other for one, other in zip(reply, requested)],
                               label=f"{count} participant{'s' * (count > 1)}")
            panel.axhline(1, color="0.3", linewidth=0.8)
            panel.set(title=f"Round trip {trip:,} µs", xlabel="force, µs", ylim=(0, 4.5),
                      ylabel="time on reply ÷ time requested")
        panels[0].legend()


def draw_etcd(program: str) -> None:
    rows = simulate(program, "--nodes=10,20,30,50,100,200,500,1000", "--force-us=flash",
                    "--votes=reply")
    with chart("etcd") as panels:
        for panel, key, label in zip(panels, ("commits_per_s", "commit_p50_us"),
                                     ("commits/s of all nodes", "commit, µs")):
            for place in ("log", "etcd"):
                panel.loglog(column(rows, "nodes", decisions=place),
                             column(rows, key, decisions=place), label=f"decisions in {place}")
            panel.set(xlabel="nodes, with one client each", ylabel=label)
        panels[0].legend()


def draw_links(reports: dict[str, Json], folder: Path) -> None:
    """The first panel has one server, and the second four."""
    with chart("links", folder, has_bars=True) as panels:
        for panel, servers in zip(panels, (1, 4)):
            for place, (medium, report) in enumerate(reports.items()):
                tcp, ucx = select(report["results"], operation="transaction", tls=False, clients=1,
                                  participants=servers)
                times = [tcp["grpc_us"]["median"], tcp["us"]["median"], ucx["us"]["median"]]
                bars = panel.barh([link + 0.4 * place - 0.2 for link in range(3)], times, 0.38,
                                  label=medium)
                panel.bar_label(bars, [f"{time:,.0f}" for time in times], padding=2)
            panel.set(title=f"{servers} server{'s' * (servers > 1)}", xlabel="transaction, µs",
                      yticks=range(3), ylim=(2.6, -0.6))
            panel.margins(x=0.12)
            panel.grid(False)
            panel.locator_params("x", nbins=5)
            panel.yaxis.set_major_formatter(lambda link, _: ("gRPC", "TCP", "UCX")[link])
        panels[0].figure.legend(*panels[0].get_legend_handles_labels(), loc="upper center", ncol=2)
        panels[0].figure.suptitle(" ")  # It makes room for the legend.


def measure_links(program: str, folder: Path) -> int:
    folder.mkdir(parents=True, exist_ok=True)
    reports = {}
    for medium, parent in ("emulated persistent memory", MEMORY), ("disk", folder):
        path = kept_report(program, folder / f"links on {medium}.json", parent, "--link=tcp,ucx",
                           "--rounds=5")
        reports[medium] = json.loads(path.read_text())
    draw_links(reports, folder)
    return 0


def keep_all_reports(program: str, folder: Path) -> None:
    measure_links(program, folder)
    paths = [kept_report(program, folder / "memory.json", MEMORY, "--clients=16"),
             kept_report(program, folder / "disk.json", folder, "--clients=16", "--rounds=5"),
             folder / "etcd.json"]
    if not paths[-1].exists():
        with private_etcd(folder) as etcd:
            kept_report(program, paths[-1], MEMORY, "--clients=64", "--rounds=5", f"--etcd={etcd}")
    compare(program, paths)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", metavar="CINNABAR")
    verbs = parser.add_subparsers(dest="verb", required=True)
    verbs.add_parser("compare").add_argument("reports", type=Path, nargs="+")
    for verb in "measure", "links":
        verbs.add_parser(verb).add_argument("folder", type=Path)
    verbs.add_parser("remake").add_argument("folder", nargs="?", type=Path)
    options = parser.parse_args()
    try:
        if options.verb == "compare":
            return compare(options.program, options.reports)
        if options.verb != "remake":
            chosen = measure if options.verb == "measure" else measure_links
            return chosen(options.program, options.folder.resolve())
        for draw in draw_forces, draw_votes, draw_etcd:
            draw(options.program)
        if options.folder:
            keep_all_reports(options.program, options.folder.resolve())
        return 0
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"scale.py: {error}")
    except json.JSONDecodeError as error:
        sys.exit(f"scale.py: a report is not JSON: {error}")
    except (KeyError, TypeError, ValueError) as error:
        sys.exit(f"scale.py: a report is incomplete or damaged ({error!r}): measure it again")


if __name__ == "__main__":
    sys.exit(main())
