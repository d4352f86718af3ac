"""Lets an event loop run the rounds of a node, as RpcNode::run_round in cinnabar/rpc.hpp does."""
from __future__ import annotations

import contextlib
import contextvars
import os
import weakref
from typing import TYPE_CHECKING

from . import _native
from ._awaiting import running_loop
from .errors import Error

if TYPE_CHECKING:
    from .rpc import RpcNode


class Leader:
    """The running loop owns it, through its reader. It does not keep the node alive."""

    def __init__(self, node: RpcNode) -> None:
        self._loop, self._in_flight = running_loop()
        self._node = weakref.ref(node)
        self._process = os.getpid()
        self._is_due = False
        # Any thread may close the node, and the number of its descriptor may then be reused.
        self._descriptor = os.dup(_native.rpc_descriptor(node._handle))
        self._close = weakref.finalize(self, os.close, self._descriptor)
        with_node = weakref.finalize(node, resign, weakref.ref(self))
        with_node.atexit = False
        weakref.finalize(self, with_node.detach)
        # The rounds must not inherit the responder of a handler that has caused this call.
        contextvars.Context().run(self._begin)

    def is_active(self) -> bool:
        return self._loop.is_running()

    def end_soon(self) -> None:
        if self._process == os.getpid():
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                self._loop.call_soon_threadsafe(self._end)

    def _begin(self) -> None:
        self._loop.add_reader(self._descriptor, self._on_readable)
        self._run_soon()

    def _end(self) -> None:
        if self._close.alive:
            self._loop.remove_reader(self._descriptor)
            self._close()

    def _on_readable(self) -> None:
        if not self._is_due:
            self._run()

    def _run_soon(self) -> None:
        self._loop.call_soon(self._run)
        self._is_due = True

    def _run(self) -> None:
        """The tasks that a round resumes run before the next one, which sends their packets."""
        self._is_due, is_busy = False, True
        node = self._node()
        try:
            is_busy = node is not None and self._close.alive and _native.rpc_run_round(node._handle)
            if is_busy:
                self._in_flight.deliver()
        except Error:  # The node is closed, or belongs to the parent process.
            is_busy = False
            self.end_soon()
        finally:
            if is_busy:
                self._run_soon()


def resign(leader: weakref.ref[Leader] | None) -> None:
    """Any thread may call it."""
    if leader and (alive := leader()):
        alive.end_soon()
