#!/usr/bin/python3
"""Measures cinnabar backup with JSON lines of about 200 bytes.

Usage: backup.py CINNABAR [DISK [OTHER]] [--quick]. DISK is a folder on a disk, /var/tmp by default.
OTHER is on another file system, /dev/shm by default. Each needs 3 GiB. --quick measures only a
first and a second backup, and an idle --follow.
"""
import json
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402

LINES_PER_MIB = 4096  # A line takes a frame of 256 bytes.
Word = str | Path


def json_lines(count: int, seed: int) -> bytes:
    """Orders, with random ids and amounts."""
    draw = random.Random(seed)
    return "".join(json.dumps({
        "time": f"2026-03-14T09:{number // 60000 % 60:02}:{number % 60000 / 1000:06.3f}Z",
        "order": f"{draw.getrandbits(128):032x}", "customer": draw.randrange(10**6),
        "state": draw.choice(["placed", "paid", "packed", "shipped"]),
        "item": f"sku-{draw.randrange(10**5)}", "count": draw.randrange(1, 20),
        "cents": draw.randrange(10**5), "currency": "EUR", "host": f"web-{draw.randrange(40)}",
    }) + "\n" for number in range(count)).encode()


TABLE = harness.Table()


def row(case: str, figure: object) -> None:
    TABLE.add(case=case, figure=figure)


