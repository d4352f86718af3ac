"""Does your structure survive a power failure? The kit of cinnabar/crash.hpp.

A workload stores to a Region, flushes and fences. Your recovery is shown the images that a crash
could leave, and gives a digest of each: text, a line for each record. An oracle judges that.
run_directory does the same for code that writes ordinary files.

Recoveries run in copies of this process, so they may crash or hang, and change no variable here.
Other threads should be at rest meanwhile: a lock that one holds stays locked in the copies.
"""
import contextlib
import dataclasses
import json
import mmap
import os
import pathlib
import sys
import traceback
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterable, Iterator
from typing import Any, Literal, NamedTuple, get_args

from . import _native
from ._common import Buffer, Closing, Path, choice, milliseconds
from .errors import Error, InvalidArgument

Domain = Literal["byte", "cache_line", "page"]
FileModel = Literal["posix", "ext4"]
FailingCall = Literal["sync", "write", "rename", "kill"]
ReadyOracle = Literal["prefix_of_appends", "acknowledged_subset", "atomic_records"]


def _caller() -> tuple[bytes, int]:
    frame = sys._getframe(2)
    return os.fsencode(frame.f_code.co_filename), frame.f_lineno


class Region(Closing):
    """Persistent memory, simulated, for the thread that makes it: so many zeros, a multiple of
    4096; or, in a recovery that stores, its image. After a run it holds what it did before."""

    def __init__(self, memory: int | memoryview, domain: Domain = "cache_line") -> None:
        if isinstance(memory, int):
            if memory <= 0:
                raise InvalidArgument(f"a region must be a multiple of 4096 bytes, not {memory}")
            memory = memoryview(mmap.mmap(-1, memory, mmap.MAP_PRIVATE))
        #: Of what is stored here between two calls, any words may survive without the others.
        self.memory = memory.cast("B")
        self._size = memory.nbytes
        self._handle, self._address = _native.region_open(
            memoryview(memory), choice("domain", domain, get_args(Domain)))

    def _at(self, offset: int, length: int) -> int:
        if not 0 <= offset <= offset + length <= self._size:
            raise IndexError(f"{length} bytes at {offset} are outside the region")
        return self._address + offset

    def store(self, offset: int, value: int, length: Literal[1, 2, 4, 8] = 8) -> None:
        """One store: it survives whole or not, and never before an earlier one of its line."""
        _native.region_store(self._handle, 0, self._at(offset, length),
                             value.to_bytes(length, "little"), *_caller())

    def copy(self, offset: int, data: Buffer, *, non_temporal: bool = False) -> None:
        """Words in no order. Non-temporal ones need a fence, and no flush."""
        _native.region_store(self._handle, 2 if non_temporal else 1,
                             self._at(offset, memoryview(data).nbytes), data, *_caller())

    def flush(self, offset: int, length: int) -> None:
        _native.region_flush(self._handle, False, self._at(offset, length), length, *_caller())

    def fence(self) -> None:
        _native.region_fence(self._handle, *_caller())

    def persist(self, offset: int, length: int) -> None:
        """Flush and fence; in the page domain, msync."""
        _native.region_flush(self._handle, True, self._at(offset, length), length, *_caller())


class History:
    """What a workload says of itself."""

    def __init__(self, handle: _native.Handle) -> None:
        self._handle = handle

    def begin(self, what: str) -> int:
        """From now on a crash may leave it done."""
        return _native.history_begin(self._handle, _encoded(what))

    def acknowledge(self, operation: int) -> None:
        """From now on it must survive."""
        _native.history_acknowledge(self._handle, operation)

    @contextlib.contextmanager
    def operation(self, what: str) -> Iterator[None]:
        """Both."""
        number = self.begin(what)
        yield
        self.acknowledge(number)


class Operation(NamedTuple):
    what: str
    acknowledged: bool


@dataclasses.dataclass(frozen=True)
class Report:
    """Printed, it is for people; `data` has the same as plain values."""

    text: str
    data: dict[str, Any] = dataclasses.field(repr=False)

    @property
    def violations(self) -> list[dict[str, Any]]:
        return list(self.data["violations"])

    def __str__(self) -> str:
        return self.text


