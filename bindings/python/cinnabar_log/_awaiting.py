"""How the methods whose names end in _async wait without holding up the event loop.

The package imports asyncio only where it is used, because that takes longer than all the rest."""
from __future__ import annotations

import contextlib
import itertools
import os
import threading
import weakref
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from . import _native
from .errors import Error, error_of

if TYPE_CHECKING:
    import asyncio

_Result = TypeVar("_Result")
#: It starts an operation under a token, and returns True if that has succeeded at once.
_Start = Callable[[_native.Completions, int], bool | None]


class Receiver(Protocol):
    """What takes the result of an operation, as a Future does. After an interrupted delivery it is
    given the result again, unless it is done."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> None: ...
    def set_exception(self, error: Exception, /) -> None: ...


class InFlight:
    """What one event loop waits for, and the handlers that it runs."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.completions = _native.Completions()
        self.tokens = itertools.count()
        self.futures: dict[int, Receiver] = {}
        self.handlers: dict[int, Callable[..., None]] = {}
        self._taken: deque[tuple[int, str | None, Any]] = deque()
        # A loop that closes drops its reader, and with it this object.
        weakref.finalize(self, _close, self.completions, os.getpid())
        loop.add_reader(self.completions.fileno(), self.deliver)

    def deliver(self) -> None:
        """A signal handler may raise anywhere, and the loop may be run again after that."""
        try:
            self.completions.take(self._taken)
            while self._taken:
                token, code, value = self._taken[0]
                future = self.futures.get(token)
                if future is not None and not future.done():
                    if code is None:
                        future.set_result(value)
                    else:
                        future.set_exception(error_of(code, value, None, 0, 0))
                self.futures.pop(token, None)
                self._taken.popleft()
                if code is None and (handler := self.handlers.get(token)):
                    handler(*value)
        except BaseException:
            import asyncio
            asyncio.get_running_loop().call_soon(self.deliver)
            raise


def _close(completions: _native.Completions, process: int) -> None:
    if process == os.getpid():
        completions.close()


_loops: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, weakref.ref[InFlight]] = (
    weakref.WeakKeyDictionary())


#: For each node that a loop may lead, the method that learns of the loops which use it.
loop_watchers: dict[_native.Handle, Callable[[asyncio.AbstractEventLoop], object]] = {}


def running_loop() -> tuple[asyncio.AbstractEventLoop, InFlight]:
    import asyncio
    loop = asyncio.get_running_loop()
    known = _loops.get(loop)
    in_flight = known() if known else None
    if in_flight is None:
        in_flight = InFlight(loop)  # The loop owns it, through its reader.
        _loops[loop] = weakref.ref(in_flight)
    return loop, in_flight


def _loop_that_uses(node: _native.Handle) -> tuple[asyncio.AbstractEventLoop, InFlight]:
    loop, in_flight = running_loop()
    if watcher := loop_watchers.get(node):
        watcher(loop)
    return loop, in_flight


def completion(start: _Start) -> asyncio.Future[None]:
    """Starts an operation of the library that goes on if its future is cancelled."""
    loop, in_flight = running_loop()
    token = next(in_flight.tokens)
    start(in_flight.completions, token)
    future = in_flight.futures[token] = loop.create_future()
    return future


class Commit:
    """A commit in flight. Any number of its loop's tasks may wait for it, and cancelling them does
    not affect it. A shielded Future would cost the loop three more callbacks."""

    __slots__ = "_is_done", "_on_end", "_waiters", "error", "loop"

    def __init__(self, node: _native.Handle, transaction: _native.Handle,
                 on_end: Callable[[Exception | None], None]) -> None:
        """`on_end` is called before any waiter resumes, and again if a signal interrupts it."""
        self.loop, in_flight = _loop_that_uses(node)
        self.error: Exception | None = None
        self._is_done = False
        self._on_end: Callable[[Exception | None], None] | None = on_end
        self._waiters: list[asyncio.Future[None]] = []
        token = next(in_flight.tokens)
        in_flight.completions.commit(token, transaction)
        in_flight.futures[token] = self

    def ended(self) -> asyncio.Future[None]:
        """Returns a future for one waiter. Call it only before the commit is done."""
        waiter = self.loop.create_future()
        self._waiters.append(waiter)
        return waiter

    def done(self) -> bool:
        return self._is_done

    def set_exception(self, error: Exception) -> None:
        self.error = error
        self.set_result(None)

    def set_result(self, _: None) -> None:
        if self._on_end is not None:
            self._on_end(self.error)
            self._on_end = None  # It refers to the owner of this object.
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)
        self._is_done = True


async def wait(node: _native.Handle, start: Callable[..., bool | tuple[object] | None],
               *arguments: object) -> Any:
    """Returns the result of start(completions, token, *arguments), which is a wait of the node. It
    is cancelled with its task. If it succeeds at once, `start` returns True or a tuple of the
    result."""
    loop, in_flight = _loop_that_uses(node)
    completions, token = in_flight.completions, next(in_flight.tokens)
    if at_once := start(completions, token, *arguments):
        return None if at_once is True else at_once[0]
    future = in_flight.futures[token] = loop.create_future()
    del in_flight  # A suspended task must not keep it from ending with the loop.
    try:
        return await future
    finally:
        if not future.done() or future.cancelled():
            completions.cancel(token, node)


async def wait_for_change(node: _native.Handle, start: Callable[..., bool | None],
                          target: _native.Handle, tid: Any, *arguments: object) -> Any:
    """As wait(), for a write or a call of the transaction. It may take effect just as its task is
    cancelled. The program then takes it for failed, so this dooms the transaction."""
    loop, in_flight = _loop_that_uses(node)
    completions, futures, token = in_flight.completions, in_flight.futures, next(in_flight.tokens)
    if start(completions, token, target, tid, *arguments):
        return None
    future = futures[token] = loop.create_future()
    del in_flight  # A suspended task must not keep it from ending with the loop.
    try:
        return await future
    except BaseException as raised:
        import asyncio
        if not future.done() or future.cancelled():
            completions.cancel(token, node)
        if isinstance(raised, asyncio.CancelledError):
            await _doom_unless_cancelled(loop, futures, token, node, tid)
        raise


async def _doom_unless_cancelled(loop: asyncio.AbstractEventLoop, futures: dict[int, Receiver],
                                 token: int, node: _native.Handle, tid: Any) -> None:
    """Only the operation's own result says whether the cancellation came in time."""
    is_cancelled = False
    try:
        if token in futures:
            result = futures[token] = loop.create_future()
            await result
    except Error as error:
        is_cancelled = error.code == "cancelled"
    finally:
        if not is_cancelled:
            with contextlib.suppress(Error):  # The node has closed.
                _native.node_doom(node, tid)


async def in_thread(wait: Callable[[], _Result]) -> _Result:
    """Makes a blocking call in a thread of its own. It goes on if the task is cancelled.

    The loop's pool would not do, because handlers that the call waits for could have filled it."""
    import asyncio
    import concurrent.futures
    outcome: concurrent.futures.Future[_Result] = concurrent.futures.Future()

    def run() -> None:
        try:
            outcome.set_result(wait())
        except BaseException as raised:
            outcome.set_exception(raised)

    outcome.set_running_or_notify_cancel()
    try:
        threading.Thread(target=run, name="cinnabar_log", daemon=True).start()
    except RuntimeError as refused:
        raise error_of("no_resource", f"cannot wait: {refused}", None, 0, 0) from None
    return await asyncio.wrap_future(outcome)