class Bench:
    def __init__(self, cinnabar: str, disk: Path, other: Path) -> None:
        self.cinnabar, self.disk, self.other = cinnabar, disk, other
        self.lines = disk / "lines"
        self.lines.write_bytes(json_lines(50 * LINES_PER_MIB, 1))

    def run(self, *words: Word, data: bytes = b"") -> tuple[float, Any]:
        start = time.monotonic()
        done = subprocess.run([self.cinnabar, *words, "--json"], input=data, capture_output=True,
                              check=True)
        return time.monotonic() - start, json.loads(done.stdout.splitlines()[-1])

    def new_pool(self, pool: Path, size: str, fifties_of_mib: int = 0) -> Path:
        pool.unlink(missing_ok=True)
        self.run("create", pool, "--size", size)
        self.run("stream", "add", pool, "s")
        for _ in range(fifties_of_mib):
            self.run("append", pool, "--stream", "s", "--force", "end", self.lines)
        return pool

    @contextmanager
    def following(self, pool: Path, folder: Path) -> Iterator[int]:
        shutil.rmtree(folder, ignore_errors=True)
        with subprocess.Popen([self.cinnabar, "backup", pool, folder, "--follow"],
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as follower:
            try:
                assert follower.stdout and follower.stdout.readline()
                yield follower.pid
            finally:
                follower.kill()

    def second_backup(self) -> None:
        pool, folder = self.new_pool(self.disk / "pool", "700M", 10), self.disk / "backup"
        more = json_lines(5 * LINES_PER_MIB, 2)

        def both() -> tuple[float, ...]:
            shutil.rmtree(folder, ignore_errors=True)
            first_s, first = self.run("backup", pool, folder)
            self.run("append", pool, "--stream", "s", "--force", "end", data=more)
            second_s, second = self.run("backup", pool, folder)
            return (first["bytes_copied"] / first_s / 2**20,
                    first["bytes_written"] / first["bytes_copied"], 100 * second_s / first_s,
                    100 * second["bytes_written"] / first["bytes_written"])
        for case, column in zip(("first backup of 500 MiB, in MiB/s",
                                 "its size, of the bytes in the pool",
                                 "a second backup after 1 % more: % of the first one's time",
                                 "% of its bytes"), zip(*harness.interleave({0: both}, 5)[0])):
            row(case, harness.quartiles(column))

        with self.following(pool, folder) as follower:
            def state() -> tuple[int, int]:
                busy_ns = int(Path(f"/proc/{follower}/schedstat").read_text().split()[0])
                return busy_ns, len(list(folder.rglob("*")))
            before = state()
            time.sleep(10)
            busy_ns, files = (now - then for now, then in zip(state(), before))
        row("`--follow` of that pool while it is idle: % of a core", busy_ns / 1e8)
        row("its new files in 10 s", files)

    def peak_heap(self, *words: Word) -> int:
        peak = 0
        with subprocess.Popen([self.cinnabar, *words], stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL) as process:
            while process.poll() is None:
                for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
                    if line.startswith("RssAnon:"):
                        peak = max(peak, int(line.split()[1]))
                time.sleep(0.001)
        return peak

    def ten_times(self) -> None:
        small, large, new = self.other / "small", self.other / "large", self.other / "new"
        self.run("backup", self.new_pool(self.disk / "pool", "70M", 1), small)
        self.run("backup", self.new_pool(self.disk / "pool", "700M", 10), large)

        def compare(name: str, *words: Word) -> None:
            def seconds(folder: Path) -> float:
                new.unlink(missing_ok=True)
                return self.run(*words, folder)[0]

            def heap(folder: Path) -> float:
                new.unlink(missing_ok=True)
                return self.peak_heap(*words, folder)
            for what, measure in ("time", seconds), ("peak heap", heap):
                row(f"{name} of 500 MiB, against 50 MiB: {what}",
                    harness.compare(lambda: measure(large), lambda: measure(small), 3)["ratio"])
        compare("`--verify`", "backup", "--verify")
        compare("`restore`", "restore", new, "--from")
        new.unlink()

    def writer_rate(self, case: str, place: Path, backups: Path, lines: Path,
                    *options: str) -> None:
        def alone(pool: Path | None = None) -> float:
            pool = pool or self.new_pool(place / "pool", "1300M")
            return self.run("append", pool, "--stream", "s", *options, lines)[0]

        def followed() -> float:
            pool = self.new_pool(place / "pool", "1300M")
            with self.following(pool, backups / "backup"):
                return alone(pool)
        row(f"rate of {case} under `--follow`", harness.compare(alone, followed, 7)["ratio"])
        (place / "pool").unlink()

    def lost_seconds(self, after_s: float) -> float:
        """Each record is the time at which it was sent, which is before its acknowledgement."""
        pool, folder = self.new_pool(self.disk / "pool", "64M"), self.other / "backup"
        new = self.other / "new"
        with subprocess.Popen([self.cinnabar, "append", pool, "--stream", "s", "--ack"], bufsize=0,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
            def write() -> None:
                assert writer.stdin and writer.stdout
                with suppress(BrokenPipeError):
                    while writer.stdin.write(b"%200f\n" % time.monotonic()):
                        writer.stdout.readline()
            feeder = threading.Thread(target=write)
            with self.following(pool, folder):
                feeder.start()
                time.sleep(after_s)
                pool.unlink()
                lost_at = time.monotonic()
            writer.kill()
            feeder.join()
        self.run("restore", "--from", folder, new)
        records = subprocess.check_output([self.cinnabar, "dump", new, "--stream", "s"])
        new.unlink()
        return lost_at - float(records.split()[-1])


def main() -> None:
    words = [word for word in sys.argv[1:] if word != "--quick"]
    if len(words) not in (1, 2, 3):
        sys.exit(__doc__)
    cinnabar, on_disk, elsewhere = words + ["/var/tmp", "/dev/shm"][len(words) - 1:]
    with (tempfile.TemporaryDirectory(dir=on_disk) as disk,
          tempfile.TemporaryDirectory(dir=elsewhere) as other):
        bench = Bench(cinnabar, Path(disk), Path(other))
        bench.second_backup()
        if "--quick" in sys.argv:
            return
        bench.ten_times()
        few, many = Path(disk, "few"), Path(disk, "many")
        few.write_bytes(json_lines(25_000, 3))
        many.write_bytes(bench.lines.read_bytes() * 24)
        bench.writer_rate("a writer on the disk", bench.disk, bench.other, few)
        bench.writer_rate("one on emulated persistent memory", bench.other, bench.disk, many,
                          "--emulate", "cache_line")
        lost = max(bench.lost_seconds(1.1 + tenths / 10) for tenths in range(10))
        row("seconds of acknowledged records lost with the pool, worst of 10", lost)


if __name__ == "__main__":
    main()