Workload = Callable[[History], object]
Recovery = Callable[[memoryview], str | bytes]
DirectoryRecovery = Callable[[pathlib.Path], str | bytes]
#: Of a digest and the operations so far: what is wrong, or None. It may also assert.
Oracle = Callable[[str, list[Operation]], str | None]


def _encoded(text: str | bytes) -> bytes:
    if not isinstance(text, (str, bytes)):
        raise TypeError(f"expected a str, not {text!r}")
    return text.encode(errors="surrogateescape") if isinstance(text, str) else text


def _decoded(text: bytes) -> str:
    return text.decode(errors="surrogateescape")


def _guarded(function: Callable[..., str | bytes],
             stops: list[BaseException] | None = None) -> Callable[..., tuple[int, bytes]]:
    """Turns an exception into a status and a text. `stops` collects Ctrl-C and its like."""
    def call(*arguments: object) -> tuple[int, bytes]:
        try:
            return (-1, b"stopped") if stops else (0, _encoded(function(*arguments)))
        except BaseException as raised:
            if stops is not None and not isinstance(raised, Exception):
                stops.append(raised)
            last = traceback.extract_tb(raised.__traceback__)[-1]
            return -1, _encoded(f"{raised!r} at {os.path.basename(last.filename)}:{last.lineno}")
    return call


def _work(workload: Workload, history: History) -> str:
    if isinstance(workload(history), (Generator, Coroutine, AsyncGenerator)):
        raise TypeError("a workload must be a plain function: this one did not run")
    return ""


def _oracle(check: ReadyOracle | Oracle, stops: list[BaseException] | None = None) -> object:
    def judge(digest: bytes, operations: list[tuple[bytes, bool]]) -> str:
        assert callable(check)
        wrong = check(_decoded(digest), [Operation(_decoded(w), a) for w, a in operations])
        return "" if wrong is None else wrong

    if callable(check):
        return _guarded(judge, stops)
    return choice("check", check, get_args(ReadyOracle))


@contextlib.contextmanager
def _for_c(workload: Workload, recover: Recovery,
           check: ReadyOracle | Oracle) -> Iterator[tuple[object, ...]]:
    """What they raise is a violation; but Ctrl-C and its like end the run, and are raised."""
    stops: list[BaseException] = []
    try:
        yield (_guarded(lambda handle: _work(workload, History(handle)), stops), _guarded(recover),
               _oracle(check, stops))
    finally:
        if stops:
            raise stops[0]


def run(region: Region, workload: Workload, recover: Recovery,
        check: ReadyOracle | Oracle = "prefix_of_appends", *, seed: int = 1,
        images_per_crash_point_max: int = 20_000, violations_max: int = 10,
        recovery_time_max: float = 10, image_folder: Path = "", page_folder: Path = "") -> Report:
    """Where it finds violations the workload runs again, to try fixes: it must do the same each
    time. The folders, which must exist, get each violation's image and its page for a browser."""
    with _for_c(workload, recover, check) as functions:
        text, data = _native.crash_run(
            region._handle, functions, seed, images_per_crash_point_max, violations_max,
            milliseconds(recovery_time_max), os.fsencode(image_folder), os.fsencode(page_folder))
    return Report(text, json.loads(data))


def image_of(region: Region, workload: Workload, recover: Recovery, replay: str) -> bytes:
    """The image that a violation's "replay" names, to recover it under a debugger."""
    with _for_c(workload, recover, "prefix_of_appends") as functions:
        return _native.crash_image(region._handle, functions, replay, region._size)


class _DirectoryHistory(History):
    """The history of a traced workload, which reports to the tracer."""

    def __init__(self, begin: Callable[[bytes], int], acknowledge: Callable[[int], None]) -> None:
        self._begin, self._acknowledge = begin, acknowledge

    def begin(self, what: str) -> int:
        return self._begin(_encoded(what))

    def acknowledge(self, operation: int) -> None:
        self._acknowledge(operation)


def _flush_output() -> None:
    """A forked process would repeat the buffered output that it inherits, and lose its own."""
    for stream in sys.stdout, sys.stderr:
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()


