"""What the process knows, in the form that Dask's workers have for it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping, Set
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from dask.sizeof import sizeof
from distributed.core import ConnectionPool
from distributed.worker import get_data_from_worker
from distributed.worker_state_machine import TaskState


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

    def __init__(self, process: Any, connection_args: dict[str, Any]) -> None:
        self.process, self.connection_args = process, connection_args
        self.set_here: dict[Any, Any] = {}  # by functions of users

    def __getitem__(self, key: Any) -> Any:
        for values in self.set_here, self.process.values:
            if key in values:
                return values[key]
        if key not in self:
            raise KeyError(key)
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
        return key in self.set_here or key in self.process.values or key in self.process.request("keys")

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
    """The tasks that run here, those that plugins follow, and those whose results are here."""

    def __init__(self, process: Any, data: Mapping[Any, Any], followed: Mapping[Any, TaskState]) -> None:
        self.process, self.data, self.followed = process, data, followed

    def __getitem__(self, key: Any) -> TaskState:
        for run in list(self.process.running.values()):
            if run.key == key:
                return state_of(run)
        if task := self.followed.get(key):
            return task
        if key not in self.data:
            raise KeyError(key)
        value = self.process.values.get(key)
        return TaskState(key, state="memory", nbytes=sizeof(value), type=type(value))

    def __iter__(self) -> Iterator[Any]:
        return iter(dict.fromkeys([*(run.key for run in list(self.process.running.values())), *self.followed, *self.data]))

    def __len__(self) -> int:
        return len(list(iter(self)))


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
