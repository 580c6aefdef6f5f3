"""Run the user's gdask.WorkerClass in this process.

Python tasks call its execute method directly. For other tasks, the Go worker and execute take
turns; see sdk/worker/internal/engine/pythonclass.go.

This module is imported only if there is such a class, because it needs the gdask package.
"""

from __future__ import annotations

import json
import logging
import queue
import sys
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from numbers import Real
from typing import TYPE_CHECKING, Any, Protocol

from distributed.exceptions import Reschedule

from gdask import classconfig
from gdask.classes import Task, WorkerClass, WorkerInfo
from gdask_program import forks
from gdask_program.failures import errors_for_go, text_of, traceback_of
from gdask_program.host import Cancelled
from gdask_program.logs import WorkerFormat, level_number

from . import findclass, mainthread, messages, taskworker
from .processapi import ProcessAPI

if TYPE_CHECKING:
    from .localprogram import LocalProgram
    from .run import Run

TEARDOWN_GRACE = 1.0  # seconds that teardown waits for running tasks, which cannot be interrupted


class ClassHost(ProcessAPI, Protocol):
    """What a worker class needs from its process."""

    program: LocalProgram | None
    user_class: UserClass | None


class PythonTask(Task):
    """A task from a Dask client."""

    __slots__ = ("key", "_run", "_call", "_arguments", "_has_value")

    runtime = "python"

    def __init__(self, run: Run, call: Callable[..., Any], arguments: tuple[Any, ...]) -> None:
        self.key = run.key
        self._run = run
        self._call = call
        self._arguments = arguments
        self._has_value = False

    @property
    def annotations(self) -> dict[str, Any]:  # type: ignore[override]  # decoded on demand
        return self._run.annotations

    def run(self, assigned: Mapping[str, str] | None = None) -> Any:
        if assigned is None and taskworker.is_current(self._run):
            value = self._call(*self._arguments)
        else:
            value = taskworker.call_as(self._run, self._checked(assigned), self._call, *self._arguments)
        self._has_value = value is not None
        return value


class OpaqueResult:
    """The result of a task that ran outside of Python. The value stays in the Go worker or its program."""

    def __init__(self, task: WorkerTask, number: int) -> None:
        self.task = task
        self.number = number

    def __repr__(self) -> str:
        return f"<result of {self.task.key!r}>"

    def __reduce__(self) -> Any:
        raise TypeError(f"cannot pickle the result of a {self.task.runtime} task; check task.runtime, and return it from execute as it is")


class WorkerTask(Task):
    """A task that the Go worker runs when execute asks for it."""

    def __init__(self, request: dict[str, Any]) -> None:
        self.key = request["key"]
        self.runtime = request["runtime"]
        self.annotations = messages.load_value(request["annotations"], []) or {}
        self._steps: queue.SimpleQueue[dict[str, Any]] = queue.SimpleQueue()  # replies to the worker
        self._outcomes: queue.SimpleQueue[dict[str, Any]] = queue.SimpleQueue()  # of the function's calls
        self._errors: dict[int, BaseException] = {}  # raised by run, by call number
        self._call_lock = threading.Lock()  # the function's calls must not overlap
        self._finished = False

    def run(self, assigned: Mapping[str, str] | None = None) -> OpaqueResult:
        with self._call_lock:
            if self._finished:
                raise Cancelled(f"task {self.key!r} was cancelled, or its execute call has returned")
            self._steps.put({"step": "run", "assigned": self._checked(assigned)})
            outcome = self._outcomes.get()
            if not outcome["failure"]:
                return OpaqueResult(self, outcome["call"])

            self._finished = outcome["failure"] == "cancelled"
            kind = {"cancelled": Cancelled, "reschedule": Reschedule}.get(outcome["failure"], RuntimeError)
            error = self._errors[outcome["call"]] = kind(outcome["text"])
            raise error

    def _execute(self, instance: WorkerClass) -> None:
        try:
            result = forks.call(instance.execute, self)
            if not isinstance(result, OpaqueResult) or result.task is not self:
                raise TypeError(
                    f"{type(instance).__name__}.execute returned {type(result).__name__} for the {self.runtime} task {self.key!r}; "
                    "for tasks that are not in Python, it must return the result of the same task's run method"
                )
            step: dict[str, Any] = {"step": "return", "call": result.number}
        except BaseException as e:  # includes SystemExit, which must only fail the task
            step = self._describe(e)

        with self._call_lock:  # another thread may still be in run
            self._finished = True
            self._steps.put(step)

    def _describe(self, error: BaseException) -> dict[str, Any]:
        for number, raised in self._errors.items():
            if raised is error:  # the worker has the original, with its type and stack
                return {"step": "return", "call": number}
        if isinstance(error, Reschedule):
            return {"step": "reschedule"}
        return {"step": "fail", "text": text_of(error), "traceback": traceback_of(error), "errors": errors_for_go(error)}


