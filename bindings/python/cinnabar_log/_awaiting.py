"""How the methods whose names end in _async wait without holding up the event loop.

The package imports asyncio only where it is used, because that takes longer than all the rest."""
from __future__ import annotations

import functools
import itertools
import os
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from . import _native
from .errors import error_of

if TYPE_CHECKING:
    import asyncio
    import concurrent.futures

#: So many lock waits, calls and followers can be waiting at once. Further ones wait for their turn.
WAITS_MAX = 1024

_Result = TypeVar("_Result")
_Start = Callable[[_native.Completions, int], None]


class _InFlight:
    """The forces and commits that one event loop waits for."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._completions = _native.Completions()
        self._tokens = itertools.count()
        self._futures: dict[int, asyncio.Future[None]] = {}
        loop.add_reader(self._completions.fileno(), self._deliver)

    def start(self, loop: asyncio.AbstractEventLoop, start: _Start) -> asyncio.Future[None]:
        token = next(self._tokens)
        future = self._futures[token] = loop.create_future()
        try:
            start(self._completions, token)
        except BaseException:
            # A signal handler may have raised after the operation began.
            del self._futures[token]
            raise
        return future

    def _deliver(self) -> None:
        for token, code, message in self._completions.take():
            future = self._futures.pop(token, None)
            if future is None or future.cancelled():  # See start().
                continue
            if code is None:
                future.set_result(None)
            else:
                future.set_exception(error_of(code, message, None, 0, 0))


_loops: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, weakref.ref[_InFlight]] = (
    weakref.WeakKeyDictionary())


def completion(start: _Start) -> asyncio.Future[None]:
    """Starts an operation of the library, and returns a future for its result."""
    import asyncio
    loop = asyncio.get_running_loop()
    in_flight = _loops[loop]() if loop in _loops else None
    if in_flight is None:
        in_flight = _InFlight(loop)  # The loop owns it, through its reader.
        _loops[loop] = weakref.ref(in_flight)
    return in_flight.start(loop, start)


@functools.cache
def _threads() -> concurrent.futures.Executor:
    import concurrent.futures
    # The loop's own executor has so few threads that waiters could keep a lock's holder out.
    return concurrent.futures.ThreadPoolExecutor(WAITS_MAX, "cinnabar_log")


async def in_thread(wait: Callable[[], _Result]) -> _Result:
    """Makes a blocking call in another thread. It goes on if the task is cancelled."""
    import asyncio
    return await asyncio.get_running_loop().run_in_executor(_threads(), wait)


os.register_at_fork(after_in_child=_threads.cache_clear)
