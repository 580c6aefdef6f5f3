"""Calls in the form in which workers take them, so that the scheduler need not have Python read them."""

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


# How the scheduler reads annotations. It passes others on to the worker.
CONVERSIONS: dict[str, Callable[[Any], Any]] = {
    "priority": float,
    "retries": int,
    "workers": _texts,
    "allow_other_workers": bool,
    "resources": lambda resources: {str(name): float(amount) for name, amount in resources.items()},
}


def message(nodes: Callable[[], Mapping[Any, GraphNode]], keys: Iterable[Any], options: Mapping[str, Any]) -> dict[str, Any] | None:
    """The message that submits calls in this order, or None if only a graph can say what they mean.

    The options are those of `distributed.Client._graph_to_futures`.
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
    """The same for a call without options, or None if it has arguments that need more thought."""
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
    """Bytes of calls that have to go as a graph, since Dask then warns of them."""
    return _bytes(dask.config.get("distributed.admin.large-graph-warning-threshold"))


def merge_annotations(options: Mapping[str, Any]) -> dict[str, Any]:
    """The annotations of `dask.annotate` and those that are arguments of the call, which win."""
    annotations = dict(get_annotations())
    for option, kind in (("user_priority", "priority"), ("workers", "workers"), ("retries", "retries"), ("resources", "resources")):
        if options.get(option):
            annotations[kind] = options[option]
    if options.get("allow_other_workers"):
        annotations["allow_other_workers"] = True
    return annotations


def describe(nodes: Mapping[Any, GraphNode], common: Mapping[str, Any]) -> list[dict[str, Any]] | None:
    """The tasks as the scheduler reads them, with the common fields. None means that they are so large that Dask warns of them."""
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
    """Pickles tasks. A function that has to travel with its code is pickled once, and not for each of its calls."""

    def __init__(self) -> None:
        self.size = 0  # bytes of all tasks
        self._functions: dict[int, tuple[Any, Any, int]] = {}

    def pickle(self, node: GraphNode) -> Pickled:
        """The part of a message that has the task."""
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
        """The pickle of a task, or None if its arguments need more than Python's pickle."""
        function, mentions = self._prepare(task.func)
        try:
            pickled = pickle.dumps(_Call(task.key, function, task.args, task.kwargs), 5, buffer_callback=keep)
        except Exception:
            return None
        return pickled if pickled.count(b"__main__") == mentions else None  # workers have another __main__

    def _prepare(self, function: Any) -> tuple[Any, int]:
        """What to pickle in the place of a function, and how often that mentions __main__."""
        known = self._functions.get(id(function))
        if known is None:
            lasting = functions.pickled(function)
            pickled = lasting.data if lasting else dask_dumps(function)
            in_calls = lasting.in_calls if lasting else functions.in_calls(function, pickled)
            # The function is kept, too, so that no other one gets its identity.
            known = self._functions[id(function)] = (function, in_calls, pickled.count(b"__main__"))
        return known[1:]


class _Call:
    """Is unpickled as a task. Its pickle is shorter than that of the task itself, and takes less time."""

    def __init__(self, key: Any, function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self.key, self.function, self.args, self.kwargs = key, function, args, kwargs

    def __reduce__(self) -> tuple[Any, ...]:
        if self.kwargs:
            return functools.partial(Task, self.key, self.function, *self.args, **self.kwargs), ()
        return Task, (self.key, self.function, *self.args)
