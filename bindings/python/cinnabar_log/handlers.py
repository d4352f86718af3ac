"""How an RpcNode runs its handlers: plain ones in its threads, async ones in an event loop."""
from __future__ import annotations

import contextlib
import contextvars
import functools
import logging
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any

from . import _native
from ._awaiting import running_loop
from ._common import Buffer
from .errors import Closed, Error, ProgramError, error_within
from .participant import Outcome, Tid

if TYPE_CHECKING:
    import asyncio

NO_TID = Tid(0, 0, 0)
_logger = logging.getLogger("cinnabar_log")
# The module makes the calls of a handler's tasks part of that handler.
_running: contextvars.ContextVar[Tid] = contextvars.ContextVar("running")
# The name of an error or None, the reply or the message, and whether the transaction is doomed.
_Answer = tuple[str | None, Buffer, bool]


class _HandlerTid(Tid):
    """The Tid of a request. A call that is given it is part of the request's handler."""

    _handler = 0, False  # Until the handler returns: its handle, and whether it is async.

    def __repr__(self) -> str:
        return repr(Tid(*self))

    def __reduce__(self) -> tuple[type[Tid], tuple[int, ...]]:
        return Tid, tuple(self)


def _owners_of(value: object) -> list[int]:
    return _native.rpc_owner_keys(*value._handler) if type(value) is _HandlerTid else []


def _find_deadlocked(workers: list[tuple[int, list[int], list[int]]]) -> set[int]:
    from . import _workers  # It imports asyncio, which takes long.

    return _workers.find_deadlocked([_workers.Worker(*one) for one in workers], _owners_of)


def prepare_handlers() -> None:
    _native.rpc_prepare_handlers(_HandlerTid, _running, _find_deadlocked)


class Request:
    """What a handler is given. Only its thread may use `caller` and client(), until it returns."""

    __slots__ = "_number", "_tid", "payload"

    def __init__(self, number: int, tid: Tid, payload: bytes) -> None:
        self._number, self._tid, self.payload = number, _HandlerTid(*tid), payload
        self._tid._handler = number, isinstance(self, AsyncRequest)

    @property
    def has_transaction(self) -> bool:
        return self._tid != NO_TID

    @property
    def tid(self) -> Tid:
        """The caller's transaction. Without one, participants refuse it, and calls carry none."""
        return self._tid

    @property
    def caller(self) -> int:
        """The id of the node that calls."""
        return _native.request_caller(self._number)

    def client(self) -> Tid:
        """Returns a transaction for Breadcrumbs that lasts while the caller is connected."""
        return Tid(*_native.request_client(self._number))


class AsyncRequest(Request):
    """What an async handler is given. Any task or thread may use it until the handler returns."""

    __slots__ = ("_responder",)

    def __init__(self, responder: _native.Handle, tid: Tid, payload: bytes) -> None:
        super().__init__(_native.responder_number(responder), tid, payload)
        self._responder = responder

    @property
    def caller(self) -> int:
        return _native.responder_caller(self._responder)

    def client(self) -> Tid:
        return Tid(*_native.responder_client(self._responder))

    @property
    def time_left(self) -> float:
        """The seconds until the deadline of the transaction, or without one, that of the node."""
        with contextlib.suppress(Closed):
            return _native.responder_time_left(self._responder) / 1000
        return 0

    @property
    def is_caller_gone(self) -> bool:
        """True if the caller has given up the call, or its session or transaction has ended."""
        with contextlib.suppress(Closed):
            return _native.responder_is_caller_gone(self._responder)
        return True


Handler = Callable[[Request], Buffer | Error | None]
AsyncHandler = Callable[[AsyncRequest], Awaitable[Buffer | Error | None]]


def _error_answer(error: Error, dooms: bool) -> _Answer:
    code = f"program {error.number}" if isinstance(error, ProgramError) else error.code
    return code, str(error).encode(errors="replace"), dooms


def _answer_to(reply: Any) -> _Answer:
    if reply is None or isinstance(reply, bytes):
        return None, reply or b"", False
    if isinstance(reply, Error):
        return _error_answer(reply, False)
    if isinstance(reply, Coroutine):
        reply.close()
    try:
        return None, bytes(memoryview(reply)), False
    except TypeError:
        raise TypeError("a handler returns bytes, an Error or None, not a "
                        f"{type(reply).__name__}") from None


