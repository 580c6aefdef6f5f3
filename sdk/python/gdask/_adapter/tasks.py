"""Encode tasks in the workers' format, so that the scheduler does not need Python to read them."""

from __future__ import annotations

import math
import operator
import types
from collections.abc import Callable, Collection, Mapping
from typing import Any

import msgpack
from dask.utils import format_bytes, funcname
from distributed.protocol.serialize import Pickled, ToPickle
from distributed.utils import thread_state  # type: ignore[attr-defined]

from gdask import taskoptions
from gdask._adapter import calldigests, shuffleplan
from gdask._adapter.graphs import Graph
from gdask._adapter.packed import Packed
from gdask._code import coderoots
from gdask_compat import steps
from gdask_compat.referents import definitions_in
from gdask_pickle import size_of
from gdask_pickle.runspecs import BARRIER_PREFIX, LARGE_TASK, RunSpecs

MAX_GRAPH_SIZE = 1 << 30  # bytes; the scheduler's limit for the part of a message that it decodes
TASK_OVERHEAD = 100  # bytes per task in that part, apart from keys
MAX_SEARCHED = 2000  # objects of a task, for its functions


def _number(value: Any) -> float:
    if not math.isfinite(number := float(value)):
        raise ValueError(f"priorities and resources must be finite numbers, got {value!r}")
    return number


def _workers(value: Any) -> list[str]:
    return [str(worker) for worker in (value if isinstance(value, (list, tuple, set, frozenset)) else [value])]


# The task field and the converter for each annotation that the scheduler interprets.
# Workers receive all annotations.
FIELDS: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "priority": ("priority", _number),
    "retries": ("retries", int),
    "workers": ("workers", _workers),
    "restrictions": ("workers", _workers),
    "allow_other_workers": ("allow_other_workers", bool),
    "loose_restrictions": ("allow_other_workers", bool),
    "resources": ("resources", lambda resources: {str(name): _number(amount) for name, amount in resources.items()}),
}


def message(tasks: list[dict[str, Any]], keys: Collection[Any], fifo_timeout: Any = 0, **pickled: Any) -> dict[str, Any]:
    """Return the message that submits encoded tasks. `pickled` holds optional fields of Dask's message."""
    submitting = thread_state.__dict__.get("key")  # getattr would raise and catch an error
    result = {"op": "update-graph", "gdask_tasks": tasks, "keys": keys, "submitting_task": submitting, "fifo_timeout": fifo_timeout}
    if pickled:
        result.update((name, ToPickle(value)) for name, value in pickled.items() if value)
    return result


def encode(
    graph: Graph, annotations: Mapping[str, Any], actors: Collection[Any], cached: Callable[[Any], bytes | None] | None = None
) -> tuple[list[dict[str, Any]], int]:
    """Return the encoded tasks of a graph, and the total size in bytes of the large ones.

    `annotations` apply to all tasks, unless a layer overrides them. `cached` may know the pickle of a function.
    """
    varying = bool(graph.annotations) or any(map(callable, annotations.values()))
    common = _fields({} if varying else annotations)
    specs = RunSpecs(graph.specs or graph.nodes, cached)
    search = taskoptions.Search() if taskoptions.in_use else None
    pack = msgpack.Packer().pack
    tasks = []
    large = 0

    for (key, node), (header, buffers) in zip(graph.nodes.items(), specs):
        if (size := size_of(header, buffers)) > LARGE_TASK:
            large += size
        if type(key) is str and key.startswith(BARRIER_PREFIX):
            shuffleplan.add(header, node)

        fields = _fields(_annotations_of(key, annotations, graph)) if varying else common
        spec = Pickled(header, buffers) if buffers or size > LARGE_TASK else Packed(header, pack)
        task = {"key": key, "run_spec": spec, **fields}
        if dependencies := node.dependencies:
            task["dependencies"] = list(dependencies)
        if order := graph.order.get(key):
            task["order"] = int(order)
        if actors and key in actors:
            task["actor"] = True
        if search:
            search.add_fields(node, task)
        tasks.append(task)

    _make_sendable(tasks)
    return tasks, large


