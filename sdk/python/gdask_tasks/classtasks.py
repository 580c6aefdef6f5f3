"""The tasks that worker classes get, and their way from one class to the next.

Python tasks call the execute methods directly. For other tasks, the Go worker and the classes
alternate; see sdk/worker/internal/engine/python_class.go.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from distributed.exceptions import Reschedule

from gdask.classes import Task, WorkerClass
from gdask.commandtasks import CommandError
from gdask_program import forks
from gdask_program.failures import errors_for_go, text_of, traceback_of
from gdask_program.host import Cancelled

from . import messages, taskworker
from .run import Run, SecedeHooks

if TYPE_CHECKING:
    from .contract import Origin

# Reservations are sent as resources with these names.
THREADS = "gdask-threads"
MEMORY = "gdask-memory"


class Batch(NamedTuple):
    """The same as gdask.Batch."""

    number: int
    name: str
    index: int  # type: ignore[assignment]  # hides tuple.index


class CommandFailed(CommandError, RuntimeError):
    """A failed command. It is a RuntimeError too, like every other failure of a task outside of Python."""


class ClassTask(Task):
    """A task as one class sees it. Its run method leads to the classes inside that one."""

    def __init__(self, call: PythonCall | WorkerCall, inner: Sequence[WorkerClass], assigned: dict[str, str] | None) -> None:
        self.key = call.key
        self.runtime = call.runtime
        self._call = call
        self._inner = inner
        self._assigned = assigned  # by the outer classes
        self._on_secede: tuple[Callable[[], object], Callable[[], object]] | None = None
        self._has_value = False

    @property
    def annotations(self) -> dict[str, Any]:  # type: ignore[override]  # decoded on demand
        return self._call.annotations

    @property
    def prefix(self) -> str:
        prefix = super().prefix
        return prefix.partition("#")[0] if "batch" in self._call.origin else prefix  # the rest is the batch's number

    @property
    def client(self) -> str:  # type: ignore[override]
        return self._call.origin["client"]

    @property
    def attempt(self) -> int:  # type: ignore[override]
        return self._call.origin["attempt"]

    @property
    def batch(self) -> Batch | None:  # type: ignore[override]
        origin = self._call.origin
        return Batch(origin["batch"], origin.get("batch_name", ""), origin.get("batch_index", 0)) if "batch" in origin else None

    @property
    def resources(self) -> dict[str, float]:  # type: ignore[override]
        return {name: amount for name, amount in self._call.origin.get("resources", {}).items() if name not in (THREADS, MEMORY)}

    @property
    def threads(self) -> int:  # type: ignore[override]
        return max(1, int(self._call.origin.get("resources", {}).get(THREADS, 1)))

    @property
    def memory(self) -> int:  # type: ignore[override]
        return int(self._call.origin.get("resources", {}).get(MEMORY, 0))

    def on_secede(self, seceded: Callable[[], object], rejoined: Callable[[], object]) -> ClassTask:
        self._on_secede = seceded, rejoined
        return self

    def run(self, assigned: Mapping[str, str] | None = None) -> Any:
        merged = self._assigned if assigned is None else (self._assigned or {}) | self._checked(assigned)
        hooks = self._on_secede and SecedeHooks(*self._on_secede)
        if hooks:
            self._call.hooks.append(hooks)

        try:
            value = execute(self._call, self._inner, merged)
        finally:
            if hooks:
                self._call.hooks.remove(hooks)

        self._has_value = value is not None
        return value


def execute(call: PythonCall | WorkerCall, classes: Sequence[WorkerClass], assigned: dict[str, str] | None = None) -> Any:
    """Pass a task through classes, and finally to its function."""
    if not classes:
        return call.invoke(assigned)

    task = ClassTask(call, classes[1:], assigned)
    value = classes[0].execute(task)

    name = type(classes[0]).__name__
    if isinstance(call, WorkerCall) and not (isinstance(value, OpaqueResult) and value.call is call):
        raise TypeError(
            f"{name}.execute returned {type(value).__name__} for the {call.runtime} task {call.key!r}; "
            "for tasks that are not in Python, it must return the result of the same task's run method"
        )
    if value is None and task._has_value:
        raise TypeError(f"{name}.execute returned None for task {call.key!r}; return the result of task.run()")
    return value


class PythonCall:
    """The function of a task from a Dask client."""

    __slots__ = ("key", "hooks", "run", "function")

    runtime = "python"

    def __init__(self, run: Run, function: Callable[[], Any]) -> None:
        self.key = run.key
        self.hooks: list[SecedeHooks] = []
        self.run = run
        self.function = function
        run.secede_hooks = self.hooks

    @property
    def annotations(self) -> dict[str, Any]:
        return self.run.annotations

    @property
    def origin(self) -> Origin:
        return self.run._message["origin"]

    def invoke(self, assigned: dict[str, str] | None) -> Any:
        if assigned is None and taskworker.is_current(self.run):
            return self.function()
        return taskworker.call_as(self.run, self.run.assigned | (assigned or {}), self.function)


class OpaqueResult:
    """The result of a task that ran outside of Python. The value stays in the Go worker or its program."""

    def __init__(self, call: WorkerCall, number: int) -> None:
        self.call = call
        self.number = number

    def __repr__(self) -> str:
        return f"<result of {self.call.key!r}>"

    def __reduce__(self) -> Any:
        raise TypeError(f"cannot pickle the result of a {self.call.runtime} task; check task.runtime, and return it from execute as it is")


class WorkerCall:
    """The function of a task that the Go worker runs when the innermost class asks for it."""

    def __init__(self, request: dict[str, Any]) -> None:
        self.key = request["key"]
        self.runtime: str = request["runtime"]
        self.origin: Origin = request["origin"]
        self.annotations: dict[str, Any] = messages.load_annotations(request["annotations"], [])
        self.hooks: list[SecedeHooks] = []
        self.steps: queue.SimpleQueue[dict[str, Any]] = queue.SimpleQueue()  # replies to the worker
        self.outcomes: queue.SimpleQueue[dict[str, Any]] = queue.SimpleQueue()  # of the function's calls
        self.errors: dict[int, BaseException] = {}  # raised by invoke, by call number
        self.lock = threading.Lock()  # the function's calls must not overlap
        self.finished = False

    def invoke(self, assigned: dict[str, str] | None) -> OpaqueResult:
        with self.lock:
            if self.finished:
                raise Cancelled(f"task {self.key!r} was cancelled, or its execute call has returned")
            self.steps.put({"step": "run", "assigned": assigned, "has_hooks": bool(self.hooks)})
            outcome = self.outcomes.get()
            if not outcome["failure"]:
                return OpaqueResult(self, outcome["call"])

            self.finished = outcome["failure"] == "cancelled"
            error = self.errors[outcome["call"]] = error_of(outcome)
            raise error

    def serve(self, classes: Sequence[WorkerClass]) -> None:
        """Pass the task through the classes, and queue the last step."""
        try:
            step: dict[str, Any] = {"step": "return", "call": forks.call(execute, self, classes).number}
        except BaseException as e:  # includes SystemExit, which must only fail the task
            step = self.describe(e)

        with self.lock:  # another thread may still be in invoke
            self.finished = True
            self.steps.put(step)

    def describe(self, error: BaseException) -> dict[str, Any]:
        for number, raised in self.errors.items():
            if raised is error:  # the worker has the original, with its type and stack
                return {"step": "return", "call": number}
        return {"step": "reschedule"} if isinstance(error, Reschedule) else failure_step(error)

    def secede(self) -> None:
        for hooks in reversed(self.hooks):
            hooks.secede()

    def rejoin(self) -> dict[str, Any]:
        try:
            for hooks in self.hooks:
                hooks.rejoin()
        except BaseException as e:
            return failure_step(e)
        return {}


def error_of(outcome: dict[str, Any]) -> BaseException:
    if outcome["failure"] == "command":
        return CommandFailed(outcome["code"], outcome["status"], outcome["detail"])
    kind: type[BaseException] = {"cancelled": Cancelled, "reschedule": Reschedule}.get(outcome["failure"], RuntimeError)
    return kind(outcome["text"])


def failure_step(error: BaseException) -> dict[str, Any]:
    return {"step": "fail", "text": text_of(error), "traceback": traceback_of(error), "errors": errors_for_go(error)}
