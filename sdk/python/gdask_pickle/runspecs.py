"""Encode the run specs of a graph. The scheduler's side is in core/scheduler/sharedspec."""

from __future__ import annotations

import heapq
import types
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from dask._task_spec import GraphNode, Task
from distributed.utils import ensure_memoryview

from gdask_pickle import SHARED
from gdask_pickle.groups import Template, template_of
from gdask_pickle.single import Definition, TaskPickler

MIN_GROUP_SIZE = 16  # tasks; finding what they share takes as long as pickling several
# A template pays for larger tasks than these. Without one, a call has the same run spec, and thus
# the same fingerprint, in every graph.
SMALL_TASK = 400  # bytes, apart from the definition
SMALL_DEFINITION = 10_000  # bytes

BARRIER_PREFIX = "shuffle-barrier-"  # the scheduler reads the run specs of these tasks


class RunSpecs:
    """The run specs of one graph, which must be sent in the order in which they are encoded."""

    def __init__(self, nodes: Mapping[Any, GraphNode], shares: bool, cached: Callable[[Any], bytes | None] | None = None) -> None:
        """`shares` says that the scheduler accepts shared parts. `cached` is passed to TaskPickler."""
        self._pickler = TaskPickler(cached)
        self._shares = shares and len(nodes) >= MIN_GROUP_SIZE
        self._parts: dict[int, int] = {}  # the number of each part that was sent, by the id of its Template or Definition
        self._templates: dict[Any, Template] = {}  # by key
        if len(nodes) >= MIN_GROUP_SIZE:
            for keys in _groups(nodes):
                if template := self._template_for(keys, nodes):
                    self._templates.update(dict.fromkeys(keys, template))

    def encode(self, key: Any, node: GraphNode) -> tuple[dict[str, Any], list[Any]]:
        """Return the header and the frames of a task's run spec."""
        template = self._templates.get(key) if self._templates else None
        if template and (own := template.dumps(node)):
            data, buffers = own
            if self._shares:
                return self._without(template, template.buffers, 0, data, buffers)
            return _whole(template.data + data, template.buffers + buffers)

        data, buffers, definition = self._pickler.dumps(node)
        if definition and self._shares and not _is_barrier(key):
            start = data.find(definition.data[:16])  # searching for all of it would take longer than pickling a short call
            if start >= 0 and data.startswith(definition.data, start):
                return self._without(definition, [], start, data[:start] + data[start + len(definition.data) :], buffers)
        return _whole(data, buffers)

    def _without(
        self, part: Template | Definition, part_buffers: list[Any], offset: int, data: bytes, buffers: list[Any],
    ) -> tuple[dict[str, Any], list[Any]]:
        """Encode a pickle that lacks a part at an offset. The first task that uses the part carries it."""
        number = self._parts.get(id(part))
        carried = 0
        if number is None:
            number = self._parts[id(part)] = len(self._parts)
            buffers = [part.data, *part_buffers, *buffers]
            carried = 1 + len(part_buffers)
        return {SHARED: (number, carried, offset, data)}, buffers and list(map(ensure_memoryview, buffers))

    def _template_for(self, keys: list[Any], nodes: Mapping[Any, GraphNode]) -> Template | None:
        data, buffers, definition = self._pickler.dumps(nodes[keys[0]])
        defined = len(definition.data) if definition else 0
        if len(data) - defined <= SMALL_TASK and defined <= SMALL_DEFINITION and not buffers:
            return None

        try:  # the order of a graph's tasks varies between processes, but its run specs should not
            chosen = [*heapq.nsmallest(2, keys), max(keys)]
        except TypeError:
            chosen = [*keys[:2], keys[-1]]
        return template_of([nodes[key] for key in chosen], self._pickler.everything_by_value or b"cloudpickle" in data)


def _whole(data: bytes, buffers: list[Any]) -> tuple[dict[str, Any], list[Any]]:
    return {"pickled-obj": data, "compression": [None] * len(buffers)}, buffers and list(map(ensure_memoryview, buffers))


def _is_barrier(key: Any) -> bool:
    return type(key) is str and key.startswith(BARRIER_PREFIX)


def _groups(nodes: Mapping[Any, GraphNode]) -> Iterator[list[Any]]:
    """Yield the keys of tasks that are probably similar: large layers, and then calls of one function under similar names."""
    layers: defaultdict[Any, list[Any]] = defaultdict(list)
    for key, node in nodes.items():
        if isinstance(node, Task):
            layers[key[0] if type(key) is tuple and key else None].append(key)

    calls: defaultdict[Any, list[Any]] = defaultdict(list)
    for layer, keys in layers.items():
        if layer is not None and len(keys) >= MIN_GROUP_SIZE:
            yield keys
            continue
        for key in keys:
            name = key if layer is None else layer
            function = nodes[key].func  # type: ignore[attr-defined]
            word = name.partition("-")[0].rstrip("0123456789") if type(name) is str else None
            calls[word, id(function if type(function) is types.FunctionType else type(function))].append(key)

    for keys in calls.values():
        if len(keys) >= MIN_GROUP_SIZE and not any(map(_is_barrier, keys)):
            yield keys