def is_resource(item: tuple[Any, Any]) -> bool:
    return isinstance(item[0], str) and isinstance(item[1], Real) and float(item[1]) >= 0


class UserClass:
    """The worker's instance of the user's class."""

    instance: WorkerClass

    def __init__(self, process: ClassHost) -> None:
        self.process = process
        self.tasks: dict[int, WorkerTask] = {}  # by the worker's ID, until execute returns
        # Threads are reused so that a class can keep thread-local state. The worker limits their number.
        self.threads = ThreadPoolExecutor(sys.maxsize, "gdask-execute")
        self.closing = threading.Lock()
        self.closer = threading.Thread(target=self.teardown, daemon=True)

    def setup(self, cls: type[WorkerClass], request: dict[str, Any]) -> dict[str, float]:
        """Create and set up the instance, and return its resources. Must be called on the main thread."""
        config = json.loads(request["config"] or "{}")
        welcome = self.process.welcome
        classconfig.convert(cls, config)  # a subclass's constructor may skip this
        self.instance = cls.__new__(cls)
        self.instance.worker = WorkerInfo(str(welcome["name"]), request["pool"], request["index"], welcome["threads"], self.logger())
        cls.__init__(self.instance, **config)
        self.instance.setup()
        self.process.user_class = self  # from here on, teardown is due
        resources = self.instance.resources()
        if not isinstance(resources, Mapping) or not all(map(is_resource, resources.items())):
            raise findclass.ClassError(f"resources returned {resources!r}; return a dict that maps names to numbers of at least 0")
        return {name: float(amount) for name, amount in resources.items()}

    def logger(self) -> logging.Logger:
        """Return a logger that writes to the worker's log, however the user's code configures the root logger."""
        logger = logging.getLogger("gdask.worker")
        handler = logging.StreamHandler(self.process.program.log if self.process.program else None)
        handler.setFormatter(WorkerFormat())
        logger.handlers = [handler]
        logger.propagate = False
        logger.setLevel(level_number(self.process.welcome.get("log_level") or "info"))
        return logger

    def close(self, timeout: float | None = None) -> None:
        """Tear the instance down, or wait for an earlier call to do so."""
        with suppress(RuntimeError), self.closing:  # a thread starts only once
            self.closer.start()
        self.closer.join(timeout)

    def teardown(self) -> None:
        deadline = time.monotonic() + TEARDOWN_GRACE
        while (self.process.running or self.tasks) and time.monotonic() < deadline:
            time.sleep(0.01)
        try:
            mainthread.call(self.instance.teardown)
        except BaseException:
            self.instance.worker.logger.exception("%s.teardown failed", type(self.instance).__name__)

    def execute(self, run: Run, call: Callable[..., Any], *arguments: Any) -> Any:
        """Run a Python task through the class."""
        task = PythonTask(run, call, arguments)
        value = self.instance.execute(task)
        if value is None and task._has_value:
            raise TypeError(f"{type(self.instance).__name__}.execute returned None for task {run.key!r}; return the result of task.run()")
        return value

    def step(self, request: dict[str, Any]) -> dict[str, Any] | None:
        """Start or resume execute for a task of another runtime, and return what it does next."""
        if request["op"] == "gdask-execute":
            task = self.tasks[request["id"]] = WorkerTask(request)
            self.threads.submit(mainthread.task_context.copy().run, task._execute, self.instance)
        elif request["op"] == "gdask-resume":
            task = self.tasks[request["id"]]
            task._outcomes.put(request)
        else:  # the worker no longer waits, so a call to run must not either
            if abandoned := self.tasks.pop(request["id"], None):
                abandoned._outcomes.put({"call": -1, "failure": "cancelled", "text": "the worker abandoned the task"})
            return None

        step = task._steps.get()
        if step["step"] != "run":
            self.tasks.pop(request["id"], None)
        return step
