"""The work for waiters does not grow with the holder's locks.

Usage: detector_work_test.py PROGRAM
"""
import re
import subprocess
import sys
import tempfile
import unittest

PROGRAM = sys.argv.pop(1)


def instructions(locks, waiters):
    with tempfile.NamedTemporaryFile("r") as counts:
        subprocess.check_call(["valgrind", "--quiet", "--tool=callgrind",
                               f"--callgrind-out-file={counts.name}", PROGRAM, str(locks),
                               str(waiters)])
        return int(re.search(r"^totals: (\d+)", counts.read(), re.MULTILINE)[1])


class DetectorWork(unittest.TestCase):
    def test_it_grows_with_the_sum_of_waiters_and_locks(self):
        few, many = (instructions(locks, 100) - instructions(locks, 1) for locks in (100, 2000))
        print(f"100 waiters cost {few} instructions beside few locks, and {many} beside many")
        # A longer path through the queue's map of keys explains a small factor.
        self.assertLess(many, 3 * few)


if __name__ == "__main__":
    unittest.main()
