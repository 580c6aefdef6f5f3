"""Encode calls in the workers' format, so that the scheduler does not need Python to read them."""

from __future__ import annotations

import functools
import pickle
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import dask.config
from dask._task_spec import GraphNode, Task
from dask.base import get_annotations
from dask.utils import parse_bytes
from distributed.protocol.pickle import dumps as dask_dumps
from distributed.protocol.serialize import Pickled
from distributed.utils import ensure_memoryview, thread_state  # type: ignore[attr-defined]

from gdask import functions

_bytes = functools.cache(parse_bytes)


def _texts(values: Any) -> list[str]:
    return [str(v) for v in (values if isinstance(values, Iterable) and not isinstance(values, str) else [values])]


# Converters for the annotations that the scheduler interprets. Other annotations are
# passed through to the worker.
CONVERSIONS: dict[str, Callable[[Any], Any]] = {
    "priority": float,
    "retries": int,
    "workers": _texts,
    "allow_other_workers": bool,
    "resources": lambda resources: {str(name): float(amount) for name, amount in resources.items()},
}


def message(nodes: Callable[[], Mapping[Any, GraphNode]], keys: Iterable[Any], options: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return a message that submits the calls in order, or None if they must be sent as a graph.

    `options` holds the keyword arguments of `distributed.Client._graph_to_futures`.
    """
    actor = options.get("actors") or False
    annotations = merge_annotations(options)
    if actor is not True and actor is not False or any(map(callable, annotations.values())):
        return None
    common: dict[str, Any] = {"runtime": "python"}
    if actor:
        common["actor"] = True
    if annotations:
        common["annotations"] = annotations
        common.update((kind, CONVERSIONS[kind](value)) for kind, value in annotations.items() if kind in CONVERSIONS)
    tasks = describe(nodes(), common)
    if tasks is None:
        return None
    return {
        "op": "update-graph",
        "gdask_tasks": tasks,
        "keys": list(keys),
        "submitting_task": getattr(thread_state, "key", None),
        "fifo_timeout": options.get("fifo_timeout", 0),
    }


def short_message(key: str, function: functions.Pickled, args: tuple[Any, ...]) -> dict[str, Any] | None:
    """Like `message`, for a single call without options. Return None unless all arguments are plain values."""
    if get_annotations() or not functions.PLAIN.issuperset(map(type, args)):
        return None
    pickled = pickle.dumps(_Call(key, function.in_calls, args, {}), 5)
    if len(pickled) > size_to_warn_of():
        return None
    run_spec = Pickled({"pickled-obj": pickled, "compression": []}, [])
    return {
        "op": "update-graph",
        "gdask_tasks": [{"key": key, "run_spec": run_spec, "runtime": "python"}],
        "keys": [key],
        "submitting_task": getattr(thread_state, "key", None),
        "fifo_timeout": 0,
    }


def size_to_warn_of() -> int:
    """Return the size in bytes above which calls are sent as a graph, so that Dask issues its usual warning."""
    return _bytes(dask.config.get("distributed.admin.large-graph-warning-threshold"))


def merge_annotations(options: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the annotations from `dask.annotate` with the call's options, which take precedence."""
    annotations = dict(get_annotations())
    for option, kind in (("user_priority", "priority"), ("workers", "workers"), ("retries", "retries"), ("resources", "resources")):
        if options.get(option):
            annotations[kind] = options[option]
    if options.get("allow_other_workers"):
        annotations["allow_other_workers"] = True
    return annotations


def describe(nodes: Mapping[Any, GraphNode], common: Mapping[str, Any]) -> list[dict[str, Any]] | None:
    """Encode tasks for the scheduler, adding the `common` fields. Return None if they exceed `size_to_warn_of()`."""
    largest = size_to_warn_of()
    pickler = TaskPickler()
    tasks = []
    for order, (key, node) in enumerate(nodes.items()):
        task = {"key": key, "run_spec": pickler.pickle(node), **common}
        if pickler.size > largest:
            return None
        if node.dependencies:
            task["dependencies"] = list(node.dependencies)
        if order:
            task["order"] = order
        tasks.append(task)
    return tasks


class TaskPickler:
    """Pickle tasks, serializing each by-value function once instead of once per call."""

    def __init__(self) -> None:
        self.size = 0  # total bytes pickled so far
        self._functions: dict[int, tuple[Any, Any, int]] = {}

    def pickle(self, node: GraphNode) -> Pickled:
        """Return the serialized form of a task."""
        buffers: list[Any] = []

        def keep(buffer: Any) -> None:
            buffers.append(ensure_memoryview(buffer))

        pickled = self._pickle_call(node, keep) if type(node) is Task and not node.data_producer else None
        if pickled is None:
            buffers.clear()
            pickled = dask_dumps(node, buffer_callback=keep)
        self.size += len(pickled) + sum(buffer.nbytes for buffer in buffers)
        return Pickled({"pickled-obj": pickled, "compression": [None] * len(buffers)}, buffers)

    def _pickle_call(self, task: Task, keep: Callable[[Any], None]) -> bytes | None:
        """Pickle a task with the standard pickler, or return None if its arguments require cloudpickle."""
        function, mentions = self._prepare(task.func)
        try:
            pickled = pickle.dumps(_Call(task.key, function, task.args, task.kwargs), 5, buffer_callback=keep)
        except Exception:
            return None
        return pickled if pickled.count(b"__main__") == mentions else None  # workers have a different __main__

    def _prepare(self, function: Any) -> tuple[Any, int]:
        """Return the object to pickle for a function, and how often its pickle mentions __main__."""
        known = self._functions.get(id(function))
        if known is None:
            lasting = functions.pickled(function)
            pickled = lasting.data if lasting else dask_dumps(function)
            in_calls = lasting.in_calls if lasting else functions.in_calls(function, pickled)
            # Keep a reference to the function so that its id is not reused.
            known = self._functions[id(function)] = (function, in_calls, pickled.count(b"__main__"))
        return known[1:]


class _Call:
    """A wrapper that unpickles to a Task. It is smaller and faster to pickle than the Task itself."""

    def __init__(self, key: Any, function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self.key, self.function, self.args, self.kwargs = key, function, args, kwargs

    def __reduce__(self) -> tuple[Any, ...]:
        if self.kwargs:
            return functools.partial(Task, self.key, self.function, *self.args, **self.kwargs), ()
        return Task, (self.key, self.function, *self.args)
