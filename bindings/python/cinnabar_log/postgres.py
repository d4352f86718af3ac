"""A PostgreSQL database as a participant in transactions: cinnabar/postgres.hpp."""
import functools
from typing import NamedTuple

from . import _native
from ._common import milliseconds, wait_in_slices
from .errors import Error
from .participant import AnyTid

Parameter = str | int | float | bool | bytes | None
_UTF8 = "client_encoding=UTF8"


class Rows(NamedTuple):
    """The result of a statement. Its fields are in PostgreSQL's text format, and None is NULL."""

    values: list[tuple[str | None, ...]]
    command: str   #: It is the command tag, such as "UPDATE 3".
    affected: int  #: So many rows were changed or returned.


def _text(parameter: Parameter) -> str | None:
    if isinstance(parameter, bytes):
        return "\\x" + parameter.hex()
    if isinstance(parameter, bool):
        return "true" if parameter else "false"
    if isinstance(parameter, (int, float)):
        return (int.__repr__(parameter) if isinstance(parameter, int)
                else float.__repr__(parameter))
    if parameter is None or isinstance(parameter, str):
        return parameter
    raise TypeError(f"a parameter is a str, a number, a bool, bytes or None, not {parameter!r}: "
                    "pass others as their text")


def _with_utf8(connection: str) -> str:
    """libpq would otherwise take texts to be in the database's encoding. The last value counts."""
    if connection.startswith(("postgresql://", "postgres://")):
        return connection.rstrip("?&") + ("&" if "?" in connection.rstrip("?") else "?") + _UTF8
    if connection and "=" not in connection:  # It is the name of a database.
        connection = "dbname='" + connection.replace("\\", "\\\\").replace("'", "\\'") + "'"
    return connection + ("''" if connection.rstrip().endswith("=") else "") + " " + _UTF8


class Postgres:
    """Pass it to one Node or RpcNode, once. Opening the node connects, and finishes the branches
    that earlier runs left. Any thread may use it.

    `name` identifies it in the log, and `connection` is a connection string or URI of libpq. Texts
    are exchanged as UTF-8. Opening raises ImportError if the package was built without libpq."""

    _cinnabar_handle: _native.Handle | None = None

    def __init__(self, name: str, connection: str, *, timeout: float = 10, idle_time: float = 10,
                 connections_max: int = 0) -> None:
        self.name = name
        self._options = (_with_utf8(connection), milliseconds(timeout), milliseconds(idle_time),
                         connections_max)

    def execute(self, tid: AnyTid, sql: str, *parameters: Parameter) -> Rows:
        """Runs one statement in the transaction. The parameters replace $1, $2 and so on, and are
        never parsed as SQL. Raises Aborted if the server rejects it: see sqlstate_of(). After an
        Error the transaction can only abort. Signal handlers wait for the statement."""
        texts = [_text(parameter) for parameter in parameters]
        return Rows(*_native.postgres_execute(self.__handle(), tid, sql, texts))

    def wait_until_settled(self, timeout: float) -> None:
        """Waits until the server has confirmed the outcome of every transaction that has ended.
        Raises TimedOut."""
        wait_in_slices(functools.partial(_native.postgres_wait_until_settled, self.__handle()),
                       timeout)

    def __handle(self) -> _native.Handle:
        if self._cinnabar_handle is None:
            raise Error(f"participant '{self.name}' is not part of a node: pass it to Node()")
        return self._cinnabar_handle


def sqlstate_of(error: Error) -> str:
    """Returns the SQLSTATE of an error that the server reported, such as "40001", or else ""."""
    return _native.postgres_sqlstate(str(error).encode(errors="replace"))


class PostgresOpener:
    """It stands for a Postgres while its node opens."""

    has_recovered = False
    raised: BaseException | None = None

    def __init__(self, participant: Postgres) -> None:
        self.participant = participant

    def open(self) -> _native.Handle:
        return _native.postgres_open(self.participant.name, *self.participant._options)
