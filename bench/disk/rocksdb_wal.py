"""Runs db_bench with and without the RocksDB plugin, and prints the ratios of their rates.

    rocksdb_wal.py PLUGIN DISK_DIRECTORY [--rounds N] [--cases REGEX]

Each round runs both on a new database, in alternating order. Values have 256 bytes, unless the
case names another size.
"""
import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402

DB_BENCH = "db_bench --db={disk}/db --value_size=256 --seed=1 --benchmarks=fillrandom"
POOL = "--fs_uri=cinnabar://{disk}/pool"
EMULATED = "--fs_uri=cinnabar://{memory}/pool?emulate=cache_line"
SYNCED = "--sync=1 --duration=2"
UNSYNCED = "--num=1000000"
# A put takes 295 bytes of the WAL.
WAL_OF_256_MB = "--num=868000 --write_buffer_size=1000000000"


@dataclass
class Case:
    name: str
    workload: str
    ours: str
    stock: str = ""


CASES = [Case("disk, 1 thread", SYNCED, POOL),
         Case("disk, 8 threads", SYNCED + " --threads=8", POOL),
         Case("disk, 1 thread, 4 KiB", SYNCED + " --value_size=4096", POOL),
         Case("disk, 8 threads, 4 KiB", SYNCED + " --value_size=4096 --threads=8", POOL),
         Case("emulated, against the disk", SYNCED, EMULATED),
         Case("the same with keys in order", "--sync=1 --benchmarks=fillseq",
              EMULATED + " --num=250000", "--num=8000"),
         Case("no WAL, against the disk", SYNCED, "--sync=0 --disable_wal"),
         Case("emulated, against tmpfs", SYNCED, EMULATED, "--wal_dir={memory}/wal"),
         Case("unsynced, new pool", UNSYNCED, POOL),
         Case("recovery of 256 MB", WAL_OF_256_MB, POOL)]


def rate(case: Case, flags: str, plugin: str, directory: str) -> float:
    """Returns the puts a second, or the recoveries a second."""
    with tempfile.TemporaryDirectory(dir=directory) as disk, \
            tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        words = f"{DB_BENCH} {case.workload} {flags}"

        def run(*more: str) -> str:
            os.sync()
            command = [word.format(disk=disk, memory=memory) for word in words.split()]
            done = subprocess.run([*command, *more], env={**os.environ, "LD_PRELOAD": plugin},
                                  capture_output=True, text=True)
            if done.returncode != 0:
                raise SystemExit(done.stderr[-1000:])
            return done.stdout

        output = run()
        if case.workload != WAL_OF_256_MB:
            return float(re.findall(r"op (\d+) ops/sec", output)[0])
        os.sync()
        start = time.monotonic()
        run("--use_existing_db", "--benchmarks=levelstats")
        return 1 / (time.monotonic() - start)


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("plugin")
    parser.add_argument("directory")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--cases", default="")
    given = parser.parse_args()
    table = harness.Table()
    for case in (case for case in CASES if re.search(given.cases, case.name)):
        table.add(case=case.name, **harness.compare(
            lambda: rate(case, case.ours, os.path.abspath(given.plugin), given.directory),
            lambda: rate(case, case.stock, "", given.directory), given.rounds))


if __name__ == "__main__":
    main()