def _require_directory_tester() -> None:
    if not hasattr(_native, "crash_run_directory"):
        raise Error("this build of cinnabar_log has no directory crash tester; install libseccomp "
                    "(Debian: libseccomp-dev) and build it again")


def run_directory(directory: Path, workload: Workload, recover: DirectoryRecovery,
                  check: ReadyOracle | Oracle = "prefix_of_appends", *, model: FileModel = "posix",
                  sector_bytes: int = 512, seconds: float | None = None, seed: int = 1,
                  images_per_crash_point_max: int = 1000, violations_max: int = 10,
                  workload_time_max: float = 600, recovery_time_max: float = 10,
                  image_folder: Path = "", page_folder: Path = "", jobs: int = 1,
                  recovery_crashes_max: int = 40, fail: str | Iterable[FailingCall] = (),
                  fail_runs_max: int = 50, replies_acknowledge: bool = True,
                  uses_recording: bool = False, restart: bool = False, keep_going: bool = False,
                  complete: bool = False, accepted: str | Iterable[str] = ()) -> Report:
    """Tests code that keeps its state in ordinary files in `directory`.

    The workload's system calls are recorded. It may start threads and programs,
    but only its own process may use the history. It must open its files itself. `recover` gets the
    path of a crashed copy, which it may change, and returns a digest. The workload, the recovery
    and the oracle run in forked processes, and an exception that they raise is a violation.

    Every crash point is tested, and then the search deepens for `seconds` (by default 5 to 30).
    The folders must exist outside `directory`. They get each violation's crashed copy and page.
    `jobs` recoveries run at a time, each with its number in the variable CINNABAR_SLOT. With
    `uses_recording`, the recording in `image_folder` is searched, and the workload does not run.

    `fail` names kinds of calls, as in "sync,write". The directory is then rewritten and the
    workload run again for each such call, which fails. In those runs the workload may raise.
    After a "kill", and with `restart` after any failure, it runs once more with the page cache
    intact, and its history goes on. `restart` also runs it on up to `fail_runs_max` crash images,
    as after a power failure. A restart that raises is a violation. With `keep_going`, a violation
    does not end these runs.

    With `complete`, the rounds of the search take as long as they need. `accepted` has the "cause"
    or "bounded_cause" of each known violation, which then goes to data["accepted"].

    Raises Error if the workload dies or exceeds its time, or if the recovery fails without a crash
    both before and after it. Ctrl-C ends the run. Other Python threads do not run during the
    call."""
    _require_directory_tester()
    kinds = get_args(FailingCall)
    failing = {choice("fail", kind.strip(), kinds)
               for kind in (fail.split(",") if isinstance(fail, str) else fail) if kind}

    def work(begin: Callable[[bytes], int], acknowledge: Callable[[int], None]) -> str:
        try:
            return _work(workload, _DirectoryHistory(begin, acknowledge))
        finally:
            _flush_output()

    functions = (_guarded(work), _guarded(lambda copy: recover(pathlib.Path(os.fsdecode(copy)))),
                 _oracle(check))
    _flush_output()
    text, data, workload_end = _native.crash_run_directory(
        os.fsencode(directory), functions, choice("model", model, get_args(FileModel)),
        sector_bytes, 0 if seconds is None else milliseconds(seconds),
        milliseconds(workload_time_max), seed, images_per_crash_point_max, violations_max,
        milliseconds(recovery_time_max), os.fsencode(image_folder), os.fsencode(page_folder), jobs,
        recovery_crashes_max,
        (*(kind in failing for kind in range(len(kinds))), fail_runs_max, restart, keep_going),
        replies_acknowledge, uses_recording, complete,
        tuple(map(_encoded, accepted.splitlines() if isinstance(accepted, str) else accepted)))
    if workload_end:  # An empty list of violations would look like a pass.
        raise Error(f"{workload_end}\n{text}")
    return Report(text, json.loads(data))


def restore_directory(image_folder: Path, replay: str, destination: Path) -> None:
    """Creates `destination` as the crashed copy that a violation's "replay" names. It is built from
    the recording in that run's image folder, so the workload does not run again."""
    _require_directory_tester()
    _native.crash_restore_directory(os.fsencode(image_folder), replay, os.fsencode(destination))
