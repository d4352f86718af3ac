"""Builds and runs the benchmarks for tools/figures. Each runs once, when a table first needs it."""
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from functools import cached_property
from pathlib import Path
from typing import Any

Json = Any
RECORD_BYTES = (64, 256, 1024, 4096, 65536)
DISK_RECORD_BYTES = (256, 8192, 65536, 1 << 20)
DISK_ENGINES = "cinnabar_disk,fdatasync_frames,o_direct_frames,o_direct"
# A file's physical pages change its speed, so the force benchmark is repeated with new files.
FORCE_RUNS = 7
FIO = ("fio --name=etcd --rw=write --ioengine=sync --fdatasync=1 --bs=2300 --size=64m --runtime=1 "
       "--output-format=json")
STORE_CASES = {"tmpfs, four puts, 1 thread": "puts/tmpfs/uniform/threads:1/",
               "tmpfs, YCSB B, 2 threads": "ycsb_b/tmpfs/threads:2/",
               "tmpfs, YCSB C, 2 threads": "ycsb_c/tmpfs/threads:2/",
               "tmpfs, four puts beside scans": "beside_scans/tmpfs/",
               "disk, four puts, 1 thread": "puts/disk/uniform/threads:1/",
               "disk, four puts, 32 threads": "puts/disk/uniform/threads:32/",
               "disk, four skewed puts, 32 threads": "puts/disk/skewed/threads:32/",
               "disk, one hot key, 32 threads": "hot_key/disk/threads:32/",
               "tmpfs, 200 MB: time of the longest commit": "longest_commit/tmpfs/"}
PROGRAM = "tools/cli/cinnabar/cinnabar"


class NotMeasured(Exception):
    """A benchmark is not in the build, has failed, or lacks a result."""


def output_of(*command: str | Path) -> str:
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                          errors="replace") as process:
        try:
            output, messages = process.communicate()
        except KeyboardInterrupt:
            process.send_signal(signal.SIGINT)  # The benchmark removes its files.
            process.communicate()
            raise
    if process.returncode != 0:
        raise NotMeasured(f"{' '.join(map(str, command))}: {(messages or output)[-600:].strip()}")
    return output


def row_in(rows: list[Json], **wanted: object) -> Json:
    for row in rows:
        if wanted.items() <= row.items():
            return row
    raise NotMeasured(f"no result has {wanted}; is a baseline or a disk missing?")


