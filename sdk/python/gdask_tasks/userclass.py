"""Hold the worker's instances of the user's subclasses of gdask.WorkerClass.

This module is imported only if there is such a class, because it needs the gdask package.
"""

from __future__ import annotations

import json
import logging
import sys
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from numbers import Real
from typing import TYPE_CHECKING, Any, Protocol

from gdask import classconfig
from gdask.classes import WorkerClass, WorkerInfo
from gdask_program.logs import WorkerFormat, level_number

from . import classtasks, findclass, mainthread, stopping
from .processapi import ProcessAPI

if TYPE_CHECKING:
    from .localprogram import LocalProgram
    from .run import Run

TEARDOWN_GRACE = 1.0  # seconds that teardown waits for running tasks

instances: dict[str, WorkerClass] = {}  # those that are set up, by name and outermost first; see sdk/python/CONTRACT.md


class ClassHost(ProcessAPI, Protocol):
    """What a worker class needs from its process."""

    program: LocalProgram | None
    user_classes: UserClasses | None


def is_resource(item: tuple[Any, Any]) -> bool:
    return isinstance(item[0], str) and isinstance(item[1], Real) and float(item[1]) >= 0


def overrides(cls: type[WorkerClass], method: str) -> bool:
    return getattr(cls, method, None) is not getattr(WorkerClass, method, None)


def create(process: ClassHost, cls: type[WorkerClass], name: str, request: dict[str, Any]) -> WorkerClass:
    """Return an instance of one of the classes in a request, with its configuration."""
    config = json.loads(request["configs"][request["names"].index(name)] or "{}")
    classconfig.convert(cls, config)  # a subclass's constructor may skip this

    welcome = process.welcome
    instance = cls.__new__(cls)
    instance.worker = WorkerInfo(str(welcome["name"]), request["pool"], request["index"], welcome["threads"], logger_of(process))
    cls.__init__(instance, **config)
    return instance


def logger_of(process: ClassHost) -> logging.Logger:
    """Return a logger that writes to the worker's log, however the user's code configures the root logger."""
    logger = logging.getLogger("gdask.worker")
    handler = logging.StreamHandler(process.program.log if process.program else None)
    handler.setFormatter(WorkerFormat())
    logger.handlers = [handler]
    logger.propagate = False
    logger.setLevel(level_number(process.welcome.get("log_level") or "info"))
    return logger


class UserClasses:
    """Sets the instances up, passes tasks through them, and tears them down."""

    def __init__(self, process: ClassHost) -> None:
        self.process = process
        self.wrappers: tuple[WorkerClass, ...] = ()  # those that override execute
        self.calls: dict[int, classtasks.WorkerCall] = {}  # by the worker's ID, until execute returns
        # Threads are reused so that a class can keep thread-local state. The worker limits their number.
        self.threads = ThreadPoolExecutor(sys.maxsize, "gdask-execute")
        self.closing = threading.Lock()
        self.closer = threading.Thread(target=self.teardown, daemon=True)

    def add(self, cls: type[WorkerClass], name: str, request: dict[str, Any]) -> dict[str, float]:
        """Create and set up the next instance, and return its resources. Must be called on the main thread."""
        instance = create(self.process, cls, name, request)
        instance.setup()

        instances[name] = instance  # from here on, teardown is due
        if overrides(cls, "execute") or "execute" in vars(instance):
            self.wrappers += (instance,)

        resources = instance.resources()
        if not isinstance(resources, Mapping) or not all(map(is_resource, resources.items())):
            raise findclass.ClassError(f"resources returned {resources!r}; return a dict that maps names to numbers of at least 0")
        return {resource: float(amount) for resource, amount in resources.items()}

    def close(self, timeout: float | None = None) -> None:
        """Tear the instances down, or wait for an earlier call to do so."""
        with suppress(RuntimeError), self.closing:  # a thread starts only once
            self.closer.start()
        self.closer.join(timeout)

    def teardown(self) -> None:
        deadline = time.monotonic() + TEARDOWN_GRACE
        while (stopping.may_finish(self.process.running) or self.calls) and time.monotonic() < deadline:
            time.sleep(0.01)

        for instance in reversed(list(instances.values())):
            try:
                mainthread.call(instance.teardown)
            except BaseException:
                instance.worker.logger.exception("%s.teardown failed", type(instance).__name__)

    def execute(self, run: Run, function: Callable[[], Any]) -> Any:
        """Run a Python task through the classes."""
        return classtasks.execute(classtasks.PythonCall(run, function), self.wrappers)

    def step(self, request: dict[str, Any]) -> dict[str, Any] | None:
        """Handle a request about a task of another runtime. For execute and resume, return what the classes do next."""
        if request["op"] == "gdask-execute":
            call = self.calls[request["id"]] = classtasks.WorkerCall(request)
            self.threads.submit(mainthread.task_context.copy().run, call.serve, self.wrappers)
        elif request["op"] == "gdask-resume":
            call = self.calls[request["id"]]
            call.outcomes.put(request)
        elif request["op"] == "gdask-seceded":
            self.calls[request["id"]].secede()
            return None
        elif request["op"] == "gdask-rejoined":
            return self.calls[request["id"]].rejoin()
        else:  # the worker no longer waits, so a call to run must not either
            if abandoned := self.calls.pop(request["id"], None):
                abandoned.outcomes.put({"call": -1, "failure": "cancelled", "text": "the worker abandoned the task"})
            return None

        step = call.steps.get()
        if step["step"] != "run":
            self.calls.pop(request["id"], None)
        return step
