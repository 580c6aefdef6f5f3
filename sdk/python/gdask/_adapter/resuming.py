"""The points at which gdask.resumable, which is in gdask/_resume, takes part in submissions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Protocol

from distributed.utils import thread_state  # type: ignore[attr-defined]

from gdask._adapter.graphs import Graph


class Job(Protocol):
    """One run of a resumable block."""

    def rewrite(self, client: Any, graph: Graph, keys: list[Any]) -> Graph:
        """Return the graph to submit for a computation."""

    def compute(self, client: Any, get: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        """Call the client's `get`, and repeat it if a stored result turns out to be unusable."""

    def note_unstored(self) -> None:
        """Note that the program has submitted tasks without `rewrite`."""

    def warn(self, kind: str, message: str) -> None:
        """Warn of the first problem of a kind."""


jobs: list[Job] = []  # of the blocks that this process is in; callers check it first, so that other programs pay nothing
_innermost: ContextVar[Job | None] = ContextVar("gdask_job", default=None)


def current() -> Job | None:
    """Return the job of the caller. Threads do not inherit contexts, so those outside any block belong to the newest one."""
    if "key" in thread_state.__dict__:  # a task of an in-process worker, whose own result is what gets stored
        return None
    job = _innermost.get()
    return job if job in jobs else next(reversed(jobs.copy()), None)


@contextmanager
def using(job: Job) -> Iterator[None]:
    """Make a job the current one."""
    token = _innermost.set(job)
    jobs.append(job)
    try:
        yield
    finally:
        jobs.remove(job)
        _innermost.reset(token)
