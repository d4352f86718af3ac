#!/usr/bin/python3
"""Times check, copy and simulate commit on all cores, beside one thread and beside cp.

Usage: bulk.py CINNABAR [FOLDER]. FOLDER is /dev/shm by default, and needs 2 GiB.
"""
import os
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

RECORD_BYTES = 1024
Command = list[str | Path]


def run(command: Command, data: bytes = b"") -> float:
    start = time.monotonic()
    subprocess.run(command, input=data, capture_output=True, check=True)
    return time.monotonic() - start


def fill(cinnabar: str, pool: Path) -> None:
    run([cinnabar, "create", pool, "--size", "1G"])
    run([cinnabar, "stream", "add", pool, "s"])
    records = (struct.pack("<I", RECORD_BYTES) + os.urandom(RECORD_BYTES)) * 960_000
    run([cinnabar, "append", pool, "--stream", "s", "--length-prefixed", "--force", "end"],
        records)


def compare(case: str, command: Command, name: str, baseline: Command, rounds: int,
            made: Path) -> None:
    """Prints the medians of interleaved rounds, in which the two take turns to go first."""
    times: tuple[list[float], list[float]] = [], []
    for number in range(rounds):
        for side in number % 2, 1 - number % 2:
            times[side].append(run((command, baseline)[side]))
            made.unlink(missing_ok=True)
    ratio = statistics.median(theirs / ours for ours, theirs in zip(*times))
    print(f"| {case} | {statistics.median(times[0]):.2f} s | {name} | {ratio:.2f} × |", flush=True)


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    cinnabar = sys.argv[1]
    print("| command | time | compared with | speed |\n|---|---|---|---|")
    with tempfile.TemporaryDirectory(dir=(sys.argv + ["/dev/shm"])[2]) as folder:
        pool, new = Path(folder, "pool"), Path(folder, "new")
        fill(cinnabar, pool)
        check: Command = [cinnabar, "check", pool]
        copy: Command = [cinnabar, "copy", pool, new]
        simulate: Command = [cinnabar, "simulate", "commit", "--seeds", "500"]
        compare("`check`", check, "`--jobs 1`", [*check, "--jobs", "1"], 15, new)
        compare("`copy`", copy, "`--jobs 1`", [*copy, "--jobs", "1"], 5, new)
        compare("`copy`", copy, "`cp`", ["cp", pool, new], 7, new)
        compare("`simulate commit --seeds 500`", simulate, "`--jobs 1`",
                [*simulate, "--jobs", "1"], 3, new)


if __name__ == "__main__":
    main()
