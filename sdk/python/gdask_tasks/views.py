"""Views that present this process's state like the attributes of a Dask worker."""

from __future__ import annotations

import asyncio
import threading
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping, Set
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from distributed.core import ConnectionPool
from distributed.worker import get_data_from_worker
from distributed.worker_state_machine import TaskState

if TYPE_CHECKING:
    from gdask_tasks.processapi import ProcessAPI
    from gdask_tasks.run import Run


def rows_of(process: ProcessAPI, key: Any) -> list[Any]:
    """Return the Go worker's (key, state, size, priority, resources) row for a task, in a list that may be empty."""
    try:
        return list(process.request("tasks", {"key": key}))
    except TypeError:  # not a valid key
        return []


class Transformed(Mapping[Any, Any]):
    """A view of a mapping that applies a function to each value."""

    def __init__(self, mapping: Mapping[Any, Any], transform: Callable[[Any, Any], Any]) -> None:
        self.mapping = mapping
        self.transform = transform

    def __getitem__(self, key: Any) -> Any:
        return self.transform(key, self.mapping[key])

    def __iter__(self) -> Iterator[Any]:
        return iter(list(self.mapping))

    def __len__(self) -> int:
        return len(self.mapping)


class Data(MutableMapping[Any, Any]):
    """All of the worker's results, whether they are in this process or elsewhere, such as on disk."""

    def __init__(self, process: ProcessAPI, connection_args: dict[str, Any], unreported: dict[Any, Any]) -> None:
        self.process = process
        self.connection_args = connection_args
        self.overrides = ChainMap({}, unreported)  # set by user code, or results being reported to plugins

    def __getitem__(self, key: Any) -> Any:
        if key in self.overrides:
            return self.overrides[key]
        if key not in self:
            raise KeyError(key)

        self.process.request("hold", {"key": key})
        with suppress(KeyError):  # numbers and the values of Go tasks stay in the worker
            return self.process.values[key]
        with ThreadPoolExecutor(1) as thread:  # the caller may be running an event loop
            return thread.submit(asyncio.run, self.copy_from_worker(key)).result()

    async def copy_from_worker(self, key: Any) -> Any:
        address = self.process.welcome["worker"]
        pool = await ConnectionPool(connection_args=self.connection_args)
        try:
            response: Any = {"status": "busy"}
            while response["status"] == "busy":
                response = await get_data_from_worker(pool, [key], address, who=address)
            return response["data"][key]
        finally:
            await pool.close()

    def __setitem__(self, key: Any, value: Any) -> None:
        self.overrides[key] = value

    def clear(self) -> None:
        self.overrides.clear()  # task results belong to the Go worker

    def __delitem__(self, key: Any) -> None:
        del self.overrides[key]

    def __contains__(self, key: Any) -> bool:
        return key in self.overrides or any(row[1] == "memory" for row in rows_of(self.process, key))

    def __iter__(self) -> Iterator[Any]:
        return iter(dict.fromkeys([*self.process.request("keys"), *self.overrides]))

    def __len__(self) -> int:
        return len(list(iter(self)))


def state_of(run: Run) -> TaskState:
    """Return the Dask TaskState for a running task."""
    return TaskState(
        run.key, state="long-running" if run.seceded else "executing", priority=tuple(run.priority), annotations=dict(run.annotations),
        start_time=run.start,
    )  # fmt: skip


class TaskStates(Mapping[Any, TaskState]):
    """The worker's tasks. Tasks that plugins follow are in the state last reported to the plugins."""

    def __init__(self, process: ProcessAPI, followed: Mapping[Any, TaskState]) -> None:
        self.process = process
        self.followed = followed

    def __getitem__(self, key: Any) -> TaskState:
        run = next((run for run in list(self.process.running.values()) if run.key == key), None)
        if followed := self.followed.get(key):
            if run:
                followed.annotations = dict(run.annotations)
                followed.priority = tuple(run.priority)
            return followed

        for _, state, nbytes, priority, resources in rows_of(self.process, key):
            task = state_of(run) if run else TaskState(key, priority=priority, nbytes=nbytes if state == "memory" else None)
            task.resource_restrictions = resources or {}
            if not (run and state == "executing"):  # this process learns first that a task seceded
                task.state = "ready" if state == "executing" and self.is_busy() else state  # sent ahead, but not started
            return task
        raise KeyError(key)

    def is_busy(self) -> bool:
        return len(Running(self.process, seceded=False)) >= int(self.process.welcome["threads"])

    def __iter__(self) -> Iterator[Any]:
        return (row[0] for row in self.process.request("tasks", {}))

    def __len__(self) -> int:
        return len(self.process.request("tasks", {}))


class Running(Set[TaskState]):
    """The set of executing tasks, or of seceded tasks."""

    def __init__(self, process: ProcessAPI, seceded: bool) -> None:
        self.process = process
        self.seceded = seceded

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
    """The threads of Dask's default executor. Task threads count as members until they secede."""

    def __init__(self, process: ProcessAPI) -> None:
        super().__init__()
        self.process = process

    def __contains__(self, thread: Any) -> bool:
        run = self.process.running.get(thread.ident)
        return not run.seceded if run else super().__contains__(thread)


class FreeResources(Mapping[str, float]):
    """The amount of each worker resource that is not in use by a task."""

    def __init__(self, process: ProcessAPI, total: Mapping[str, float]) -> None:
        self.process = process
        self.total = total

    def __getitem__(self, name: str) -> float:
        rows = self.process.request("tasks", {})
        used = [(resources or {}).get(name, 0) for _, state, _, _, resources in rows if state in ("executing", "long-running")]
        return self.total[name] - float(sum(used))

    def __iter__(self) -> Iterator[str]:
        return iter(self.total)

    def __len__(self) -> int:
        return len(self.total)
