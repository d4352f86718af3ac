"""crash.run_directory with workloads, recoveries and oracles written in Python."""
import contextlib
import os
import signal
import sqlite3
import subprocess
import threading
import time

import pytest

from cinnabar_log import _native, crash, errors

QUICK = {"seconds": 0.5, "recovery_time_max": 120, "violations_max": 1}


@pytest.fixture
def data(tmp_path):
    (tmp_path / "data").mkdir()
    return tmp_path / "data"


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def replace_note(data, syncs_file=True):
    def workload(history):
        with history.operation("ore"):
            (data / "new").write_text("ore\n")
            if syncs_file:
                sync(data / "new")
            (data / "new").rename(data / "note")
            sync(data)
    return workload


def read_note(copy):
    return (copy / "note").read_bytes() if (copy / "note").exists() else ""


def oracle(digest, operations):
    if digest != "ore\n" and (digest or ("ore", True) in operations):
        return f"found {digest!r}"
    return None


@pytest.mark.parametrize("check", ["prefix_of_appends", "acknowledged_subset", "atomic_records",
                                   oracle])
@pytest.mark.parametrize("syncs_file", [True, False])
def test_a_rename_needs_the_sync_of_the_file(data, check, syncs_file):
    report = crash.run_directory(data, replace_note(data, syncs_file), read_note, check, **QUICK)
    assert {one["kind"] for one in report.violations} == (set() if syncs_file else {"wrong"})
    assert (data / "note").read_text() == "ore\n"


@pytest.mark.parametrize("model, is_clean", [("posix", False), ("ext4", True)])
def test_the_model_decides_whether_a_new_file_needs_a_directory_sync(data, model, is_clean):
    def workload(history):
        with history.operation("ore"):
            (data / "note").write_text("ore\n")
            sync(data / "note")

    def check(digest, operations):
        return "lost" if ("ore", True) in operations and digest != "ore\n" else None

    report = crash.run_directory(data, workload, read_note, check, model=model, **QUICK)
    assert (report.violations == []) == is_clean, report


@pytest.mark.parametrize("journal, synchronous, is_clean", [
    ("DELETE", "FULL", False), ("DELETE", "EXTRA", True), ("WAL", "FULL", True)])
def test_sqlite(data, journal, synchronous, is_clean):
    def connect(folder):
        return contextlib.closing(sqlite3.connect(folder / "db", isolation_level=None))

    with connect(data) as db:
        db.executescript(f"PRAGMA journal_mode={journal}; CREATE TABLE metals(name)")

    def workload(history):
        with connect(data) as db:
            db.execute(f"PRAGMA synchronous={synchronous}")
            for name in "tin", "lead":
                with history.operation(name):
                    db.execute("INSERT INTO metals VALUES (?)", [name])

    def recover(copy):
        with connect(copy) as db:
            assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
            return "".join(f"{name}\n" for name, in db.execute("SELECT name FROM metals"))

    report = crash.run_directory(data, workload, recover, **QUICK)
    assert {one["kind"] for one in report.violations} == (set() if is_clean else {"wrong"}), report


def test_a_subprocess_is_traced_and_its_violation_can_be_restored(data, tmp_path):
    def workload(history):
        with history.operation("ore"):
            subprocess.run("echo ore > note", shell=True, cwd=data, check=True)

    images = tmp_path / "images"
    images.mkdir()
    report = crash.run_directory(data, workload, read_note, image_folder=images,
                                 page_folder=images, **QUICK)
    assert (images / "violation-1.html").exists()
    replay = report.violations[0]["replay"]
    crash.restore_directory(images, replay, tmp_path / "restored")
    assert read_note(tmp_path / "restored") == read_note(images / "violation-1.dir") != b"ore\n"
    with pytest.raises(errors.AlreadyExists):
        crash.restore_directory(images, replay, tmp_path / "restored")


