"""One execution of a task."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Protocol

from . import messages

if TYPE_CHECKING:
    from asyncio import Task

    from .contract import RunSpec
    from .tracing import Thread

# The run whose context the caller has. It propagates to other threads when a task copies its context.
context_run: ContextVar[Run | None] = ContextVar("context_run", default=None)


class RunThread(Protocol):
    """The thread that executes a run. taskthread.TaskThread implements and documents it."""

    def report(self, run: int, outcome: str) -> None: ...
    def return_unstarted(self) -> None: ...


class SecedeHooks:
    """The functions that a class passed to on_secede, for one call of run. Calls alternate, starting with secede."""

    def __init__(self, seceded: Callable[[], object], rejoined: Callable[[], object]) -> None:
        self.seceded = seceded
        self.rejoined = rejoined
        self.is_away = False

    def secede(self) -> None:
        if self.is_away:
            return

        self.is_away = True
        try:
            self.seceded()
        except Exception:  # the task secedes anyway, and the other classes must learn of it
            logging.getLogger("gdask.worker").exception("the seceded function of a worker class failed")

    def rejoin(self) -> None:
        if self.is_away:
            self.rejoined()
            self.is_away = False


class Run:
    """One execution of a task."""

    __slots__ = (
        "id", "key", "start", "seceded", "secede_hooks", "thread", "unreadable", "client", "hidden_error", "caller", "is_interrupted",
        "courtesy_ends", "is_cancelled", "program", "modules", "delayed", "part_sum", "_message", "_frames",
    )

    unreadable: Any  # the key of an input that could not be decoded; otherwise unset

    def __init__(self, message: RunSpec, frames: list[Any], thread: RunThread) -> None:
        self.id = message["id"]
        self.key = message["key"]
        self.thread = thread
        self.start = 0.0  # Unix time
        self.seceded = False
        self.secede_hooks: Sequence[SecedeHooks] = ()  # of the worker classes, outermost first
        self.client: Any = None  # set by get_client
        self.hidden_error: Exception | None = None  # why the run must not succeed even if its function returns
        self.caller: Thread | Task[Any] | None = None  # the thread or asyncio task that is in its function; set by stopping.call
        self.is_interrupted = False  # the exception that stops it has been raised
        self.courtesy_ends = 0.0  # monotonic time; set when that exception first waits for stopping.COURTESY
        self.is_cancelled = False  # while it was running, or it has timed out
        self.program: Any = None  # the programmodules.Program whose modules it runs with; set once it may start
        self.modules: Collection[str] = ()  # of the functions and classes in its inputs, if the program needs to know
        self.delayed: dict[Any, float] | None = None  # by key, since when a task has waited for it, over a setting
        self.part_sum: int | None = None  # of what it has added to P2P shuffles
        self._message = message
        self._frames = frames

    def free_slot(self) -> None:
        """Let other tasks use this run's thread slot, while it only waits."""
        if not self.seceded:
            self.seceded = True
            self.thread.report(self.id, "seceded")
            self.thread.return_unstarted()

    def pickled_call(self) -> bytes:
        """Return the encoded function and arguments, without their large buffers."""
        call = self._message["call"]
        parts = messages.parts_of({messages.SERIALIZED: next(iter(call.values()))}, self._frames)
        return b"".join(parts[:1] if messages.PICKLED in call else parts[:2])

    @property
    def is_actor(self) -> bool:
        return bool(self._message.get("actor"))

    @property
    def priority(self) -> list[Any]:  # floats, although Dask annotates priorities as ints
        return list(self._message.get("priority") or ())

    @property
    def annotations(self) -> dict[str, Any]:
        return messages.load_annotations(self._message.get("annotations"), self._frames)

    @property
    def may_be_retried(self) -> bool:
        try:
            return bool(self._message.get("annotations") and self.annotations.get("retries"))
        except Exception:  # the run has failed for that reason, before its call
            return False

    @property
    def assigned(self) -> dict[str, str]:
        return self._message.get("assigned") or {}
