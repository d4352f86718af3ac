"""The tables of tools/figures: which result of which benchmark goes into which cell."""
import statistics
from typing import Callable

from figure_page import NOT_MEASURED, Table, times
from figure_runs import (DISK_RECORD_BYTES, RECORD_BYTES, STORE_CASES, Json, NotMeasured, Runs,
                         row_in)


def number(value: float) -> str:
    """Returns three significant digits."""
    return f"{float(f'{value:.3g}'):,.10g}"


def force_ratio(runs: Runs, engine: str, size: int) -> str:
    if any(skipped["engine"] == engine for skipped in runs.forces[0]["skipped"]):
        return NOT_MEASURED
    return times(statistics.median(
        row_in(run["results"], engine=engine, record_bytes=size)["ratio_to_floor"]["median"]
        for run in runs.forces))


def disk_case(runs: Runs, part_of_name: str) -> Json:
    (row,) = (row for row in runs.rocksdb["benchmarks"] if part_of_name in row["name"])
    return row


def commit(runs: Runs, participants: int, medium: str = "memory here") -> Json:
    votes = {"votes": "recoverable"} if participants else {}
    return row_in(runs.commits["results"], medium=medium, services=participants, **votes)


def machine(runs: Runs) -> Table:
    found = runs.disk["environment"]
    if not found["disk"] or not found["medium"]["emulated"]:
        raise NotMeasured("the page needs a disk, and a tmpfs in /dev/shm")
    return [["part", "of this run"],
            ["processor", f"{found['cpu']}, {found['cores']} cores"],
            ["checksum path", f"`{found['checksum_path']}`"],
            ["kernel", found["kernel"].split("-")[0]],
            ["disk", found["disk"]["file_system"]],
            ["build", f"cinnabar {found['version']}, {found['compiler']}, {found['build_type']}"]]


def force(runs: Runs) -> Table:
    def floor(size: int) -> str:
        return number(statistics.median(
            row_in(run["results"], engine="floor", record_bytes=size)["record_ns_mean"]
            for run in runs.forces)) + " ns"

    return [["record", "floor", "cinnabar", "libpmemlog"]] + [
        [f"{size} B" if size < 1024 else f"{size // 1024} KiB", floor(size),
         force_ratio(runs, "cinnabar", size), force_ratio(runs, "libpmemlog", size)]
        for size in RECORD_BYTES]


def batch(runs: Runs) -> Table:
    return [["32 records of 256 B and one force", "time, against the floor"]] + [
        [name, times(row_in(runs.batches["results"], engine=engine)["ratio_to_floor"]["median"])]
        for name, engine in (("as a batch", "cinnabar_batch"), ("as lazy appends", "cinnabar"))]


def recovery(runs: Runs) -> Table:
    scan = row_in(runs.recovery["results"], what="scan", threads=1)
    reopen = row_in(runs.recovery["results"], what="reopen", durability="forced")
    return [["case", "result"],
            ["verification on one thread", number(scan["scan_gb_per_s"]["median"]) + " GB/s"],
            ["its speed, against a bare read", times(scan["ratio_to_read"]["median"])],
            ["opening a 1 GiB log after a kill", number(reopen["open_ms"]["median"]) + " ms"]]


def device(runs: Runs) -> Table:
    def cells(ours: Json, fio: Json) -> tuple[float, ...]:
        row = row_in(ours["results"], case="fdatasync")
        sync, write = fio["sync"]["lat_ns"]["percentile"], fio["write"]["clat_ns"]["percentile"]
        return (row["records_per_s"]["median"], fio["write"]["iops"],
                *(ns / 1000 for own, key in (("p50", "50.000000"), ("p99", "99.000000"))
                  for ns in (row["force_ns_" + own], sync[key] + write["50.000000"])))

    columns = list(zip(*(cells(*pair) for pair in runs.devices)))
    return [["`write` and `fdatasync`", "`bench device`", "`fio`", "ratio"]] + [
        [name, number(statistics.median(ours)), number(statistics.median(fio)),
         times(statistics.median(one / other for one, other in zip(ours, fio)))]
        for name, ours, fio in zip(("forces a second", "p50 in µs", "p99 in µs"), columns[::2],
                                   columns[1::2])]


