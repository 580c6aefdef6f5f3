"""What the process knows, in the form that Dask's workers have for it."""

from __future__ import annotations

import asyncio
import threading
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping, Set
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from distributed.core import ConnectionPool
from distributed.worker import get_data_from_worker
from distributed.worker_state_machine import TaskState


def rows_of(process: Any, key: Any) -> list[Any]:
    """Return what the worker in Go knows of a task: a row with key, state, size, priority and resources, or none."""
    try:
        return list(process.request("tasks", {"key": key}))
    except TypeError:  # it cannot be a key
        return []


class Transformed(Mapping[Any, Any]):
    """A mapping that has something else in place of the values of another one."""

    def __init__(self, mapping: Mapping[Any, Any], transform: Callable[[Any, Any], Any]) -> None:
        self.mapping, self.transform = mapping, transform

    def __getitem__(self, key: Any) -> Any:
        return self.transform(key, self.mapping[key])

    def __iter__(self) -> Iterator[Any]:
        return iter(list(self.mapping))

    def __len__(self) -> int:
        return len(self.mapping)


class Data(MutableMapping[Any, Any]):
    """All results that the worker has: those in this process, and those that it has elsewhere, such as on disk."""

    def __init__(self, process: Any, connection_args: dict[str, Any], ending: dict[Any, Any]) -> None:
        self.process, self.connection_args = process, connection_args
        self.set_here = ChainMap({}, ending)  # by functions of users, and by tasks of whose end plugins are being told

    def __getitem__(self, key: Any) -> Any:
        if key in self.set_here:
            return self.set_here[key]
        if key not in self:
            raise KeyError(key)
        with suppress(KeyError):
            return self.process.values[key]
        with ThreadPoolExecutor(1) as thread:  # the caller may be in an event loop
            return thread.submit(asyncio.run, self.copy_from_worker(key)).result()

    async def copy_from_worker(self, key: Any) -> Any:
        pool = await ConnectionPool(connection_args=self.connection_args)
        try:
            answer: Any = {"status": "busy"}
            while answer["status"] == "busy":
                answer = await get_data_from_worker(pool, [key], self.process.welcome["worker"])
            return answer["data"][key]
        finally:
            await pool.close()

    def __setitem__(self, key: Any, value: Any) -> None:
        self.set_here[key] = value

    def clear(self) -> None:
        self.set_here.clear()  # results belong to the worker in Go

    def __delitem__(self, key: Any) -> None:
        del self.set_here[key]

    def __contains__(self, key: Any) -> bool:
        return key in self.set_here or any(row[1] == "memory" for row in rows_of(self.process, key))

    def __iter__(self) -> Iterator[Any]:
        return iter(dict.fromkeys([*self.process.request("keys"), *self.set_here]))

    def __len__(self) -> int:
        return len(list(iter(self)))


def state_of(run: Any) -> TaskState:
    """Return a task that runs as Dask's workers describe it."""
    return TaskState(
        run.key, state="long-running" if run.seceded else "executing", priority=tuple(run.priority), annotations=dict(run.annotations),
        start_time=run.start,
    )  # fmt: skip


class TaskStates(Mapping[Any, TaskState]):
    """The tasks of the worker. Those that plugins follow have the state of which the plugins were told last."""

    def __init__(self, process: Any, followed: Mapping[Any, TaskState]) -> None:
        self.process, self.followed = process, followed

    def __getitem__(self, key: Any) -> TaskState:
        run = next((run for run in list(self.process.running.values()) if run.key == key), None)
        if followed := self.followed.get(key):
            if run:
                followed.annotations, followed.priority = dict(run.annotations), tuple(run.priority)
            return followed
        for _, state, nbytes, priority, resources in rows_of(self.process, key):
            task = state_of(run) if run else TaskState(key, priority=priority, nbytes=nbytes if state == "memory" else None)
            task.resource_restrictions = resources or {}
            if not (run and state == "executing"):  # this process knows first that a task has seceded
                task.state = "ready" if state == "executing" and self.is_busy() else state  # it was sent in advance
            return task
        raise KeyError(key)

    def is_busy(self) -> bool:
        return len(Running(self.process, seceded=False)) >= int(self.process.welcome["threads"])

    def __iter__(self) -> Iterator[Any]:
        return (row[0] for row in self.process.request("tasks", {}))

    def __len__(self) -> int:
        return len(self.process.request("tasks", {}))


class Running(Set[TaskState]):
    """The tasks that occupy a thread, or those that have seceded."""

    def __init__(self, process: Any, seceded: bool) -> None:
        self.process, self.seceded = process, seceded

    def __iter__(self) -> Iterator[TaskState]:
        return (state_of(run) for run in list(self.process.running.values()) if run.seceded == self.seceded)

    def __contains__(self, task: Any) -> bool:
        return any(task.key == running.key for running in self)

    def __len__(self) -> int:
        return len(list(iter(self)))

    @classmethod
    def _from_iterable(cls, tasks: Iterable[Any]) -> set[Any]:
        return set(tasks)


class ExecutorThreads(set[threading.Thread]):
    """The threads of Dask's default executor. Those that run tasks here belong to them, until they secede."""

    def __init__(self, process: Any) -> None:
        super().__init__()
        self.process = process

    def __contains__(self, thread: Any) -> bool:
        run = self.process.running.get(thread.ident)
        return not run.seceded if run else super().__contains__(thread)


class FreeResources(Mapping[str, float]):
    """The amounts of the worker's resources that no task uses."""

    def __init__(self, process: Any, total: Mapping[str, float]) -> None:
        self.process, self.total = process, total

    def __getitem__(self, name: str) -> float:
        rows = self.process.request("tasks", {})
        used = [(resources or {}).get(name, 0) for _, state, _, _, resources in rows if state in ("executing", "long-running")]
        return self.total[name] - float(sum(used))

    def __iter__(self) -> Iterator[str]:
        return iter(self.total)

    def __len__(self) -> int:
        return len(self.total)
