"""Whoever takes part in transactions: Service of cinnabar/node.hpp."""
import abc
import enum
from collections.abc import Iterable, Iterator
from typing import Any, Literal, NamedTuple

from . import _native
from ._common import Buffer, Closing
from .errors import Error

Role = Literal["two_phase", "stateless", "immediate", "standard", "delayed"]


class Tid(NamedTuple):
    """The name of a transaction, for ever."""

    node: int
    incarnation: int
    sequence: int


class Vote(enum.Enum):
    READ_ONLY = 1    #: nothing to keep or to undo: it is not told the end
    VOLATILE = 2     #: it needs the outcome, and has written no records
    RECOVERABLE = 3  #: it can go either way, also after a crash
    ABORT = 4
    LATER = 5        #: by Question.answer


class Outcome(enum.Enum):
    UNDECIDED = 0  #: also what the role "immediate" is told, when the end begins
    COMMITTED = 1
    ABORTED = 2
    LOST = 3       #: nobody is left who would tell: it drops what it has


class Written(NamedTuple):
    """A record of a participant."""

    lsn: int
    payload: bytes
    tid: Tid
    kind: int
    outcome: Outcome


def written_of(fields: Any) -> Written:
    lsn, payload, tid, kind, outcome = fields
    return Written(lsn, payload, Tid(*tid), kind, Outcome(outcome))


class Work(Closing):
    """While it is open the transaction does not end. Left by an exception, it dooms that."""

    def append(self, record: Buffer, kind: int = 0) -> int:
        """The commit makes it durable."""
        return _native.work_append(self._handle, record, kind)

    def force(self) -> None:
        """Makes it durable now: before state is overwritten that has to be undone after a crash."""
        _native.work_force(self._handle)

    def doom(self) -> None:
        """The transaction can only abort."""
        _native.work_doom(self._handle)

    def __exit__(self, raised: object = None, *_: object) -> None:
        if raised:
            self.doom()
        self.close()


class Question:
    """May this transaction commit? One that nobody answers ends it at its deadline."""

    def __init__(self, handle: _native.Handle, tid: Tid) -> None:
        self._handle, self.tid = handle, tid

    def append(self, record: Buffer, kind: int = 0) -> int:
        """For who writes nothing until he is asked."""
        return _native.question_append(self._handle, record, kind)

    def answer(self, vote: Vote) -> None:
        """After Vote.LATER, from any thread. Hold no lock that end() takes."""
        _native.question_answer(self._handle, vote.value)


class Participant(abc.ABC):
    """It serves one node, once. It is called in any thread, for several transactions at once."""

    name: str  #: its own for ever: by it the log knows its records
    role: Role = "two_phase"
    keeps_records = False
    _cinnabar_handle: _native.Handle | None = None
    _cinnabar_missed_an_end = False

    def recover(self, checkpoint: bytes | None, records: Iterator[Written]) -> None:
        """Makes its state of its last checkpoint and of the records behind it, also those of
        transactions that have aborted. What it raises, Node() raises."""
        if checkpoint is not None or any(records):
            raise NotImplementedError(f"'{self.name}' has records in the log but no recover()")

    def vote(self, question: Question) -> Vote:
        """What it raises aborts the transaction, and is the cause of the owner's Aborted."""
        return Vote.RECOVERABLE if self.keeps_records else Vote.VOLATILE

    @abc.abstractmethod
    def end(self, tid: Tid, outcome: Outcome) -> None:
        """Makes visible, or undoes. Who keeps no records and has voted ABORT is not told.

        What it raises changes no outcome, and goes to sys.unraisablehook; Ctrl-C goes on to the
        caller. Its state may be wrong then, so it can write no checkpoint: open the node again."""

    def enter(self, tid: Tid) -> Work:
        """It takes part from here on."""
        return Work(_native.participant_enter(self.__handle(), tid))

    def read_back(self) -> list[Written]:
        """Within end(): what it has written for that transaction, newest first."""
        return [written_of(one) for one in _native.participant_read_back(self.__handle())]

    def checkpoint(self, state: Buffer, under_way: Iterable[Tid]) -> None:
        """Writes down what all committed transactions have left, durably, and releases the log.
        `under_way` are those that it has worked for and not ended. Neither may change meanwhile."""
        if self._cinnabar_missed_an_end:
            raise Error(f"end() of '{self.name}' raised, so its state may be missing a commit: "
                        "reopen the node")
        _native.participant_checkpoint(self.__handle(), state, list(under_way))

    def __handle(self) -> _native.Handle:
        if self._cinnabar_handle is None:
            raise Error(f"participant '{self.name}' is not part of a node: pass it to Node()")
        return self._cinnabar_handle