def disk(runs: Runs) -> Table:
    def cells(run: Json, size: int) -> list[str]:
        ours, plain = (row_in(run["results"], engine=engine, record_bytes=size)
                       for engine in ("cinnabar_disk", "fdatasync_frames"))
        tails = ours["force_ns_p999"], plain["force_ns_p999"]
        return [number(ours["records_per_s"]),
                *(times(1 / ours["ratio_to_" + baseline]["median"])
                  for baseline in ("fdatasync_frames", "direct_frames", "direct")),
                times(ours["processor_ns_per_record"] / plain["processor_ns_per_record"]),
                times(tails[0] / tails[1]) if all(tails) else ""]

    names = "256 B", "8 KiB", "64 KiB", "1 MiB"
    return [["record", "records/s", "rate against `fdatasync`", "against direct writes",
             "against the floor", "processor time", "p99.9"],
            *([name, *cells(runs.disk, size)] for name, size in zip(names, DISK_RECORD_BYTES)),
            ["8 KiB, in a new pool", *cells(runs.new_disk_pool, 8192)]]


def group_commit(runs: Runs) -> Table:
    cases = {"256 B, 1 thread": "writers:1", "256 B, 8 threads": "writers:8",
             "256 B, 32 threads": "writers:32", "8 KiB, 1 thread": "bytes:8192",
             "64 KiB, 1 thread": "bytes:65536"}
    rows = {name: disk_case(runs, f"/{case}/") for name, case in cases.items()}
    return [["in one stream", "records/s", "RocksDB", "RocksDB, recycling", "Berkeley DB"]] + [
        [name, number(row["cinnabar_per_s"]),
         *(times(row[f"ratio_to_{peer}"]) for peer in ("rocksdb", "rocksdb_recycling", "berkeley"))]
        for name, row in rows.items()]


def in_flight(runs: Runs) -> Table:
    cases = {"32 records": "records_in_flight/window:32/",
             "256 records": "records_in_flight/window:256/",
             "64 commits of one record": "commits_in_flight/",
             "64 commits of a `LoggedState`": "puts_in_flight/"}
    rows = {name: disk_case(runs, case) for name, case in cases.items()}
    return [["in flight from one thread", "a second", "against blocking calls"]] + [
        [name, number(row["in_flight_per_s"]), times(row["ratio_to_cinnabar"])]
        for name, row in rows.items()]


def local(runs: Runs) -> Table:
    media = {"emulated": "memory here", "modelled, +300 ns": "memory behind CXL",
             "modelled, +10 µs": "3D XPoint SSD", "disk": "file on a disk"}
    return [["participants", *media, "emulated, in forced appends"]] + [
        [str(count), *(number(commit(runs, count, medium)["p50_ns"]["median"] / 1000) + " µs"
                       for medium in media.values()),
         number(commit(runs, count)["ratio_to_forced_append"]["median"])] for count in (0, 1, 2, 8)]


def threads(runs: Runs) -> Table:
    def cells(key: str, count: int) -> list[str]:
        row = row_in(runs.commits[key], threads=count)
        return [number(row["commits_per_s"]["median"]), times(row["ratio_to_one_thread"]["median"])]

    return [["case", "commits/s", "against one thread"],
            ["emulated, two participants, 2 threads", *cells("memory_threads", 2)],
            ["disk, one participant, 32 threads", *cells("disk_threads", 32)]]


def processes(runs: Runs) -> Table:
    words = {"asked": "requested", "on reply": "piggybacked", "flat": "flat", "tree": "relayed"}
    both = zip(runs.processes["tcp"]["results"], runs.processes["grpc"]["results"], strict=True)
    return [["over TCP: votes, route, servers, depth", "p50", "p99", "round trips", "commits/s",
             "messages", "forces", "commits/s over gRPC"]] + [
        [f"{words[row['votes']]}, {words[row['way']]}, {row['participants']}, {row['depth']}",
         number(row["p50_us"]["median"]) + " µs", number(row["p99_us"]) + " µs",
         f"{row['ratio_to_bare_round']['median']:.2f}", number(row["commits_per_s"]["median"]),
         number(row["messages_per_commit"]), number(row["forces_per_commit"]),
         number(grpc["commits_per_s"]["median"])]
        for row, grpc in both if row["participants"] in (1, 4, 8)]


