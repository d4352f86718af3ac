"""Finds deadlocks through a worker thread that handlers share.

A worker may wait for a handler's turn while the holder of that turn has a job in the worker's
queue. The engine cannot see that queue, so this module looks for it in the worker's stack. It runs
only after a wait has lasted for 0.1 s. engine/locks/blocked_workers.hpp is the other half.
"""
from __future__ import annotations

import collections
import gc
import queue
import sys
import threading
from collections.abc import Callable, Iterable
from types import FrameType, FunctionType, ModuleType
from typing import Any, NamedTuple

# Where it is unknown whose jobs wait for the workers, they may be the holder's after this long.
_PATIENCE_SECONDS = 2
# A job is searched for its request breadth first, through this many objects.
_OBJECTS_PER_JOB = 200


class Worker(NamedTuple):
    """A thread that waits for a turn. Handlers are named by the engine's keys."""

    thread: int
    handler: int
    holders: list[int]
    stalled_seconds: float


class _Pool:
    """What the threads of a pool have in common: their function, and the queues that it reads."""

    def __init__(self, innermost: FrameType) -> None:
        frames = []
        frame: FrameType | None = innermost
        while frame is not None:
            if frame.f_globals is not vars(threading) or not frames:
                frames.append(frame)
            frame = frame.f_back
        self.code = frames[-1].f_code
        self._frames = frames[::-1]

    def queues(self) -> dict[int, Any]:
        """The outermost frame that refers to any queue is the one that takes the jobs."""
        for frame in self._frames:
            if found := {id(one): one for one in _queues_in(frame)}:
                return found
        return {}


def _queues_in(frame: FrameType) -> Iterable[Any]:
    names = frame.f_code.co_names
    for value in [*frame.f_locals.values(), *map(frame.f_globals.get, names)]:
        for candidate in (value, *_attributes_of(value, names)):
            if issubclass(type(candidate), (queue.Queue, queue.SimpleQueue, collections.deque)):
                yield candidate


def _attributes_of(value: object, names: Iterable[str]) -> Iterable[object]:
    """It runs no property or __getattr__ of the program."""
    try:
        return map(object.__getattribute__(value, "__dict__").get, names)
    except AttributeError:
        return ()


def _jobs_in(jobs: Any) -> list[object]:
    if isinstance(jobs, queue.Queue):
        return list(jobs.queue)
    if isinstance(jobs, collections.deque):
        return list(jobs)
    # A SimpleQueue shows its items only to the collector, and before Python 3.13 in one list.
    items = [one for one in gc.get_referents(jobs) if one is not type(jobs)]
    if sys.version_info < (3, 13):
        return [job for one in items for job in list(one) if job is not None]
    return items


def _handlers_of(job: object, key_of: Callable[[object], int | None]) -> set[int]:
    """Returns the handlers whose requests the job has in its arguments, closure or context."""
    found: set[int] = set()
    objects, seen = [job], {id(job)}
    for one in objects:
        if (key := key_of(one)) is not None:
            found.add(key)
        elif not found and not issubclass(type(one), (type, ModuleType, FrameType)):
            parts = ([one.__closure__, one.__defaults__, one.__kwdefaults__]
                     if type(one) is FunctionType else gc.get_referents(one))
            for part in parts[:_OBJECTS_PER_JOB // 10]:
                if id(part) not in seen and len(objects) < _OBJECTS_PER_JOB:
                    seen.add(id(part))
                    objects.append(part)
    return found


def find_deadlocked(workers: list[Worker], key_of: Callable[[object], int | None]) -> set[int]:
    """Returns the threads that cannot go on. `key_of` gives None for all but a request's Tid."""
    pools = {thread: _Pool(frame) for thread, frame in sys._current_frames().items()
             if thread != threading.get_ident()}
    waiting = {worker.thread: worker for worker in workers if worker.thread in pools}
    deadlocked: set[int] = set()
    while waiting:
        pool = pools[next(iter(waiting))]
        queues = pool.queues()
        threads = {next(iter(waiting))} | {
            thread for thread, other in pools.items()
            if other.code is pool.code and other.queues().keys() == queues.keys()}
        members = [waiting.pop(thread) for thread in threads if thread in waiting]
        if len(members) == len(threads):  # Otherwise another thread will take the jobs.
            owners = [_handlers_of(job, key_of) for jobs in queues.values()
                      for job in _jobs_in(jobs)]
            if _is_stuck(members, owners if queues else [set()]):
                deadlocked |= threads
    return deadlocked


def _is_stuck(workers: list[Worker], owners_of_jobs: list[set[int]]) -> bool:
    """Each worker must wait for a handler that in turn waits for one of the workers."""
    if not owners_of_jobs:
        return False
    held_up = {worker.handler for worker in workers}.union(*owners_of_jobs)
    if all(held_up.intersection(worker.holders) for worker in workers):
        return True
    return (not all(owners_of_jobs) and
            all(worker.stalled_seconds >= _PATIENCE_SECONDS for worker in workers))
