"""The tasks that store and load results. This module runs on workers; see shipping.py."""

from __future__ import annotations

import functools
import os
import time
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any, NamedTuple

from dask._task_spec import Task
from distributed import get_worker
from distributed.sizeof import safe_sizeof

from gdask._resume.entries import append_lines, encode_line, read_value, write_value
from gdask._resume.observer import Observer

LOAD_FAILED = "gdask_load_failed"  # the attribute of a load's error that has the name of its task

# Whether a task stores its value.
ALWAYS = "always"
NEVER = "never"
IF_COSTLY = "if costly"  # not if computing it again is about as fast as storing it

REPEAT_RATE = 200e6  # bytes of result per second, above which a step counts as cheap
MAX_SHRINKAGE = 1.5  # a result that is smaller than its inputs by more is stored, so that they can be dropped

_LOG = f"{os.urandom(8).hex()}.log"  # appends from several hosts to one file would overwrite each other on NFS


class Assignment(NamedTuple):
    """What the client tells a worker about storing one task."""

    directory: str  # of the run; it is also the topic for problems
    entry: str
    names: tuple[str, ...]  # the strings in the task that may be paths
    storing: str  # ALWAYS, NEVER or IF_COSTLY


class RecordedTask(Task):
    """A task that stores its result. It has the function and arguments of the original, for the worker classes that list them."""

    __slots__ = ("original", "assignment")

    def __init__(self, original: Task, assignment: tuple[Any, ...]) -> None:
        for slot in Task.get_all_slots():
            setattr(self, slot, getattr(original, slot, None))
        self.original = original
        self.assignment = Assignment(*assignment)

    def __call__(self, values: Any = ()) -> Any:
        observer = Observer([*self.assignment.names, *(values.values() if values else ())])
        start = time.perf_counter()
        with observer:
            value = self.original(values)
        seconds = time.perf_counter() - start

        if isinstance(value, Awaitable) and self.is_coro:
            return self._await(value, observer)

        is_cheap = self.assignment.storing == IF_COSTLY and not observer.has_effects() and _is_cheap(value, values, seconds)
        self._store(value, observer, self.assignment.storing != NEVER and not is_cheap)
        return value

    async def _await(self, awaitable: Awaitable[Any], observer: Observer) -> Any:
        with observer:
            value = await awaitable
        self._store(value, observer, True)
        return value

    def _store(self, value: Any, observer: Observer, stores_value: bool) -> None:
        directory, entry, *_ = self.assignment
        stored = None
        if stores_value:
            try:
                stored = write_value(value, os.path.join(directory, f"{entry}-{os.urandom(4).hex()}.value"))
            except OSError as error:
                self._report("write", error)
            except Exception as error:
                observer.unchecked.add("an object that cannot be pickled")  # other tasks may change its state
                self._report("pickle", error)

        # Even without a value, the line lets a later run check the results that were computed from this one.
        try:
            observer.add_names([value])
            line = encode_line("result", entry, time.time(), observer.files(directory), sorted(observer.unchecked), stored)
            append_lines(os.path.join(directory, _LOG), line)
        except Exception as error:
            self._report("write", error)

    def _report(self, kind: str, error: Exception) -> None:
        directory = self.assignment.directory
        kind = kind if os.path.isdir(directory) else "hidden"
        if kind not in (reported := _reported(directory)):
            reported.add(kind)
            with suppress(Exception):
                worker = get_worker()
                worker.log_event(directory, [kind, worker.address, str(self.key), f"{type(error).__name__}: {error}"])


def _is_cheap(value: Any, inputs: Any, seconds: float) -> bool:
    size = safe_sizeof(value)
    return seconds * REPEAT_RATE < size and sum(map(safe_sizeof, inputs.values() if inputs else ())) < MAX_SHRINKAGE * size


@functools.lru_cache(16)
def _reported(_directory: str) -> set[str]:
    """Return the kinds of problems that this process has reported for a run."""
    return set()


def load_task(key: Any, label: str, stored: dict[str, Any], directory: str, classes: dict[str, type]) -> Task:
    """Return a task that loads a stored result."""
    # Like a task that reads a file, it must wait in the scheduler's queue, or all results would be in memory together.
    return Task(key, functools.partial(load_stored_result, label, stored, directory, classes), _data_producer=True)


def load_stored_result(label: str, stored: dict[str, Any], directory: str, classes: dict[str, type]) -> Any:
    """Return a stored result, or raise an error from which the client learns what it has to compute."""
    try:
        return read_value(stored, directory, classes)
    except Exception as cause:
        error = RuntimeError(f"cannot load a stored result of {label} ({cause!r}); to start over, delete {os.path.dirname(directory)}")
        setattr(error, LOAD_FAILED, (label, repr(cause)))
        raise error from None
