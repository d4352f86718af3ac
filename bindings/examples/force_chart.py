"""What a force costs against the size of its record, as force.svg. Editors run it cell by cell."""
# %% Measure: some ten seconds. The program cinnabar has to be in PATH.
import matplotlib.pyplot as plt

from cinnabar_log import bench

sizes = [64, 256, 1024, 4096, 16384, 65536]
report = bench.run("force", quick=True, record_bytes=sizes, threads=1, records_per_force=1,
                   segments="warm", only=["cinnabar", "libpmemlog", "pmemobj_tx", "fdatasync"])

# %% A line for each engine, which says what it has really written to.
lines = {}
for row in report["results"]:
    if row["error"] is None and not row["from_trace"]:
        label = f"{row['engine']}, {'emulated ' * row['emulated']}on {row['file_system']}"
        lines.setdefault(label, []).append((row["record_bytes"], row["record_ns_mean"] / 1000))

# %% Draw.
figure, axes = plt.subplots(figsize=(9, 4.5), layout="constrained")
for label, points in lines.items():
    axes.loglog(*zip(*sorted(points)), marker="o", label=label)
axes.set(xlabel="bytes of a record", ylabel="µs for a forced record",
         title=report["environment"]["cpu"])
axes.set_xticks(sizes, sizes)
axes.set_xticks([], minor=True)
axes.grid(alpha=0.3)
axes.legend(loc="center left", bbox_to_anchor=(1, 0.5))
figure.savefig("force.svg")
print("drawn: force.svg")
