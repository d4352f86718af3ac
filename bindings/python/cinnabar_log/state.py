"""A base for participants that keep their state in memory: cinnabar/logged_state.hpp."""
import abc
import functools
from collections.abc import Callable, Iterable
from typing import Any, Literal, NamedTuple, TypeVar, get_args

from . import _native
from ._awaiting import wait, wait_for_change
from ._callbacks import check_callback, check_result
from ._common import Buffer, choice
from .errors import Error
from .own_records import Fields as Fields, OwnRecordCache
from .participant import AnyTid, tid_of

LockMode = Literal["shared", "exclusive"]
Snapshot = Callable[[], Iterable[Iterable[Buffer]]]
_Result = TypeVar("_Result")
_ONE, _BETWEEN, _FROM, _PREFIX = range(4)
_MODES = get_args(LockMode)
_FAILED = -1


class KeyRange(NamedTuple):
    """The keys from `begin` up to, but without, `end`. None means no upper bound."""

    begin: bytes | str = b""
    end: bytes | str | None = None


class KeyPrefix(NamedTuple):
    """All keys that start with `prefix`."""

    prefix: bytes | str


# A str stands for its UTF-8 encoding.
Keys = bytes | str | KeyRange | KeyPrefix


def _keys(keys: Keys) -> tuple[bytes | str, bytes | str, int]:
    if isinstance(keys, (bytes, str)):
        return keys, b"", _ONE
    if isinstance(keys, KeyPrefix):
        return keys.prefix, b"", _PREFIX
    if isinstance(keys, KeyRange):
        return (keys.begin, b"", _FROM) if keys.end is None else (keys.begin, keys.end, _BETWEEN)
    raise TypeError(f"keys are bytes, a str, a KeyRange or a KeyPrefix, not {keys!r}")


def _mode(mode: LockMode) -> int:
    return 0 if mode == "shared" else choice("mode", mode, _MODES)


def _hashable(keys: tuple[Any, Any, int]) -> tuple[object, ...]:
    """The bounds of a range may be bytearrays."""
    if keys[2] == _ONE:
        return keys
    return tuple(bytes(one) if isinstance(one, bytearray) else one for one in keys)


def _fields(record: Iterable[Buffer]) -> list[bytes]:
    try:
        return [field if isinstance(field, bytes) else bytes(memoryview(field)) for field in record]
    except TypeError as error:
        raise TypeError("a record is a sequence of bytes objects, such as (b'key', b'value'); "
                        f"encode text and numbers first ({error})") from None


