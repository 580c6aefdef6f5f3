"""Proxies that let a test access objects in a worker process as if they were local."""

from __future__ import annotations

import inspect
import operator
import pickle
from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Any

import cloudpickle
import distributed
from distributed.worker_state_machine import TaskState

from upstream import request
from upstream.outside import InsideError

# Worker attributes that programs, plugins and libraries use. Attributes added by a test
# are also allowed.
SEEN = {
    (): {
        "address", "name", "id", "ip", "port", "status", "data", "plugins", "local_directory", "executors", "executor", "metrics",
        "extensions", "scheduler", "set_resources", "memory_manager", "log_event", "state", "identity",
    },
    ("state",): {"tasks", "actors", "nthreads", "executing", "executing_count", "long_running", "total_resources", "available_resources"},
    ("memory_manager",): {"memory_limit"},
}  # fmt: skip
SEEN_OF_TASKS = {"key", "state", "annotations", "priority", "nbytes", "exception_text", "resource_restrictions"}

OF_DASK = set(dir(distributed.Worker)) | set(inspect.get_annotations(distributed.Worker)) | set(dir(distributed.core.Server)) | {
    "monitor", "http_server", "rpc", "periodic_callbacks", "digests", "handlers", "stream_handlers", "_comms", "_deque_handler", "loop",
}  # fmt: skip


def is_seen(path: tuple[Any, ...], name: str) -> bool:
    """Return whether a test may read the named attribute of the object at path."""
    if path[:2] == ("state", "tasks") and len(path) == 3:
        return name in SEEN_OF_TASKS
    return path not in SEEN or name in SEEN[path] or not path and name not in OF_DASK


async def evaluate(dask_worker: Any, path: tuple[Any, ...], action: str, arguments: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
    """Apply an action to the object at path. Runs in the worker.

    Each path element is an attribute name, or an item key wrapped in a one-element list.
    """
    found = dask_worker
    for step in path:
        found = found[step[0]] if isinstance(step, list) else getattr(found, step)
    if action == "get":
        if path[-2:-1] == ("data",) or is_plain(found):
            return "value", found
        return "coroutine" if inspect.iscoroutinefunction(found) else "object", None
    result = found(*arguments, **keywords) if action == "call" else ACTIONS[action](found, *arguments)
    return await result if inspect.isawaitable(result) else result


def is_plain(value: Any) -> bool:
    if type(value) in (list, tuple, set):
        return all(map(is_plain, value))
    return value is None or isinstance(value, (str, bytes, int, float, Enum))


def comparable(value: Any) -> Any:
    return dict(value) if isinstance(value, Mapping) else value


def elements(value: Any) -> list[Any]:
    return [TaskState(item.key) if isinstance(item, TaskState) else item for item in value]


ACTIONS: dict[str, Any] = {
    "len": len, "bool": bool, "iter": elements, "set": setattr, "item": operator.setitem,
    "repr": repr, "in": operator.contains, "==": lambda found, other: comparable(found) == other,
}  # fmt: skip


class Remote:
    """A proxy for the object at a path from a worker or nanny."""

    def __init__(self, address: str, security: Any, path: tuple[Any, ...] = (), nanny: bool = False) -> None:
        self.__dict__.update(_address=address, _security=security, _path=path, _nanny=nanny)

    def _do(self, action: str, *arguments: Any, **keywords: Any) -> Any:
        fields = {"path": self._path, "action": action, "arguments": arguments, "keywords": keywords}
        return request.run(self._address, self._security, pickle.dumps(evaluate), cloudpickle.dumps(fields))

    def _step(self, step: Any) -> Any:
        further = Remote(self._address, self._security, (*self._path, step), self._nanny)
        kind, value = further._do("get")

        async def call(*arguments: Any, **keywords: Any) -> Any:
            return further(*arguments, **keywords)

        return {"value": value, "coroutine": call, "object": further}[kind]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        path = tuple(str(step) for step in self._path)
        if not self._nanny and not is_seen(path, name):
            raise InsideError(".".join(["Worker", *path, name]))
        if name in ("keys", "values", "items", "get") and self._path[-1:] in (("data",), ("tasks",), ("actors",), ("plugins",)):
            return getattr(Items(self), name)
        return self._step(name)

    def __getitem__(self, key: Any) -> Any:
        return self._step([key])

    def __setitem__(self, key: Any, value: Any) -> None:
        self._do("item", key, value)

    def __setattr__(self, name: str, value: Any) -> None:
        if not is_seen(self._path, name):
            raise InsideError(f"a change of Worker.{name}")
        self._do("set", name, value)

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        return self._do("call", *arguments, **keywords)

    def __contains__(self, item: Any) -> Any:
        return self._do("in", item)

    def __len__(self) -> Any:
        return self._do("len")

    def __bool__(self) -> Any:
        return self._do("bool")

    def __iter__(self) -> Iterator[Any]:
        return iter(self._do("iter"))

    def __eq__(self, other: object) -> Any:
        return self._do("==", dict(Items(other)) if isinstance(other, Remote) else other)

    def __hash__(self) -> int:
        return hash(repr(self._path))

    def __repr__(self) -> Any:
        return self._do("repr")


class Items(Mapping[Any, Any]):
    """Adds the Mapping methods to a proxy for a mapping in the worker."""

    def __init__(self, mapping: Remote) -> None:
        self.mapping = mapping

    def __getitem__(self, key: Any) -> Any:
        return self.mapping[key]

    def __iter__(self) -> Iterator[Any]:
        return iter(self.mapping)

    def __len__(self) -> int:
        return len(self.mapping)
