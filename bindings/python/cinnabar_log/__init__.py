"""A transactional log on storage-class memory, or on an ordinary file.

Log, Stream and Reader are the log; Node, Transaction and Participant the transactions on it;
KeyValueStore is a participant that is ready to use; RpcNode carries transactions to other
processes; cinnabar_log.crash tests recoveries, and cinnabar_log.bench measures. What each promises
stands in the C++ header of its name. Times are seconds, sizes are bytes, and an LSN is an int.
"""
from . import _native
from .backups import backup, prune_backup, restore_point, verify_backup
from .breadcrumbs import Breadcrumb, Breadcrumbs
from .errors import (Aborted, AlreadyExists, BelowLowWater, Closed, Corrupt, Discarded, Error, Full,
                     Gap, InvalidArgument, Locked, MirrorLost, MirrorMismatch, NotFound,
                     ProgramError, TimedOut, Unavailable, Undecided)
from .handlers import AsyncRequest
from .key_value import KeyValueSnapshot, KeyValueStore
from .log import Log, Options, copy, create, repair, restore, salvage, set_mirror
from .memory import Edit, RecoverableMemory
from .node import Node, Transaction
from .participant import (CheckpointReader, CheckpointWriter, Outcome, Participant, Question, Tid,
                          Vote, Work, Written)
from .postgres import Postgres, Rows, sqlstate_of
from .rpc import Call, Certificates, Etcd, Request, RpcNode
from .state import Fields, KeyPrefix, KeyRange, LoggedState
from .stream import Pieces, Reader, Record, RecordWriter, Reservation, State, Stream

__version__ = _native.version()
__all__ = [
    "Aborted", "AlreadyExists", "AsyncRequest", "BelowLowWater", "Breadcrumb", "Breadcrumbs",
    "Call", "Certificates", "CheckpointReader", "CheckpointWriter", "Closed", "Corrupt",
    "Discarded", "Edit", "Error", "Etcd", "Fields", "Full", "Gap", "InvalidArgument", "KeyPrefix",
    "KeyRange", "KeyValueSnapshot", "KeyValueStore", "Locked", "Log", "LoggedState", "MirrorLost",
    "MirrorMismatch", "Node", "NotFound", "Options", "Outcome", "Participant", "Pieces", "Postgres",
    "ProgramError", "Question", "Reader", "Record", "RecordWriter", "RecoverableMemory", "Request",
    "Reservation", "Rows", "RpcNode", "State", "Stream", "Tid", "TimedOut", "Transaction",
    "Unavailable", "Undecided", "Vote", "Work", "Written", "backup", "copy", "create",
    "prune_backup", "repair", "restore", "restore_point", "salvage", "set_mirror", "sqlstate_of",
    "verify_backup",
]