class Runs:
    def __init__(self, build: Path) -> None:
        self._build = build
        self._built: set[str] = set()

    def _make(self, target: str) -> None:
        if target not in self._built:
            print(f"figures: building {target}", file=sys.stderr)
            try:
                output_of("cmake", "--build", self._build, "--target", target,
                          "-j", str(len(os.sched_getaffinity(0))))
            except NotMeasured as reason:
                if "unknown target" in str(reason) or "No rule to make" in str(reason):
                    raise NotMeasured(f"this build lacks {target}; run tools/test") from None
                raise
            self._built.add(target)

    def _run(self, target: str, command: str) -> str:
        self._make(target)
        program, *words = command.split()
        print("figures:", Path(program).name, *words, file=sys.stderr)
        return output_of(self._build / program, *words)

    def _bench(self, words: str) -> Json:
        return json.loads(
            self._run("cinnabar_program", f"{PROGRAM} bench {words} --json -"))

    @cached_property
    def forces(self) -> list[Json]:
        sizes = ",".join(map(str, RECORD_BYTES))
        return [self._bench(f"force --only cinnabar,libpmemlog --record-bytes {sizes} --rounds 31 "
                            "--slice-ms 3") for _ in range(FORCE_RUNS)]

    @cached_property
    def batches(self) -> Json:
        return self._bench("force --only cinnabar,cinnabar_batch --record-bytes 256 "
                           "--records-per-force 32 --rounds 31 --slice-ms 3")

    @cached_property
    def disk(self) -> Json:
        """Most rounds find a pool that is being reused."""
        sizes = ",".join(map(str, DISK_RECORD_BYTES))
        return self._bench(f"force --only {DISK_ENGINES} --record-bytes {sizes} "
                           "--segments recycled --rounds 61 --slice-ms 40")

    @cached_property
    def new_disk_pool(self) -> Json:
        """The run ends before any segment is reused."""
        return self._bench(f"force --only {DISK_ENGINES} --record-bytes 8192 "
                           "--segments recycled --rounds 41 --slice-ms 20")

    @cached_property
    def recovery(self) -> Json:
        return self._bench("recovery")

    @cached_property
    def commits(self) -> Json:
        return self._bench("commit")

    @cached_property
    def memory(self) -> Json:
        return self._bench("memory")

    @cached_property
    def processes(self) -> dict[str, Json]:
        return {link: self._between_processes(f"--over {link}") for link in ("tcp", "grpc")}

    @cached_property
    def links(self) -> Json:
        return self._between_processes("--link tcp,ucx")

    def _between_processes(self, words: str) -> Json:
        return json.loads(self._run("cinnabar_node_program", "tools/cli/cinnabar/cinnabar-node "
                                    f"bench commit --processes {words} --json -"))

    def _script(self, targets: str, name: str, *words: str | Path) -> str:
        for target in targets.split():
            self._make(target)
        print("figures:", name, *words, file=sys.stderr)
        return output_of(sys.executable, "-B", Path(__file__).parent.parent / name, *words)

    def _rows(self, targets: str, name: str, *words: str | Path) -> list[Json]:
        return list(map(json.loads, self._script(targets, name, *words, "--json").splitlines()))

    def _run_with_python(self, name: str) -> Json:
        return json.loads(self._script("cinnabar_python_package cinnabar_node_program",
                                       "nodes/" + name, self._build))

    @cached_property
    def python_nodes(self) -> Json:
        return self._run_with_python("python_nodes.py")

    @cached_property
    def python_loops(self) -> Json:
        return self._run_with_python("python_loops.py")

    @cached_property
    def load(self) -> Json:
        return json.loads(self._script("cinnabar_program cinnabar_node_program", "nodes/scale.py",
                                       self._build / PROGRAM, "measure", "/var/tmp"))

    @cached_property
    def backup(self) -> list[Json]:
        return self._rows("cinnabar_program", "backup/backup.py", self._build / PROGRAM, "--quick")

    @cached_property
    def bindings(self) -> list[Json]:
        return self._rows("cinnabar_python_package cinnabar_bench_loops", "bindings/calls.py",
                          self._build)

    @cached_property
    def rocksdb_plugin(self) -> list[Json]:
        return self._rows("cinnabar_rocksdb", "disk/rocksdb_wal.py",
                          self._build / "bindings/rocksdb/libcinnabar_rocksdb.so", "/var/tmp",
                          "--rounds=3", "--cases=threads?$|tmpfs")

    @cached_property
    def raft_store(self) -> Json:
        return json.loads(self._run("cinnabar_raft_bench",
                                    "bench/raft/cinnabar_raft_bench /var/tmp --json"))

    @cached_property
    def hashicorp(self) -> list[Json]:
        return self._rows("cinnabar_hashicorp_bench", "raft/hashicorp.py", self._build, "/var/tmp")

    @cached_property
    def libraft(self) -> Json:
        return json.loads(self._run("cinnabar_libraft_bench",
                                    "bench/raft/libraft/cinnabar_libraft_bench /var/tmp --json"))

    @cached_property
    def features(self) -> list[Json]:
        command = "bench/cinnabar_service_bench {} /var/tmp --json"
        return [row for case in ("mirror", "tail", "checkpoint", "open") for row in
                json.loads(self._run("cinnabar_service_bench", command.format(case)))["results"]]

    @cached_property
    def transfer_counts(self) -> Json:
        return json.loads(self._run("cinnabar_transfer_bench",
                                    "bench/cinnabar_transfer_bench all /var/tmp 1 --json"))

    @cached_property
    def smallbank(self) -> Json:
        """It keeps its files in TMPDIR, which must be on a disk."""
        self._make("smallbank")
        print("figures: smallbank", file=sys.stderr)
        return json.loads(output_of("env", "TMPDIR=/var/tmp",
                                    self._build / "tests/bindings/postgres/smallbank", "--json"))

    @cached_property
    def devices(self) -> list[tuple[Json, Json]]:
        """Short runs of `bench device` take turns with fio, which makes the same forces."""
        def fio() -> Json:
            if not shutil.which("fio"):
                raise NotMeasured("fio is not installed")
            with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
                return json.loads(output_of(*FIO.split(), f"--directory={folder}"))["jobs"][0]
        return [(self._bench("device /var/tmp --seconds 2.5"), fio()) for _ in range(5)]

    @cached_property
    def rocksdb(self) -> Json:
        return json.loads(self._run("cinnabar_rocksdb_bench",
                                    "bench/disk/cinnabar_rocksdb_bench --benchmark_format=json"))

    @cached_property
    def store(self) -> Json:
        return json.loads(self._run("cinnabar_store_bench",
                                    "bench/store/cinnabar_store_bench --benchmark_format=json "
                                    "--benchmark_filter=" + "|".join(STORE_CASES.values())))
