"""What the library raises. Codes that programs act on have a class of their own."""
import operator

from . import _native


class Error(Exception):
    """Its text says what, where, and what to do."""

    code = "failed"                  #: as in cinnabar/result.hpp; or "closed", "busy"
    lsn: int | None = None           #: where in the stream
    byte_range: range | None = None  #: where in the file
    appended = 0                     #: records, by Stream.append_many before it failed


class InvalidArgument(Error, ValueError):
    """A value is out of its range."""
    code = "invalid_argument"


class Closed(Error, ValueError):
    """It is closed, or what it was made from."""
    code = "closed"


class NotFound(Error, LookupError):
    """No such file, stream, service or transaction."""
    code = "not_found"


class AlreadyExists(Error):
    """Nothing is ever overwritten."""
    code = "already_exists"


class Locked(Error):
    """Somebody else has the pool open."""
    code = "locked"


class Corrupt(Error):
    """Bytes that must verify do not."""
    code = "corrupt"


class Gap(Error):
    """A salvage could not save what stood here; reading goes on behind it."""
    code = "gap"


class BelowLowWater(Error):
    """The position was released. A reader of a read-only log has been overtaken by the writer."""
    code = "below_low_water"


class Discarded(Error):
    """The writer has truncated records that this reader had delivered. Reading goes on with the
    records that were appended after the truncation."""
    code = "discarded"


class MirrorLost(Error):
    """One of a mirrored pool's two files is missing or destroyed. repair() rebuilds it."""
    code = "mirror_lost"


class MirrorMismatch(Error):
    """The other file of a mirrored pool is stale or newer, or belongs to another pool."""
    code = "mirror_mismatch"


class Full(Error):
    """The log has no space, until some is released."""
    code = "full"


class TimedOut(Error, TimeoutError):
    """The stated time has passed."""
    code = "timed_out"


class Unavailable(Error):
    """Another node or a database cannot be reached now."""
    code = "unavailable"


class Aborted(Error):
    """The transaction has left nothing."""
    code = "aborted"

    @property
    def can_retry_help(self) -> bool:
        """True unless the last advice in the message is "; a retry cannot help"."""
        return _native.can_retry_help(str(self).encode(errors="replace").replace(b"\0", b" "))


class Undecided(Error):
    """Whether it has committed Node.outcome says later."""
    code = "undecided"


class ProgramError(Error):
    """An error with a number of the program's own, from 0 to 65535. A handler returns or raises it,
    and its caller gets the same number."""
    code = "program"

    def __init__(self, number: int, message: str = "") -> None:
        if not 0 <= operator.index(number) <= 65535:
            raise InvalidArgument(f"the number of a ProgramError is 0 to 65535, not {number}")
        super().__init__(number, message)
        self.number = operator.index(number)

    def __str__(self) -> str:
        return str(self.args[1])


_CLASSES = {one.code: one for one in Error.__subclasses__()}


def error_of(code: str, message: str, lsn: int | None, offset: int, length: int) -> Exception:
    if code == "no_memory":
        return MemoryError(message)
    if code.startswith("program "):
        return ProgramError(int(code.split()[1]), message)
    error = _CLASSES.get(code, Error)(message)
    error.code, error.lsn, error.byte_range = code, lsn, range(offset, offset + length) or None
    return error


def error_within(raised: BaseException) -> Error | None:
    """Returns the Error that an exception stands for. A TaskGroup wraps those of its tasks.

    The first one counts, because the others may follow from it. But it must not hide one that
    forbids a retry, nor an exception of another kind."""
    if not isinstance(raised, BaseExceptionGroup):
        return raised if isinstance(raised, Error) else None
    errors = [error_within(one) for one in raised.exceptions]
    if None in errors:
        return None
    for error in errors:
        if isinstance(error, (ProgramError, Undecided)) or (isinstance(error, Aborted)
                                                            and not error.can_retry_help):
            return error
    return errors[0]
