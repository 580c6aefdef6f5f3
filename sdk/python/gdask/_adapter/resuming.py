"""The points at which gdask.resumable, which is in gdask/_resume, takes part in submissions."""

from __future__ import annotations

import asyncio
import threading
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import PurePath
from types import FunctionType
from typing import Any, Protocol

from gdask._adapter.graphs import Graph

MAX_SETUP_STRINGS = 100


class Job(Protocol):
    """One run of a resumable block."""

    appends: Any  # a gdask._resume.appends.Appends

    def rewrite(self, client: Any, graph: Graph, keys: list[Any]) -> Graph:
        """Return the graph to submit for a computation."""

    def compute(self, client: Any, get: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        """Call the client's `get`, and repeat it if a stored result turns out to be unusable."""

    def note_unstored(self) -> None:
        """Note that the program has submitted tasks without `rewrite`."""

    def warn(self, kind: str, message: str) -> None:
        """Warn of the first problem of a kind."""


class Setups:
    """What a client has run on its workers outside of tasks, as far as it may name files. It keeps none of their data alive."""

    def __init__(self) -> None:
        self._code: weakref.WeakSet[Any] = weakref.WeakSet()
        self._strings: deque[str] = deque(maxlen=MAX_SETUP_STRINGS)

    def add(self, function_or_plugin: Any, arguments: Iterable[Any]) -> None:
        """Note a call of `run` or `register_plugin`."""
        if isinstance(function_or_plugin, FunctionType):  # a lambda is gone after the call
            self._code.add(function_or_plugin)
            parts = function_or_plugin.__code__.co_consts
        else:
            self._code.add(type(function_or_plugin))
            parts = ()
            with suppress(AttributeError):  # getattr would run a plugin's own code if it has slots
                parts = tuple(object.__getattribute__(function_or_plugin, "__dict__").values())

        strings = {str(part) for part in (*parts, *arguments) if issubclass(type(part), (str, PurePath))}  # not waking proxies
        self._strings.extend(text for text in strings.difference(self._strings) if len(text) < 1024)

    def values(self) -> frozenset[Any]:
        """Return the functions, classes and strings."""
        return frozenset([*self._code, *self._strings])


# The blocks that this process is in, each with the thread or asyncio task that entered it. Callers check this first, so
# that other programs pay nothing. A context variable would not do, since a server's threads and tasks can inherit it.
jobs: dict[Job, object] = {}


def current() -> Job | None:
    """Return the innermost job of the calling thread or task."""
    owners = (threading.current_thread(), _task())
    return next((job for job, owner in reversed(jobs.copy().items()) if owner in owners), None)


@contextmanager
def using(job: Job) -> Iterator[None]:
    """Make a job the caller's current one."""
    jobs[job] = _task() or threading.current_thread()
    try:
        yield
    finally:
        del jobs[job]


def _task() -> object:
    with suppress(RuntimeError):  # no event loop is running
        return asyncio.current_task()
    return None
