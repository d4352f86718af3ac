"""A transactional log on storage-class memory, or on an ordinary file.

Log, Stream and Reader are the log; Node, Transaction and Participant the transactions on it;
cinnabar_log.crash tests recoveries, and cinnabar_log.bench measures. What each promises stands in
the C++ header of its name. Times are seconds, sizes are bytes, and an LSN is an int.
"""
from . import _native
from .errors import (Aborted, AlreadyExists, Closed, Corrupt, Error, Full, Gap, InvalidArgument,
                     Locked, NotFound, TimedOut, Undecided)
from .log import Log, Options, copy, create, salvage
from .node import Node, Transaction
from .participant import Outcome, Participant, Question, Tid, Vote, Work, Written
from .stream import Reader, Record, Reservation, State, Stream

__version__ = _native.version()
__all__ = [
    "Aborted", "AlreadyExists", "Closed", "Corrupt", "Error", "Full", "Gap", "InvalidArgument",
    "Locked", "Log", "Node", "NotFound", "Options", "Outcome", "Participant", "Question", "Reader",
    "Record", "Reservation", "State", "Stream", "Tid", "TimedOut", "Transaction", "Undecided",
    "Vote", "Work", "Written", "copy", "create", "salvage",
]
