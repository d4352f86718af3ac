"""Calls between nodes that carry a transaction: cinnabar/rpc.hpp."""
import functools
import os
import weakref
from collections.abc import Iterable, Mapping
from typing import Any, Literal, NamedTuple, cast, get_args

from . import _native
from ._awaiting import wait, wait_for_change
from ._callbacks import check_callback, is_async
from ._common import Buffer, Closing, Path, choice, milliseconds, wait_in_slices
from ._leading import Lead
from .errors import InvalidArgument
from .handlers import (NO_TID, AsyncHandler, Handler as Handler, LoopHandler, prepare_handlers,
                       run_in_thread)
from .handlers import Request as Request  # noqa: F401 (programs may import it from here)
from .node import AnyParticipant, Node
from .participant import AnyTid

_PLAIN_TEXT, _CANNOT_COORDINATE, _PEERS_ONLY = 1, 2, 4
EarlyVote = Literal["off", "leaf", "always"]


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


class Call(Closing):
    """A call in flight, for one thread at a time. Its transaction cannot commit before the reply
    has arrived. If it times out or is closed before wait() has returned, the handler may still
    run, so the transaction can only abort."""

    def wait(self) -> bytes:
        """Returns the reply, or raises the handler's Error or that of the call. Ctrl-C ends it."""
        return _native.call_wait(self._handle)


def _encoded(path: Path | None) -> bytes | None:
    return None if path is None else os.fsencode(path)


def _texts(texts: str | Iterable[str]) -> list[str]:
    return [texts] if isinstance(texts, str) else list(texts)


def _early_vote(option: str, when: EarlyVote | None) -> int:
    return 0 if when is None else 1 + choice(option, when, get_args(EarlyVote))


class RpcNode(Node):
    """A Node that serves calls and makes them. It takes Node's arguments too. Closing it waits for
    the handlers that are running. It raises ImportError if the package was built without RPC.

    `peers` are the addresses that it calls, and each selects a link: "tcp://host:port",
    "ipc:///path", "ucx://host:port", or "host:port" for gRPC. It needs `certificates`, or else
    `plain_text` between processes of one machine.

    `early_vote` says when the node votes on its replies, and `early_votes` says it for handlers by
    their names. The default is "leaf", and on a disk "off". Unless `loop_leads` is false, an event
    loop that uses the node also reads and writes its connections. The other options are those of
    RpcOptions."""

    def __init__(self, path: Path | None, participants: Iterable[AnyParticipant] = (), *,
                 peers: str | Iterable[str] = (), plain_text: bool = False,
                 certificates: Certificates = Certificates(), etcd: Etcd | None = None,
                 peer_identities: Mapping[str, str] | None = None,
                 revocation_list: Path | None = None, can_coordinate: bool = True,
                 peers_only: bool = False, payload_bytes_max: int = 64 << 20,
                 ucx_transports: str = "", early_vote: EarlyVote | None = None,
                 early_votes: Mapping[str, EarlyVote] | None = None, loop_leads: bool = True,
                 **node_options: Any) -> None:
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
            payload_bytes_max, ucx_transports, _early_vote("early_vote", early_vote),
            [(name, _early_vote(f"early_votes[{name!r}]", when))
             for name, when in dict(early_votes or {}).items()])
        super().__init__(path, participants, **node_options)
        self._lead = Lead(self._handle, loop_leads)
        self._withdraw_lead = weakref.finalize(self, self._lead.withdraw)

    def _open_native(self, path: bytes | None, arguments: tuple[Any, ...]) -> _native.Handle:
        return _native.rpc_open(path, arguments, *self._rpc_options, self._handlers)

    def handle(self, name: str, handler: Handler | AsyncHandler) -> None:
        """Registers a handler, before serve(). Handlers run concurrently, in threads of the node,
        and may block and call other nodes. An async function runs in the event loop that registers
        it instead, as a task that is cancelled at the call's deadline and when the node closes.

        The caller receives the bytes that a handler returns, and raises an Error that it returns
        or raises. After a returned Error the transaction can still commit, unless the handler has
        written. After any exception it can only abort. One that is no Error is logged, and has the
        code "failed" at the caller."""
        if not callable(handler):
            raise TypeError(f"a handler must be callable, not {handler!r}")
        prepare_handlers()
        if is_async(handler):
            try:
                in_loop = LoopHandler(self._handle, name, cast(AsyncHandler, handler))
            except RuntimeError:
                raise TypeError(f"the handler {name!r} is an async function, whose body would "
                                "never run: register it within the event loop") from None
            self._handlers.append(in_loop)
            self._lead.offer()
            return
        check_callback(handler, f"the handler {name!r}")
        run = functools.partial(run_in_thread, name, cast(Handler, handler))
        self._handlers.append(run)
        _native.rpc_handle(self._handle, name, run)

    def close(self) -> None:
        super().close()
        self._withdraw_lead()
        for handler in self._handlers:
            if isinstance(handler, LoopHandler):
                handler.cancel_all()

    def add_peer(self, address: str, identity: str | None = None) -> None:
        """Adds an address to `peers` while the node runs. Add it again after a restart, or the node
        there may stay in doubt. Raises AlreadyExists."""
        _native.rpc_add_peer(self._handle, address, identity)

    def remove_peer(self, address: str) -> None:
        """Refuses calls to the address from now on, and stops dialling it. While transactions with
        that node have not ended, it raises Error, "working": call it again later."""
        _native.rpc_remove_peer(self._handle, address)

    def serve(self, address: str) -> int:
        """Accepts nodes and operators at the address from now on, and returns its port."""
        return _native.rpc_serve(self._handle, address)

    def wait_for(self, peer: str, timeout: float = 10) -> None:
        """Waits until a node answers at this address of `peers`. Calls fail before that. Raises
        TimedOut, with the cause of the last failure."""
        wait_in_slices(functools.partial(_native.rpc_wait_for, self._handle, peer), timeout)

    async def wait_for_async(self, peer: str, timeout: float = 10) -> None:
        """As wait_for(), while the event loop goes on."""
        await wait(self._handle, _native.rpc_wait_for_async, self._handle, peer,
                   milliseconds(timeout))

    def start_call(self, tid: AnyTid | None, peer: str, name: str, payload: Buffer = b"", *,
                   timeout: float | None = None) -> Call:
        """Sends a request in the transaction, or in none. The call times out after `timeout` or at
        the transaction's deadline. Raises Unavailable if no node answers at the address."""
        return Call(_native.rpc_start_call(self._handle, tid or NO_TID, peer, name, payload,
                                           0 if timeout is None else milliseconds(timeout)))

    def call(self, tid: AnyTid | None, peer: str, name: str, payload: Buffer = b"", *,
             timeout: float | None = None) -> bytes:
        """It is start_call() and Call.wait(). A call makes nothing durable before the commit."""
        call = self.start_call(tid, peer, name, payload, timeout=timeout)
        try:
            return call.wait()
        finally:
            call.close()

    async def call_async(self, tid: AnyTid | None, peer: str, name: str, payload: Buffer = b"", *,
                         timeout: float | None = None) -> bytes:
        """As call(), while the event loop goes on. If it is cancelled or times out while it waits
        for room, it is never sent. Once it has been sent, that dooms the transaction."""
        self._lead.offer()
        reply: bytes = await wait_for_change(self._handle, _native.rpc_call_async, self._handle,
                                             tid or NO_TID, peer, name, payload,
                                             0 if timeout is None else milliseconds(timeout))
        return reply
