"""Calls between nodes that carry a transaction: cinnabar/rpc.hpp."""
import contextvars
import functools
import logging
import os
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import Any, NamedTuple

from . import _native
from ._awaiting import in_thread
from ._callbacks import check_callback
from ._common import Buffer, Closing, Path, milliseconds, wait_in_slices
from .errors import Error, InvalidArgument
from .node import AnyParticipant, Node
from .participant import Tid

_in_handler = contextvars.ContextVar("in_handler", default=False)
_logger = logging.getLogger("cinnabar_log")
_PLAIN_TEXT, _CANNOT_COORDINATE, _PEERS_ONLY = 1, 2, 4
_NO_TID = Tid(0, 0, 0)


class Certificates(NamedTuple):
    """The paths of PEM files, which are read again when they change."""

    authority: Path | None = None
    certificate: Path | None = None
    key: Path | None = None


class Etcd(NamedTuple):
    """An etcd cluster that stores the node's commit decisions in place of its log."""

    endpoints: str | Iterable[str]
    prefix: str = "cinnabar"
    certificates: Certificates = Certificates()
    timeout: float = 2


class Request:
    """What a handler is given. Only its thread may use `caller` and client(), until it returns."""

    __slots__ = "_number", "_tid", "payload"

    def __init__(self, number: int, tid: Tid, payload: bytes) -> None:
        self._number, self._tid, self.payload = number, tid, payload

    @property
    def has_transaction(self) -> bool:
        return self._tid != _NO_TID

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


Handler = Callable[[Request], Buffer | Error | None]


class Call(Closing):
    """A call in flight, for one thread at a time. Its transaction cannot commit before the reply
    has arrived. If it is closed earlier, the handler may still run, and a commit includes that."""

    def wait(self) -> bytes:
        """Returns the reply, or raises the handler's Error or that of the call. Ctrl-C ends it."""
        return _native.call_wait(self._handle)


def _run(name: str, handler: Handler, request: int, tid: Any,
         payload: bytes) -> tuple[str | None, Buffer, bool]:
    in_handler = _in_handler.set(True)
    try:
        reply: object = handler(Request(request, Tid(*tid), payload))
        if isinstance(reply, Error):
            return reply.code, str(reply).encode(errors="replace"), False
        if isinstance(reply, Coroutine):
            reply.close()
        if reply is not None and not isinstance(reply, bytes):
            reply = _as_bytes(reply)
        return None, reply or b"", False
    except Error as error:
        return error.code, str(error).encode(errors="replace"), True
    except BaseException as raised:
        _logger.exception("the handler %r raised", name)
        return "failed", f"the handler {name!r} raised {raised!r}".encode(errors="replace"), True
    finally:
        _in_handler.reset(in_handler)


def _finish(call: "Call") -> bytes:
    try:
        return call.wait()
    finally:
        call.close()


def _as_bytes(reply: Any) -> bytes:
    try:
        return bytes(memoryview(reply))
    except TypeError:
        raise TypeError("a handler returns bytes, an Error or None, not a "
                        f"{type(reply).__name__}") from None


def _encoded(path: Path | None) -> bytes | None:
    return None if path is None else os.fsencode(path)


def _texts(texts: str | Iterable[str]) -> list[str]:
    return [texts] if isinstance(texts, str) else list(texts)


