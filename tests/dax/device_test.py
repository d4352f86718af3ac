"""Pools on a DAX device, and the commands of the manual's page about persistent memory.

Usage: device_test.py TEST SERIES"""
import json
import pathlib
import random
import re

import suite
from dax_test import Promises, live_and_kill
from machine import expect

PAGE = pathlib.Path(__file__).parents[2] / "engine/doc/operating/PERSISTENT_MEMORY.md"
VOLATILE = "not reported as persistent by the kernel"
# refused TEXT COMMAND... expects an error, and no signal, with this text in its message.
REFUSED = """
    refused() {
        local text=$1 code=0; shift
        "$@" > /tmp/said 2>&1 || code=$?
        cat /tmp/said
        [ $code -ne 0 ] && [ $code -lt 128 ] && grep -q -e "$text" /tmp/said
    }
    """
BENCH = """cinnabar bench force --directory {} --only cinnabar,libpmemlog --record-bytes 64 \\
    --area 8M --rounds 1 --slice-ms 1"""


def new_machine(name, series):
    return suite.new_machine(f"{name}.{series}", series, modules=suite.NDCTL["modules"],
                             programs=[*suite.NDCTL["programs"], "mkfs.ext4"])


def documents_in(lines):
    return [json.loads(line) for line in lines if line.startswith('{"')]


def commands(series):
    """Each command that takes a pool takes the device."""
    new_machine("commands", series).run(REFUSED + """
        make_device_dax
        D=/dev/dax0.0
        holds() { cinnabar dump $1 --stream s > /tmp/dump; seq $2 | cmp - /tmp/dump; }
        refused 'not a pool' cinnabar info $D
        refused 'cannot hold a pool that grows' cinnabar create $D --max-size 1G
        refused 'must be files' cinnabar create $D --mirror /tmp/mirror
        refused 'has only 188 MiB' cinnabar create $D --size 1G
        refused 'archive' cinnabar create $D --archive /missing/archive
        cinnabar create $D --size 16M --segment-size 64K
        cinnabar stream add $D s
        seq 100 | cinnabar append $D --stream s
        refused 'holds a cinnabar pool' cinnabar create $D
        refused 'copy of itself' cinnabar copy $D $D --overwrite
        refused 'DAX device cannot grow' cinnabar grow $D --size 32M
        refused 'must be files' cinnabar mirror $D /tmp/mirror
        cinnabar check $D; holds $D 100

        # A writer that waits for its input, with a follower, a check, a copy and a backup.
        mkfifo /tmp/input
        cinnabar append $D --stream s < /tmp/input & writer=$!
        exec 3> /tmp/input
        until cinnabar info $D | grep -q '^writer'; do sleep 0.1; done
        cinnabar dump $D --stream s --follow > /tmp/followed 3>&- & follower=$!
        seq 101 200 >&3
        until seq 200 | cmp -s - /tmp/followed; do sleep 0.1; done
        kill $follower
        refused 'is open in process' cinnabar create $D --overwrite
        refused 'is open in process' cinnabar stream add $D t
        cinnabar check $D
        cinnabar copy $D /tmp/copy; holds /tmp/copy 200
        cinnabar backup $D /tmp/backup
        kill -KILL $writer; wait $writer || true; exec 3>&-
        cinnabar salvage $D /tmp/salvaged --size 8M; holds /tmp/salvaged 200; rm /tmp/salvaged
        cinnabar restore --from /tmp/backup /tmp/restored; holds /tmp/restored 200

        seq 201 300 | cinnabar append /tmp/copy --stream s
        refused 'holds a cinnabar pool' cinnabar copy /tmp/copy $D
        holds $D 200
        cinnabar copy /tmp/copy $D --overwrite
        cinnabar info $D | grep '188 MiB'
        seq 301 400 | cinnabar append $D --stream s
        cinnabar check $D; holds $D 400; [ -c $D ]
        refused 'holds a cinnabar pool' cinnabar restore --from /tmp/backup $D
        cinnabar restore --from /tmp/backup $D --overwrite; holds $D 200

        mkdir /huge; mount -t hugetlbfs none /huge
        refused 'is on hugetlbfs' cinnabar create /huge/pool
        refused 'is a block device' cinnabar create /dev/vda
        refused 'there is no device' cinnabar create /dev/dax1.0
        refused 'there is no device' cinnabar mirror /tmp/copy /dev/dax1.0
        refused 'is on hugetlbfs' cinnabar mirror /tmp/copy /huge/mirror
        refused 'lost at the next boot' cinnabar archive /tmp/copy /dev/sdb1
        refused 'lost at the next boot' cinnabar backup /tmp/copy /dev/sdb1/
        """, virtio=True, memory_mib=512, seconds=240)


