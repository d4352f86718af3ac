"""The mirror, from Python."""
import os
import pathlib
import random
import shutil
import time

import pytest

import cinnabar_log as cnb

READING = cnb.Options(read_only=True)
MIRROR = os.fsdecode(b"mirror\xff")
RECORDS = [random.Random(seed).randbytes(1000) for seed in range(200)]


@pytest.fixture(autouse=True)
def mirrored(folder, pool):
    cnb.set_mirror(pool, MIRROR)
    with cnb.Log(pool) as log:
        log.stream("ore", create=True).append_batch(RECORDS)


def findings(name="pool"):
    """Returns what a check finds, and the code of the mirror's error. No record may be lost."""
    with cnb.Log(name, READING) as log:
        assert log.mirror == os.path.abspath(MIRROR)
        assert [record.payload for record in log.stream("ore")] == RECORDS
        error = log.info()["report"]["mirror_error"]
        return log.check(), error and error["code"]


@pytest.mark.parametrize("name", ["pool", MIRROR], ids=["pool", "mirror"])
def test_corruption_is_repaired(name):
    with open(name, "r+b") as file:
        file.seek(file.read().index(random.Random(1).choice(RECORDS)))
        file.write(b"rust")
    damage, error = findings()
    assert [(one["in_mirror"], one["repairable"]) for one in damage] == [(name == MIRROR, True)]
    assert error is None
    assert cnb.repair("pool") == {"repaired": damage, "rebuilt": ""}
    assert findings() == ([], None)


@pytest.mark.parametrize("lost, left", [("pool", MIRROR), (MIRROR, "pool")], ids=["pool", "mirror"])
def test_a_lost_file_is_rebuilt(lost, left):
    os.remove(lost)
    pytest.raises(cnb.MirrorLost, cnb.Log, left)
    assert findings(left)[1] == "mirror_lost"
    assert cnb.repair(left)["rebuilt"]
    assert findings() == ([], None)


def test_a_stale_mirror_is_rebuilt():
    shutil.copy(MIRROR, "stale")
    with cnb.Log("pool") as log:
        log.stream("tin", create=True).append(b"later")
    shutil.copy("stale", MIRROR)
    pytest.raises(cnb.MirrorMismatch, cnb.Log, "pool")
    assert findings()[1] == "mirror_mismatch"
    cnb.repair("pool")
    assert findings() == ([], None)


def test_the_mirror_of_another_pool_is_refused():
    cnb.create("other", pool_bytes=12 << 20, segment_bytes=64 << 10)
    pytest.raises(cnb.AlreadyExists, cnb.set_mirror, "other", MIRROR)
    cnb.set_mirror("other", "foreign")
    shutil.copy("foreign", MIRROR)
    pytest.raises(cnb.MirrorMismatch, cnb.repair, "pool")
    cnb.set_mirror(pathlib.Path("pool"), None)
    with cnb.Log("pool") as log:
        assert log.mirror is None


def test_both_calls_wait_for_the_writer():
    with cnb.Log("pool"):
        began = time.monotonic()
        pytest.raises(cnb.Locked, cnb.repair, "pool", lock_timeout=0.05)
        pytest.raises(cnb.Locked, cnb.set_mirror, "pool", None, lock_timeout=0.05)
        assert time.monotonic() - began >= 0.1
