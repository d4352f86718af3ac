"""Resources that a node gives back when their transaction ends: cinnabar/breadcrumbs.hpp."""
import os
from collections.abc import Callable
from typing import NamedTuple

from . import _native
from ._callbacks import checked
from ._common import Path
from .node import Node
from .participant import AnyTid


class Breadcrumb(NamedTuple):
    """It describes a resource, and owns nothing."""

    number: int
    what: str


class Breadcrumbs:
    """The resources of one transaction at one node. They are reclaimed newest first, however the
    transaction ends. Each method raises Error if it has ended, and then takes nothing."""

    def __init__(self, node: Node, tid: AnyTid) -> None:
        self._node, self._tid = node, tid

    def user(self, what: str, handler: Callable[[], object]) -> Breadcrumb:
        """Calls the handler once, in any thread. What it raises goes to sys.unraisablehook."""
        if not callable(handler):
            raise TypeError(f"the handler of a breadcrumb must be callable, not {handler!r}")
        number = _native.breadcrumb_user(self._node._handle, self._tid, what,
                                         checked(handler, "the handler of a breadcrumb"))
        return Breadcrumb(number, what)

    def temporary_file(self, folder: Path) -> Breadcrumb:
        """Makes an empty file, whose path is `what`, and removes it unless it was renamed. A node
        with a log does so after a crash too."""
        number, path = _native.breadcrumb_temporary_file(self._node._handle, self._tid,
                                                         os.fsencode(folder))
        return Breadcrumb(number, os.fsdecode(path))

    def child_process(self, pid: int) -> Breadcrumb:
        """Kills a child of this process, and waits for it. A node with a log does so after a crash
        too."""
        number = _native.breadcrumb_child_process(self._node._handle, self._tid, pid)
        return Breadcrumb(number, str(pid))

    def reclaim(self, breadcrumb: Breadcrumb) -> None:
        """Gives it back now, in this thread. Raises NotFound if it is gone."""
        _native.breadcrumb_reclaim(self._node._handle, self._tid, breadcrumb.number)