def _answer_after(name: str, raised: BaseException) -> _Answer:
    if (error := error_within(raised)) is not None:
        return _error_answer(error, True)
    _logger.error("the handler %r raised", name, exc_info=raised)
    return "failed", f"the handler {name!r} raised {raised!r}".encode(errors="replace"), True


def run_in_thread(name: str, handler: Handler, request: int, tid: Any, payload: bytes) -> _Answer:
    given = Request(request, tid, payload)
    _running.set(given.tid)
    try:
        return _answer_to(handler(given))
    except BaseException as raised:
        return _answer_after(name, raised)
    finally:
        del given._tid._handler


class LoopHandler:
    """Runs each call of an async handler as a task of the loop that is running now."""

    def __init__(self, node: _native.Handle, name: str, handler: AsyncHandler) -> None:
        self._node, self._name, self._handler = node, name, handler
        self._tasks: set[asyncio.Task[None]] = set()  # The loop keeps only weak references.
        self._overdue: set[asyncio.Task[None]] = set()
        self._loop, in_flight = running_loop()
        token = next(in_flight.tokens)
        self._context = _native.rpc_handle_async(in_flight.completions, token, node, name)
        in_flight.handlers[token] = functools.partial(_start_weakly, weakref.ref(self))

    def start(self, responder: _native.Handle, tid: Any, payload: bytes) -> None:
        request = AsyncRequest(responder, tid, payload)
        # This callback has the context of whichever task first used the library in this loop.
        task = contextvars.Context().run(lambda: self._loop.create_task(self._run(request)))
        self._tasks.add(task)
        deadline = self._loop.call_later(request.time_left, self._time_out, task)
        task.add_done_callback(functools.partial(self._end, request._responder, deadline))

    def cancel_all(self) -> None:
        """The node has closed. Any thread may call it."""
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            self._loop.call_soon_threadsafe(lambda: [task.cancel() for task in self._tasks])

    async def _run(self, request: AsyncRequest) -> None:
        if request.is_caller_gone and self._is_over(request):
            message = f"the handler {self._name!r} has not begun, because its transaction has ended"
            _respond(request._responder, ("aborted", message.encode(errors="replace"), True))
            return
        _running.set(request.tid)
        try:
            answer = _answer_to(await self._handler(request))
        except Exception as raised:
            answer = _answer_after(self._name, raised)
        finally:
            del request._tid._handler
        _respond(request._responder, answer)

    def _is_over(self, request: AsyncRequest) -> bool:
        """A caller that has only given up its call may still commit the handler's work."""
        if request.time_left == 0:
            return True
        with contextlib.suppress(Error):  # The node has forgotten the transaction, or has closed.
            return (request.has_transaction and
                    Outcome(_native.node_outcome(self._node, request.tid)) is Outcome.ABORTED)
        return True

    def _time_out(self, task: asyncio.Task[None]) -> None:
        """The loop's clock would not show this later, because that of uvloop rounds."""
        self._overdue.add(task)
        task.cancel()

    def _end(self, responder: _native.Handle, deadline: asyncio.Handle,
             task: asyncio.Task[None]) -> None:
        deadline.cancel()
        self._tasks.discard(task)
        is_late = task in self._overdue
        self._overdue.discard(task)
        if task.cancelled():
            why = "has not answered by the call's deadline" if is_late else "was cancelled"
            message = f"the handler {self._name!r} {why}".encode(errors="replace")
            _respond(responder, ("timed_out" if is_late else "failed", message, True))
        responder.close()


def _start_weakly(handler: weakref.ref[LoopHandler], *call: Any) -> None:
    """The loop must not keep the node alive."""
    if alive := handler():
        alive.start(*call)


def _respond(responder: _native.Handle, answer: _Answer) -> None:
    try:
        _native.responder_respond(responder, *answer)
    except Error as error:
        if error.code != "ended":  # The deadline or the close of the node has answered.
            raise
