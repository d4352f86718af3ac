"""hashicorp/raft on cinnabar, against BoltDB on a disk, and against InmemStore in memory.

Usage: hashicorp.py BUILD FOLDER [ROUNDS] [--json]

FOLDER is on the disk to measure. The emulated persistent memory is in /dev/shm. Each store has a
cluster of three processes on loopback, and the clusters take turns with entries of 256 bytes. The
processor time is that of all three. Snapshots and compactions run between the measurements.

The store is also measured alone, with compaction, against a pwrite and an fdatasync of each batch.
"""
import contextlib
import json
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402

SECONDS = 0.5
# The followers store and apply the last entries in this time, which counts as processor time.
SETTLE_SECONDS = 0.11
Sample = dict[str, float]


class Member:
    def __init__(self, program: Path, store: str, parent: str, stack: contextlib.ExitStack,
                 *more: str) -> None:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="cinnabar-raft.",
                                                                 dir=parent))
        self._process = stack.enter_context(subprocess.Popen(
            [program, store, folder, *more], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            text=True))
        stack.callback(self._process.kill)
        self.address = self.receive()

    def send(self, *words: object) -> None:
        print(*words, file=self._process.stdin, flush=True)

    def receive(self) -> Any:
        assert self._process.stdout
        return json.loads(self._process.stdout.readline() or sys.exit("a member has ended"))

    def ask(self, *words: object) -> Any:
        self.send(*words)
        return self.receive()


def sample(cluster: list[Member], in_flight: int) -> Sample:
    before = sum(member.ask("processor") for member in cluster)
    run = cluster[0].ask("run", in_flight, SECONDS)
    time.sleep(SETTLE_SECONDS)
    processor = sum(member.ask("processor") for member in cluster) - before
    for member in cluster:
        member.ask("compact")
    return {"processor_us": 1e6 * processor / run["entries"],
            "entries_per_s": run["entries"] / run["seconds"], "p50_us": 1e6 * run["p50"]}


def compare(program: Path, stores: tuple[str, str], parent: str, loads: tuple[int, ...],
            rounds: int) -> dict[tuple[str, int], list[Sample]]:
    with contextlib.ExitStack() as stack:
        clusters = {store: [Member(program, store, parent, stack) for _ in range(3)]
                    for store in stores}
        for leader, *followers in clusters.values():
            leader.send("lead", *(member.address for member in followers))
        for cluster in clusters.values():
            cluster[0].receive()
        samples = harness.interleave({(store, load): partial(sample, clusters[store], load)
                                      for load in loads for store in stores}, rounds, warm_up=1)
    return samples


def compare_alone(program: Path, parent: str, rounds: int, table: harness.Table) -> None:
    for entries, size in (64, 4096), (1, 256):
        with contextlib.ExitStack() as stack:
            samples = harness.interleave(
                {store: partial(Member(program, store, parent, stack, "alone").ask, entries, size,
                                256) for store in ("cinnabar", "file")}, 3 * rounds)
        for figure in "seconds", "processor_s":
            ours, theirs = ([one[figure] for one in series] for series in samples.values())
            table.add(against="pwrite and fdatasync", entries=entries, entry_bytes=size,
                      figure=figure, ratio=harness.ratio(ours, theirs))


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    program = Path(sys.argv[1], "bench/raft/cinnabar_hashicorp_member")
    if not program.exists():
        sys.exit(f"{program} is missing; build the target cinnabar_hashicorp_bench")
    rounds = int(sys.argv[3]) if len(sys.argv) > 3 else 7
    table = harness.Table()
    for medium, stores, parent, loads in (
            ("disk", ("cinnabar", "boltdb"), sys.argv[2], (1, 64)),
            ("emulated", ("emulated", "none"), "/dev/shm", (1,))):
        samples = compare(program, stores, parent, loads, rounds)
        for load in loads:
            for figure in "processor_us", "entries_per_s", "p50_us":
                ours, theirs = ([one[figure] for one in samples[store, load]] for store in stores)
                table.add(engine="hashicorp/raft", medium=medium, against=stores[1], in_flight=load,
                          figure=figure, value=harness.quartiles(ours)["median"],
                          baseline=harness.quartiles(theirs)["median"],
                          ratio=harness.ratio(ours, theirs))
    compare_alone(program, sys.argv[2], rounds, table)


if __name__ == "__main__":
    main()