def links(runs: Runs) -> Table:
    def cells(tcp: Json) -> list[str]:
        shape = {key: tcp[key] for key in ("operation", "tls", "clients", "participants")}
        both = tcp, row_in(runs.links["results"], link="ucx", **shape)
        return [tcp["operation"], "yes" if tcp["tls"] else "no", str(tcp["clients"]),
                str(tcp["participants"]), *(number(row["us"]["median"]) + " µs" for row in both),
                number(tcp["grpc_us"]["median"]) + " µs",
                *(times(row["ratio_to_grpc"]["median"]) for row in both)]

    return [["operation", "TLS", "clients", "servers", "TCP", "UCX", "gRPC", "TCP against gRPC",
             "UCX against gRPC"]] + [
        cells(row) for row in runs.links["results"] if row["link"] == "tcp"]


def transfers(runs: Runs) -> Table:
    def cells(row: Json, counts: Json) -> list[str]:
        return [{"tcp": "TCP", "ucx": "shared memory"}[row["link"]] + " with TLS" * row["tls"],
                row["medium"], str(row["clients"]) + " in one loop" * row["event_loops"],
                *(number(row[key]["median"]) + " µs" for key in ("us", "floor_us", "grpc_us")),
                times(row["ratio_to_floor"]["median"]), number(counts["allocations"]),
                number(counts["mutexes"]) if row["clients"] > 1 else "",
                number(counts["context_switches"])]

    return [["link", "medium", "clients", "transfer", "floor", "over gRPC", "against the floor",
             "allocations", "mutexes", "context switches"]] + [
        cells(*both)
        for both in zip(runs.links["transfers"], runs.transfer_counts["results"], strict=True)]


def early_votes(runs: Runs) -> Table:
    row = row_in(runs.links["transfers"], medium="disk", clients=1)
    return [["over TCP, the server votes", "transfer", "against the floor"]] + [
        [name, number(row[key + "us"]["median"]) + " µs",
         times(row[key + "ratio_to_floor"]["median"])]
        for name, key in (("on request, which is the default", ""),
                          ("on its reply", "early_vote_"))]


def visible_commits(runs: Runs) -> Table:
    return [["over TCP: medium", "clients", "time against an early return"]] + [
        [row["medium"], str(row["clients"]) + " in one loop" * row["event_loops"],
         times(row["visible_ratio_to_early_return"]["median"])]
        for row in runs.links["transfers"] if "visible_us" in row]


def python_nodes(runs: Runs) -> Table:
    report = runs.python_nodes
    return [["Python over TCP", "rate against C++ over gRPC"],
            [number(report["python_us"]) + " µs", times(report["ratio_to_grpc"])]]


def python_loops(runs: Runs) -> Table:
    report = runs.python_loops

    def cells(case: str, in_loop: str, blocking: str, ratio: str) -> list[str]:
        return [case, number(report[in_loop]) + " µs", number(report[blocking]) + " µs",
                times(report[ratio])]

    return [["over TCP", "in a loop", "blocking", "ratio"],
            cells("processor time of a call", "call_async_cpu_us", "call_cpu_us", "cpu_ratio"),
            cells("time of a transfer, and the ratio of rates", "tasks_us", "blocking_us",
                  "rate_ratio")]


def calls(runs: Runs) -> Table:
    reports = runs.processes["tcp"], runs.processes["grpc"]

    def medians(key: str, unit: str) -> list[str]:
        return [f"{number(one[key]['median'])} {unit}" if one[key] else "" for one in reports]

    def slowest(key: str) -> list[str]:
        return [number(max(row[key]["median"] for row in one["coordinator_killed"])) + " ms"
                for one in reports]

    return [["time", "TCP", "gRPC"],
            ["CPU time of an empty call, both ends", *medians("untagged_call_cpu_us", "µs")],
            ["added by carrying a transaction", *medians("tag_cpu_us", "µs")],
            ["of which gRPC's metadata handling", *medians("metadata_cpu_us", "µs")],
            ["reclaiming a killed client's files", *medians("client_reclaimed_ms", "ms")],
            ["restarting a coordinator, killed at the worst step", *slowest("restart_ms")],
            ["from then until all servers are unblocked", *slowest("blocked_ms")]]


