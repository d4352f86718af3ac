"""Real kernels judge durability: writers run on ext4 and XFS while writes and the power fail.

The work is done within one boot by the program in faults/. Besides what suite.py needs, the
environment names that program in DAX_FAULTS, and its build on release 0.3.0 in DAX_RELEASED_FAULTS.
CINNABAR_ROUNDS sets the number of rounds for each workload."""
import json
import os

import suite
from machine import Missing, expect

WORKLOADS = {"log": "growth own_growth recycling in_flight tables".split(),
             "copies": "mirror archive backup".split(),
             "node": "state memory memory_in_place files locks".split()}
ROUNDS = int(os.environ.get("CINNABAR_ROUNDS", 16))
CONTROL_ROUNDS = 200  # A control stops at its first loss.


def run_faults(name, series, file_system, words, seconds, program=None):
    programs = [program or os.environ["DAX_FAULTS"],
                "mkfs.xfs" if file_system == "xfs" else "mke2fs"]
    a_machine = suite.new_machine(f"{name}.{series}.{file_system}", series, programs,
                                  modules=["brd", "loop", "dm_delay", file_system])
    return a_machine.run(
        f"faults {words} || {{ dmesg | tail -n 20; false; }}",
        memory_mib=1024, seconds=seconds, prints="^{|^rule |: refused |: loss: ",
        arguments="loglevel=0 brd.rd_nr=1 brd.rd_size=327680")


def run_rounds(name, series, file_system, workloads, rounds, control="none", program=None):
    """Returns the tally of each workload (faults/rounds.hpp)."""
    words = f"rounds {file_system} {control} {suite.seed_of_run()} {rounds} {' '.join(workloads)}"
    lines = run_faults(name, series, file_system, words, 60 * rounds + 200, program)
    tallies = [json.loads(line) for line in lines if line.startswith("{")]
    expect(len(tallies) == len(workloads), "a workload has not reported")
    return tallies


def faults(series, file_system, group):
    """Nothing that was acknowledged is lost, and no process dies of a signal. `group` is a key of
    WORKLOADS, or a workload."""
    tallies = run_rounds(group, series, file_system, WORKLOADS.get(group, [group]), ROUNDS)
    for tally in tallies:
        expect(tally["losses"] == 0, f"{tally['workload']} has lost acknowledged data")
        expect(tally["signals"] == 0, f"a process of {tally['workload']} has died of a signal")
        expect(tally["reopened"] > tally["refused"], f"{tally['workload']} is mostly refused")
    expect(sum(tally["errors"] for tally in tallies) >= len(tallies),
           "hardly any write has failed, so this shows nothing")


def controls(series, file_system):
    """Every workload loses data if its syncs do nothing. So does one if the disk is not flushed."""
    for control, workloads in (("no_syncs", sum(WORKLOADS.values(), [])),
                               ("no_flushes", ["recycling"])):
        for tally in run_rounds(control, series, file_system, workloads, CONTROL_ROUNDS, control):
            expect(tally["losses"] and tally["steps"],
                   f"{tally['workload']} has lost nothing with {control}")


def rules(series, file_system):
    """The kernel does what the directory crash tester assumes. Rule P10 is that of one kernel."""
    lines = run_faults("rules", series, file_system, f"rules {file_system}", 250)
    found = dict(line.split()[1:] for line in lines if line.startswith("rule "))
    expect(len(found) == 19, "a rule was not observed")
    false = [name for name, holds in found.items() if holds != "1"]
    loses_blocks = (series, file_system) == ("6.12", "ext4")
    expect(false == ["store_saves_a_preallocated_page"] * loses_blocks, f"these are false: {false}")


def unreadable(series):
    """A reader gets an error, and does not hang, at pages that can no longer be read."""
    suite.new_machine(f"unreadable.{series}", series, [*suite.PROGRAMS, "mkfs.xfs", "xfs_io"],
                      modules=["brd", "xfs"]).run("""
        mkfs.xfs -q /dev/ram0; mount -t xfs /dev/ram0 /disk
        cinnabar create /disk/pool --size 32M; cinnabar stream add /disk/pool s
        yes $(printf %0999d 0) | head -n 16000 > /tmp/lines || true
        cinnabar append /disk/pool --stream s --force end /tmp/lines
        mkfifo /tmp/records
        timeout -s KILL 40 cinnabar dump /disk/pool --stream s > /tmp/records & reader=$!
        exec 3< /tmp/records; read first <&3
        sync; echo 1 > /proc/sys/vm/drop_caches
        xfs_io -x -c shutdown /disk
        wc -l <&3
        code=0; wait $reader || code=$?
        [ $code -eq 3 ]
        """, memory_mib=1024, arguments="loglevel=0 brd.rd_nr=1 brd.rd_size=327680")


def released():
    """Release 0.3.0 trusts the page cache after a failed write, which ext4 of 6.12 punishes."""
    program = os.environ["DAX_RELEASED_FAULTS"]
    if not os.path.exists(program):
        raise Missing("the build of release 0.3.0 was skipped")
    tally, = run_rounds("released", "6.12", "ext4", ["in_flight"], CONTROL_ROUNDS, program=program)
    # The rounds stop at the first loss, which the first reopen may already find.
    expect(tally["losses"] and (tally["errors"] or tally["reopened"]),
           "release 0.3.0 has lost nothing after a failed write")


if __name__ == "__main__":
    suite.main(faults, controls, rules, unreadable, released)
