"""Encode the run specs of a graph. The scheduler's side is in core/scheduler/sharedspec."""

from __future__ import annotations

import heapq
import types
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from dask._task_spec import GraphNode, Task
from distributed.utils import ensure_memoryview

from gdask_pickle import REPEATED, SHARED
from gdask_pickle.groups import Template, template_of
from gdask_pickle.identity import Search
from gdask_pickle.pieces import Combination, Pieces
from gdask_pickle.single import MAX_INLINE, Definition, TaskPickler, size_with

LARGE_TASK = 10_000  # bytes; a larger task probably embeds data
MIN_GROUP_SIZE = 16  # tasks; finding what they share takes as long as pickling several
# A template pays for larger tasks than these. Without one, a call has the same run spec, and thus
# the same fingerprint, in every graph.
SMALL_TASK = 400  # bytes, apart from the definition
SMALL_DEFINITION = 10_000  # bytes

BARRIER_PREFIX = "shuffle-barrier-"  # the scheduler reads the run specs of these tasks

Spec = tuple[dict[str, Any], list[Any]]  # the header and the frames
Part = Template | Definition | Combination  # what a task may share: some data of its pickle, and its first buffers
Pickle = tuple[bytes, list[Any], Part | None, int]  # a task's own data and buffers, its part, and the part's offset in the data


class Large(NamedTuple):
    """A task that cannot be pickled until it is known which of its objects other tasks share."""

    key: Any
    found: list[Any]  # the result of Search.add
    alone: Pickle | None


class RunSpecs:
    """The run specs of one graph, which must be sent in the order of its tasks."""

    def __init__(self, nodes: Mapping[Any, GraphNode], cached: Callable[[Any], bytes | None] | None = None) -> None:
        """`cached` is passed to TaskPickler."""
        self._nodes = nodes
        self._pickler = TaskPickler(cached)
        self._shares_definitions = len(nodes) >= MIN_GROUP_SIZE
        self._parts: dict[int, tuple[int, Part]] = {}  # each part that was sent and its number, by its id
        self._sent: dict[int, tuple[int, int]] = {}  # the number of a part and the position in it, by the id of a buffer
        self._templates: dict[Any, Template] = {}  # by key
        if len(nodes) >= MIN_GROUP_SIZE:
            for keys in _groups(nodes):
                if template := self._template_for(keys, nodes):
                    self._templates.update(dict.fromkeys(keys, template))

    def __iter__(self) -> Iterator[Spec]:
        tasks = iter(self._nodes.items())
        for key, node in tasks:
            pickled, size = self._alone(key, node)
            if size > LARGE_TASK and len(self._nodes) > 1:
                yield from map(self._encode, self._with_large_objects(key, pickled, size, tasks))
            else:
                yield self._encode(pickled)

    def _with_large_objects(self, first: Any, alone: Pickle, size: int, rest: Iterator[tuple[Any, GraphNode]]) -> Iterator[Pickle]:
        """Pickle the graph's first large task, and all tasks after it."""
        search = Search()
        pending: deque[Pickle | Large] = deque([Large(first, search.add(self._nodes[first], size), alone)])
        sizes = {_kind(first): size}  # tasks of these kinds are probably large, and finding out would take long

        for key, node in rest:
            kind = _kind(key)
            if kind not in sizes:
                pickled, size = self._alone(key, node)
                if size <= LARGE_TASK:
                    pending.append(pickled)
                    continue
                sizes[kind] = size
            pending.append(Large(key, search.add(node, sizes[kind]), None))

        pieces = Pieces(search)
        while pending:
            task = pending.popleft()
            yield self._in_pieces(task, pieces) if isinstance(task, Large) else task

    def _in_pieces(self, task: Large, pieces: Pieces) -> Pickle:
        node = self._nodes[task.key]
        with suppress(Exception):  # Dask has serializers for more types
            if not _is_barrier(task.key) and (result := pieces.dumps(node, task.found)):
                return *result, 0
        return task.alone or self._alone(task.key, node)[0]

    def _alone(self, key: Any, node: GraphNode) -> tuple[Pickle, int]:
        """Return a task's pickle without pieces, and its size apart from a template."""
        template = self._templates.get(key) if self._templates else None
        if template and (own := template.dumps(node)):
            data, buffers = own
            return (data, buffers, template, 0), size_with(data, buffers) if buffers else len(data)

        data, buffers, definition = self._pickler.dumps(node)
        size = size_with(data, buffers) if buffers else len(data)
        if definition and self._shares_definitions and not _is_barrier(key):
            start = data.find(definition.data[:16])  # searching for all of it would take longer than pickling a short call
            if start >= 0 and data.startswith(definition.data, start):
                return (data[:start] + data[start + len(definition.data) :], buffers, definition, start), size
        return (data, buffers, None, 0), size

    def _encode(self, pickled: Pickle) -> Spec:
        """Encode a pickle. The first task that uses a part carries it."""
        data, buffers, part, offset = pickled
        frames = buffers and list(map(_frame, buffers))
        if part is None:
            return {"pickled-obj": data, "compression": [None] * len(frames)}, frames
        if known := self._parts.get(id(part)):
            return {SHARED: (known[0], 0, offset, data)}, frames

        number = len(self._parts)
        self._parts[id(part)] = number, part
        header: dict[str, Any] = {SHARED: (number, 1 + len(part.buffers), offset, data)}
        carried = [part.data]
        for position, buffer in enumerate(part.buffers, 1):
            if id(buffer) in self._sent:
                header.setdefault(REPEATED, []).append((position, *self._sent[id(buffer)]))
                carried.append(b"")
            else:
                self._sent[id(buffer)] = number, position
                carried.append(_frame(buffer))
        return header, carried + frames

    def _template_for(self, keys: list[Any], nodes: Mapping[Any, GraphNode]) -> Template | None:
        data, buffers, definition = self._pickler.dumps(nodes[keys[0]])
        defined = len(definition.data) if definition else 0
        if len(data) - defined <= SMALL_TASK and defined <= SMALL_DEFINITION and not buffers:
            return None
        if size_with(data, buffers) > MAX_INLINE:
            return None

        try:  # the order of a graph's tasks varies between processes, but its run specs should not
            chosen = [*heapq.nsmallest(2, keys), max(keys)]
        except TypeError:
            chosen = [*keys[:2], keys[-1]]
        return template_of([nodes[key] for key in chosen], self._pickler.everything_by_value or b"cloudpickle" in data)


def _frame(buffer: Any) -> Any:
    """Return the frame for a buffer. If possible, it is a bytes object, which the client can keep without copying it."""
    view = ensure_memoryview(buffer)
    return view.obj if type(view.obj) is bytes and len(view.obj) == view.nbytes else view


def _kind(key: Any) -> Any:
    """Return the name of a task's layer, or else the first word of its key."""
    return key[0] if type(key) is tuple and key else _word(key)


def _word(name: Any) -> str | None:
    return name.partition("-")[0].rstrip("0123456789") if type(name) is str else None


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
            calls[_word(name), id(function if type(function) is types.FunctionType else type(function))].append(key)

    for keys in calls.values():
        if len(keys) >= MIN_GROUP_SIZE and not any(map(_is_barrier, keys)):
            yield keys
