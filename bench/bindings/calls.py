"""What an append costs from C and from Python, over one from C++. Usage: calls.py BUILD [ROUNDS]

All three run in this process, in turns, on emulated persistent memory. Differences and ratios are
those within a round.
"""
import ctypes
import os
import random
import statistics
import sys
import tempfile
import time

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
    times = {way: [] for way in ways}
    for _ in range(3 + rounds):
        for way in random.sample(list(ways), len(ways)):
            began = time.perf_counter_ns()
            is_done = ways[way]()
            times[way].append((time.perf_counter_ns() - began) / COUNT)
            assert is_done and loops.release_both()
            log.release(1, stream.state.durable)
    return {way: each[3:] for way, each in times.items()}  # the first ones touch the pages


def main():
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 201
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        times = measure(folder, rounds)
    print(f"{COUNT} records of {BYTES} B, emulated on tmpfs; medians (quartiles), {rounds} rounds")
    for (forces, language), each in times.items():
        line = f"{forces:17} {language:20} {statistics.median(each):6.0f} ns"
        if language != "C++":
            pairs = list(zip(each, times[forces, "C++"]))
            low, more, high = statistics.quantiles(a - b for a, b in pairs)
            line += (f" {statistics.median(a / b for a, b in pairs):6.2f} times"
                     f" {more:+7.1f} ns ({low:+.1f} to {high:+.1f})")
        print(line)


if __name__ == "__main__":
    main()
