"""Pickle tasks so that workers load the same objects as they would on Dask."""

from __future__ import annotations

import functools
import io
import pickle
import types
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

import cloudpickle  # type: ignore[import-untyped]
from dask._task_spec import GraphNode, Task
from distributed.protocol.pickle import dumps as dask_dumps
from distributed.utils import ensure_memoryview

from gdask import functions

# Sharing an object of one of these types has no effect on a task. Anything mutable
# inside such an object is tracked separately.
_STATELESS = (str, bytes, tuple, frozenset, type, types.FunctionType, types.BuiltinFunctionType, types.ModuleType)


class Definition(NamedTuple):
    """A function or class that workers cannot import, pickled by value."""

    data: bytes
    mentions_of_main: int
    mutable: dict[int, Any]  # the mutable objects that it refers to, by id


class TaskPickler:
    """Pickle the tasks of one graph, serializing each by-value function or class only once."""

    def __init__(self) -> None:
        # Dask honors registered modules only if something else in the graph needs cloudpickle.
        self._everything_by_value = bool(cloudpickle.list_registry_pickle_by_value())
        self._definitions: dict[int, tuple[Any, Definition | None]] = {}  # holds each object so that its id is not reused

    def dumps(self, node: GraphNode) -> tuple[bytes, list[memoryview]]:
        """Return the pickle of a task and its out-of-band buffers."""
        buffers: list[Any] = []
        try:
            data = None if self._everything_by_value else self._with_cached_definition(node, buffers)
        except Exception:
            data = None
        if data is None:
            buffers.clear()
            data = self._as_a_whole(node, buffers)
        return data, [ensure_memoryview(buffer) for buffer in buffers] if buffers else []

    def _as_a_whole(self, node: GraphNode, buffers: list[Any]) -> bytes:
        if self._everything_by_value:
            try:
                return bytes(cloudpickle.dumps(node, 5, buffer_callback=buffers.append))
            except Exception:  # Dask has serializers for more types
                buffers.clear()
        return bytes(dask_dumps(node, buffer_callback=buffers.append))

    def _with_cached_definition(self, node: GraphNode, buffers: list[Any]) -> bytes | None:
        """Pickle a task with the standard pickler, or return None or raise if the result could differ from cloudpickle's."""
        value: Any = node
        if type(node) is Task and not node.data_producer:
            if type(node.func) is types.FunctionType and not node.kwargs and functions.PLAIN.issuperset(map(type, node.args)):
                definition = self._define(node.func)
                return pickle.dumps(Call(node.key, functions.Loaded(definition.data) if definition else node.func, node.args, {}), 5)
            value = Call(node.key, node.func, node.args, node.kwargs)
        file = io.BytesIO()
        pickler = _Pickler(file, 5, buffer_callback=buffers.append)
        pickler.define = self._define
        pickler.dump(value)
        data, used = file.getvalue(), pickler.used
        if data.count(b"__main__") != (used.mentions_of_main if used else 0):  # workers have a different __main__
            return None
        if used and used.mutable and not used.mutable.keys().isdisjoint(pickler.memo.copy()):
            return None  # the definition and an argument would get separate copies of one object
        return data

    def _define(self, value: Any) -> Definition | None:
        known = self._definitions.get(id(value))
        if known is None:
            known = self._definitions[id(value)] = value, _definition(value)
        return known[1]


def _definition(value: Any) -> Definition | None:
    """Pickle a function or class by value, or return None if workers can import it."""
    with suppress(pickle.PicklingError, AttributeError):
        if b"__main__" not in pickle.dumps(value, 5):
            return None
    if cached := functions.pickled(value):  # refers to nothing mutable
        return Definition(cached.data, cached.data.count(b"__main__"), {})
    file = io.BytesIO()
    pickler = cloudpickle.Pickler(file, 5)
    pickler.dump(value)
    mutable = {address: part for address, (_, part) in pickler.memo.copy().items() if not isinstance(part, _STATELESS)}
    return Definition(file.getvalue(), file.getvalue().count(b"__main__"), mutable)


class _Pickler(pickle.Pickler):
    """The standard pickler, extended to embed the cached pickle of one definition."""

    define: Callable[[Any], Definition | None]
    used: Definition | None = None

    def reducer_override(self, value: Any) -> Any:
        if value is Task or type(value) is not types.FunctionType and not isinstance(value, type):
            return NotImplemented
        definition = self.define(value)
        if definition is None:
            return NotImplemented
        if self.used:
            raise pickle.PicklingError("two definitions may share globals, so they must be pickled together")
        self.used = definition
        return pickle.loads, (definition.data,)


class Call:
    """A wrapper that unpickles to a Task. It is smaller and faster to pickle than the Task itself."""

    def __init__(self, key: Any, function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self.key, self.function, self.args, self.kwargs = key, function, args, kwargs

    def __reduce__(self) -> tuple[Any, ...]:
        if self.kwargs:
            return functools.partial(Task, self.key, self.function, *self.args, **self.kwargs), ()
        return Task, (self.key, self.function, *self.args)
