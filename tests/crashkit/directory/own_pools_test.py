"""cinnabar crash run --dir on cinnabar's own commands that make, grow and write pool files."""
import os
import unittest

from directory_run import FAIL, FULL, OK, PROGRAM, VIOLATION, DirectoryRun
from disk_path import take_disk_path
from plain_path import plain_path

WITHOUT_FSYNC = f"LD_PRELOAD={plain_path(os.environ['LOST_FSYNC'])} "
CREATE = f"{PROGRAM} create db/pool --size 8M --segment-size 256K"
ADD_STREAM = f"{PROGRAM} stream add db/pool s"
APPEND = f"{PROGRAM} append db/pool --stream s --ack records"
BUDGET = ("--seconds", "30" if FULL else "3", "--fixes", "0", "--violations", "1")

# The workload prints "made" once the pool exists, and an LSN for each record that is durable. The
# stream has the records of the file `before`, and then a prefix of `records`.
CHECK = """f() { cat > "$1/said"; pool=$1/%(name)s
    # The two files name each other by absolute paths, and an image lies elsewhere. A file that the
    # pool does not name yet has to be removed, as the message says.
    if [ -e "$1/mirror" ] && ! %(program)s mirror "$pool" "$1/mirror"; then
        ! grep -q mirrored "$1/said" && rm "$1/mirror" &&
            %(program)s mirror "$pool" "$1/mirror" || return 1
    fi
    # An open for writing completes a change of the two superblocks.
    [ ! -e "$1/mirror" ] || %(program)s append "$pool" --stream s /dev/null || return 1
    [ -e "$1/mirror" ] || ! grep -q mirrored "$1/said" || return 1
    if [ ! -e "$pool" ]; then ! grep -q made "$1/said"; return; fi
    %(program)s check "$pool" > /dev/null || return 1
    [ -s before ] || grep -q '^[0-9]' "$1/said" || return 0
    %(program)s dump "$pool" --stream s > "$1/found" || return 1
    cat before records | cmp -n "$(wc -c < "$1/found")" - "$1/found" || return 1
    [ "$(wc -l < "$1/found")" -ge $(($(wc -l < before) + $(grep -c '^[0-9]' "$1/said"))) ]; }; f"""


class OwnPools(DirectoryRun):
    def setUp(self):
        super().setUp()
        take_disk_path(self, self.top)
        self.write_records("before", [])
        self.write_records("records", [])

    def write_records(self, name, sizes):
        (self.top / name).write_bytes(b"".join(
            (b"%s %d " % (name.encode(), number)).ljust(size, b"x") + b"\n"
            for number, size in enumerate(sizes)))

    def fill(self, sizes, create=CREATE):
        self.write_records("before", sizes)
        self.shell(f"{create}; {ADD_STREAM}; {PROGRAM} append db/pool --stream s before")

    def search(self, code, workload, name="pool"):
        text = self.crash(code, workload, CHECK % {"name": name, "program": PROGRAM}, *BUDGET,
                          *FAIL)
        self.assertEqual(self.report()["failing_runs"] > 0, code == OK, text)

    def test_creation(self):
        self.search(OK, f"{CREATE}; echo made")

    def test_records_through_the_mapping_and_by_system_calls(self):
        self.fill([100])
        self.write_records("records", [100, 5000, 40_000, 100, 300_000, 9000])
        self.search(OK, APPEND)

    def test_automatic_growth(self):
        self.fill([60_000] * 40, CREATE + " --max-size 32M")
        self.write_records("records", [200_000] * 6)
        self.search(OK, APPEND)
        self.assertGreater((self.db / "pool").stat().st_size, 8 << 20)

    def test_setting_a_mirror(self):
        self.fill([100, 5000])
        self.search(OK, f"{PROGRAM} mirror db/pool db/mirror; echo mirrored")

    def test_a_copy(self):
        self.fill([100, 5000, 40_000])
        self.search(OK, f"{PROGRAM} copy db/pool db/copy; echo made", "copy")

    def test_a_new_pool_without_its_fsync_is_noticed(self):
        self.fill([100, 5000, 40_000])
        self.search(VIOLATION, f"{WITHOUT_FSYNC}{PROGRAM} copy db/pool db/copy; echo made", "copy")


if __name__ == "__main__":
    unittest.main()
