"""Worker classes written in Python. See core/docs/write-a-python-worker-class.md.

This module is imported by workers and by `gdask config check`, so it must not import Dask eagerly.
"""

from __future__ import annotations

import copy
import functools
import inspect
import logging
import sys
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from gdask import classconfig

if TYPE_CHECKING:
    from typing_extensions import dataclass_transform
else:

    def dataclass_transform(**options):
        return lambda cls: cls


@dataclass(frozen=True)
class WorkerInfo:
    """The worker that a `WorkerClass` instance belongs to. The defaults are for unit tests."""

    name: str = "0"
    pool: str = ""  # empty unless the cluster has named pools
    index: int = 0  # position among the pool's workers on this host, from 0
    threads: int = 1
    logger: logging.Logger = logging.getLogger("gdask.worker")  # noqa: RUF009  # loggers are shared by design


class CurrentTask(NamedTuple):
    """The task that the caller is running in."""

    key: Any
    priority: list[Any]  # lower values run first
    annotations: dict[str, Any]
    assigned: dict[str, str]  # what the worker class passed to this run, such as a GPU


_tested: ContextVar[CurrentTask | None] = ContextVar("gdask_tested_task", default=None)


def current_task() -> CurrentTask:
    """Return the running task, including the values that its worker class assigned to it.

    Raises ValueError outside of a task.
    """
    if (tested := _tested.get()) is not None:
        return tested
    if (program := sys.modules.get("gdask_program")) is not None:  # provided by gdask's workers
        return CurrentTask(*program.current_task())

    from distributed import get_worker

    try:
        worker = get_worker()
        state = worker.state.tasks[worker.get_current_task()]
    except (ValueError, LookupError, AttributeError):
        raise ValueError("no current task: current_task must be called from a task's function") from None
    return CurrentTask(state.key, list(state.priority or ()), dict(state.annotations or {}), {})


class Task:
    """One run of a task, as passed to `WorkerClass.execute`. It is valid until `execute` returns."""

    __slots__ = ()

    key: Any  # a string or a tuple
    runtime: str  # "python", or "go" for the functions of Go programs
    annotations: dict[str, Any]  # what the client attached to the task

    @property
    def prefix(self) -> str:
        """The task's prefix as the dashboard shows it, usually the name of its function."""
        from dask.utils import key_split

        return str(key_split(self.key))

    def run(self, assigned: Mapping[str, str] | None = None) -> Any:
        """Call the task's function and return its result, or raise its exception.

        The function reads `assigned` from `gdask.current_task().assigned`. Call this again to retry.
        """
        raise NotImplementedError("use Task.of to create a task")

    @staticmethod
    def of(func: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Task:
        """Return a task that calls `func`, to test `execute` without a cluster. Its attributes can be set."""
        return _LocalTask(f"{getattr(func, '__name__', 'call').strip('<>')}-0", functools.partial(func, *args, **kwargs))

    @staticmethod
    def _checked(assigned: Mapping[str, str] | None) -> dict[str, str]:
        """Copy assigned values. They are limited to strings so that a class behaves the same for every runtime."""
        for name, value in (assigned or {}).items():
            if not isinstance(name, str) or not isinstance(value, str):
                raise TypeError(f"assigned names and values must be strings, got {name!r}: {type(value).__name__}; convert it with str()")
        return dict(assigned or {})

    def __repr__(self) -> str:
        return f"<Task {self.key!r}, runtime {self.runtime}>"


class _LocalTask(Task):
    def __init__(self, key: str, call: Callable[[], Any]) -> None:
        self.key = key
        self.runtime = "python"
        self.annotations = {}
        self._call = call

    def run(self, assigned: Mapping[str, str] | None = None) -> Any:
        token = _tested.set(CurrentTask(self.key, [], self.annotations, self._checked(assigned)))
        try:
            return self._call()
        finally:
            _tested.reset(token)


class _Attached:
    """Holds `worker`, which type checkers would otherwise take for a configuration field."""

    worker: WorkerInfo = WorkerInfo()


@dataclass_transform(kw_only_default=True, eq_default=False)
class WorkerClass(_Attached):
    """The base of worker classes. Each worker has one instance, which wraps all of its tasks.

    Annotated attributes are the configuration; those without a default are required. Names that
    start with an underscore and `ClassVar` attributes are not part of it. The constructor also runs
    when a configuration is checked, so open files and connections in `setup`.
    """

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        for name in ("setup", "execute", "resources", "teardown"):
            method = getattr(cls, name)
            if inspect.iscoroutinefunction(method) or inspect.isgeneratorfunction(method) or not callable(method):
                raise TypeError(f"{cls.__name__}.{name} must be a regular method, without async or yield")

    def __init__(self, /, **config: Any) -> None:
        fields = classconfig.fields_of(type(self))
        values = {name: copy.deepcopy(field.default) for name, field in fields.items() if not field.required}
        vars(self).update(values | classconfig.convert(type(self), config))

    def setup(self) -> None:
        """Prepare the worker before it joins the cluster. An exception fails its start."""

    def execute(self, task: Task) -> Any:
        """Run a task and return its result. This is called concurrently, from each of the worker's threads."""
        return task.run()

    def resources(self) -> dict[str, float]:
        """Return the abstract resources that the worker provides. This is called once, after `setup`."""
        return {}

    def teardown(self) -> None:
        """Release what `setup` acquired. This is called when the worker shuts down."""

    def __repr__(self) -> str:
        return f"<worker class {type(self).__name__}>"  # the configuration may hold secrets


def _register_released_name() -> None:
    """Make this module known as gdask.classes, the only name that other releases have for it.

    Hosts look it up in sys.modules to recognize a WorkerClass, and pickles must load with any release of the package.
    """
    module = sys.modules[__name__]
    sys.modules["gdask.classes"] = module
    vars(sys.modules["gdask"])["classes"] = module

    for member in (WorkerInfo, CurrentTask, current_task, Task, _LocalTask, _Attached, WorkerClass):
        member.__module__ = "gdask.classes"


_register_released_name()
