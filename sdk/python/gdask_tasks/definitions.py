"""Create the functions that clients pickle by value, without unpickling them for every task.

As in Dask, each task gets a new function with its own globals. Only what a task cannot modify is shared.
"""

from __future__ import annotations

import functools
import io
import pickle
import re
import sys
import types
from collections.abc import Sequence
from typing import Any

from dask._task_spec import Task

MAX_CACHE_ENTRIES = 128  # functions
MAX_CACHED_SIZE = 32 << 10  # bytes

# These only assemble a function from its parts, so calling them has no other effect.
_ASSEMBLERS = frozenset(["_make_function", "_function_setstate", "_builtin_type", "_make_cell", "_make_empty_cell"])
_IMMUTABLE = frozenset([int, float, complex, bool, str, bytes, type(None)])


class Import:
    """Stands for a module or one of its names. It is not callable, so a pickle that would run code fails to load."""

    __slots__ = ("module", "path")

    def __init__(self, module: str, *path: str) -> None:
        self.module = module
        self.path = path

    def resolve(self) -> Any:
        """Return the object as it is now, since its module may have been reloaded or patched."""
        __import__(self.module)
        return functools.reduce(getattr, self.path, sys.modules[self.module])


class Prototype(pickle.Unpickler):
    """A function that refers only to immutable values and imports. The constructor raises for any other pickle."""

    def __init__(self, data: bytes) -> None:
        super().__init__(io.BytesIO(data))
        self._modules: list[str] = []  # includes the submodules that the function reaches through their packages
        function = self._function = self.load()
        self._cells = [cell.cell_contents for cell in function.__closure__ or ()]
        self._imported = {name: value for name, value in function.__globals__.items() if type(value) is Import}

        scope = [value for name, value in function.__globals__.items() if name != "__builtins__"]
        resolved = [*scope, *self._cells, *function.__annotations__.values(), *(function.__kwdefaults__ or {}).values()]
        shared = (function.__defaults__, function.__doc__, function.__module__, function.__code__)
        if vars(function) or not _is_immutable(shared) or not all(type(value) is Import or _is_immutable(value) for value in resolved):
            raise TypeError("tasks could modify a part of the function")

    def find_class(self, module: str, name: str) -> Any:
        if module == "cloudpickle.cloudpickle" and name in _ASSEMBLERS:
            return super().find_class(module, name)
        if module == "cloudpickle.cloudpickle" and name == "subimport":
            return self._add_module
        return Import(module, *name.split("."))

    def _add_module(self, name: str) -> Import:
        self._modules.append(name)
        return Import(name)

    def instantiate(self) -> types.FunctionType:
        """Return what unpickling would."""
        for module in self._modules:
            __import__(module)

        original = self._function
        scope = original.__globals__.copy()
        for name, value in self._imported.items():
            scope[name] = value.resolve()

        closure = tuple(types.CellType(_resolved(value)) for value in self._cells) if self._cells else None
        function = types.FunctionType(original.__code__, scope, original.__name__, original.__defaults__, closure)
        function.__qualname__ = original.__qualname__
        function.__module__ = original.__module__
        function.__doc__ = original.__doc__
        if original.__annotations__:
            function.__annotations__ = {name: _resolved(value) for name, value in original.__annotations__.items()}
        if original.__kwdefaults__ is not None:
            function.__kwdefaults__ = {name: _resolved(value) for name, value in original.__kwdefaults__.items()}
        return function


def _resolved(value: Any) -> Any:
    return value.resolve() if type(value) is Import else value


def _is_immutable(value: Any) -> bool:
    kind = type(value)
    if kind is types.CodeType:
        return _is_immutable(value.co_consts)
    return all(map(_is_immutable, value)) if kind is tuple or kind is frozenset else kind in _IMMUTABLE


@functools.lru_cache(MAX_CACHE_ENTRIES)
def _prototype(data: bytes) -> Prototype | None:
    try:
        return Prototype(data)
    except Exception:
        return None


# The start of a gdask_pickle.single.Call with an embedded definition: a frame, Task, a string key, and pickle.loads.
_CALL = re.compile(
    rb"\x80\x05\x95.{8}\x8c\x0fdask\._task_spec\x94\x8c\x04Task\x94\x93\x94"
    rb"(\(?\x8c.[ -~]*\x94)"
    rb"\x8c\x07_pickle\x94\x8c\x05loads\x94\x93\x94(?=B)",
    re.DOTALL,
)
_APPLY = pickle.MEMOIZE + pickle.TUPLE1 + pickle.MEMOIZE + pickle.REDUCE + pickle.MEMOIZE  # follows the definition

# The unpickler accepts any object as a buffer, which is the only fast way to fill its memo.
PROTOCOL = b"\x80\x05"
_PUSH = pickle.NEXT_BUFFER + pickle.MEMOIZE
REMEMBER = _PUSH + pickle.POP
_BEFORE_KEY = PROTOCOL + 2 * REMEMBER + _PUSH
_AFTER_KEY = 5 * REMEMBER + _PUSH


def loads(data: bytes, buffers: Sequence[Any]) -> Any:
    """Return what pickle.loads returns."""
    call = _CALL.match(data) if len(data) <= MAX_CACHED_SIZE else None
    if call is None:
        return pickle.loads(data, buffers=buffers)

    start = call.end() + 5  # behind the opcode and the size
    end = start + int.from_bytes(data[start - 4 : start], "little")
    definition = data[start:end]
    prototype = _prototype(definition)
    if prototype is None or not data.startswith(_APPLY, end):
        return pickle.loads(data, buffers=buffers)

    try:
        function = prototype.instantiate()
    except AttributeError:  # pickle has a better message for a name that a module lacks
        return pickle.loads(data, buffers=buffers)

    # The arguments refer to earlier objects by their position in the memo, so it must be filled as the original would.
    known = "dask._task_spec", "Task", Task, "_pickle", "loads", pickle.loads, definition, (definition,), function
    return pickle.loads(b"".join((_BEFORE_KEY, call[1], _AFTER_KEY, data[end + len(_APPLY) :])), buffers=(*known, *buffers))
