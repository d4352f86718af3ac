"""Holds the instructions of a commit within 10 % of a budget. usage: budget_test.py PROGRAM

The budgets are callgrind's counts for both nodes together, with GCC 12 on x86-64. Lower a budget
when its path gets shorter.
"""
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

PROGRAM = sys.argv.pop(1)
ATTEMPTS = 3


def count_instructions(calls):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        counts = pathlib.Path(folder, "counts")
        transactions = subprocess.check_output(
            ["valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes",
             f"--callgrind-out-file={counts}", PROGRAM, folder, str(calls)])
        total = re.search(r"^totals: (\d+)", counts.read_text(), re.MULTILINE)[1]
        return int(total) // int(transactions)


class Budget(unittest.TestCase):
    def check(self, calls, budget):
        # On a busy machine, batches are smaller and more timers expire. That only adds work.
        for _ in range(ATTEMPTS):
            count = count_instructions(calls)
            print(f"{calls} calls: {count} instructions; the budget is {budget}")
            if count <= 1.1 * budget:
                break
        self.assertLessEqual(count, 1.1 * budget)
        self.assertGreater(count, budget / 2, "lower the budget")

    def test_a_local_commit(self):
        self.check(calls=0, budget=6_700)

    def test_a_transfer(self):
        self.check(calls=1, budget=43_000)

    def test_a_transfer_with_two_calls(self):
        self.check(calls=2, budget=68_000)


if __name__ == "__main__":
    unittest.main()