def test_a_retried_sync_is_found_by_a_failing_call(data):
    (data / "note").touch()

    def workload(history):
        with history.operation("ore"):
            (data / "note").write_text("ore\n")
            with contextlib.suppress(OSError):
                sync(data / "note")
            sync(data / "note")

    def check(digest, operations):
        return "lost" if ("ore", True) in operations and digest != "ore\n" else None

    report = crash.run_directory(data, workload, read_note, check, fail="write, sync",
                                 jobs=2, **QUICK)
    assert "after the failed fsync" in report.violations[0]["where"]


def test_a_restart_and_an_accepted_violation(data):
    def workload(history):
        if not (data / "note").exists():
            return replace_note(data)(history)
        assert history.begin("ore") == 1  # The history goes on.
        history.acknowledge(1)

    def run(**options):
        (data / "note").unlink(missing_ok=True)
        return crash.run_directory(data, workload, read_note, oracle, fail="kill", complete=True,
                                   keep_going=True, recovery_time_max=120, **options)

    causes = [violation["cause"] for violation in run().violations]
    assert causes and all("after the kill before the fsync of './'" in cause for cause in causes)
    report = run(accepted=[*causes, "other | *"])
    assert (report.violations, report.data["unmatched"]) == ([], ["other | *"])


def test_a_recording_is_searched_again(data, tmp_path):
    options = {"image_folder": tmp_path, **QUICK}
    assert crash.run_directory(data, replace_note(data, False), lambda copy: "ore\n", oracle,
                               **options).violations == []
    assert crash.run_directory(data, None, read_note, uses_recording=True, **options).violations


@pytest.mark.parametrize("where, kind", [(0, "workload_threw"), (1, "threw"), (2, "oracle_threw")])
def test_an_exception_is_a_violation(data, where, kind):
    functions = [replace_note(data), read_note, oracle]
    sound = functions[where]

    def raising(*arguments):
        result = sound(*arguments)
        if where == 1 and not result:  # A recovery that always raises gives no verdict.
            return result
        raise KeyError("slag")

    functions[where] = raising
    violation = crash.run_directory(data, *functions, **QUICK).violations[0]
    assert violation["kind"] == kind
    assert "KeyError('slag') at crash_directory_test.py" in violation["what"]


@pytest.mark.parametrize("end, seconds", [(lambda: os.kill(os.getpid(), signal.SIGKILL), 600),
                                          (lambda: time.sleep(600), 0.5)])
def test_a_workload_that_dies_or_hangs_is_no_pass(data, end, seconds):
    def workload(history):
        replace_note(data)(history)
        end()

    with pytest.raises(errors.Error, match="workload"):
        crash.run_directory(data, workload, read_note, workload_time_max=seconds, **QUICK)


@pytest.mark.parametrize("where", [0, 1])
def test_ctrl_c_ends_the_run(data, where):
    caller = os.getpid()

    def interrupt(_):
        os.kill(caller, signal.SIGINT)
        time.sleep(600)

    functions = [replace_note(data), read_note]
    functions[where] = interrupt
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        crash.run_directory(data, *functions, recovery_time_max=600)
    signal.signal(signal.SIGINT, previous)


def test_another_thread_may_wait_for_the_interpreter(data):
    done = threading.Event()

    def spin():
        while not done.is_set():
            pass

    thread = threading.Thread(target=spin)
    thread.start()
    try:
        report = crash.run_directory(data, replace_note(data), read_note, oracle, **QUICK)
    finally:
        done.set()
        thread.join()
    assert report.violations == []


@pytest.mark.parametrize("options", [{"model": "fat"}, {"sector_bytes": 500}, {"seconds": -1},
                                     {"check": "none"}, {"violations_max": 0}, {"jobs": 0},
                                     {"fail": "read"}])
def test_a_bad_option_is_refused(data, options):
    with pytest.raises(errors.InvalidArgument):
        crash.run_directory(data, replace_note(data), read_note, **options)


def test_a_missing_directory_is_refused(data):
    with pytest.raises(errors.NotFound):
        crash.run_directory(data / "none", replace_note(data), read_note)


def test_a_build_without_libseccomp_says_so(data, monkeypatch):
    monkeypatch.delattr(_native, "crash_run_directory")
    with pytest.raises(errors.Error, match="libseccomp"):
        crash.run_directory(data, replace_note(data), read_note)
