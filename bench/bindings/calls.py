"""What an append costs from C and from Python, over one from C++. Usage: calls.py BUILD [ROUNDS]

All three run in this process, in turns, on emulated persistent memory. Differences and ratios are
those within a round.
"""
import ctypes
import os
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402
sys.path.insert(0, f"{sys.argv[1]}/bindings/python")
import cinnabar_log as cnb

BYTES, COUNT = 256, 10_000


def measure(folder, rounds):
    loops = ctypes.CDLL(f"{sys.argv[1]}/bench/libcinnabar_bench_loops.so")
    for name in "open_pools", "release_both", "append_cpp", "append_c":
        getattr(loops, name).restype = ctypes.c_bool
    pools = [os.fsencode(f"{folder}/{number}") for number in range(3)]
    for pool in pools:
        cnb.create(pool, pool_bytes=24 << 20)
        with cnb.Log(pool) as log:
            log.stream("ore", create=True, writers="one")
            log.add_service("ore", "bench")
    assert loops.open_pools(*pools[:2])
    log = cnb.Log(pools[2], cnb.Options(emulate="cache_line"))
    stream, buffer = log.stream("ore"), os.urandom(BYTES * COUNT)
    records = [buffer[at:at + BYTES] for at in range(0, len(buffer), BYTES)]
    ways = {("a force for each", "C++"): lambda: loops.append_cpp(buffer, BYTES, COUNT, False),
            ("a force for each", "C"): lambda: loops.append_c(buffer, BYTES, COUNT, False),
            ("a force for each", "Python"): lambda: [stream.append(one) for one in records],
            ("one for all", "C++"): lambda: loops.append_cpp(buffer, BYTES, COUNT, True),
            ("one for all", "C"): lambda: loops.append_c(buffer, BYTES, COUNT, True),
            ("one for all", "Python, append_many"): lambda: stream.append_many(buffer, BYTES)}

    def ns_each(way):
        began = time.perf_counter_ns()
        is_done = ways[way]()
        took = time.perf_counter_ns() - began
        assert is_done and loops.release_both()
        log.release(1, stream.state.durable)
        return took / COUNT

    return harness.interleave({way: partial(ns_each, way) for way in ways}, rounds, warm_up=3)


def main():
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        times = measure(folder, int(sys.argv[2]) if len(sys.argv) > 2 else 201)
    table = harness.Table()
    for (forces, language), each in times.items():
        base = times[forces, "C++"]
        table.add(forces=forces, language=language, ns=harness.quartiles(each)["median"],
                  ratio_to_cpp=harness.ratio(each, base),
                  added_ns=harness.quartiles(a - b for a, b in zip(each, base)))


if __name__ == "__main__":
    main()
