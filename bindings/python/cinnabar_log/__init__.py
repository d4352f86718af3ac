"""A transactional log on storage-class memory, or on an ordinary file.

Log, Stream and Reader are the log; Node, Transaction and Participant the transactions on it;
cinnabar_log.crash tests recoveries, and cinnabar_log.bench measures. What each promises stands in
the C++ header of its name. Times are seconds, sizes are bytes, and an LSN is an int.
"""
from . import _native
from .errors import (Aborted, AlreadyExists, BelowLowWater, Closed, Corrupt, Discarded, Error, Full,
                     Gap, InvalidArgument, Locked, MirrorLost, MirrorMismatch, NotFound, TimedOut,
                     Undecided)
from .log import Log, Options, copy, create, repair, restore, salvage, set_mirror
from .memory import Edit, RecoverableMemory
from .node import Node, Transaction
from .participant import (CheckpointReader, CheckpointWriter, Outcome, Participant, Question, Tid,
                          Vote, Work, Written)
from .state import Fields, KeyPrefix, KeyRange, LoggedState
from .stream import Pieces, Reader, Record, RecordWriter, Reservation, State, Stream

__version__ = _native.version()
__all__ = [
    "Aborted", "AlreadyExists", "BelowLowWater", "CheckpointReader", "CheckpointWriter", "Closed",
    "Corrupt", "Discarded", "Edit", "Error", "Fields", "Full", "Gap", "InvalidArgument",
    "KeyPrefix", "KeyRange", "Locked", "Log", "LoggedState", "MirrorLost", "MirrorMismatch", "Node",
    "NotFound", "Options", "Outcome", "Participant", "Pieces", "Question", "Reader", "Record",
    "RecordWriter", "RecoverableMemory", "Reservation", "State", "Stream", "Tid", "TimedOut",
    "Transaction", "Undecided", "Vote", "Work", "Written", "copy", "create", "repair", "restore",
    "salvage", "set_mirror",
]