def memory(runs: Runs) -> Table:
    return [["case", "a second", "baseline", "ratio"]] + [
        [row["case"], number(row["per_s"]), row["baseline"], times(row["ratio"]["median"])]
        for row in runs.memory["results"]]


def store_result(runs: Runs, case: str, counter: str) -> float:
    for row in runs.store["benchmarks"]:
        if row["name"].startswith(case) and counter in row and "NOT " not in row["label"]:
            return float(row[counter])
    raise NotMeasured(f"{case} has no {counter}; is a baseline, a tmpfs or a disk missing?")


def store(runs: Runs) -> Table:
    baselines = {"`std::map`": "map", "LMDB": "lmdb", "`TransactionDB`": "rocksdb",
                 "`OptimisticTransactionDB`": "rocksdb_optimistic", "SQLite": "sqlite"}

    def cells(case: str) -> list[str]:
        own, unit, ratio = (("cinnabar_median_longest_wait_ms", " ms", "wait_ratio_to_")
                            if case.startswith("longest_commit") else
                            ("cinnabar_per_s", "/s", "ratio_to_"))
        return [number(store_result(runs, case, own)) + unit,
                *(number(store_result(runs, case, ratio + name)) + " ×"
                  for name in baselines.values())]

    return [["case", "`KeyValueStore`", *("against " + name for name in baselines)]] + [
        [name, *cells(case)] for name, case in STORE_CASES.items()]


def smallbank(runs: Runs) -> Table:
    def cells(keys: str, system: str) -> list[str]:
        row = row_in(runs.smallbank["results"], keys=keys, system=system)
        return [number(row["commits_per_s"]["median"]), times(row["ratio_to_postgres"]["median"]),
                times(row["ratio_to_floor"]["median"]),
                number(row["p99_ns"]["median"] / 1e6) + " ms"]

    systems = {"blocking handlers": "cinnabar", "coroutines": "cinnabar, coroutines",
               "the floor": "floor", "PostgreSQL": "PostgreSQL"}
    return [["keys, system", "commits/s", "against PostgreSQL", "against the floor", "p99"]] + [
        [f"{keys}, {name}", *cells(keys, system)]
        for keys in ("uniform", "hot spot") for name, system in systems.items()]


def load(runs: Runs) -> Table:
    def cells(medium: str, decisions: str, votes: str) -> list[str]:
        shape = {"participants": 2, "decisions": decisions, "votes": votes}
        tcp = row_in(runs.load["tcp"][medium]["results"], clients=16, **shape)
        one, many = (row_in(runs.load[medium]["results"], clients=clients, **shape)
                     for clients in (1, 16))
        return [f"{medium}, {decisions}, {votes.replace('reply', 'piggybacked')}",
                number(tcp["commits_per_s"]["median"]),
                times(tcp["ratio_to_plain_calls"]["median"]),
                number(tcp["cpu_us_per_commit"]["median"]) + " µs",
                number(many["commits_per_s"]["median"]),
                *(times(row["simulated"]["commits_per_s"] / row["commits_per_s"]["median"])
                  for row in (many, one))]

    return [["over TCP: medium, decisions, votes", "commits/s", "against plain calls",
             "CPU for a commit", "commits/s over gRPC", "model of gRPC",
             "the same with one client"]] + [
        cells(*place, votes)
        for place in (("emulated", "log"), ("disk", "log"), ("emulated", "etcd"))
        for votes in ("requested", "reply")]


def etcd(runs: Runs) -> Table:
    report = runs.load["tcp"]["emulated"]
    own = report["etcd"]
    lone = row_in(report["results"], decisions="etcd", clients=1, participants=2, votes="reply")
    rows = (
        ("a bare compare-and-set (CAS)", own["cas_us"], " µs"),
        ("latency that etcd adds to a lone client's commit", lone["added_latency_in_cas"], " CAS"),
        ("decisions in the time of one CAS, 16 clients",
         row_in(own["decisions"], clients=16)["ratio_to_cas_rate"], ""),
        ("servers blocked after `SIGKILL` of the coordinator", own["blocked_after_kill_ms"], " ms"),
        ("the same after `SIGSTOP`", own["blocked_after_stop_ms"], " ms"))
    return [["with nodes over TCP", "result"]] + [
        [name, number(found["median"]) + unit] for name, found, unit in rows]


