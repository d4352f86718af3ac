#!/usr/bin/python3
"""Times check, copy and simulate commit on all cores, beside one thread and beside cp.

Usage: bulk.py CINNABAR [FOLDER]. FOLDER is /dev/shm by default, and needs 2 GiB.
"""
import os
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402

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


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    cinnabar = sys.argv[1]
    table = harness.Table()
    with tempfile.TemporaryDirectory(dir=(sys.argv + ["/dev/shm"])[2]) as folder:
        pool, new = Path(folder, "pool"), Path(folder, "new")
        fill(cinnabar, pool)
        check: Command = [cinnabar, "check", pool]
        copy: Command = [cinnabar, "copy", pool, new]
        simulate: Command = [cinnabar, "simulate", "commit", "--seeds", "500"]

        def seconds(command: Command) -> float:
            new.unlink(missing_ok=True)
            return run(command)

        def compare(case: str, own: Command, name: str, baseline: Command, rounds: int) -> None:
            found = harness.compare(lambda: seconds(baseline), lambda: seconds(own), rounds)
            table.add(command=case, seconds=found["baseline"], baseline=name, speed=found["ratio"])

        compare("`check`", check, "`--jobs 1`", [*check, "--jobs", "1"], 15)
        compare("`copy`", copy, "`--jobs 1`", [*copy, "--jobs", "1"], 5)
        compare("`copy`", copy, "`cp`", ["cp", pool, new], 7)
        compare("`simulate commit`", simulate, "`--jobs 1`", [*simulate, "--jobs", "1"], 3)


if __name__ == "__main__":
    main()
