"""A timeout, threads and memory for the tasks that call a function.

The options are an attribute of the function, because Dask drops annotations when it fuses tasks or optimizes a dataframe.
"""

from __future__ import annotations

import functools
import gc
import inspect
import math
import operator
from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from types import CellType, FunctionType
from typing import Any, TypeVar, cast

_Function = TypeVar("_Function", bound=Callable[..., Any])

_ATTRIBUTE = "gdask_options"
_CREATE = 'getattr(__import__("sys").modules.get("gdask"), "TaskTimeoutError", TimeoutError)(text)'
_MAX_DEPTH = 100  # of the objects in a task that are searched
_WHOLE_TASK = (
    "the timeout covers the whole task, including all items of a partition and any steps that Dask fused with the function; "
    "raise it, use smaller partitions, or persist the function's input"
)

in_use = False  # whether this process has seen a function with options; until then, no task is searched


# Its counterpart in Go is in sdk/worker/internal/exec/timeouterror.go.
class TaskTimeoutError(TimeoutError):
    """A task has exceeded its timeout."""

    stack: str  # where a Python task was at that moment, if known

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the error so that a task can raise it to a client without the gdask package."""
        return eval, (_CREATE, {"text": str(self)}), vars(self)


def with_options(
    function: _Function, /, *, timeout: float | str | timedelta | None = None, threads: int | None = None, memory: float | str | None = None
) -> _Function:
    """Return a function that does the same, and gives options to each task that contains it.

    >>> client.submit(with_options(train, timeout="10m", threads=4, memory="8GB"), data, retries=2)
    >>> frame.map_partitions(with_options(clean, timeout=30)).compute()

    `timeout` limits each attempt, which is then interrupted and raises `gdask.TaskTimeoutError`. `threads` and `memory`
    are reserved on the worker while the task runs. The options need `gdask.Client`, and have no effect on a direct call.
    """
    from dask.utils import funcname

    if not callable(function):
        raise TypeError(f"with_options needs a function, got {type(function).__name__}; wrap the function that the tasks call")
    if hasattr(type(function), "__dask_graph__"):
        raise TypeError("with_options needs a plain function; write dask.delayed(gdask.with_options(function, ...))")

    name = funcname(function)

    # These use no global names, so that workers can unpickle them without this package.
    def check() -> None:
        import sys

        if missedoptions := sys.modules.get("gdask_tasks.missedoptions"):
            missedoptions.check(name)

    def call(*args: Any, **keywords: Any) -> Any:
        check()
        return function(*args, **keywords)

    async def call_async(*args: Any, **keywords: Any) -> Any:
        check()
        return await function(*args, **keywords)

    wrapper = functools.wraps(function, updated=())(call_async if inspect.iscoroutinefunction(function) else call)
    wrapper.__name__ = name  # keys start with it, and a partial has none
    setattr(wrapper, _ATTRIBUTE, _own_options(function) | _parse(timeout, threads, memory))
    notice(wrapper)
    return cast(_Function, wrapper)


def _parse(timeout: Any, threads: Any, memory: Any) -> dict[str, float]:
    from dask.utils import parse_bytes, parse_timedelta

    options = {}
    kinds: list[tuple[str, Any, Callable[[Any], Any], str]] = [
        ("timeout", timeout, parse_timedelta, 'a positive number of seconds, or a duration such as "5m"'),
        ("threads", threads, operator.index, "a positive integer"),
        ("memory", memory, parse_bytes, 'a positive number of bytes, or a size such as "2GB"'),
    ]
    for name, value, parse, expected in kinds:
        if value is not None:
            with suppress(ArithmeticError, AttributeError, LookupError, TypeError, ValueError):
                options[name] = float(parse(value))
            if not 0 < options.get(name, 0) < math.inf:
                raise ValueError(f"invalid {name} {value!r}: must be {expected}")
    return options


def _own_options(value: Any) -> dict[str, float]:
    return getattr(value, _ATTRIBUTE, {}) if type(value) is FunctionType else {}


def notice(function: Any) -> None:
    """Start searching tasks if a function has options. It may have come from another process."""
    global in_use
    if _own_options(function):
        in_use = True


def _calls_of(node: Any) -> list[Any]:
    """Return the functions that a node calls directly, including those that compute its arguments."""
    from dask._task_spec import Task

    if not isinstance(node, Task):
        return []

    own = [node.func] if type(node) is Task else []  # its subclasses only build containers
    return own + [function for argument in (*node.args, *node.kwargs.values()) for function in _calls_of(argument)]


class Search:
    """Finds the functions with options in the tasks of one graph, which must be kept alive meanwhile."""

    def __init__(self) -> None:
        self._known: dict[int, list[Any]] = {}  # by the ID of each object that has been searched

    def functions_in(self, value: Any, depth: int = 0) -> list[Any]:
        """Search the objects in which Dask and its libraries keep functions: containers, closures and other callables, such as tasks."""
        if _own_options(value):
            return [value]

        may_hold = isinstance(value, (tuple, list, dict, CellType)) or (callable(value) and not isinstance(value, type))
        if not may_hold or depth > _MAX_DEPTH:
            return []

        if id(value) not in self._known:
            self._known[id(value)] = []  # for cycles
            parts = (value.__closure__ or ()) if type(value) is FunctionType else gc.get_referents(value)
            self._known[id(value)] = list({found for part in parts for found in self.functions_in(part, depth + 1)})
        return self._known[id(value)]

    def add_fields(self, node: Any, task: dict[str, Any]) -> None:
        """Add the options of a node's functions to its encoded task. Fused functions run one after another."""
        functions = self.functions_in(node)
        for options in map(_own_options, functions):
            task["annotations"] = {**task.get("annotations", {}), "gdask-options": True}  # see gdask_tasks/missedoptions.py
            if "timeout" in options:
                task["timeout"] = task.get("timeout", 0.0) + options["timeout"]
                if list(map(id, _calls_of(node))) != list(map(id, functions)):
                    task["annotations"]["gdask-timeout-note"] = _WHOLE_TASK  # the worker adds it to the error

            for name in options.keys() & {"threads", "memory"}:
                resources = task.get("resources", {})  # other tasks may share this dict
                task["resources"] = resources | {f"gdask-{name}": max(options[name], resources.get(f"gdask-{name}", 0))}