def add_steps(graph: Graph, tasks: list[dict[str, Any]]) -> None:
    """Name the calls that Dask has fused into a graph's encoded tasks, so that admission plugins see them."""
    for (key, node), task in zip(graph.nodes.items(), tasks):
        if names := steps.other_names_of(node, key):
            task["steps"] = names


def add_functions(graph: Graph, tasks: list[dict[str, Any]]) -> None:
    """Name the user's functions in one task of each layer. A rerun must wait for them, and the key of a fused task omits them."""
    layers = {}
    for (key, node), task in zip(graph.nodes.items(), tasks):
        if type(key) is tuple:
            layers[key[:1]] = node, task
        elif calldigests.is_fused(node):
            layers[key] = node, task

    for node, task in layers.values():
        found = (each for each in definitions_in([node], MAX_SEARCHED) if type(each) is types.FunctionType or "__call__" in vars(each))
        if names := {funcname(each) for each in found if coderoots.is_users(str(each.__module__))}:
            task["functions"] = sorted(names)


def add_calls(graph: Graph, tasks: list[dict[str, Any]], calls: Mapping[Any, tuple[int, ...]]) -> None:
    """Identify the calls whose keys the user has named, so that the scheduler can tell them from others."""
    for key, task in zip(graph.nodes, tasks):
        if digests := calls.get(key):
            task["call_digests"] = digests


def fields_of(key: Any, annotations: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a single task with these annotations."""
    return _fields(_annotations_of(key, annotations, Graph({})))


def _annotations_of(key: Any, general: Mapping[str, Any], graph: Graph) -> dict[str, Any]:
    found = {name: value(key) if callable(value) else value for name, value in general.items()}
    found.update((name, values[key]) for name, values in graph.annotations.items() if values.get(key) is not None)
    return found


def _fields(annotations: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a task with these annotations."""
    fields: dict[str, Any] = {"runtime": "python"}
    if annotations:
        fields["annotations"] = annotations
    for name, value in annotations.items():
        if name in FIELDS and value is not None:
            field, convert = FIELDS[name]
            fields[field] = convert(value)
    return fields


def check_keys(keys: list[Any]) -> None:
    """Raise ValueError if a key cannot be sent, since a failure while sending would close the connection."""
    if _encoded_size(keys) is None:
        for key in keys:
            _encodable_key(key)


def check_size(count: int, key_size: int) -> None:
    """Raise ValueError if the scheduler would reject a graph of `count` tasks, whose keys and dependencies take `key_size` bytes."""
    if (size := key_size + TASK_OVERHEAD * count) > MAX_GRAPH_SIZE:
        raise ValueError(
            f"the graph's {count:,} tasks need about {format_bytes(size)} for keys and dependencies, and the limit is "
            f"{format_bytes(MAX_GRAPH_SIZE)}; use larger chunks, or persist the graph in parts")


def _make_sendable(tasks: list[dict[str, Any]]) -> None:
    size = _encoded_size([[task["key"] for task in tasks], [task.get("dependencies") for task in tasks]])
    if size is not None:
        check_size(len(tasks), size)
    else:
        for task in tasks:
            task["key"] = _encodable_key(task["key"])
            task["dependencies"] = [_encodable_key(key) for key in task.get("dependencies", ())]


def _encoded_size(value: Any) -> int | None:
    try:
        return len(msgpack.packb(value))
    except (TypeError, ValueError, OverflowError):
        return None


def _encodable_key(key: Any) -> Any:
    """Return an equal key without NumPy integers, or raise ValueError if the key cannot be sent."""
    try:
        return msgpack.unpackb(msgpack.packb(key, default=operator.index), use_list=False)
    except (TypeError, ValueError, OverflowError) as error:
        raise ValueError(f"invalid key {key!r}: use UTF-8 strings, 64-bit numbers, or tuples of those ({error})") from None
