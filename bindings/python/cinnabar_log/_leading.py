"""Lets an event loop run the rounds of a node, as RpcNode::run_round in cinnabar/rpc.hpp does."""
from __future__ import annotations

import contextlib
import contextvars
import os
import weakref
from typing import TYPE_CHECKING

from . import _native
from ._awaiting import loop_watchers, running_loop
from .errors import Error

if TYPE_CHECKING:
    import asyncio


class Lead:
    """Decides which loop leads a node. The first that uses it does, for as long as it runs.

    A loop that leads would delay the others while it is busy. So once two loops have used the node
    at the same time, none leads it again. Any thread may call any method."""

    def __init__(self, node: _native.Handle, is_offered: bool) -> None:
        self.node, self.is_offered = node, is_offered
        self._leader: weakref.ref[_Leader] | None = None
        if is_offered:
            loop_watchers[node] = self._note_loop

    def offer(self) -> None:
        """The running loop has made a call, or has registered a handler."""
        if self.is_offered and not self._note_loop(running_loop()[0]) and self.is_offered:
            with contextlib.suppress(OSError):  # Without a descriptor, the node's threads lead.
                self._leader = weakref.ref(_Leader(self))

    def withdraw(self) -> None:
        self.is_offered = False
        loop_watchers.pop(self.node, None)
        self._depose()

    def _note_loop(self, loop: asyncio.AbstractEventLoop) -> bool:
        """This loop uses the node. Returns whether it leads."""
        leader = self._leader() if self._leader else None
        if leader is None or leader.loop is loop:
            return leader is not None
        self.withdraw() if leader.loop.is_running() else self._depose()
        return False

    def _depose(self) -> None:
        reference, self._leader = self._leader, None
        if reference and (leader := reference()):
            leader.end_soon()
            _stop_leading(self.node)


class _Leader:
    """The running loop owns it, through its reader."""

    def __init__(self, lead: Lead) -> None:
        self.loop, self._in_flight = running_loop()
        self._lead = lead
        self._process = os.getpid()
        self._is_due = self._is_deposed = False
        # Any thread may close the node, and the number of its descriptor may then be reused.
        self._descriptor = os.dup(_native.rpc_descriptor(lead.node))
        self._close = weakref.finalize(self, _release, self._descriptor, lead.node)
        # The rounds must not inherit the responder of a handler that has caused this call.
        contextvars.Context().run(self._begin)

    def end_soon(self) -> None:
        self._is_deposed = True
        if self._process == os.getpid():
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                self.loop.call_soon_threadsafe(self._end)

    def _begin(self) -> None:
        self.loop.add_reader(self._descriptor, self._on_readable)
        self._run_soon()

    def _end(self) -> None:
        if self._close.alive:
            self.loop.remove_reader(self._descriptor)
            self._close()

    def _on_readable(self) -> None:
        if not self._is_due:
            self._run()

    def _run_soon(self) -> None:
        self.loop.call_soon(self._run)
        self._is_due = True

    def _may_lead(self) -> bool:
        return self._lead.is_offered and not self._is_deposed

    def _run(self) -> None:
        """The tasks that a round resumes run before the next one, which sends their packets."""
        self._is_due, is_busy = False, True
        try:
            is_busy = self._may_lead() and _native.rpc_run_round(self._lead.node)
            if not self._may_lead():  # Another thread may have deposed it during the round.
                self._end()
            if is_busy:
                self._in_flight.deliver()
        except Error:  # The node is closed, or belongs to the parent process.
            is_busy = False
            self.end_soon()
        finally:
            if is_busy:
                self._run_soon()


def _stop_leading(node: _native.Handle) -> None:
    with contextlib.suppress(Error):  # The node is closed, or belongs to the parent process.
        _native.rpc_stop_leading(node)


def _release(descriptor: int, node: _native.Handle) -> None:
    os.close(descriptor)
    _stop_leading(node)
