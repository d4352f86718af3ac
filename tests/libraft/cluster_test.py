"""Real libraft members on cinnabar lose no acknowledged command when they are killed.

MEMBER names the program, and LIBRAFT_VERSION its libraft. CINNABAR_TEST_SEED repeats a run's
choices, and CINNABAR_TEST_FULL=1 makes 200 kills.

libraft 0.15 loses entries by itself when leaders change. So the test with free elections runs only
on a later version: tests/libraft/on_debian_13 does that. The other two have one possible leader.
"""
import os
import random
import subprocess
import tempfile
import time
import unittest

from cluster import NOSPACE, Cluster, wait_until
from disk_path import require_disk_path

SEED = int(os.getenv("CINNABAR_TEST_SEED") or random.randrange(1 << 32))
KILLS = 200 if os.getenv("CINNABAR_TEST_FULL") == "1" else 10
IS_LIBRAFT_SAFE = [int(part) for part in os.environ["LIBRAFT_VERSION"].split(".")] >= [0, 18, 1]
# The pool holds a few hundred of these entries, and it does not grow.
OPTIONS = {"pool_bytes": 8 << 20, "entry_bytes": 8192, "threshold": 40, "trailing": 8}
NEVER = 3_600_000


class Kills(unittest.TestCase):
    def cluster(self, size, **options):
        print(f"seed {SEED}, libraft {os.environ['LIBRAFT_VERSION']}", flush=True)
        self.random = random.Random(SEED)
        root = tempfile.TemporaryDirectory(prefix="cinnabar-libraft.")
        self.addCleanup(root.cleanup)
        cluster = Cluster(root.name, size, **OPTIONS, **options)
        self.addCleanup(cluster.close)
        return cluster

    def fill_pool(self, cluster, member):
        """The member takes no snapshots. It lives on with a full pool, while the others commit."""
        member.kill()
        member.start(threshold=NEVER)
        wait_until(lambda: cluster.commit(8, 4) and member.state().status == NOSPACE, "a full pool")
        cluster.commit(20)
        self.assertIn("the Raft log is full", member.errors.read_text())
        member.state()
        member.kill()
        member.start()

    def lose_pool(self, cluster, member, **options):
        member.kill()
        (member.folder / "raft.pool").unlink()
        refusal = subprocess.run(member.command_line(), input=b"", capture_output=True)
        self.assertIn(b"has lost its pool", refusal.stderr)
        cluster.replace(member, **options)

    def finish(self, cluster):
        cluster.commit(10)
        cluster.check()
        for member in cluster.members:
            member.stop()
            self.assertTrue(list(member.folder.glob("cinnabar-snapshot-*")))
            self.assertEqual("can lose acknowledged entries" in member.errors.read_text(),
                             not IS_LIBRAFT_SAFE)
        print(f"{len(cluster.ledger.positions)} acknowledged commands", flush=True)

    def test_one_member_is_killed_while_it_writes(self):
        cluster = self.cluster(1)
        member, = cluster.members
        for _ in range(KILLS):
            emulate = self.random.randrange(2)
            member.start(emulate=emulate)
            cluster.check()
            if not emulate:
                require_disk_path(member.process)
            cluster.commit(self.random.randrange(1, 100), self.random.randrange(1, 32))
            time.sleep(self.random.random() / 500)
            member.kill()
        member.start()
        self.finish(cluster)

    def test_three_members_with_a_fixed_leader(self):
        """Members are killed only when they are idle, because libraft 0.15 runs this test too."""
        cluster = self.cluster(3, election_ms=NEVER)
        leader, second, third = cluster.members
        leader.options.update(election_ms=300, keeps_lead=1)
        for member in second, third, leader:
            member.start()
        for _ in range(KILLS // 3):
            cluster.settle()
            require_disk_path(leader.process)
            victims = self.random.choice([[second], [third], [second, third, leader]])
            for member in victims:
                member.kill()
            if leader not in victims:
                cluster.commit(self.random.choice([3, 100]))
                cluster.settle()
            for member in victims:
                member.start()
            cluster.check()
            cluster.commit(50)
        cluster.settle()
        self.lose_pool(cluster, third)
        self.finish(cluster)

    @unittest.skipUnless(IS_LIBRAFT_SAFE, "this libraft can lose entries by itself")
    def test_three_members_are_killed_while_they_write(self):
        cluster = self.cluster(3)
        for member in cluster.members:
            member.start()
        kills = rounds = 0
        while kills < KILLS:
            leader = cluster.commit(self.random.randrange(1, 60), self.random.randrange(1, 32))
            anyone = self.random.choice(cluster.members)
            victims = self.random.choice([[leader], [leader], [anyone], [anyone], cluster.members])
            time.sleep(self.random.random() / 500)
            for member in victims:
                member.kill()
            if len(victims) == 1:
                cluster.commit(self.random.choice([1, 10, 100]))
            for member in victims:
                member.start(emulate=self.random.randrange(2))
            kills += len(victims)
            rounds += 1
            if rounds % 25 == 2:
                self.fill_pool(cluster, self.random.choice(cluster.members))
            if rounds % 25 == 3:
                cluster.check()
                self.lose_pool(cluster, self.random.choice(cluster.members))
        print(f"{kills} kills, {cluster.next_number - 4} replaced members", flush=True)
        self.finish(cluster)


if __name__ == "__main__":
    unittest.main()
