"""The tasks that store and load results. This module runs on workers; see shipping.py."""

from __future__ import annotations

import functools
import os
import sys
import time
from collections.abc import Awaitable, Iterator
from contextlib import suppress
from types import BuiltinFunctionType, FunctionType
from typing import Any, NamedTuple

from dask._task_spec import Task
from dask.utils import key_split
from distributed import get_worker
from distributed.sizeof import safe_sizeof

from gdask._resume.entries import WORKER_LOG, append_lines, drop_value, encode_line, fingerprint_of, read_value, write_value
from gdask._resume.known import is_known, is_known_class
from gdask._resume.observer import Observer, Reach

# A task that finds the client's plan unworkable logs the lesson for later runs, and fails with it in this attribute of its error.
LESSON = "gdask_resume_lesson"
UNLOADABLE = "unloadable"  # tasks with this label store values that workers cannot load
UNREPEATABLE = "unrepeatable"  # they give another result when they run again

# Whether a task stores its value.
ALWAYS = "always"
NEVER = "never"
IF_COSTLY = "if costly"  # not if computing it again is about as fast as storing it

REPEAT_RATE = 200e6  # bytes of result per second, above which a step counts as cheap
MAX_SHRINKAGE = 1.5  # a result that is smaller than its inputs by more is stored, so that they can be dropped


class Assignment(NamedTuple):
    """What the client tells a worker about storing one task."""

    directory: str  # of the run; it is also the topic for problems
    entry: str
    reach: tuple[Any, ...]  # see observer.Reach
    storing: str  # ALWAYS, NEVER or IF_COSTLY
    classes: frozenset[str]  # see entries.write_value
    modules: tuple[tuple[str, str], ...]  # the name and version of each project module that the task uses, as the client has it
    expected: Any  # the fingerprint of its earlier value, if results that were computed from that are being reused


class RecordedTask(Task):
    """A task that stores its result. It has the function and arguments of the original, for the worker classes that list them."""

    __slots__ = ("original", "assignment")

    def __init__(self, original: Task, assignment: tuple[Any, ...]) -> None:
        for slot in Task.get_all_slots():
            setattr(self, slot, getattr(original, slot, None))
        self.original = original
        self.assignment = Assignment(*assignment)

    def __call__(self, values: Any = ()) -> Any:
        assignment = self.assignment
        inputs = list(values.values()) if values else []
        reach = Reach(*assignment.reach)
        observer = Observer(assignment.directory, assignment.entry, reach, inputs)
        classes = _unknown_classes(inputs, reach.calls_methods) if inputs else []
        start = time.perf_counter()
        with observer:
            value = self.original(values)
        seconds = time.perf_counter() - start

        if isinstance(value, Awaitable) and self.is_coro:
            return self._await(value, observer, classes)

        is_cheap = assignment.storing == IF_COSTLY and not observer.has_effects() and _is_cheap(value, inputs, seconds)
        self._store(value, observer, assignment.storing != NEVER and not is_cheap, seconds, classes)
        return value

    async def _await(self, awaitable: Awaitable[Any], observer: Observer, classes: list[tuple[str, str]]) -> Any:
        start = time.perf_counter()
        with observer:
            value = await awaitable
        self._store(value, observer, True, time.perf_counter() - start, classes)
        return value

    def _store(self, value: Any, observer: Observer, stores_value: bool, seconds: float, classes: list[tuple[str, str]]) -> None:
        assignment = self.assignment
        directory = assignment.directory
        if module := _other_version(assignment.modules):  # the entry would claim to come from the client's code
            self._report("module", module)
            return

        stored = self._write(value) if stores_value else None
        if assignment.expected and stored and fingerprint_of(stored) != assignment.expected:
            drop_value(directory, stored)
            raise _lesson(directory, UNREPEATABLE, key_split(self.key), "its result differs from the earlier one")

        # Even without a value, the line lets a later run check the results that were computed from this one.
        try:
            external = sorted(observer.external)  # a URL in the result has not been used
            observer.add_value(value)
            line = encode_line("result", assignment.entry, time.time(), observer.files(), external, stored, round(seconds, 3), classes)
            append_lines(directory + os.sep + WORKER_LOG, line)
        except Exception as error:
            self._report("write", repr(error))

    def _write(self, value: Any) -> dict[str, Any] | None:
        try:
            return write_value(value, self.assignment.directory + os.sep + self.assignment.entry, self.assignment.classes)
        except OSError as error:
            self._report("write", str(error))
        except Exception as error:
            if not (isinstance(value, Iterator) and type(self.key) is tuple):  # a bag's lazy partition, which has done no work yet
                self._report("pickle", repr(error))
        return None

    def _report(self, kind: str, detail: str) -> None:
        directory = self.assignment.directory
        kind = kind if os.path.isdir(directory) else "hidden"
        if kind not in (reported := _reported(directory)):
            reported.add(kind)
            with suppress(Exception):
                worker = get_worker()
                worker.log_event(directory, [kind, worker.address, str(self.key), detail])


def _unknown_classes(inputs: list[Any], calls_methods: bool) -> list[tuple[str, str]]:
    """Return the module and name of the inputs' classes and functions, whose code a known step may run."""
    functions = {value for value in inputs if type(value) in (FunctionType, BuiltinFunctionType)}
    classes: set[Any] = {value if issubclass(type(value), type) else type(value) for value in inputs}
    if calls_methods:  # as on the items of a bag
        classes.update(*(map(type, value) for value in inputs if type(value) in (list, tuple)))

    unknown: list[Any] = [cls for cls in classes if not is_known_class(cls)]
    unknown += [function for function in functions if not is_known(str(function.__module__), function.__qualname__)]
    return [(str(value.__module__).replace("__mp_main__", "__main__"), value.__qualname__) for value in unknown]


def _other_version(modules: tuple[tuple[str, str], ...]) -> str:
    """Return a module of which this process has imported another version, or ""."""
    trackers: list[Any] = [finder for finder in sys.meta_path if hasattr(finder, "gdask_tracker")] if modules else []  # see importedcode.py
    for tracker in trackers:
        for name, version in modules:
            if name in sys.modules and getattr(tracker.modules.get(name), "code", "") not in ("", version):
                return name
    return ""


def _is_cheap(value: Any, inputs: list[Any], seconds: float) -> bool:
    size = safe_sizeof(value)
    return seconds * REPEAT_RATE < size and sum(map(safe_sizeof, inputs)) < MAX_SHRINKAGE * size


@functools.lru_cache(16)
def _reported(_directory: str) -> set[str]:
    """Return the kinds of problems that this process has reported for a run."""
    return set()


def _lesson(directory: str, kind: str, label: str, cause: str) -> RuntimeError:
    with suppress(OSError):
        append_lines(os.path.join(directory, WORKER_LOG), encode_line(kind, label))

    error = RuntimeError(f"gdask.resumable cannot reuse a result of {label} ({cause}); run the block again, which computes it instead")
    setattr(error, LESSON, (kind, label, cause))
    return error


def load_task(key: Any, *arguments: Any) -> Task:
    """Return a task that calls `load_stored_result`."""
    # Like a task that reads a file, it must wait in the scheduler's queue, or all results would be in memory together.
    return Task(key, functools.partial(load_stored_result, key, *arguments), _data_producer=True)


def load_stored_result(key: Any, stored: dict[str, Any], earlier_run: str, classes: dict[str, type], directory: str) -> Any:
    """Return a value that an earlier run has stored."""
    try:
        return read_value(stored, earlier_run, classes)
    except Exception as cause:
        raise _lesson(directory, UNLOADABLE, key_split(key), repr(cause)) from None