class LoggedState(abc.ABC):
    """Subclasses define apply() and save(). The base takes locks, logs records, applies them on
    commit, writes checkpoints and recovers. Pass it to one Node, once.

    apply(), save(), snapshot(), load() and the functions passed to read() and look_up() run one at
    a time, in any thread, and signal handlers wait for them. They must not call the node or a
    participant, and cannot be async functions. If apply() raises, the exception goes to
    sys.unraisablehook, and every later call raises Error until the node is opened again. A call
    that loses a deadlock raises Aborted, and Node.run_transaction() tries again."""

    #: Set it to have snapshot() called. Without it, a subclass may use that name for anything.
    uses_snapshot = False
    _cinnabar_handle: _native.Handle | None = None
    _cinnabar_node: _native.Handle | None = None
    _cinnabar_own_records = OwnRecordCache()  # A node gives each participant its own.

    def __init__(self, name: str) -> None:
        self.name = name  #: It identifies the participant's records in the log.

    @abc.abstractmethod
    def apply(self, record: Fields) -> None:
        """Applies a record of a committed transaction, also during recovery."""

    @abc.abstractmethod
    def save(self) -> Iterable[Iterable[Buffer]]:
        """Returns or yields records from which load() rebuilds the state."""

    def snapshot(self) -> Snapshot | None:
        """Lets a checkpoint be written without pausing the participant, if `uses_snapshot` is set.
        It copies the state, and returns a function that does for the copy what save() does for the
        state. That function runs beside apply() and reads. After None, save() is called."""
        return None

    def load(self, record: Fields) -> None:
        """Receives the records of the last checkpoint, in order. By default it calls apply()."""
        apply: Callable[[Fields], object] = self.apply
        if (result := apply(record)) is not None:
            check_result(result, f"apply() of '{self.name}'")

    def lock(self, tid: AnyTid, keys: Keys, mode: LockMode = "exclusive") -> None:
        """Locks the keys until the transaction ends."""
        _native.state_lock(self.__handle(), tid, _keys(keys), _mode(mode))

    async def lock_async(self, tid: AnyTid, keys: Keys, mode: LockMode = "exclusive") -> None:
        """As lock(), while the event loop goes on. Await it before reading or writing the keys,
        which then need not wait for it. If it is cancelled, the transaction can go on."""
        state = self.__handle()
        await wait(self._cinnabar_node or state, _native.state_lock_async, state, tid, _keys(keys),
                   _mode(mode))

    def look_up(self, tid: AnyTid, keys: Keys, look: Callable[[list[Fields]], _Result], *,
                mode: LockMode = "shared") -> _Result:
        """Locks the keys, and returns look(own). The state has only committed changes, and `own`
        are the records that this transaction has written for any of these keys, oldest first.

        Pass mode="exclusive" if the transaction will write the keys. Two such transactions then
        queue instead of deadlocking.

        If `look` is a generator function, it runs to its end within this call. The time does not
        grow with `own` unless `look` iterates over that list, keeps it or changes it."""
        if cache := self._cinnabar_own_records:
            return self.__read_large(_native.state_look_up, tid, keys, mode, look)
        return _native.state_look_up(self._cinnabar_handle or self.__handle(), cache, tid,
                                     (keys, b"", _ONE) if type(keys) is bytes else _keys(keys),
                                     _mode(mode), 0, look)

    async def look_up_async(self, tid: AnyTid, keys: Keys, look: Callable[[list[Fields]], _Result],
                            *, mode: LockMode = "shared") -> _Result:
        """As look_up(), while the event loop goes on. If it is cancelled, `look` is not called."""
        await self.lock_async(tid, keys, mode)
        return self.look_up(tid, keys, look, mode=mode)

    def read(self, tid: AnyTid, keys: Keys, look: Callable[[list[Fields]], _Result], *,
             mode: LockMode = "shared") -> _Result:
        """As look_up(), but `own` has all records that this transaction has written."""
        if cache := self._cinnabar_own_records:
            return self.__read_large(_native.state_read_after, tid, keys, mode, look)
        return _native.state_read_after(self.__handle(), cache, tid, _keys(keys), _mode(mode), 0,
                                        look)

    def write(self, tid: AnyTid, keys: Keys, record: Iterable[Buffer]) -> None:
        """Takes an exclusive lock, and logs the record. The commit makes it durable, and applies
        it. After an Error the transaction can only abort."""
        _native.state_write(self.__handle(), tid, _keys(keys), _fields(record))

    async def write_async(self, tid: AnyTid, keys: Keys, record: Iterable[Buffer]) -> None:
        """As write(), while the event loop goes on, which matters if the log is short of space. If
        it is cancelled, either nothing was written, or the transaction can only abort."""
        state = self.__handle()
        await wait_for_change(self._cinnabar_node or state, _native.state_write_async, state, tid,
                              _keys(keys), _fields(record))

    def write_checkpoint(self) -> None:
        """Saves the state now, so that the next recovery is short. It is durable on return."""
        _native.state_checkpoint(self.__handle())

    def __read_large(self, read: Callable[..., _Result], tid: AnyTid, keys: Keys, mode: LockMode,
                     look: Callable[[list[Fields]], _Result]) -> _Result:
        """Some transaction is large, and it may be this one."""
        cache, stated = self._cinnabar_own_records, _keys(keys)
        read_after: Callable[..., _Result] = functools.partial(read, self.__handle(), cache, tid,
                                                               stated, _mode(mode))
        if (lists := cache.get(tid_of(tid))) is None:
            return read_after(0, look)
        which = _hashable(stated) if read is _native.state_look_up else None
        result: _Result = lists.read(which, read_after, look)
        return result

    def __handle(self) -> _native.Handle:
        if self._cinnabar_handle is None:
            raise Error(f"participant '{self.name}' is not part of a node: pass it to Node()")
        return self._cinnabar_handle


class StateCallbacks:
    """What the library calls of a LoggedState."""

    def __init__(self, participant: LoggedState) -> None:
        self.participant = participant
        self.is_recovering = True
        self.has_recovered = False
        self.raised: BaseException | None = None  # during recovery; Node() raises it

    def open(self) -> _native.Handle:
        one = self.participant
        for method in ("apply", "load", "snapshot") if one.uses_snapshot else ("apply", "load"):
            check_callback(getattr(one, method), self._name_of(method))
        check_callback(one.save, self._name_of("save"), may_yield=True)
        state = _native.state_open(self.participant.name, self)
        if self.participant.uses_snapshot:
            _native.state_use_snapshots(state)
        return state

    def _name_of(self, method: str) -> str:
        return f"{method}() of '{self.participant.name}'"

    def deliver(self, method: str, record: Fields) -> int:
        self.has_recovered = True
        try:
            if (result := getattr(self.participant, method)(record)) is not None:
                check_result(result, self._name_of(method))
        except BaseException as raised:
            if not self.is_recovering:
                raise
            self.raised = raised
            return _FAILED
        return 0

    def snapshot(self) -> Snapshot | None:
        records = self.participant.snapshot()
        check_result(records, self._name_of("snapshot"), may_yield=True)
        if records is not None and not callable(records):
            raise TypeError(f"snapshot() of '{self.participant.name}' must return a function that "
                            f"gives the records, not a {type(records).__name__}")
        return records

    def save(self, snapshot: _native.Handle, records: Snapshot | None = None) -> None:
        saved = self.participant.save() if records is None else records()
        check_result(saved, self._name_of("save" if records is None else "the result of snapshot"),
                     may_yield=True)
        for record in saved:
            _native.snapshot_add(snapshot, _fields(record))
