"""Golden pools: of every format that was released, read the same for ever.

Each is unpacked into a folder of its own. The engine, the independent reader and the command line
must read what stands in the JSON file beside it; nothing of the file may change by that. A sound
one is then opened for writing: a record can be appended, and the old ones are still there. One that
is damaged is refused, and reads the same afterwards.
"""
import glob
import hashlib
import json
import lzma
import os
import shutil
import struct
import subprocess
import sys
import tarfile
import tempfile
import unittest
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "format"))

import agreement    # noqa: E402 (its folder has to be known first)
import digest       # noqa: E402
import mirror       # noqa: E402
import reader       # noqa: E402
import scenarios    # noqa: E402
from catalogue import KNOWN_FEATURES    # noqa: E402

PROGRAM = os.environ["CINNABAR_PROGRAM"]
POOLS = sorted(glob.glob(os.path.join(HERE, "v*", "*.pool.xz")))
FEATURES = os.path.join(HERE, "v1-features")
MIRRORED = os.path.join(FEATURES, "mirrored.pool.xz")
# The paths that the mirror rows hold.
MADE_AS = "/var/tmp/cinnabar-golden/mirrored", "/var/tmp/cinnabar-golden/mirrored.mirror"
# No reason to refuse an open for writing, which mends the second.
SURVIVED = ("gap", "corrupt_superblock_copy")


def digests_of(payload_hex):
    payload = bytes.fromhex(payload_hex)
    return [len(payload), hashlib.sha256(payload).hexdigest()[:16]]


def without_known_durable(records):
    """An open for writing makes durable what it accepts."""
    return [one[:6] + one[7:] for one in records]


def digests(dumped):
    """Of the records of a dump, each behind its length."""
    found = []
    while dumped:
        length, = struct.unpack_from("<I", dumped)
        payload, dumped = dumped[4:4 + length], dumped[4 + length:]
        found.append(digests_of(payload.hex()))
    return found


