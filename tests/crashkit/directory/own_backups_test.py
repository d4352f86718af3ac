"""cinnabar crash run --dir on backup and prune. Only the backup's folder loses power."""
import os
import unittest

from directory_run import FAIL, FULL, OK, PROGRAM, VIOLATION, DirectoryRun
from disk_path import take_disk_path
from plain_path import plain_path

WITHOUT_FSYNC = f"LD_PRELOAD={plain_path(os.environ['LOST_FSYNC'])} "
BUDGET = ("--seconds", "30" if FULL else "4", "--fixes", "0", "--violations", "1", *FAIL)

# Record N says N. The workload prints "saved N" once a backup has it. The folder must be sound, and
# restore that record or a later one as its last.
CHECK = f"""f() {{ saved=$(sed -n 's/^saved //p' | tail -n 1)
    [ -n "$saved" ] || ls "$1"/backup/points/*.point > /dev/null 2>&1 || return 0
    {PROGRAM} restore --from "$1/backup" "$1/new" > /dev/null || return 1
    [ "$({PROGRAM} dump "$1/new" --stream s | tail -n 1 | cut -d ' ' -f 1)" -ge "${{saved:-0}}" ] &&
    {PROGRAM} backup --verify "$1/backup" > /dev/null; }}; f"""


class OwnBackups(DirectoryRun):
    def setUp(self):
        """Each state of the pool has released the records of the one before."""
        super().setUp()
        take_disk_path(self, self.top)
        self.shell(f"""{PROGRAM} create pool --size 8M --segment-size 4K
            {PROGRAM} stream add pool s; {PROGRAM} service add pool v --stream s
            for n in 1 2 3; do
                lsn=$(yes "$n $(printf %0900d 0)" | head -n 9 |
                      {PROGRAM} append pool --stream s --ack | tail -n 1)
                {PROGRAM} release pool --service v --to $lsn; cp pool pool$n
            done""")

    def test_backups(self):
        self.crash(OK, f"for n in 1 2; do {PROGRAM} backup pool$n db/backup; echo saved $n; done",
                   CHECK, *BUDGET)

    def test_every_sync_of_a_backup_may_fail(self):
        self.shell(f"{PROGRAM} backup pool1 db/backup")
        self.crash(OK, f"{PROGRAM} backup pool2 db/backup; echo saved 2", CHECK, "--seconds", "1",
                   "--fail", "sync")
        self.assertRegex(self.report()["rounds"], r"failing calls: (\d+) of \1\b")

    def test_a_backup_without_its_fsync_is_noticed(self):
        self.crash(VIOLATION, f"{WITHOUT_FSYNC}{PROGRAM} backup pool1 db/backup; echo saved 1",
                   CHECK, *BUDGET)

    def test_pruning(self):
        self.shell(f"for n in 1 2 3; do {PROGRAM} backup pool$n db/backup; done")
        # A prune goes on if a full disk refuses its marks. After a crash, the newest point still
        # restores, but a verification misses the deleted files until the prune is repeated.
        self.write("known", "*put back a good copy* | * | after the failed creation of '*prun*'")
        self.crash(OK, f"echo saved 3; {PROGRAM} backup --prune db/backup --keep 0s", CHECK,
                   *BUDGET, "--accept", "known")
        self.assertEqual(len(list(self.db.glob("backup/points/*.point"))), 1)


if __name__ == "__main__":
    unittest.main()
