"""Refuses callbacks whose body would not run when the library calls them.

Calling an async function or a generator function only creates an object. check_callback() finds
such a function before anything has changed. A lambda or a decorator can hide one, so check_result()
also looks at what each call returns.
"""
import functools
import inspect
from collections.abc import Callable, Coroutine
from types import AsyncGeneratorType, CoroutineType, FunctionType, GeneratorType, MethodType
from typing import Any, TypeGuard

#: A quick test for results that need a closer look.
RUNS_LATER = CoroutineType, AsyncGeneratorType, GeneratorType
_ASYNC = "an async function"
_GENERATOR = "a generator function"


def _refusal(what: str, kind: str) -> TypeError:
    return TypeError(f"{what} is {kind}, whose body would never run: make it a plain function")


def _flags_of(function: object) -> int:
    while isinstance(function, (functools.partial, MethodType)):
        function = function.__func__ if isinstance(function, MethodType) else function.func
    if not isinstance(function, FunctionType):
        function = getattr(type(function), "__call__", None)
    return function.__code__.co_flags if isinstance(function, FunctionType) else 0


def _kind_of(function: object) -> str | None:
    flags = _flags_of(function)
    if flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR):
        return _ASYNC
    return _GENERATOR if flags & inspect.CO_GENERATOR else None


def is_async(function: object) -> bool:
    """An async generator function does not count."""
    return bool(_flags_of(function) & inspect.CO_COROUTINE)


def check_callback(function: object, what: str, *, may_yield: bool = False) -> None:
    """Raises TypeError for an async function, and unless `may_yield` for a generator function."""
    kind = _kind_of(function)
    if kind == _ASYNC or (kind == _GENERATOR and not may_yield):
        raise _refusal(what, kind)


def _is_unstarted_generator(result: object) -> TypeGuard["GeneratorType[Any, Any, Any]"]:
    """A generator expression does not count: the function that returned it has run."""
    return (type(result) is GeneratorType and result.gi_code.co_name != "<genexpr>"
            and inspect.getgeneratorstate(result) == inspect.GEN_CREATED)


def check_result(result: object, what: str, *, may_yield: bool = False) -> None:
    """Raises TypeError if a callback has returned its body instead of running it."""
    if result is None:
        return
    if isinstance(result, Coroutine):
        result.close()
        raise _refusal(what, _ASYNC)
    if type(result) is AsyncGeneratorType:
        raise _refusal(what, _ASYNC)
    if not may_yield and _is_unstarted_generator(result):
        raise _refusal(what, _GENERATOR)


def checked(function: Callable[..., object], what: str) -> Callable[..., None]:
    """Applies both checks to a callback whose result is not used."""
    check_callback(function, what)
    return lambda *arguments: check_result(function(*arguments), what)


def finish_read(result: object) -> object:
    """Runs the generator function of a read to its end, while the state cannot change."""
    check_result(result, "the function passed to a read", may_yield=True)
    return (one for one in list(result)) if _is_unstarted_generator(result) else result


def _holds(variable: object, value: object) -> bool:
    if isinstance(variable, dict):
        return any(one is value for one in variable.values())
    return variable is value or (type(variable) is tuple and any(one is value for one in variable))


def would_use(result: object, value: object) -> bool:
    """Tells whether `result` is a generator or coroutine that has `value` in a variable, or in its
    *args or **kwargs."""
    for name in "gi_frame", "ag_frame", "cr_frame":
        if frame := getattr(result, name, None):
            return any(_holds(one, value) for one in frame.f_locals.values())
    return False
