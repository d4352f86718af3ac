"""The log and the node are killed, meet a failed sync or lose power, restart, and lose power.

The workloads are those of tests/dax/faults, in today's build and in that of release 0.3.0."""
import os
import unittest

from directory_run import FULL, OK, VIOLATION, DirectoryRun
from disk_path import take_disk_path
from plain_path import plain_path

CHECK = """f() { promised=$(awk '/^forced/ { n = $2 + 1 } /^appended/ { n++ } END { print n + 0 }')
    said=$(cd "$1" && %s 0) || { echo "$said"; exit 1; }
    [ "${said#holds }" -ge "$promised" ] || { echo "a forced step is lost"; exit 1; }; }; f"""


class OwnRestarts(DirectoryRun):
    parent_folder = "/var/tmp"  # The tester asks for dirty pages, and tmpfs cannot tell.

    def setUp(self):
        super().setUp()
        take_disk_path(self, self.top)

    def restart(self, code, program, workload, verb, kinds="sync,kill"):
        """Each crash point gets the image in which nothing survives."""
        program = plain_path(program)
        self.shell(f"cd db; {program} create {workload}")
        text = self.crash(code, f"cd db; exec {program} {verb} 4", CHECK % f"{program} {verb}",
                          "--fail", kinds, "--restart", "--seconds", "1", "--images", "1",
                          "--fail-runs", "100" if FULL or code != OK else "4",
                          "--recovery-crashes", "0", "--violations", "1")
        print(text)
        return text


class Today(OwnRestarts):
    def test_the_log(self):
        self.assertNotIn("died", self.restart(OK, os.environ["DAX_FAULTS"], "recycling", "append"))

    def test_a_node(self):
        self.assertNotIn("died", self.restart(OK, os.environ["DAX_FAULTS"], "state", "write state"))

    def test_the_log_goes_on_after_a_torn_record(self):
        program, runs = plain_path(os.environ["DAX_FAULTS"]), "40" if FULL else "2"
        self.shell(f"cd db; {program} create recycling")
        text = self.crash(OK, f"cd db; exec {program} append 2", CHECK % f"{program} append",
                          "--restart", "--complete", "--images", "12" if FULL else "5",
                          "--fail-runs", runs, "--recovery-crashes", "0")
        self.assertIn(f"restarts after a power failure: {runs} of", text)


@unittest.skipUnless(os.path.exists(os.environ["DAX_RELEASED_FAULTS"]), "it was not built")
class Released(OwnRestarts):
    def test_it_trusts_the_page_cache(self):
        text = self.restart(VIOLATION, os.environ["DAX_RELEASED_FAULTS"], "recycling", "append",
                            "sync")
        self.assertRegex(text, r"after the failed msync .* \(call \d+\), in a run with a restart")


if __name__ == "__main__":
    unittest.main()
