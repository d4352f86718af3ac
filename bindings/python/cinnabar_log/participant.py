"""Whoever takes part in transactions: Service of cinnabar/node.hpp."""
import abc
import enum
import io
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Literal, NamedTuple, Protocol

from . import _native
from ._callbacks import check_result
from ._common import Buffer, Closing, Writer, uninterrupted, unless_forked
from .errors import Error

Role = Literal["two_phase", "stateless", "immediate", "standard", "delayed"]


class Tid(NamedTuple):
    """The name of a transaction, for ever."""

    node: int
    incarnation: int
    sequence: int


class HasTid(Protocol):
    """A Transaction, a Request or a Question."""

    @property
    def tid(self) -> Tid: ...


AnyTid = Tid | HasTid


def tid_of(tid: AnyTid) -> Tid:
    return Tid(*tid) if isinstance(tid, tuple) else tid.tid


class Vote(enum.Enum):
    READ_ONLY = 1    #: nothing to keep or to undo: it is not told the end
    VOLATILE = 2     #: it needs the outcome, and has written no records
    RECOVERABLE = 3  #: it can go either way, also after a crash
    ABORT = 4
    LATER = 5        #: by Question.answer
    NONE = 6         #: It defers an early vote, and is asked again.
    ONLY_LOCKS = 7   #: As VOLATILE, but it only releases locks, so the outcome need not be logged.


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

    def note_write(self) -> None:
        """Says that the participant has changed something, as append() does. A handler's error then
        dooms the transaction. Call it if you log changes only when you vote."""
        _native.work_note_write(self._handle)

    def force(self) -> None:
        """Makes it durable now: before state is overwritten that has to be undone after a crash."""
        _native.work_force(self._handle)

    def doom(self) -> None:
        """The transaction can only abort."""
        _native.work_doom(self._handle)

    @uninterrupted
    def __exit__(self, raised: object = None, *_: object) -> None:
        if raised:
            unless_forked(self.doom)
        self.close()


class Question:
    """May this transaction commit? One that nobody answers ends it at its deadline."""

    def __init__(self, handle: _native.Handle, tid: Tid, is_early: bool = False) -> None:
        self._handle, self.tid = handle, tid
        #: A handler has returned, and the transaction may go on. See Participant.votes_early.
        self.is_early = is_early

    def append(self, record: Buffer, kind: int = 0) -> int:
        """For who writes nothing until he is asked."""
        return _native.question_append(self._handle, record, kind)

    def answer(self, vote: Vote) -> None:
        """After Vote.LATER, from any thread. Hold no lock that end() takes."""
        _native.question_answer(self._handle, vote.value)


class CheckpointWriter(Writer):
    """Of Participant.begin_checkpoint. The previous checkpoint stays in force until this one is
    finished. Closing the node abandons it."""

    def write(self, data: Buffer) -> int:
        """Adds bytes to the state and returns their number, as a file does."""
        return _native.checkpoint_writer_write(self._handle, data)

    @uninterrupted
    def finish(self) -> None:
        """Makes the checkpoint durable, releases the log before it, and closes the writer."""
        _native.checkpoint_writer_finish(self._handle)
        self.close()


class _RawCheckpoint(io.RawIOBase):
    def __init__(self, replay: _native.Handle) -> None:
        self._replay, self._rest = replay, memoryview(b"")

    def readable(self) -> bool:
        return True

    def _next_piece(self) -> bytes:
        return _native.replay_next_checkpoint_piece(self._replay)

    def readinto(self, buffer: Any) -> int:
        rest = self._rest or memoryview(self._next_piece())
        count = min(len(buffer), len(rest))
        buffer[:count], self._rest = rest[:count], rest[count:]
        return count

    def readall(self) -> bytes:
        whole = io.BytesIO()  # Unlike a join, it does not hold the state twice.
        whole.write(self._rest)
        self._rest = memoryview(b"")
        whole.writelines(iter(self._next_piece, b""))
        return whole.getvalue()


