"""Finds deadlocks through a worker thread that handlers share.

A worker may wait for a handler's turn while the holder of that turn waits for a job in the worker's
queue. The engine cannot see that queue, so this module looks for it among the objects that the
thread was started with. It reports only what it can see.
engine/locks/blocked_workers.hpp is the other half.
"""
from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import gc
import queue
import sys
import threading
from collections.abc import Callable, Iterator
from types import FrameType, FunctionType, ModuleType
from typing import Any, NamedTuple

# The limits of a search: the objects that it visits, the parts of one, and the jobs of a queue.
_OBJECTS_MAX, _PARTS_MAX, _JOBS_MAX = 200, 32, 1000
_CONTAINERS: tuple[Any, ...] = (tuple, list, dict, set, frozenset, collections.deque)
_QUEUES = queue.Queue, queue.SimpleQueue, asyncio.BaseEventLoop
_REPLIES = concurrent.futures.Future, asyncio.Future, threading.Event, queue.Queue
_OPAQUE = type, ModuleType, FrameType, threading.Thread, *_QUEUES, *_REPLIES

# For a request's Tid it gives the engine's keys of the handler and the transaction, and else none.
OwnersOf = Callable[[object], list[int]]


class Worker(NamedTuple):
    """A thread that waits for the turns of handlers, or for the locks of transactions."""

    thread: int
    owners: list[int]
    holders: list[int]


def _is_a(value: object, kinds: Any) -> bool:
    """Unlike isinstance, it does not ask the value for its class."""
    return issubclass(type(value), kinds)


def _parts_of(value: Any, with_globals: bool) -> list[Any]:
    if type(value) is FunctionType:
        names = value.__code__.co_names if with_globals else ()
        return [*(value.__closure__ or ()), value.__defaults__, value.__kwdefaults__,
                *map(value.__globals__.get, names)]
    if _is_a(value, _OPAQUE) or any(_is_a(value, kind) and kind.__len__(value) > _PARTS_MAX
                                    for kind in _CONTAINERS):
        return []
    return gc.get_referents(value)[:2 * _PARTS_MAX]


def _levels_from(level: list[Any], with_globals: bool = False) -> Iterator[list[Any]]:
    """Yields the objects that can be reached, nearest first."""
    seen = {id(value): value for value in level}
    while level and len(seen) < _OBJECTS_MAX:
        yield level
        parts = {id(part): part for value in level for part in _parts_of(value, with_globals)}
        level = [part for key, part in parts.items() if key not in seen]
        seen |= parts
    yield level


def _queues_of(thread: threading.Thread) -> dict[int, tuple[int, Any]]:
    """Returns each queue and its distance, by its id."""
    levels = _levels_from([*vars(thread).values(), type(thread).run], with_globals=True)
    return {id(value): (distance, value) for distance, level in enumerate(levels)
            for value in level if _is_a(value, _QUEUES)}


def _jobs_in(jobs: Any) -> list[object]:
    if _is_a(jobs, asyncio.BaseEventLoop):
        return list(jobs._ready)
    # A SimpleQueue shows its items only to the collector, and before Python 3.13 in one list.
    if _is_a(jobs, queue.SimpleQueue) and sys.version_info >= (3, 13):
        return gc.get_referents(jobs)
    parts = list(vars(jobs).values()) if _is_a(jobs, queue.Queue) else gc.get_referents(jobs)
    return [job for part in parts if type(part) in (list, collections.deque) for job in list(part)]


def _is_awaited(reply: Any) -> bool:
    if _is_a(reply, concurrent.futures.Future):
        return bool(reply._condition._waiters or reply._waiters or
                    any(getattr(callback, "__module__", "") == "asyncio.futures"
                        for callback in list(reply._done_callbacks)))
    if _is_a(reply, asyncio.Future):
        return bool(reply._callbacks)
    return bool((reply._cond if _is_a(reply, threading.Event) else reply.not_empty)._waiters)


def _owners_waiting_for(job: object, owners_of: OwnersOf) -> set[int]:
    """The job's nearest request names its handler, and its nearest reply must have a waiter."""
    owners: set[int] = set()
    replies: list[Any] = []
    for level in _levels_from([job]):
        owners = owners or {key for value in level for key in owners_of(value)}
        replies = replies or [value for value in level if _is_a(value, _REPLIES)]
        if owners and replies:
            return owners if any(map(_is_awaited, replies)) else set()
    return set()


def find_deadlocked(workers: list[Worker], owners_of: OwnersOf) -> set[int]:
    """Returns the threads that cannot go on."""
    blocked = {worker.thread: worker for worker in workers}
    threads = {thread.ident or 0: thread for thread in threading.enumerate()}
    queues = {ident: _queues_of(threads[ident]) for ident in blocked if ident in threads}
    # A queue's readers are those nearest to it. A producer among them only hides a deadlock.
    nearest = sorted((one for found in queues.values() for one in found.values()),
                     key=lambda one: -one[0])
    deadlocked: set[int] = set()
    for key, (distance, jobs) in {id(one[1]): one for one in nearest}.items():
        held_up = {owner for job in _jobs_in(jobs)[:_JOBS_MAX]
                   for owner in _owners_waiting_for(job, owners_of)}
        if not any(held_up.intersection(worker.holders) for worker in workers):
            continue
        queues |= {ident: _queues_of(thread) for ident, thread in threads.items()
                   if ident not in queues}
        readers = {ident for ident, found in queues.items()
                   if key in found and found[key][0] <= distance}
        if readers <= blocked.keys() and _are_stuck([blocked[one] for one in readers], held_up):
            deadlocked |= readers
    return deadlocked


def _are_stuck(workers: list[Worker], held_up: set[int]) -> bool:
    """Each worker must wait for a holder that in turn waits for one of the workers."""
    held_up = held_up.union(*(worker.owners for worker in workers))
    return all(held_up.intersection(worker.holders) for worker in workers)
