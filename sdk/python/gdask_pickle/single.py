"""Pickle tasks one by one, so that workers load the same objects as they would on Dask."""

from __future__ import annotations

import functools
import io
import pickle
import sys
import types
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

import cloudpickle  # type: ignore[import-untyped]
from dask._task_spec import GraphNode, Task
from distributed.protocol.pickle import dumps as dask_dumps

PLAIN = frozenset([int, float, complex, bool, str, bytes, type(None)])  # immutable types

MAX_INLINE = 128 << 10  # bytes; a larger shared object is kept out of the tasks' pickles, which the scheduler must copy

# Sharing an object of one of these types has no effect on a task. Anything mutable
# inside such an object is tracked separately.
_STATELESS = (str, bytes, tuple, frozenset, type, types.FunctionType, types.BuiltinFunctionType, types.ModuleType)


class Definition(NamedTuple):
    """A function or class that workers cannot import, pickled by value."""

    data: bytes
    mentions_of_main: int
    mutable: dict[int, Any]  # the mutable objects that it refers to, by id
    buffers: tuple[()] = ()  # its arrays are part of the data


class TaskPickler:
    """Pickle the tasks of one graph, serializing each by-value function or class only once."""

    def __init__(self, cached: Callable[[Any], bytes | None] | None = None) -> None:
        """`cached` may return the pickle of a function that refers to nothing mutable."""
        self._cached = cached
        # Dask honors registered modules only if something else in the graph needs cloudpickle.
        self.everything_by_value = bool(cloudpickle.list_registry_pickle_by_value())
        self._definitions: dict[int, tuple[Any, Definition | None]] = {}  # holds each object so that its id is not reused
        self._last_function: Any = None  # of the latest call with plain arguments, for which _last is
        self._last: tuple[PlainCalls, Any, Definition | None]

    def dumps(self, node: GraphNode) -> tuple[bytes, list[Any], Definition | None]:
        """Return the pickle of a task, its out-of-band buffers, and the definition that it embeds."""
        buffers: list[Any] = []
        try:
            if not self.everything_by_value and (result := self._with_cached_definition(node, buffers)):
                return result[0], buffers, result[1]
        except Exception:
            pass
        buffers.clear()
        return self._pickle_whole(node, buffers), buffers, None

    def _pickle_whole(self, node: GraphNode, buffers: list[Any]) -> bytes:
        if self.everything_by_value:
            try:
                return bytes(cloudpickle.dumps(node, 5, buffer_callback=buffers.append))
            except Exception:  # Dask has serializers for more types
                buffers.clear()
        return bytes(dask_dumps(node, buffer_callback=buffers.append))

    def _with_cached_definition(self, node: GraphNode, buffers: list[Any]) -> tuple[bytes, Definition | None] | None:
        """Pickle a task with the standard pickler, or return None or raise if the result could differ from cloudpickle's."""
        value: Any = node
        if type(node) is Task and not node.data_producer:
            if type(node.func) is types.FunctionType and not node.kwargs and PLAIN.issuperset(map(type, node.args)):
                if node.func is not self._last_function:
                    definition = self._define(node.func)
                    self._last = PlainCalls(), Loaded(definition.data) if definition else node.func, definition
                    self._last_function = node.func
                calls, function, definition = self._last
                return calls.dumps(node.key, function, node.args), definition
            value = Call(node.key, node.func, node.args, node.kwargs)

        file = io.BytesIO()
        pickler = _Pickler(file, 5, buffer_callback=buffers.append)
        pickler.define = self._define
        pickler.dump(value)
        data = file.getvalue()
        used = pickler.used
        if data.count(b"__main__") != (used.mentions_of_main if used else 0):  # workers have a different __main__
            return None
        if used and used.mutable and not used.mutable.keys().isdisjoint(pickler.memo.copy()):
            return None  # the definition and an argument would get separate copies of one object
        return data, used

    def _define(self, value: Any) -> Definition | None:
        known = self._definitions.get(id(value))
        if known is not None:
            return known[1]

        definition = None if is_importable(value) else _definition(value, self._cached)
        if definition is None or len(definition.data) <= MAX_INLINE:  # many functions may refer to the same large object
            self._definitions[id(value)] = value, definition
        return definition