class CheckpointReader(io.BufferedReader):
    """The state of a checkpoint, as a binary file that is read once from its start. Only
    Participant.recover_in_pieces may read it, in its own thread."""

    def __init__(self, replay: _native.Handle, size: int) -> None:
        super().__init__(_RawCheckpoint(replay), 64 << 10)
        self.size = size  #: of the whole state

    def pieces(self) -> Iterator[bytes]:
        """The remaining bytes, in pieces that need not be those that were written."""
        return iter(lambda: self.read1(256 << 10), b"")


class Participant(abc.ABC):
    """It serves one node, once. It is called in any thread, for several transactions at once."""

    name: str  #: its own for ever: by it the log knows its records
    role: Role = "two_phase"
    keeps_records = False
    #: If it is true, vote() may also be called when a handler returns, and again after each further
    #: call of the transaction. Question.is_early tells those calls, and Vote.NONE defers the vote.
    votes_early = False
    #: Set it if the committed state is read without the transaction's locks. A commit then returns
    #: at another node only after end() has returned here.
    has_lock_free_readers = False
    _cinnabar_handle: _native.Handle | None = None
    _cinnabar_missed_an_end = False

    def recover(self, checkpoint: bytes | None, records: Iterator[Written]) -> None:
        """Makes its state of its last checkpoint and of the records behind it, also those of
        transactions that have aborted. What it raises, Node() raises."""
        if checkpoint is not None or any(records):
            raise NotImplementedError(f"'{self.name}' has records in the log but no recover()")

    def recover_in_pieces(self, checkpoint: CheckpointReader | None,
                          records: Iterator[Written]) -> None:
        """Override this instead of recover() to read the checkpoint in constant memory. By default
        it loads the whole state and calls recover()."""
        recover: Callable[..., object] = self.recover
        check_result(recover(None if checkpoint is None else checkpoint.read(), records),
                     f"recover() of '{self.name}'")

    def vote(self, question: Question) -> Vote:
        """What it raises aborts the transaction, and is the cause of the owner's Aborted."""
        return Vote.RECOVERABLE if self.keeps_records else Vote.VOLATILE

    @abc.abstractmethod
    def end(self, tid: Tid, outcome: Outcome) -> None:
        """Makes visible, or undoes. Who keeps no records and has voted ABORT is not told.

        What it raises changes no outcome, and goes to sys.unraisablehook. Its state may be wrong
        then, so it can write no checkpoint: open the node again. Signal handlers wait for it."""

    def enter(self, tid: AnyTid) -> Work:
        """It takes part from here on."""
        return Work(_native.participant_enter(self.__handle(), tid))

    def read_back(self) -> list[Written]:
        """Within end(): what it has written for that transaction, newest first."""
        return [written_of(one) for one in _native.participant_read_back(self.__handle())]

    def checkpoint(self, state: Buffer, under_way: Iterable[Tid]) -> None:
        """Writes down what all committed transactions have left, durably, and releases the log.
        `under_way` are those that it has worked for and not ended. Neither may change meanwhile."""
        self.__check_state()
        _native.participant_checkpoint(self.__handle(), state, list(under_way))

    def begin_checkpoint(self, under_way: Iterable[Tid]) -> CheckpointWriter:
        """The same while transactions go on. Hold the participant's lock only for this call and for
        taking a snapshot of the state. Then write the snapshot to the result."""
        self.__check_state()
        return CheckpointWriter(
            _native.participant_begin_checkpoint(self.__handle(), list(under_way)))

    def __check_state(self) -> None:
        if self._cinnabar_missed_an_end:
            raise Error(f"end() of '{self.name}' raised, so its state may be missing a commit: "
                        "reopen the node")

    def __handle(self) -> _native.Handle:
        if self._cinnabar_handle is None:
            raise Error(f"participant '{self.name}' is not part of a node: pass it to Node()")
        return self._cinnabar_handle