class RpcNode(Node):
    """A Node that serves calls and makes them. It takes Node's arguments too. Closing it waits for
    the handlers that are running. It raises ImportError if the package was built without RPC.

    `peers` are the addresses that it calls, and each selects a link: "tcp://host:port",
    "ipc:///path", "ucx://host:port", or "host:port" for gRPC. It needs `certificates`, or else
    `plain_text` between processes of one machine. The other options are those of RpcOptions."""

    def __init__(self, path: Path | None, participants: Iterable[AnyParticipant] = (), *,
                 peers: str | Iterable[str] = (), plain_text: bool = False,
                 certificates: Certificates = Certificates(), etcd: Etcd | None = None,
                 peer_identities: Mapping[str, str] | None = None,
                 revocation_list: Path | None = None, can_coordinate: bool = True,
                 peers_only: bool = False, payload_bytes_max: int = 64 << 20,
                 ucx_transports: str = "", **node_options: Any) -> None:
        addresses, identities = _texts(peers), dict(peer_identities or {})
        if unknown := identities.keys() - addresses:
            raise InvalidArgument(f"peer_identities names {min(unknown)!r}, which is not in peers")
        if payload_bytes_max <= 0:
            raise InvalidArgument("payload_bytes_max must be at least 1")
        etcd_or_none = etcd or Etcd(())
        self._handlers: list[object] = []
        self._rpc_options = (
            [(address, identities.get(address)) for address in addresses],
            (_PLAIN_TEXT if plain_text else 0) | (0 if can_coordinate else _CANNOT_COORDINATE)
            | (_PEERS_ONLY if peers_only else 0),
            tuple(map(_encoded, certificates)), _encoded(revocation_list),
            (None if etcd is None else ",".join(_texts(etcd.endpoints)), etcd_or_none.prefix,
             tuple(map(_encoded, etcd_or_none.certificates)), milliseconds(etcd_or_none.timeout)),
            payload_bytes_max, ucx_transports)
        super().__init__(path, participants, **node_options)

    def _open_native(self, path: bytes | None, arguments: tuple[Any, ...]) -> _native.Handle:
        return _native.rpc_open(path, arguments, *self._rpc_options, self._handlers)

    def handle(self, name: str, handler: Handler) -> None:
        """Registers a handler, before serve(). Handlers run concurrently, in threads of the node,
        and may block and call other nodes.

        The caller receives the bytes that a handler returns, and raises an Error that it returns
        or raises. After a returned Error the transaction can still commit. After any exception it
        can only abort. One that is no Error is logged, and has the code "failed" at the caller."""
        if not callable(handler):
            raise TypeError(f"a handler must be callable, not {handler!r}")
        check_callback(handler, f"the handler {name!r}")
        run = functools.partial(_run, name, handler)
        self._handlers.append(run)
        _native.rpc_handle(self._handle, name, run)

    def serve(self, address: str) -> int:
        """Accepts nodes and operators at the address from now on, and returns its port."""
        return _native.rpc_serve(self._handle, address)

    def wait_for(self, peer: str, timeout: float = 10) -> None:
        """Waits until a node answers at this address of `peers`. Calls fail before that. Raises
        TimedOut, with the cause of the last failure."""
        wait_in_slices(functools.partial(_native.rpc_wait_for, self._handle, peer), timeout)

    def start_call(self, tid: Tid | None, peer: str, name: str, payload: Buffer = b"", *,
                   timeout: float | None = None) -> Call:
        """Sends a request in the transaction, or in none. The call times out after `timeout` or at
        the transaction's deadline. Raises Unavailable if no node answers at the address."""
        return Call(_native.rpc_start_call(self._handle, tid or _NO_TID, peer, name, payload,
                                           0 if timeout is None else milliseconds(timeout)))

    def call(self, tid: Tid | None, peer: str, name: str, payload: Buffer = b"", *,
             timeout: float | None = None) -> bytes:
        """It is start_call() and Call.wait(). A call makes nothing durable before the commit."""
        return _finish(self.start_call(tid, peer, name, payload, timeout=timeout))

    async def call_async(self, tid: Tid | None, peer: str, name: str, payload: Buffer = b"", *,
                         timeout: float | None = None) -> bytes:
        """As call(), while the event loop goes on. If it is cancelled, the handler may yet run."""
        if _in_handler.get():  # The call must leave from its handler's thread, to be part of it.
            call = self.start_call(tid, peer, name, payload, timeout=timeout)
            return await in_thread(functools.partial(_finish, call))
        return await in_thread(functools.partial(self.call, tid, peer, name,
                                                 bytes(memoryview(payload)), timeout=timeout))