class GoldenPools(unittest.TestCase):
    def setUp(self):
        memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
        self.folder = tempfile.mkdtemp(prefix="cinnabar-golden.", dir=memory)
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)
        self.teller = agreement.Helper(os.environ["CINNABAR_POOL_TELLER"])
        self.addCleanup(self.teller.close)

    def unpack(self, packed):
        name = os.path.basename(packed).removesuffix(".pool.xz")
        self.path = os.path.join(self.folder, name)
        with lzma.open(packed) as file:
            self.data = file.read()
        with open(self.path, "wb") as file:
            file.write(self.data)
        with open(packed.removesuffix(".pool.xz") + ".json", encoding="utf-8") as file:
            self.expected = json.load(file)

    def unpack_pair(self):
        """Returns the paths of the pool and of its mirror."""
        self.unpack(MIRRORED)
        paths = self.path, self.path + ".mirror"
        with lzma.open(os.path.join(FEATURES, "mirrored.mirror.xz")) as file:
            Path(paths[1]).write_bytes(file.read())
        return paths

    def test_there_are_some(self):
        self.assertGreaterEqual(len(POOLS), 8)
        for name in glob.glob(os.path.join(HERE, "v*", "*.json")):
            self.assertIn(name.removesuffix(".json") + ".pool.xz", POOLS)

    def test_each(self):
        for packed in POOLS:
            if packed == MIRRORED:      # It needs its mirror, and has its own tests.
                continue
            with self.subTest(pool=os.path.relpath(packed, HERE)):
                self.unpack(packed)
                self.read_by_both()
                self.read_by_the_program()
                with open(self.path, "rb") as file:
                    self.assertEqual(file.read(), self.data, "reading changes nothing")
                if any(one[1] not in SURVIVED for one in self.expected["damage"]):
                    self.refused_for_writing()
                else:
                    self.appended_to()

    def test_every_feature_bit_has_a_pool(self):
        incompatible = compatible = 0
        for packed in glob.glob(os.path.join(FEATURES, "*.pool.xz")):
            self.unpack(packed)
            superblock = reader.Pool(self.data).superblock
            self.assertEqual(superblock.incompatible_features,
                             self.expected["incompatible_features"])
            self.assertEqual(superblock.compatible_features, self.expected["compatible_features"])
            incompatible |= superblock.incompatible_features
            compatible |= superblock.compatible_features
        self.assertEqual((incompatible, compatible), (KNOWN_FEATURES, 1))

    def test_the_archive_is_restored_and_read(self):
        self.unpack(os.path.join(FEATURES, "archived.pool.xz"))
        archive, restored = (os.path.join(self.folder, name) for name in ("archive", "restored"))
        os.mkdir(archive)
        with tarfile.open(os.path.join(FEATURES, "archived.folder.tar.xz")) as tar:
            for member in tar:
                with open(os.path.join(archive, os.path.basename(member.name)), "wb") as file:
                    file.write(tar.extractfile(member).read())
        driver = scenarios.Driver(os.environ["CINNABAR_POOL_DRIVER"])
        self.addCleanup(driver.close)
        driver.call("restore", path=self.path, archive=archive, to=restored, with_released=True)
        driver.call("open", path=self.path)
        driver.call("set_archive", folder=archive)
        driver.call("close")
        expected, = self.expected["streams_with_archive"]
        for path in (self.path, restored):
            self.path = path
            engine = self.engine_says(with_archive=True)
            _, read = agreement.reader_says(agreement.file_bytes(self.path), with_archive=True)
            self.assertEqual(agreement.differences(engine, digest.digested(read)), [])
            stream = engine["streams"][0]
            self.assertEqual((without_known_durable(stream["records"]), stream["losses"]),
                             (without_known_durable(expected["records"]), []))

    def test_the_runs_and_ends_of_an_archive_are_read(self) -> None:
        subprocess.run(["tar", "-xof", os.path.join(HERE, "archive-runs-1.tar.xz")],
                       cwd=self.folder, check=True)

        def restore(backup: str) -> str:
            return subprocess.run([PROGRAM, "restore", backup, "archive", "new"], cwd=self.folder,
                                  capture_output=True, text=True,
                                  timeout=agreement.TIMEOUT_S).stderr

        self.assertIn("two histories", restore("other"))
        self.assertNotIn("nothing proves", restore("backup"))
        Path(self.folder, "new").unlink()
        max(Path(self.folder, "archive").glob("*.segment")).unlink()
        self.assertIn("missing_segment", restore("backup"))

    def test_the_node_recovers_its_large_checkpoint(self):
        self.unpack(os.path.join(FEATURES, "node-checkpoint.pool.xz"))
        state = "".join(f"second key {key};" for key in range(2000))
        for _ in range(2):
            done = subprocess.run([os.environ["CINNABAR_GOLDEN_NODE"], "recover", self.path],
                                  capture_output=True, text=True, timeout=agreement.TIMEOUT_S)
            self.assertEqual((done.returncode, done.stderr), (0, ""))
            self.assertEqual(done.stdout.splitlines(), [state, "open", "during", "after"])

    def test_each_file_of_the_pair_is_read_alone(self):
        paths = self.unpack_pair()
        ours, theirs = map(reader.open_pool, paths)
        self.assertEqual(mirror.pair_faults(ours, MADE_AS[0], theirs, MADE_AS[1]), [])
        for self.path in paths:
            with self.subTest(file=os.path.basename(self.path)):
                data = Path(self.path).read_bytes()
                _, read = agreement.reader_says(data)
                self.assertEqual(agreement.differences(digest.digested(read), self.expected), [])
                engine = self.engine_says()
                self.assertEqual([one[1] for one in engine["damage"]], ["missing_mirror"])
                self.assertEqual(agreement.differences({**engine, "damage": []}, self.expected), [])
                self.assertTrue(Path(self.path).read_bytes() == data, "reading changes nothing")

    def test_the_moved_files_are_paired_again(self):
        paths = self.unpack_pair()
        inode = os.stat(paths[1]).st_ino
        driver = scenarios.Driver(os.environ["CINNABAR_POOL_DRIVER"])
        self.addCleanup(driver.close)
        driver.call("set_mirror", path=paths[0], mirror=paths[1])
        self.assertEqual(os.stat(paths[1]).st_ino, inode, "the mirror is adopted, not replaced")
        self.assertEqual(reader.check_pair(*paths), [])
        self.data = Path(self.path).read_bytes()
        self.read_by_both()
        self.read_by_the_program()
        self.appended_to()
        self.assertEqual(reader.check_pair(*paths), [])

    def engine_says(self, with_archive=False):
        said = agreement.engine_says(self.teller, self.path, with_archive)
        self.assertNotIn("refused", said, said)
        return digest.digested(said)

    def read_by_both(self):
        self.assertEqual(agreement.differences(self.engine_says(), self.expected), [])
        _, read = agreement.reader_says(self.data)
        read = json.loads(json.dumps(digest.digested(read)))
        for key, value in read.items():
            if key in self.expected or key not in agreement.POOL_FACTS:
                self.assertEqual(value, self.expected[key], key)

    def read_by_the_program(self):
        done = subprocess.run([PROGRAM, "check", self.path, "--json"], capture_output=True)
        # The folder that such a pool names is gone. The release that wrote it overlooked that.
        has_archive = b'"archive":"' in subprocess.run([PROGRAM, "info", self.path, "--json"],
                                                       capture_output=True).stdout
        self.assertEqual(done.returncode, 2 if has_archive else self.expected["check_exit_code"])
        self.assertEqual(len(json.loads(done.stdout)["damage"]), len(self.expected["damage"]))
        for stream in self.expected["streams"]:
            done = subprocess.run([PROGRAM, "dump", self.path, "--stream", stream["name"],
                                   "--length-prefixed"], capture_output=True)
            self.assertEqual(done.returncode, self.expected["dump_exit_codes"][stream["name"]])
            self.assertEqual(digests(done.stdout), [one[7:] for one in stream["records"]])

    def appended_to(self):
        said = json.loads(self.teller.ask("append " + self.path))
        self.assertNotIn("error", said)
        after = self.engine_says()
        _, read = agreement.reader_says(agreement.file_bytes(self.path))
        self.assertEqual(agreement.differences(after, digest.digested(read)), [])
        self.assertEqual(after["damage"],
                         [one for one in self.expected["damage"] if one[1] == "gap"])
        self.assertEqual(after["services"], self.expected["services"])
        for then, now, (name, lsn, payload) in zip(self.expected["streams"], after["streams"],
                                                   said["appended"], strict=True):
            self.assertEqual(name, then["name"])
            self.assertEqual(without_known_durable(now["records"][:-1]),
                             without_known_durable(then["records"]))
            newest = now["records"][-1]
            self.assertEqual((newest[0], newest[7:]), (lsn, digests_of(payload)))
            self.assertGreaterEqual(lsn, then["end_lsn"])

    def refused_for_writing(self):
        said = json.loads(self.teller.ask("append " + self.path))
        self.assertEqual(said.get("error", {}).get("code"), "corrupt")
        self.assertEqual(agreement.differences(self.engine_says(), self.expected), [])


if __name__ == "__main__":
    unittest.main()
