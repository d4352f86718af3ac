"""Backups into a folder, from Python."""
import os
from datetime import datetime, timedelta

import pytest

import cinnabar_log as cnb


def payloads(name):
    with cnb.Log(name) as log:
        return [record.payload for record in log.stream("ore")]


def test_a_pool_is_restored_to_a_time(folder, pool):
    with cnb.Log(pool) as log:
        stream = log.stream("ore", create=True)
        stream.append(b"one")
        first = cnb.backup(pool, "backup")
        between = datetime.now().astimezone()
        stream.append(b"two")
        assert cnb.backup(pool, "backup")["time"] > first["time"]
    for name, until in ("by text", first["time"]), ("by time", between):
        assert cnb.restore_point("backup", name, until=until)["time"] == first["time"]
        assert payloads(name) == [b"one"]
    for until in datetime.now(), "yesterday":
        with pytest.raises(cnb.InvalidArgument):
            cnb.restore_point("backup", "refused", until=until)
    with pytest.raises(cnb.BelowLowWater):
        cnb.restore_point("backup", "refused", until="1970-01-01T00:00:00Z")

    assert cnb.prune_backup("backup", timedelta(days=7))["deleted"] == []
    assert not cnb.prune_backup("backup", 1, dry_run=True, across_gaps=True)["is_stopped_by_gap"]
    assert cnb.prune_backup("backup", 0, dry_run=True) == cnb.prune_backup("backup", 0)
    cnb.restore_point("backup", "newest")
    assert payloads("newest") == [b"one", b"two"]
    lost = min(name for name in os.listdir("backup/points") if name.endswith(".zst"))
    os.remove(f"backup/points/{lost}")
    (fault,) = cnb.verify_backup("backup")["faults"]
    assert fault["path"].endswith(lost) and fault["error"]["code"] == "not_found"


def test_a_restore_that_would_skip_a_newer_point_raises(folder: str, pool: str) -> None:
    with cnb.Log(pool) as log:
        stream = log.stream("ore", create=True)
        for payload in b"one", b"two":
            stream.append(payload)
            cnb.backup(pool, "backup")
    lost = max(name for name in os.listdir("backup/points") if name.endswith(".zst"))
    os.remove(f"backup/points/{lost}")
    with pytest.raises(cnb.Gap, match=lost):
        cnb.restore_point("backup", "new")
    assert cnb.restore_point("backup", "new", allow_loss=True)["has_loss"]
    assert payloads("new") == [b"one"]


def test_a_node_backs_itself_up_with_its_region(folder, pool):
    memory = cnb.RecoverableMemory("bank", [("region", 4096)])
    with cnb.Node(pool, [memory]) as node:
        with node.begin() as transaction, memory.edit(transaction.tid) as edit:
            edit.write(0, b"gold")
        with pytest.raises(cnb.Gap, match="regions"):
            cnb.backup(pool, "backup")
        with pytest.raises(cnb.Gap, match="regions"):
            cnb.restore_point("backup", "useless")
        assert cnb.backup(pool, "backup", allow_partial=True)["left_out"]
        assert cnb.restore_point("backup", "useless", allow_partial=True)["left_out"]
        assert node.backup("backup")["left_out"] == []
    os.mkdir("new")
    assert cnb.restore_point("backup", "new/pool")["regions"][0]["path"] == "new/region"
    memory = cnb.RecoverableMemory("bank", [("new/region", 4096)])
    with cnb.Node("new/pool", [memory]) as node:
        with node.begin() as transaction, memory.edit(transaction.tid) as edit:
            assert edit.read(0, 4) == b"gold"
