"""A base for participants that keep their state in memory: cinnabar/logged_state.hpp."""
import abc
from collections.abc import Callable, Iterable
from typing import Literal, NamedTuple, TypeVar

from . import _native
from ._common import Buffer, choice
from .errors import Error
from .participant import Tid

Fields = tuple[bytes, ...]
_Result = TypeVar("_Result")
_ONE, _BETWEEN, _FROM, _PREFIX = range(4)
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
    if isinstance(keys, KeyPrefix):
        return keys.prefix, b"", _PREFIX
    if isinstance(keys, KeyRange):
        return (keys.begin, b"", _FROM) if keys.end is None else (keys.begin, keys.end, _BETWEEN)
    if not isinstance(keys, (bytes, str)):
        raise TypeError(f"keys are bytes, a str, a KeyRange or a KeyPrefix, not {keys!r}")
    return keys, b"", _ONE


def _fields(record: Iterable[Buffer]) -> list[bytes]:
    try:
        return [field if isinstance(field, bytes) else bytes(memoryview(field)) for field in record]
    except TypeError as error:
        raise TypeError("a record is a sequence of bytes objects, such as (b'key', b'value'); "
                        f"encode text and numbers first ({error})") from None


class LoggedState(abc.ABC):
    """Subclasses define apply() and save(). The base takes locks, logs records, applies them on
    commit, writes checkpoints and recovers. Pass it to one Node, once.

    apply(), save(), load() and the function passed to read() run one at a time, in any thread. They
    must not call the node or a participant. If apply() raises, the exception goes to
    sys.unraisablehook, and every later call raises Error until the node is opened again.
    A call that loses a deadlock raises Aborted: abort the transaction and try again."""

    _cinnabar_handle: _native.Handle | None = None

    def __init__(self, name: str) -> None:
        self.name = name  #: It identifies the participant's records in the log.

    @abc.abstractmethod
    def apply(self, record: Fields) -> None:
        """Applies a record of a committed transaction, also during recovery."""

    @abc.abstractmethod
    def save(self) -> Iterable[Iterable[Buffer]]:
        """Returns or yields records from which load() rebuilds the state."""

    def load(self, record: Fields) -> None:
        """Receives the records of the last checkpoint, in order. By default it calls apply()."""
        self.apply(record)

    def lock(self, tid: Tid, keys: Keys,
             mode: Literal["shared", "exclusive"] = "exclusive") -> None:
        """Locks the keys until the transaction ends."""
        _native.state_lock(self.__handle(), tid, _keys(keys),
                           choice("mode", mode, ("shared", "exclusive")))

    def read(self, tid: Tid, keys: Keys, look: Callable[[list[Fields]], _Result]) -> _Result:
        """Takes a shared lock, and returns look(own). The state has only committed changes, and
        `own` are the records that this transaction has written, oldest first."""
        results: list[_Result] = []
        _native.state_read(self.__handle(), tid, _keys(keys), lambda own: results.append(look(own)))
        if not results:
            raise MemoryError
        return results[0]

    def write(self, tid: Tid, keys: Keys, record: Iterable[Buffer]) -> None:
        """Takes an exclusive lock, and logs the record. The commit makes it durable, and applies
        it. After an Error the transaction can only abort."""
        _native.state_write(self.__handle(), tid, _keys(keys), _fields(record))

    def write_checkpoint(self) -> None:
        """Saves the state now, so that the next recovery is short. It is durable on return."""
        _native.state_checkpoint(self.__handle())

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
        return _native.state_open(self.participant.name, self)

    def deliver(self, method: str, record: Fields) -> int:
        self.has_recovered = True
        try:
            getattr(self.participant, method)(record)
        except BaseException as raised:
            if not self.is_recovering:
                raise
            self.raised = raised
            return _FAILED
        return 0

    def save(self, snapshot: _native.Handle) -> None:
        for record in self.participant.save():
            _native.snapshot_add(snapshot, _fields(record))
