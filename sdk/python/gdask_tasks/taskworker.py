"""The worker API for tasks: distributed.get_worker, get_client, secede and everything built on them.

The real worker is written in Go. Python code gets a distributed.Worker proxy instead; see
daskworker.py. The proxy is created on first use, because most tasks never need it.

This module also contains the hooks that the process calls.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from contextvars import Context, ContextVar, Token, copy_context
from typing import TYPE_CHECKING, Any

import distributed.worker
import msgpack
from dask.context import thread_state
from distributed import threadpoolexecutor
from distributed.protocol.serialize import msgpack_encode_default
from distributed.utils import set_thread_state

import gdask_program
from gdask_tasks import mainthread, outages, output, semaphores, sentenvironment
from gdask_tasks.run import Run, context_run
from gdask_tasks.seceding import ThreadState
from gdask_worker import changes, taskclient

if TYPE_CHECKING:
    from gdask_tasks.contract import Result
    from gdask_tasks.daskworker import Worker
    from gdask_tasks.processapi import ProcessAPI


class LazyWorker:
    """Holds this process's distributed.Worker, and creates it on first use."""

    def __init__(self, process: ProcessAPI) -> None:
        self.process = process
        self.lock = threading.Lock()
        self.instance: Worker | None = None
        self.preloads: tuple[list[str], list[Any]] = [], []  # (names, arguments)

    def get(self) -> Worker:
        if self.instance is not None:
            return self.instance
        if self.process.is_forked():  # Dask turns this error into "No worker found"
            raise LookupError("the worker object cannot be created in a forked child")

        with self.lock:
            if self.instance is None:
                from gdask_tasks.daskworker import start_worker

                self.instance = start_worker(self.process, *self.preloads)
            return self.instance


class WorkerVariable:
    """A replacement for the context variable in which Dask stores the current task's worker.

    Like Dask's, it is unset outside of tasks, for example in functions called by Client.run.
    """

    def __init__(self, variable: ContextVar[Any], worker: LazyWorker) -> None:
        self.variable = variable
        self.worker = worker

    def get(self) -> Any:
        if (worker := self.variable.get(None)) is not None:  # set by an in-process cluster that a task started
            return worker
        if context_run.get() is None:
            raise LookupError("not running in a task")
        return self.worker.get()

    def set(self, worker: Any) -> Token[Any]:
        return self.variable.set(worker)

    def reset(self, token: Token[Any]) -> None:
        self.variable.reset(token)


class ExecutionState(Mapping[str, Any]):
    """A lazy `thread_state.execution_state`, which libraries use to find the worker."""

    def __getitem__(self, name: str) -> Any:
        return _worker.get().execution_state[name]

    def __iter__(self) -> Iterator[str]:
        return iter(_worker.get().execution_state)

    def __len__(self) -> int:
        return len(_worker.get().execution_state)


_execution_state = ExecutionState()

_assigned: ContextVar[dict[str, str] | None] = ContextVar("_assigned", default=None)  # by a class in Python

_worker: LazyWorker


def started(process: ProcessAPI) -> None:
    """Set up Dask to run tasks in this process. Called once, before the first task."""
    global _worker
    if sentenvironment.is_in_use():  # nanny plugins belong to other programs, whose directories would hide the sent code
        os.environ.pop(changes.DIRECTORY, None)
    changes.apply()
    semaphores.free_when_unused()
    _worker = LazyWorker(process)
    dask: Any = distributed.worker
    dask._worker_cvar = WorkerVariable(dask._worker_cvar, _worker)
    threadpoolexecutor.thread_state = ThreadState(process)
    gdask_program._dask_task = current_task


def stop(process: ProcessAPI, timeout: float) -> None:
    """Tear down plugins and the client used by tasks. Called before the process exits."""
    if _worker.instance is not None:
        _worker.instance.shut_down(timeout)


def begin(process: ProcessAPI, run: Run) -> None:
    """Prepare the calling thread for a task. Called before each one, so it must be fast."""
    thread_state.key = run.key
    thread_state.start_time = run.start
    thread_state.execution_state = _execution_state
    context_run.set(run)
    if _worker.instance is not None and _worker.instance.follows_tasks:
        _worker.instance.transitions.wait_for_start(run)


def new_context(run: Run) -> Context:
    """Return the context variables for one task. As in Dask, its changes are invisible to other tasks."""
    context = mainthread.task_context.copy()
    context.run(context_run.set, run)
    return context


def current_task() -> gdask_program.Task | None:
    """Return the task that the caller is running in, if any."""
    run = context_run.get()
    assigned = _assigned.get()
    if run is None:
        return None
    return gdask_program.Task(run.key, run.priority, run.annotations, dict(run.assigned if assigned is None else assigned))


def is_current(run: Run) -> bool:
    """Return whether the caller has the thread and the context of a run."""
    return context_run.get() is run and _worker.process.current_run() is run


def call_as(run: Run, assigned: dict[str, str], function: Callable[..., Any], *args: Any) -> Any:
    """Call a run's function with assigned values. A worker class may do this from any thread."""
    context = copy_context() if context_run.get() is run else new_context(run)
    context.run(_assigned.set, assigned)
    with set_thread_state(key=run.key, start_time=run.start, execution_state=_execution_state):
        return context.run(function, *args)


def end(process: ProcessAPI, run: Run) -> None:
    """Undo the effects of `begin`, in the same thread. Wait until the task's fire-and-forget submissions are safe."""
    context_run.set(None)
    del thread_state.key, thread_state.start_time, thread_state.execution_state
    if output.printing and run.key in output.printing:
        output.finish(process, run.key)

    handovers = taskclient.handovers
    if handovers and (run.key in handovers or None in handovers) and (error := _worker.get().wait_for(taskclient.confirm(run.key))):
        run.hidden_error = error
    if run.client is not None and run.client.status in ("closing", "closed") and outages.happened_during(run, 0):
        # The task may have skipped the results of the futures that were cancelled.
        run.hidden_error = ConnectionError("the task's client closed during an outage of the scheduler")


def finished(run: Run, result: Result, outcome: Any) -> None:
    """Report a task's value or exception to subscribed plugins, and add their metadata to the result."""
    worker = _worker.instance
    if worker is not None and worker.follows_tasks and (metadata := worker.wait_for(worker.transitions.end(run, result, outcome))):
        with suppress(TypeError, ValueError):  # metadata must be msgpack serializable to reach the scheduler
            result["metadata"] = msgpack.unpackb(msgpack.packb(metadata, default=msgpack_encode_default), strict_map_key=False)


def ensure_worker() -> None:
    """Create the worker before a coroutine task runs. Creating it from within the event loop would deadlock."""
    _worker.get()


def execute(executor: str, run: Run, task: Any, inputs: dict[Any, Any]) -> Any:
    """Run a task in the executor named by its annotation."""
    return _worker.get().execute_in(executor, run, task, inputs)


def lazy_worker() -> LazyWorker:
    """Return the holder of this process's distributed.Worker."""
    return _worker


def actor(process: ProcessAPI, key: Any, value: Any) -> Any:
    """Return the Dask Actor proxy through which other tasks and clients call an actor's methods."""
    from distributed.actor import Actor

    return Actor(type(value), process.welcome["worker"], key, _worker.get())


def transitions(process: ProcessAPI, transitions: list[Any]) -> None:
    """Pass the worker's task transitions to user plugins."""
    if _worker.instance is not None:
        _worker.instance.loop.add_callback(_worker.instance.transitions.notify, transitions)
