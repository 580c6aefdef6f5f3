"""Say which cancelled tasks are still running, after Ctrl-C during `compute` or when others wait for them, or interrupt them."""

from __future__ import annotations

import shlex
import warnings
from collections import deque
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

import dask.config
from dask.utils import key_split

from gdask import notices
from gdask._adapter.abandoned import Abandoned
from gdask._adapter.lives import Lives

COUNT_TIMEOUT = 1  # seconds for which Ctrl-C waits for the workers' lists of running tasks
MAX_OVERLAPPED = 100_000  # keys; older ones belong to runs that have long ended


@dataclass
class Computation:
    """What a `compute` has submitted."""

    wanted: Collection[Any] = ()  # nothing else refers to these keys' futures
    keys: Collection[Any] = ()  # of all tasks, unless they have been interrupted


_computing: ContextVar[Computation | None] = ContextVar("gdask_computing", default=None)


class Interrupts:
    """One client's reaction to Ctrl-C."""

    def __init__(self, client: Any, lives: Lives, abandoned: Abandoned) -> None:
        self._client = client
        self._lives = lives
        self._abandoned = abandoned
        self._has_waited = False  # a message has said that new tasks wait, since the last interrupt_leftovers
        self._leftovers: set[Any] = set()  # the keys of the tasks that Ctrl-C has left running
        self._overlapped: deque[Any] = deque(maxlen=MAX_OVERLAPPED)  # the keys that warnings of reruns have named
        self._shown: dict[Any, Any] = {}  # the warnings of reruns since the last Ctrl-C, for Python's filter of repeats
        self._cell = notices.cells  # to which those belong

    @contextmanager
    def computing(self) -> Iterator[None]:
        """Watch a with block that submits a graph and waits for it. Dask releases its futures when Ctrl-C ends that wait."""
        computation = Computation()
        token = _computing.set(computation)
        try:
            yield
        except KeyboardInterrupt:
            if computation.keys:
                self._report_running(computation.keys)
            raise
        finally:
            _computing.reset(token)

    def is_computing(self) -> bool:
        """Return whether the caller is inside `computing`."""
        return _computing.get() is not None

    def note_submitted(self, wanted: Collection[Any], keys: Collection[Any]) -> None:
        """Record a submission."""
        if computation := _computing.get():
            computation.wanted = wanted
            computation.keys = list(keys)

    def after_ctrl_c(self) -> None:
        """Interrupt the caller's `compute`, if so configured. This must precede Dask's release of its futures."""
        computation = _computing.get()
        if computation and computation.keys and dask.config.get("gdask.client.interrupt-on-ctrl-c", False):
            computation.keys = ()
            self._lives.interrupt_unshared(computation.wanted)

    def interrupt_leftovers(self) -> None:
        """Stop the cancelled tasks that a message has mentioned, and the abandoned ones that new tasks wait for."""
        leftovers, self._leftovers = self._leftovers, set()
        while self._overlapped:
            leftovers.add(self._overlapped.pop())
        self._lives.interrupt_released(leftovers)

        if self._has_waited:
            self._has_waited = False
            self._lives.interrupt_unshared(self._abandoned.held_keys())

    def show_warning(self, show: Callable[[Any], Any], event: tuple[float, Any]) -> Any:
        """Show a warning from the cluster. The one about a rerun gets this client's way to interrupt the earlier tasks."""
        message = event[1]
        if not isinstance(message, dict) or "gdask_running" not in message:
            return show(event)

        if self._cell != notices.cells:
            self._cell = notices.cells
            self._shown = {}
        self._overlapped.extend(message["gdask_running"] or ())
        self._has_waited = True
        advice = "The program still has their futures. To cancel and interrupt them, call client.interrupt_leftovers()"
        if message["gdask_running"]:
            advice = f"Those are interrupted after a minute. {self._advice(message['gdask_running'])}"
        text = f"{message['gdask_problem']}. {advice}"
        return warnings.warn_explicit(text, UserWarning, "gdask", 0, "gdask", self._shown)

    def _report_running(self, keys: Collection[Any]) -> None:
        self._shown = {}
        running = self._running()
        if running is None:
            running = set(keys)
            count = "any tasks that are still running"
        elif running := running.intersection(keys):
            count = "1 task that is still running" if len(running) == 1 else f"{len(running)} tasks that are still running"
        else:
            return

        self._leftovers.update(running)
        with suppress(UserWarning):  # a filter must not turn KeyboardInterrupt into another exception
            problem = f"Ctrl-C cancelled the computation, but {count} will finish, unless the cluster is closed"
            notices.warn(f"{problem}. {self._advice(running)}")

    def _advice(self, keys: Collection[Any]) -> str:
        names = shlex.join(sorted(set(map(key_split, keys))))  # without names, the command would reach other users' tasks
        command = f"gdask interrupt {self._client.scheduler.address} --cancelled {names}"
        return f"To interrupt running tasks, call client.interrupt_leftovers(), or run: {command}"

    def _running(self) -> set[Any] | None:
        """Return the keys of all running tasks, or None if some workers do not say."""
        client = self._client
        try:
            replies = client.sync(client.scheduler.broadcast, msg={"op": "gdask_running"}, callback_timeout=COUNT_TIMEOUT)
        except Exception:
            return None

        # Dask workers reply with None.
        return None if None in replies.values() else set().union(*replies.values())
