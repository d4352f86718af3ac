"""spin over the models of the commit protocol: whole, and broken as the protocol's mutants are."""
import os
import re
import unittest

from spin import HERE, errors

MUTANTS = os.path.join(HERE, "../../engine/commit/mutant.hpp")
BROKEN = {
    "presumed_abort.pml": ("VOTE_GIVEN_EARLY", "OUTCOME_TOLD_EARLY", "ACKNOWLEDGED_EARLY",
                           "DEBTS_FORGOTTEN", "PREPARED_GIVES_UP"),
    "covered_calls.pml": ("CALLS_NOT_COMPARED", "RESTART_NOT_NOTICED", "VOTE_STAYS_VALID",
                          "FORMER_OWNER_FORGOTTEN"),
    "reader_between.pml": ("CALLER_RELEASED",),
    "readers.pml": ("READER_VOTES_EARLY", "READER_PRESUMES_ABORT", "ANY_READER_SUFFICES"),
    "visibility.pml": ("APPLIES_NOT_AWAITED", "OWNER_ANSWERED_EARLY"),
    "forgotten.pml": ("FORGOTTEN_MEANS_ABORTED",),
    "register.pml": ("TOLD_UNDECIDED", "ABORT_NOT_KEPT", "DEBTS_FORGOTTEN"),
}


class Commit(unittest.TestCase):
    def test_the_protocol_holds(self):
        for model in BROKEN:
            with self.subTest(model=model):
                found, states, told = errors(model)
                self.assertEqual(found, 0, told)
                self.assertRegex(told, r"\([01] of \d+ states\)", "all but the end is reached")
                print(f"{model}: {states} states, no error")

    def test_what_is_broken_is_found(self):
        for model, broken in BROKEN.items():
            for what in broken:
                with self.subTest(model=model, broken=what):
                    self.assertEqual(errors(model, what)[0], 1)

    def test_each_is_a_mutant_of_the_code_too(self):
        """Which the simulation must notice: tests/verify/commit/mutant_test.cpp."""
        with open(MUTANTS, encoding="utf-8") as file:
            mutants = set(re.findall(r"X\((\w+)\)", file.read()))
        for what in (word for words in BROKEN.values() for word in words):
            self.assertIn(what.lower(), mutants)


if __name__ == "__main__":
    unittest.main()
