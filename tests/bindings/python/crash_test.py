"""Workloads, recoveries and oracles written in Python."""
import os
import threading
import time

import pytest

from cinnabar_log import crash


@pytest.fixture
def region():
    return crash.Region(4096)


def workload_of(region, is_right=True):
    def workload(history):
        with history.operation("ore"):
            region.copy(64, b"ore\n", non_temporal=True)
            if is_right:
                region.fence()
            region.store(0, 4)
            region.persist(0, 8)
    return workload


def recover(image):
    return bytes(image[64:64 + image[0]])


def oracle(digest, operations):
    if digest != "ore\n" and (digest or any(one.acknowledged for one in operations)):
        return f"found {digest!r}"
    return None


@pytest.mark.parametrize("check", ["prefix_of_appends", "atomic_records", oracle])
def test_a_missing_fence_is_found_with_its_line(region, check):
    assert crash.run(region, workload_of(region), recover, check).violations == []
    report = crash.run(region, workload_of(region, False), recover, check, page_folder=".")
    assert "crash_test.py:19" in str(report) and os.path.exists("violation-1.html")
    image = crash.image_of(region, workload_of(region, False), recover,
                           report.violations[0]["replay"])
    assert recover(image) == bytes(4)


@pytest.mark.parametrize("kind, wrong", [
    ("workload_threw", {"workload": lambda _: crash.Region(4096).store(4090, 1)}),
    ("workload_threw", {"workload": lambda _: (yield)}),
    ("threw", {"recover": lambda _: None}),
    ("crashed", {"recover": lambda _: os._exit(3)}),
    ("hung", {"recover": lambda _: time.sleep(99), "recovery_time_max": 0.2}),
    ("oracle_threw", {"check": lambda *_: False}),
])
def test_what_they_do_wrong_is_a_violation(region, kind, wrong):
    test = {"workload": workload_of(region), "recover": recover} | wrong
    assert crash.run(region, **test, violations_max=1).violations[0]["kind"] == kind


def test_ctrl_c_ends_the_run_and_its_history(region):
    def interrupted(history):
        raise KeyboardInterrupt(history)

    with pytest.raises(KeyboardInterrupt) as raised:
        crash.run(region, interrupted, recover)
    pytest.raises(ValueError, raised.value.args[0].begin, "late")


def test_power_fails_within_a_recovery_that_stores(region):
    def careless(image):
        with crash.Region(image) as again:
            for count in 0, image[0]:
                again.store(0, count)
                again.persist(0, 8)
        return recover(image)

    assert crash.run(region, workload_of(region), careless).violations[0]["recovery_crash_point"]


def test_beside_another_thread(region):
    over = threading.Event()
    threading.Thread(target=lambda: any(iter(lambda: over.wait(0.001), None))).start()
    try:
        for _ in range(10):
            assert crash.run(region, workload_of(region), recover).violations == []
    finally:
        over.set()


def test_a_recovery_imports_although_another_thread_held_the_import_lock(region):
    import _imp
    held, over = threading.Event(), threading.Event()
    holder = threading.Thread(
        target=lambda: (_imp.acquire_lock(), held.set(), over.wait(60), _imp.release_lock()))

    def importing(image):
        __import__("colorsys")
        return recover(image)

    assert crash.run(region, workload_of(region), importing).violations == []
    holder.start()
    held.wait()
    try:
        assert crash.run(region, workload_of(region), importing).violations == []
        assert holder.is_alive()
    finally:
        over.set()
        holder.join()