def power_failures(series):
    randomly = random.Random(suite.seed_of_run())
    a_machine = new_machine("power_failures", series)
    a_machine.run("""make_device_dax
        cinnabar create /dev/dax0.0 --segment-size 64K; cinnabar stream add /dev/dax0.0 s""")
    promises = Promises()
    for _ in range(3):
        live_and_kill(a_machine, "guest append /dev/dax0.0 1", randomly, promises)
    promises.check_held(a_machine.run("guest check /dev/dax0.0; cinnabar check /dev/dax0.0"))
    expect(promises.lost == 0 and promises.said > 3, f"{promises.lost} of {promises.said} are lost")


def benchmark(series):
    bench = BENCH.format("/dev/dax0.0")
    lines = new_machine("benchmark", series).run(REFUSED + f"""
        make_device_dax; cinnabar create /dev/dax0.0
        refused 'holds a cinnabar pool' {bench}
        cinnabar check /dev/dax0.0
        {bench} --overwrite --json /tmp/report
        tr -d ' \\n' < /tmp/report; echo
        cinnabar create /dev/dax0.0""", seconds=240)
    report, = documents_in(lines)
    expect([(row["engine"], row["verified"]) for row in report["results"]] ==
           [("floor", True), ("cinnabar", True)], f"the rows are {report['results']}")
    medium = report["environment"]["medium"]
    expect(medium["persistent_memory"] and medium["file_system"] == "devdax", f"it is {medium}")


def volatile_memory(series):
    """Region 1 is RAM, as a DAX device and then with a file system."""
    ask = """
        cinnabar create {0} --size 16M --json; cinnabar info {0} --json
        cinnabar stream add {0} s --json; cinnabar info {0} | grep '^medium.*{1}'
        """.format
    lines = new_machine("volatile_memory", series).run(f"""
        ndctl create-namespace --force --reconfig=namespace1.0 --mode=devdax
        {BENCH.format("/dev/dax1.0")} | grep 'NOT report as persistent'
        {ask("/dev/dax1.0", VOLATILE)}
        ndctl create-namespace --force --reconfig=namespace1.0 --mode=fsdax
        make_file_system /dev/pmem1; mount_dax /dev/pmem1 /dax
        {ask("/dax/pool", VOLATILE)}
        make_device_dax
        {ask("/dev/dax0.0", "on devdax, clwb, checksum")}
        """, memory_mib=512, arguments="memmap=128M!256M", seconds=240)
    labels = [document.get("may_be_volatile", False) for document in documents_in(lines)]
    expect(labels == 6 * [True] + 3 * [False], f"the labels are {labels}")


def manual(series):
    file_system, device, bench = re.findall(r"^```sh\n(.*?)^```", PAGE.read_text(), re.M | re.S)
    lines = new_machine("manual", series).run(f"""
        {file_system}
        umount /mnt/pmem; mount -t ext4 /dev/pmem0 /mnt/pmem
        cinnabar stream add /mnt/pmem/orders.pool s; cinnabar info /mnt/pmem/orders.pool
        umount /mnt/pmem
        {device}
        {bench.strip()} --rounds 1 --slice-ms 1 --area 8M""", seconds=240)
    said = [line.split(", checksum")[0].split(None, 1)[1] for line in lines
            if line.startswith(("medium  ", "hint  "))]
    expect(len(said) == 4 and "-o dax" in said.pop(2), f"info says {said}")
    expect(said == ["cache_line domain on ext4, clwb", "page domain on ext4, msync",
                    "cache_line domain on devdax, clwb"], f"info says {said}")


if __name__ == "__main__":
    suite.main(commands, power_failures, benchmark, volatile_memory, manual)
