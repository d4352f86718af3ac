"""spin over wake_up.pml: whole, and with each thing broken that the handshake consists of."""
import os
import unittest

from spin import errors

IS_FULL_SUITE = os.environ.get("CINNABAR_TEST_FULL") == "1"
MODEL = "wake_up.pml"
FORMS = ("ONE", "LOCKED", "MANY")
# What is broken, and in which forms it is there to be broken.
BROKEN = {
    "NO_MEMBARRIER": ("ONE",),          # the writer's store may come after its look at waiters
    "PLAIN_PUBLISH": ("LOCKED", "MANY"),
    "PLAIN_SLOT": ("MANY",),
    "NO_STEP": ("MANY",),               # whoever sets a slot does not look at the frontier again
    "LOOK_EARLY": FORMS,                # for waiters, before publishing
    "REGISTER_LATE": FORMS,             # as a waiter, after looking at what is published
    "EPOCH_LATE": FORMS,                # the word slept on is read after that as well
    "NO_EPOCH": FORMS,                  # a wake changes no word
}


class WakeUp(unittest.TestCase):
    def test_nobody_sleeps_for_ever(self):
        for form in FORMS:
            with self.subTest(form=form):
                found, states, told = errors(MODEL, form)
                self.assertEqual(found, 0, told)
                print(f"{form}: {states} states, no error")

    def test_every_part_is_needed(self):
        for what, forms in BROKEN.items():
            for form in forms if IS_FULL_SUITE else forms[:1]:
                with self.subTest(broken=what, form=form):
                    self.assertEqual(errors(MODEL, form, what)[0], 1)


if __name__ == "__main__":
    unittest.main()
