#!/usr/bin/python3
"""Times opens, closes, appends and commits of two installations, in interleaved pairs of runs.

Each PREFIX is where `cmake --install` has put a build. Both builds need the same compiler flags.
"""
import argparse
import os
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402

PAIRS = 15
# A file's blocks and physical pages change its speed, so the pairs are repeated with new pools.
POOLS = 5
RECORDS = (b"x" * 256 + b"\n") * 5000


@dataclass
class Case:
    name: str
    call: str
    medium: str
    create_options: tuple[str, ...] = ()
    program: str = "timed_calls"


CASES = (Case("forced append, emulated", "append", "emulated"),
         Case("forced append, disk", "append", "disk"),
         Case("open, emulated", "open", "emulated"),
         Case("open, disk", "open", "disk"),
         Case("open, disk, 1 GiB", "open", "disk", ("--size", "1G", "--segment-size", "16M")),
         Case("open, disk, with an archive", "open", "disk", ("--archive", "archive")),
         Case("open, disk, with a mirror", "open", "disk", ("--mirror", "mirror")),
         Case("close, disk", "close", "disk"),
         Case("local commit, emulated", "local", "emulated", program="timed_commits"),
         Case("distributed commit, emulated", "distributed", "emulated", program="timed_commits"))
PACKAGES = {"timed_calls": ["cinnabar"], "timed_commits": ["cinnabar-ipc", "cinnabar"]}


class Installation:
    def __init__(self, prefix: Path, programs: Path) -> None:
        self._cinnabar = prefix.resolve() / "bin/cinnabar"
        self._programs = programs
        programs.mkdir()
        descriptions = list(prefix.resolve().glob("lib*/**/pkgconfig/cinnabar.pc"))
        if not descriptions:
            raise SystemExit(f"compare.py: {prefix} has no cinnabar.pc; install a build there")
        self._descriptions = descriptions[0].parent

    def program(self, name: str) -> Path:
        """Builds the program when it is first needed."""
        program = self._programs / name
        if not program.exists():
            flags = subprocess.check_output(
                ["pkg-config", "--cflags", "--libs", *PACKAGES[name]], text=True,
                env={**os.environ, "PKG_CONFIG_PATH": str(self._descriptions)})
            subprocess.run([os.environ.get("CXX", "c++"), "-std=c++20", "-O2", "-o", program,
                            Path(__file__).with_name(name + ".cpp"), *flags.split()], check=True)
        return program

    def create_pool(self, case: Case, folder: Path) -> None:
        def run(*words: str, data: bytes = b"") -> None:
            subprocess.run([self._cinnabar, *words], cwd=folder, input=data, check=True,
                           capture_output=True)

        folder.mkdir()
        run("create", "pool", *case.create_options)
        run("stream", "add", "pool", "records")
        run("service", "add", "pool", "reader", "--stream", "records")
        run("append", "pool", "--stream", "records", "--force", "end", data=RECORDS)

    def microseconds(self, case: Case, folder: Path) -> float:
        return float(subprocess.check_output([self.program(case.program), folder / "pool",
                                              case.call, case.medium]))


def measure(case: Case, sides: list[Installation], place: Path) -> list[list[float]]:
    """Returns the times of each side."""
    times: list[list[float]] = [[], []]
    for pool in range(POOLS):
        with tempfile.TemporaryDirectory(dir=place) as folder:
            for side in pool % 2, 1 - pool % 2:
                sides[side].create_pool(case, Path(folder, str(side)))
            found = harness.interleave(
                {side: partial(sides[side].microseconds, case, Path(folder, str(side)))
                 for side in (0, 1)}, PAIRS)
            times = [times[side] + found[side] for side in (0, 1)]
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, metavar="OLD_PREFIX")
    parser.add_argument("new", type=Path, metavar="NEW_PREFIX")
    parser.add_argument("--disk-directory", type=Path, default=Path("/var/tmp"))
    parser.add_argument("--only", default="", metavar="TEXT", help="the cases whose name has this")
    given = parser.parse_args()
    places = {"disk": given.disk_directory.resolve(), "emulated": Path("/dev/shm")}
    with tempfile.TemporaryDirectory() as programs:
        sides = [Installation(given.old, Path(programs, "old")),
                 Installation(given.new, Path(programs, "new"))]
        table = harness.Table()
        for case in (case for case in CASES if given.only in case.name):
            old, new = measure(case, sides, places[case.medium])
            table.add(case=case.name, old_us=harness.quartiles(old)["median"],
                      ratio_to_old=harness.ratio(new, old))


if __name__ == "__main__":
    main()
