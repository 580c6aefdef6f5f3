"""Tell the scheduler which tasks the program has given up, so that later tasks of their functions wait for them.

The scheduler sees cancellations itself; see core/scheduler/state/task_reruns.go. It cannot see that a wait was cut short by
Ctrl-C or by a task's error, after which the program often keeps its futures until it has submitted their replacements.
"""

from __future__ import annotations

import gc
import sys
import time
import traceback
import weakref
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from types import TracebackType
from typing import Any

import distributed
from dask.utils import key_split

from gdask import notices

SETTLE_DELAY = 0.25  # seconds after a submission by which the futures that it replaces have been dropped
FEW_MARKS = 100  # that a wait for one future has time to look at
MAX_SETTLE_DELAY = 1.0  # seconds after the first one, if submissions keep coming
SEARCH_SHARE = 0.02  # of its time that a program which handles errors may spend on marking futures that it then keeps

unsettled: weakref.WeakSet[Abandoned] = weakref.WeakSet()  # those with marks from an error
iterations: weakref.WeakSet[Iteration] = weakref.WeakSet()


class Iteration:
    """The unfinished futures of an `as_completed`, which Dask holds even after the program has dropped that."""

    def __init__(self, iterator: Any) -> None:
        self.iterator = weakref.ref(iterator)
        self.futures = iterator.futures
        iterations.add(self)