def features(runs: Runs) -> Table:
    def cells(row: Json) -> list[str]:
        return [times(one["ratio"]["median"]) if one["ratio"] else
                f"{number(one['value'])} {one['unit'].replace('us', 'µs')}"
                for one in (row, row_in(runs.features, medium="disk", case=row["case"]))]

    return [["case", "emulated", "disk"]] + [
        [row["case"], *cells(row)] for row in runs.features if row["medium"] == "emulated"]


def backup(runs: Runs) -> Table:
    return [["case", "result"]] + [
        [row["case"], number(row["figure"]["median"])] for row in runs.backup[:4]]


def rocksdb_plugin(runs: Runs) -> Table:
    return [["WAL", "puts a second", "against stock RocksDB"]] + [
        [row["case"], number(row["value"]), times(row["ratio"]["median"])]
        for row in runs.rocksdb_plugin]


def raft_engines(runs: Runs) -> Table:
    def hashicorp(medium: str, in_flight: int, figure: str) -> str:
        row = row_in(runs.hashicorp, medium=medium, in_flight=in_flight, figure=figure)
        return times(row["ratio"]["median"])

    def alone(case: str, entries: int, figure: str) -> list[str]:
        row = row_in(runs.hashicorp, entries=entries, figure=figure)
        return ["the Go store alone, " + case, "a plain file", times(row["ratio"]["median"])]

    def libraft(medium: str, key: str) -> str:
        return times(row_in(runs.libraft["results"], medium=medium)[key]["median"])

    go, c = "hashicorp/raft", f"libraft {runs.libraft['libraft']}"
    return [["case", "against", "ratio"],
            [f"{go}, disk: processor time", "BoltDB", hashicorp("disk", 1, "processor_us")],
            [f"{go}, disk: rate", "BoltDB", hashicorp("disk", 1, "entries_per_s")],
            ["the same with 64 in flight", "BoltDB", hashicorp("disk", 64, "entries_per_s")],
            [f"{go}, emulated: p50", "`InmemStore`", hashicorp("emulated", 1, "p50_us")],
            alone("64 entries of 4 KiB: time", 64, "seconds"),
            alone("64 entries of 4 KiB: processor time", 64, "processor_s"),
            alone("one entry of 256 B: time", 1, "seconds"),
            [f"{c}, disk: processor time", "its own store", libraft("disk", "cpu_ratio")],
            ["the same with the kernel's threads", "its own store",
             libraft("disk", "machine_cpu_ratio")],
            [f"{c}, disk: p50", "its own store", libraft("disk", "p50_ratio")],
            [f"{c}, emulated: p50", "no store", libraft("emulated", "p50_ratio")]]


def raft_store(runs: Runs) -> Table:
    return [["case", "result"]] + [
        [name, number(row_in(runs.raft_store["results"], case=case)["value"]) + unit]
        for name, case, unit in (
            ("syncs for a batch over 1,000 groups", "syncs_per_batch", ""),
            ("further ones, to prepare and free segments", "maintenance_syncs_per_batch", ""),
            ("bytes stored for a byte of entries, with idle groups", "bytes_per_entry_byte", ""),
            ("opening a million entries", "open_s", " s"),
            ("memory of the index for each of them", "index_bytes_per_entry", " B"),
            ("heap of the open pool, beside that", "pool_heap_bytes", " B"))]


def bindings(runs: Runs) -> Table:
    return [["forces", "language", "time, against C++"]] + [
        [row["forces"], row["language"], times(row["ratio_to_cpp"]["median"])]
        for row in runs.bindings if row["language"] != "C++"]


TABLES: dict[str, Callable[[Runs], Table]] = {
    table.__name__: table for table in (machine, force, batch, recovery, device, disk,
                                        group_commit, in_flight, local, threads, processes, calls,
                                        load, etcd, links, transfers, early_votes, visible_commits,
                                        python_nodes, python_loops, smallbank, store, memory,
                                        features, backup, rocksdb_plugin, raft_engines, raft_store,
                                        bindings)}
