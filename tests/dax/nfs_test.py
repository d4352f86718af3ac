"""Pools and mirrors on NFS 4, which one guest both serves and mounts.

Besides what suite.py needs, the environment names the program of faults/ in DAX_FAULTS."""
import os
import random

import suite
from dax_test import Promises
from machine import expect

# Exports /disk, and mounts it at /nfs. The three caches are what rpc.mountd would answer: the
# client's name, its export with the flags no_subtree_check, insecure and fsid=0, and the root.
SERVE_AND_MOUNT = r"""
    make_file_system /dev/vda; mount_disk
    ip link set lo up
    mount -t nfsd none /proc/fs/nfsd
    echo '-3 +4' > /proc/fs/nfsd/versions
    echo 10 > /proc/fs/nfsd/nfsv4gracetime
    echo 'tcp 2049' > /proc/fs/nfsd/portlist
    echo 4 > /proc/fs/nfsd/threads
    forever=2147483647
    echo "nfsd 127.0.0.1 $forever guest" > /proc/net/rpc/auth.unix.ip/channel
    echo "guest /disk $forever $((0x2402)) 65534 65534 0" > /proc/net/rpc/nfsd.export/channel
    printf '%s\n' "guest 1 \x00000000 $forever /disk" > /proc/net/rpc/nfsd.fh/channel
    mkdir /nfs /local
    mount_nfs() { mount -t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1 127.0.0.1:/ /nfs; }
    mount_nfs
"""

# Each remedy leaves a pool at /local/pool.
REMEDIES = ("cinnabar check --repair /nfs/mirror",
            "cinnabar mirror /nfs/mirror --none; ln -s /nfs/mirror /local/pool")


def run_on_nfs(name, series, job):
    a_machine = suite.new_machine(f"{name}.{series}", series,
                                  [*suite.PROGRAMS, os.environ["DAX_FAULTS"]],
                                  modules=["nfsd", "nfsv4"])
    return a_machine.run(SERVE_AND_MOUNT + job, virtio=True, memory_mib=512, seconds=250)


def pool(series):
    """A pool on NFS is created, written, grown and checked, and its writer has it alone."""
    lines = run_on_nfs("nfs_pool", series, """
        cinnabar create /nfs/pool --size 12M --segment-size 64K
        cinnabar stream add /nfs/pool s
        seq 1000 | cinnabar append /nfs/pool --stream s --force end
        cinnabar grow /nfs/pool --size 16M

        mkfifo /tmp/records /tmp/acknowledged
        cinnabar append /nfs/pool --stream s --ack < /tmp/records > /tmp/acknowledged &
        exec 3> /tmp/records 4< /tmp/acknowledged
        echo 1001 >&3; read -r _ <&4
        cinnabar stream add /nfs/pool t || echo "a second writer exits with $?"
        cinnabar dump /nfs/pool --stream s > /dev/null || echo "a live reader exits with $?"
        kill -9 $!; wait $! || true

        umount /nfs; mount_nfs
        seq 1002 1100 | cinnabar append /nfs/pool --stream s
        seq 1100 > /tmp/expected
        for folder in nfs disk; do
            cinnabar check /$folder/pool
            cinnabar dump /$folder/pool --stream s | cmp - /tmp/expected
        done""")
    for line in "a second writer exits with 5", "a live reader exits with 5":
        expect(line in lines, f"the guest did not say '{line}'")


def mirror(series):
    """A node is killed and loses its pool. It goes on from its mirror on NFS."""
    randomly = random.Random(suite.seed_of_run())
    job = "cd /local; cinnabar create pool --size 12M --segment-size 64K --mirror /nfs/mirror"
    for remedy in REMEDIES[0], *REMEDIES:
        # The server's file is put back as it was at the kill. Otherwise the client could still
        # send what it had only cached, which a dead machine cannot.
        job += f"""
            : > /tmp/said
            faults write state 1000000 >> /tmp/said &
            while [ $(wc -l < /tmp/said) -lt {randomly.randrange(5, 60)} ]; do
                kill -0 $! || {{ cat /tmp/said; false; }}
                sleep 0.05
            done
            kill -STOP $!
            while grep -h ^State: /proc/$!/task/*/status | grep -qv stopped; do sleep 0.05; done
            cp /disk/mirror /tmp/mirror; kill -9 $!; wait $! || true
            cat /tmp/said; echo killed
            umount /nfs; cp /tmp/mirror /disk/mirror; mount_nfs
            rm /local/pool
            {remedy}"""
    lines = run_on_nfs("nfs_mirror", series, job + "\nfaults write state 5; cinnabar check pool")
    promises = Promises()
    for run in "\n".join(lines).split("\nkilled\n"):
        promises.check_held(run.splitlines())
        promises.note(run.splitlines())
    print(f"{promises.forced} commits were acknowledged, and none was lost")


if __name__ == "__main__":
    suite.main(pool, mirror)
