"""How the methods whose names end in _async wait without holding up the event loop.

The package imports asyncio only where it is used, because that takes longer than all the rest."""
from __future__ import annotations

import functools
import itertools
import os
import threading
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from . import _native
from .errors import error_of

if TYPE_CHECKING:
    import asyncio

#: So many locks, writes, calls and followers can be awaited at once. Further ones are refused.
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


async def in_thread(wait: Callable[[], _Result]) -> _Result:
    """Makes a blocking call in a thread of its own. It goes on if the task is cancelled.

    A pool of threads would not do: waiters could keep the holder of their lock out of it, and
    Python would wait for its threads before it closes the node at exit."""
    import asyncio
    import concurrent.futures
    outcome: concurrent.futures.Future[_Result] = concurrent.futures.Future()
    if len(_waits) >= WAITS_MAX:
        raise error_of("over_limit", f"{WAITS_MAX} waits are pending: limit the tasks that run at "
                       "once, with asyncio.Semaphore for example", None, 0, 0)

    def run() -> None:
        try:
            report = functools.partial(outcome.set_result, wait())
        except BaseException as raised:
            report = functools.partial(outcome.set_exception, raised)
        _waits.discard(outcome)
        report()

    outcome.set_running_or_notify_cancel()
    _waits.add(outcome)
    try:
        threading.Thread(target=run, name="cinnabar_log", daemon=True).start()
    except RuntimeError as refused:
        _waits.discard(outcome)
        raise error_of("no_resource", f"cannot wait: {refused}", None, 0, 0) from None
    return await asyncio.wrap_future(outcome)


_waits: set[object] = set()
os.register_at_fork(after_in_child=_waits.clear)
