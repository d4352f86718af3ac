#!/usr/bin/python3
"""Measures how the cost of `cinnabar crash run --dir` grows.

    bench/crash/directory.py CINNABAR FOLDER

It prints three tables. The first gives the images per second with one and two jobs. The second
gives the time for each crash image, beside more and more data that the workload does not touch. The
third gives the peak memory for more and more SQLite commits. The cases are interleaved, and each
figure is the median of three rounds. FOLDER needs 4 GiB.
"""
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402

ROUNDS = 3
TABLE = harness.Table()
# The recovery rolls back the journal, so it writes to the large file too.
CHECK = 'f() { sqlite3 "$1/db" "select count(*) from t"; }; f'
# MiB in the database that the workload changes, and the number of other files.
SIZES = {"small": (0, 0), "10,000 files": (0, 10_000), "1 GiB database": (1024, 0)}
COMMITS = (10, 100, 1000)


def prepare(folder: Path, mebibytes: int, files: int) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    subprocess.run(["sqlite3", folder / "db", "create table t(x); create table bulk as select "
                    f"randomblob(1 << 20) from generate_series(1, {mebibytes})"], check=True)
    for number in range(files):
        (folder / f"file{number}").write_bytes(os.urandom(1000))


def crash_run(program: str, folder: Path, commits: int, check: str,
              *options: str) -> tuple[float, float, float]:
    """The seconds of the search, its images, and the largest resident size of a process in MiB."""
    script = folder.parent / "script.sql"
    script.write_text("pragma synchronous=extra;\n" + "insert into t values(1);\n" * commits)
    with script.open() as statements, subprocess.Popen(
            [program, "crash", "run", "--dir", folder, "--image-dir", folder.parent, "--json", "-",
             "--recover-cmd", check, *options, "--", "sqlite3", folder / "db"],
            stdin=statements, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as run:
        assert run.stdout is not None
        report = json.load(run.stdout)
        usage = os.wait4(run.pid, 0)[2]
    return report["seconds"], report["images_distinct"], usage.ru_maxrss / 1024


def table(title: str, cases: dict[str, Callable[[], float]]) -> None:
    found = harness.interleave(cases, ROUNDS)
    for name, values in found.items():
        TABLE.add(**{"case": name, title: harness.quartiles(values)["median"],
                     "ratio": harness.ratio(values, next(iter(found.values())))})


def main(program: str, parent: str) -> None:
    with tempfile.TemporaryDirectory(dir=parent) as temporary:
        folder = Path(temporary) / "tested"

        # The first image is a full copy. The difference between two runs leaves it out.
        def image_time(mebibytes: int, files: int) -> Callable[[], float]:
            def measure() -> float:
                prepare(folder, mebibytes, files)
                short = crash_run(program, folder, 5, CHECK, "--images", "1",
                                  "--recovery-crashes", "0")
                long = crash_run(program, folder, 5, CHECK, "--seconds", "10",
                                 "--recovery-crashes", "0")
                return 1000 * (long[0] - short[0]) / (long[1] - short[1])
            return measure

        def memory(commits: int) -> Callable[[], float]:
            def measure() -> float:
                prepare(folder, 0, 0)
                return crash_run(program, folder, commits, "true", "--images", "1")[2]
            return measure

        def rate(jobs: int) -> Callable[[], float]:
            def measure() -> float:
                prepare(folder, 0, 0)
                seconds, images, _ = crash_run(program, folder, 5, CHECK, "--seconds", "3",
                                               "--recovery-crashes", "0", "--jobs", str(jobs))
                return images / seconds
            return measure

        table("images per second", {f"--jobs {jobs}": rate(jobs) for jobs in (1, 2)})
        table("milliseconds for each image, with its recovery",
              {name: image_time(*size) for name, size in SIZES.items()})
        table("peak memory in MiB", {f"{count} commits": memory(count) for count in COMMITS})


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
