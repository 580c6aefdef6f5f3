"""What tasks see of their worker: distributed.get_worker, get_client, secede and all that is made of them.

The worker is in Go. Whoever asks for it in Python gets a distributed.Worker that stands for it, see daskworker.py. It is made when somebody
asks for the first time, since most tasks never do.

The process uses the other functions here, too.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar, Token
from typing import TYPE_CHECKING, Any

import distributed.worker
import msgpack
from dask.context import thread_state
from distributed import threadpoolexecutor
from distributed.protocol.serialize import msgpack_encode_default

from gdask_tasks.seceding import ThreadState
from gdask_worker import changes

if TYPE_CHECKING:
    from gdask_tasks.daskworker import Worker


class LazyWorker:
    """The distributed.Worker of this process, which is made when it is needed."""

    def __init__(self, process: Any) -> None:
        self.process = process
        self.lock = threading.Lock()
        self.made: Worker | None = None
        self.preloads: tuple[list[str], list[Any]] = [], []  # names and arguments

    def get(self) -> Worker:
        with self.lock:
            if self.made is None:
                from gdask_tasks.daskworker import start_worker

                self.made = start_worker(self.process, *self.preloads)
            return self.made


class WorkerVariable:
    """Has the place of the context variable in which Dask keeps the worker of a task.

    It has no worker outside of tasks, such as in functions of Client.run, like Dask's.
    """

    def __init__(self, variable: ContextVar[Any], worker: LazyWorker) -> None:
        self.variable, self.worker = variable, worker

    def get(self) -> Any:
        if (worker := self.variable.get(None)) is not None:  # of a cluster that a task has started in this process
            return worker
        if not _in_task.get():
            raise LookupError("no task runs here")
        return self.worker.get()

    def set(self, worker: Any) -> Token[Any]:
        return self.variable.set(worker)

    def reset(self, token: Token[Any]) -> None:
        self.variable.reset(token)


class ExecutionState(Mapping[str, Any]):
    """What Dask has in the thread_state of tasks, where libraries look for the worker."""

    def __getitem__(self, name: str) -> Any:
        return _worker.get().execution_state[name]

    def __iter__(self) -> Iterator[str]:
        return iter(_worker.get().execution_state)

    def __len__(self) -> int:
        return len(_worker.get().execution_state)


_execution_state = ExecutionState()

_in_task: ContextVar[bool] = ContextVar("_in_task", default=False)  # goes along to other threads where tasks copy their context

_worker: LazyWorker


def started(process: Any) -> None:
    """Prepare Dask for tasks in this process. It is called once, before the first task."""
    global _worker
    changes.apply()
    _worker = LazyWorker(process)
    dask: Any = distributed.worker
    dask._worker_cvar = WorkerVariable(dask._worker_cvar, _worker)
    threadpoolexecutor.thread_state = ThreadState(process)


def stop(process: Any, timeout: float) -> None:
    """End what plugins and clients of tasks have begun. It is called before the process ends."""
    if _worker.made is not None:
        _worker.made.end(timeout)


def begin(process: Any, run: Any) -> None:
    """Prepare the calling thread for a task."""
    thread_state.key, thread_state.start_time, thread_state.execution_state = run.key, run.start, _execution_state
    _in_task.set(True)
    if _worker.made is not None and _worker.made.follows_tasks:
        _worker.made.transitions.await_beginning(run)


def end(process: Any, run: Any) -> None:
    """Undo what begin has done."""
    _in_task.set(False)
    del thread_state.key, thread_state.start_time, thread_state.execution_state


def finished(run: Any, result: dict[str, Any], outcome: Any) -> None:
    """Tell the plugins that follow tasks of a value or an exception, and add the metadata that they have written to the result."""
    worker = _worker.made
    if worker is not None and worker.follows_tasks and (metadata := worker.wait_for(worker.transitions.end(run, result, outcome))):
        with suppress(TypeError, ValueError):  # only msgpack reaches the scheduler
            result["metadata"] = msgpack.unpackb(msgpack.packb(metadata, default=msgpack_encode_default), strict_map_key=False)


def make_worker() -> None:
    """Make the worker before a coroutine runs. That happens in the event loop, which would wait for itself if the coroutine asked."""
    _worker.get()


def execute(executor: str, task: Any, inputs: dict[Any, Any]) -> Any:
    """Run a task in the executor that its annotation names."""
    return _worker.get().execute_in(executor, thread_state.key, task, inputs)


def forward(process: Any, frames: list[bytes]) -> list[bytes]:
    """Answer a message of Dask's protocol."""
    from gdask_tasks.forwarding import answer

    return answer(_worker, frames)


def actor(process: Any, key: Any, value: Any) -> Any:
    """Return what other tasks and clients get of an actor: Dask's Actor, which calls its methods."""
    from distributed.actor import Actor

    return Actor(type(value), process.welcome["worker"], key, _worker.get())


def transitions(process: Any, transitions: list[Any]) -> None:
    """Tell the plugins of users how tasks of the worker have changed."""
    if _worker.made is not None:
        _worker.made.loop.add_callback(_worker.made.transitions.tell, transitions)
