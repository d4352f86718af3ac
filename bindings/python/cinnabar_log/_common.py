"""What the modules share: owning a handle, and arguments as C wants them."""
import abc
import array
import functools
import math
import mmap
import os
import time
from collections.abc import Callable, Sequence
from typing import Any, Self, TypeVar, Union, cast

from . import _native
from .errors import Error, InvalidArgument, TimedOut

Path = str | bytes | os.PathLike[str]
# And all else with the buffer protocol whose bytes lie in one piece.
Buffer = Union[bytes, bytearray, memoryview, mmap.mmap, "array.array[Any]"]

_Function = TypeVar("_Function", bound=Callable[..., object])


def uninterrupted(function: _Function) -> _Function:
    """Signal handlers run only after the function has ended."""
    wrapper = _native.Uninterrupted(function)
    functools.update_wrapper(wrapper, function)
    return cast(_Function, wrapper.as_method())


def unless_forked(clean_up: Callable[[], object]) -> None:
    """A child process that leaves its parent's `with` block has nothing to clean up."""
    try:
        clean_up()
    except Error as error:
        if error.code != "forked":
            raise


class Closing:
    """Closed by `with`, by close(), or with what it was made from. Also when it is dropped, but do
    not count on that: the collector sees no cycle through a callback or a participant."""

    def __init__(self, handle: _native.Handle) -> None:
        self._handle = handle

    def close(self) -> None:
        """A second time it does nothing."""
        self._handle.close()

    def __enter__(self) -> Self:
        return self

    @uninterrupted
    def __exit__(self, *_: object) -> None:
        unless_forked(self.close)


class Writer(Closing, abc.ABC):
    """As `with` it finishes at the end, and abandons for an exception. Closing or dropping it
    abandons too, and so does an Error of write(). One thread at a time."""

    _has_ended = False

    @abc.abstractmethod
    def finish(self) -> object:
        """Makes the written bytes take effect, and closes the writer."""

    def abandon(self) -> None:
        """Frees the space of what was written. After finish() it does nothing."""
        self.close()

    def close(self) -> None:
        super().close()
        self._has_ended = True

    @uninterrupted
    def __exit__(self, raised: object = None, *_: object) -> None:
        try:
            if not raised and not self._has_ended:
                self.finish()
        finally:
            self.close()


def choice(name: str, value: object, choices: Sequence[object]) -> int:
    if value not in choices:
        raise InvalidArgument(f"{name} is one of {', '.join(map(repr, choices))}, not {value!r}")
    return choices.index(value)


def milliseconds(seconds: float) -> int:
    """Never 0, which is the default in C."""
    if not seconds >= 0:
        raise InvalidArgument(f"{seconds} is not a valid duration")
    return max(1, math.ceil(min(seconds * 1000, 2**32 - 1)))


def wait_in_slices(wait: Callable[[int], object], seconds: float) -> None:
    """Repeats a wait of so many milliseconds that raises TimedOut, so that signal handlers run."""
    end = time.monotonic() + milliseconds(seconds) / 1000
    while end - time.monotonic() > 0.1:
        try:
            wait(100)
            return
        except TimedOut:
            pass
    wait(milliseconds(max(end - time.monotonic(), 0)))