class Abandoned:
    """The futures that one client has stopped waiting for.

    After an error, a program that keeps the other futures is handling it. So those marks last only until it has submitted again.
    """

    def __init__(self, client: Any, release_now: Callable[[], None]) -> None:
        self._client = client
        self._release_now = release_now
        self.marked: dict[Any, bool] = {}  # by key: whether the mark holds even if the program keeps the future
        self._failed: list[Any] = []  # the keys whose exceptions have been raised, and so refer to the frames that hold the futures
        self._has_new_marks = False  # since the last submission
        self._submitted_at = 0.0  # of the last submission since an error; 0 if there was none
        self._next_search = 0.0
        self._cell = notices.cells  # of the last submission
        self._cell_start = 0  # the generation of that cell's first submission
        self._interrupted_cell = -1  # the last in which after_ctrl_c was called

    def after_ctrl_c(self, awaited: Any, is_whole_job: bool = False) -> None:
        """Mark the futures of an interrupted wait. One that has none may be for any of them."""
        self._interrupted_cell = notices.cells
        if hasattr(self._client.cluster, "_gdask_saw_ctrl_c"):
            self._client.cluster._gdask_saw_ctrl_c = True
        futures = _futures_in(awaited)
        self._mark(self._job_of(futures, is_whole_job) if futures else self._unfinished(), is_final=True)

    def after_error(self, awaited: Any, is_whole_job: bool = False) -> None:
        """Mark the other futures of a wait, if it has raised the error of a task."""
        start = time.monotonic()
        futures = _futures_in(awaited)
        failed = [future.key for future in futures if future.status == "error"]
        if not failed or (len(futures) == 1 and start < self._next_search):
            return

        if keys := self._job_of(futures, is_whole_job):
            _clear_library_frames(sys.exc_info()[2])  # Dask keeps its gather's frame until all futures are done
            self._mark(keys, is_final=False)
            self._failed += failed  # last, or _settle could clear it and leave the marks
            unsettled.add(self)
        self._next_search = start + (time.monotonic() - start) / SEARCH_SHARE

    def before_wait(self, awaited: Any) -> None:
        """Take back the marks of futures that the program waits for again. Call this only if there are any marks."""
        if self._submitted_at:
            self._settle()

        futures = _futures_in(awaited)
        self._reclaim([future.key for future in futures if future.key in self.marked])
        if len(self.marked) <= len(futures) + FEW_MARKS:  # so that later waits need not come here
            self.marked = self._unfinished_marks()

    def before_next(self, futures: Iterable[Any]) -> None:
        """Call this if there was an error, with some futures of an `as_completed`. A loop that continues has handled it."""
        if self._submitted_at or any(future.key in self.marked for future in futures):
            self._settle()

    def before_submission(self, generation: int) -> None:
        """Call this before each submission, with the number of the previous one."""
        if self._cell != notices.cells:
            self._start_cell(generation)
        if self._has_new_marks:
            self._has_new_marks = False
            self._free_frames()
        if not self._failed:
            return

        is_first = not self._submitted_at
        self._submitted_at = time.monotonic()  # the callback may run immediately, and does nothing without this
        if is_first:
            self._client.loop.add_callback(self._settle_when_quiet, time.monotonic() + MAX_SETTLE_DELAY)

    def _free_frames(self) -> None:
        """Keep the frames of an aborted wait from holding futures which the program is about to drop."""
        states = self._client.futures
        if not self._unfinished_marks():
            return

        for state in filter(None, map(states.get, self._failed)):
            if state.exception is not None:
                state.exception.__traceback__ = state.traceback
        _clear_library_frames(getattr(sys, "last_traceback", None))
        if any(self.marked.copy().values()):
            gc.collect()  # the coroutine of an interrupted wait leaves cycles

    def _unfinished_marks(self) -> dict[Any, bool]:
        states = self._client.futures
        return {key: is_final for key, is_final in self.marked.copy().items() if (state := states.get(key)) and not state.done()}

    def held_keys(self) -> list[Any]:
        """Return the keys of the unfinished futures that the program still has, although it has given them up."""
        return [key for key, is_final in self._unfinished_marks().items() if is_final]

    def _start_cell(self, generation: int) -> None:
        """A notebook keeps the frames of an error that has aborted a cell, and with them the futures."""
        ending = notices.cell_failures.get(self._cell)
        if ending is KeyboardInterrupt and self._interrupted_cell != self._cell:  # in the program's own wait, such as a loop that sleeps
            states = self._client.futures.copy()
            self._mark([key for key in self._unfinished() if getattr(states.get(key), "generation", 0) > self._cell_start], is_final=True)
        if self._failed and any(cell >= self._cell for cell in notices.cell_failures):
            self.marked = dict.fromkeys(self.marked.copy(), True)
            self._failed = []
            unsettled.discard(self)

        self._cell = notices.cells
        self._cell_start = generation

    def _settle_when_quiet(self, deadline: float) -> None:
        remaining = min(self._submitted_at + SETTLE_DELAY, deadline) - time.monotonic()
        if remaining > 0:
            self._client.loop.call_later(remaining, self._settle_when_quiet, deadline)
        elif self._submitted_at:
            self._settle()

    def _settle(self) -> None:
        unsettled.discard(self)
        self._submitted_at = 0.0
        self._failed = []
        self._release_now()

        dropped = (future.key for each in list(iterations) if each.iterator() is None for future in list(each.futures))
        self.marked.update((key, True) for key in dropped if key in self.marked)
        self._reclaim([key for key, is_final in self.marked.copy().items() if not is_final])

    def _unfinished(self) -> list[Any]:
        return [key for key, state in self._client.futures.copy().items() if not state.done()]

    def _job_of(self, futures: Collection[Any], is_whole_job: bool) -> list[Any]:
        """Return the unfinished keys of the futures' functions, since a loop waits for a job's futures one by one."""
        if is_whole_job:
            return [future.key for future in futures if not future.done()]
        names = {key_split(future.key) for future in futures}
        return [key for key in self._unfinished() if key_split(key) in names]

    def _mark(self, keys: Collection[Any], is_final: bool) -> None:
        self.marked.update((key, is_final or self.marked.get(key, False)) for key in keys)
        self._has_new_marks = bool(self.marked)
        self._send(keys, reclaim=False)

    def _reclaim(self, keys: Iterable[Any]) -> None:
        self._send([key for key in keys if self.marked.pop(key, None) is not None and key in self._client.futures], reclaim=True)

    def _send(self, keys: Collection[Any], reclaim: bool) -> None:
        client = self._client
        is_open = client.status in ("running", "connecting")  # Ctrl-C in the middle of a read makes the client reconnect
        if keys and is_open and client._worker is None and client._gdask.session.is_gdask:
            client._send_to_scheduler({"op": "gdask-abandon-keys", "keys": list(keys), "reclaim": reclaim})


def of_client(client: Any) -> Abandoned | None:
    """Return the abandoned futures of a client, unless it is Dask's."""
    found = getattr(getattr(vars(client).get("_gdask"), "submissions", None), "abandoned", None)
    return found if isinstance(found, Abandoned) else None


def _clear_library_frames(frames: TracebackType | None) -> None:
    for frame, _ in traceback.walk_tb(frames):
        if str(frame.f_globals.get("__name__")).partition(".")[0] in ("distributed", "gdask"):
            with suppress(RuntimeError):  # it is still running
                frame.clear()


def _futures_in(awaited: Any) -> Collection[Any]:
    return [future for future in distributed.futures_of(awaited) if isinstance(future, distributed.Future)]