def size_with(data: bytes, buffers: list[Any]) -> int:
    """Return the size of a pickle and its out-of-band buffers, in bytes."""
    return len(data) + sum(memoryview(buffer).nbytes for buffer in buffers)


def is_importable(value: Any) -> bool:
    """Return whether workers can import a function or class."""
    with suppress(pickle.PicklingError, AttributeError):
        return b"__main__" not in pickle.dumps(value, 5)
    return False


def _definition(value: Any, cached: Callable[[Any], bytes | None] | None) -> Definition:
    """Pickle a function or class by value."""
    if cached and (data := cached(value)):
        return Definition(data, data.count(b"__main__"), {})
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
        if value is Task or (type(value) is not types.FunctionType and not isinstance(value, type)):
            return NotImplemented

        definition = self.define(value)
        if definition is None:
            return NotImplemented
        if self.used:
            raise pickle.PicklingError("two definitions may share globals, so they must be pickled together")
        self.used = definition
        return pickle.loads, (definition.data,)


class Loaded:
    """A wrapper around a pickle that unpickles to the original object."""

    def __init__(self, data: bytes) -> None:
        self.data = data

    def __reduce__(self) -> tuple[Any, ...]:
        return pickle.loads, (self.data,)


class Call:
    """A wrapper that unpickles to a Task. It is smaller and faster to pickle than the Task itself."""

    def __init__(self, key: Any, function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self.key = key
        self.function = function
        self.args = args
        self.kwargs = kwargs

    def __reduce__(self) -> tuple[Any, ...]:
        if self.kwargs:
            return functools.partial(Task, self.key, self.function, *self.args, **self.kwargs), ()
        return Task, (self.key, self.function, *self.args)


class PlainCalls:
    """Pickles calls of one function with PLAIN arguments, by inserting the function's opcodes into the pickle of a tuple.

    The result equals a pickled `Call`, for which the pickler would look up Task and the function every time.
    """

    def __init__(self) -> None:
        self._is_first = True  # a single call does not pay for finding the opcodes
        self._function = b""

    def dumps(self, key: Any, function: Any, args: tuple[Any, ...]) -> bytes:
        """Return the pickle of a call. The function must be the same every time."""
        if not self._is_first and type(key) is str and key.isascii() and len(key) < 256 and _can_insert(key, args):
            self._function = self._function or pickle.dumps(Call("", function, (), {}), 5)[_FUNCTION_START:_FUNCTION_END]
            data = pickle.dumps((key, None, *args), 5)
            if len(data) + len(self._function) < _ONE_FRAME:
                placeholder = _FRAME_HEADER + len(key) + (3 if len(args) < 2 else 4)  # a longer tuple begins with a mark
                frame = b"".join((_TASK, data[_FRAME_HEADER:placeholder], self._function, data[placeholder + 1 : -1], _APPLY))
                return data[:3] + len(frame).to_bytes(8, "little") + frame

        self._is_first = False
        return pickle.dumps(Call(key, function, args, {}), 5)


_FRAME_HEADER = 11  # bytes: the protocol, the opcode and the size
_ONE_FRAME = 60_000  # bytes; the pickler begins another frame after 64 KiB
_TASK = pickle.dumps(Task, 5)[_FRAME_HEADER:-1]
_APPLY = pickle.REDUCE + pickle.MEMOIZE + pickle.STOP
_FUNCTION_START = _FRAME_HEADER + len(_TASK) + 3  # behind an empty key
_FUNCTION_END = -len(pickle.TUPLE2 + pickle.MEMOIZE + _APPLY)
_NUMBERS = frozenset([int, float, bool, type(None)])


def _can_insert(key: str, args: tuple[Any, ...]) -> bool:
    """Return whether the arguments are small, and none refers to the memo, whose positions the function's opcodes would change."""
    if _NUMBERS.issuperset(map(type, args)):
        return True
    if sum(map(sys.getsizeof, args)) > _ONE_FRAME:  # they would be pickled twice
        return False
    return complex not in map(type, args) and len({id(key), *map(id, args)}) == 1 + len(args)
