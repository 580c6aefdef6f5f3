"""Give each task its own pandas objects, so that assigning to a column changes neither stored data nor another task's input."""

from __future__ import annotations

import copy
import functools
import gc
import sys
from collections import Counter, deque
from itertools import compress
from typing import Any

from dask import _task_spec

from .lazycopies import LazyDict, LazyList, copy_lazily

CONTAINERS = (list, tuple, dict, deque)

# Searching all records of a bag's partition would take as long as the task, so deeper levels are sampled.
MAX_SEARCHED = 256  # containers per level
MAX_DEPTH = 8

MAX_EAGER = 16  # items of a list or dict that are copied whether or not the task uses them


def _classes() -> tuple[type, ...]:
    pandas: Any = sys.modules.get("pandas")
    try:
        return (pandas.DataFrame, pandas.Series, pandas.Index) if pandas else ()
    except AttributeError:  # another thread is importing it
        return ()


def holds_pandas(value: Any) -> bool:
    """Return whether a value is a pandas object, or has one inside its lists, tuples, dicts and deques."""
    classes = _classes()
    if not classes or not isinstance(value, CONTAINERS):
        return isinstance(value, classes)

    level = [value]
    for _ in range(MAX_DEPTH):
        items = gc.get_referents(*level[:: len(level) // MAX_SEARCHED | 1])
        kinds = set(map(type, items))
        if any(issubclass(kind, classes) for kind in kinds):
            return True

        nested = {kind for kind in kinds if issubclass(kind, CONTAINERS)}
        if not nested:
            break
        level = items if nested == kinds else list(compress(items, map(nested.__contains__, map(type, items))))
    return False


def copy_of(value: Any, copies: dict[int, Any]) -> Any:
    """Return a value with copies of its pandas objects, and of the containers that lead to them. Everything else is shared."""
    if id(value) in copies:
        return copies[id(value)]

    if isinstance(value, _classes()):
        copies[id(value)] = _copy_object(value)
    elif isinstance(value, CONTAINERS):
        copies[id(value)] = value  # it may contain itself
        copies[id(value)] = _copy_container(value, copies)
    return copies.get(id(value), value)


def _copy_container(value: Any, copies: dict[int, Any]) -> Any:
    if len(value) > MAX_EAGER:
        if not holds_pandas(value):
            return value
        if type(value) in (dict, list, LazyDict, LazyList):
            return copy_lazily(value, functools.partial(copy_of, copies=copies))

    items = list(value.items() if isinstance(value, dict) else enumerate(value))
    changed = {place: new for place, item in items if (new := copy_of(item, copies)) is not item}
    if not changed:
        return value

    try:
        if isinstance(value, tuple):
            new = tuple.__new__(type(value), (changed.get(place, item) for place, item in items))
            getattr(new, "__dict__", {}).update(getattr(value, "__dict__", ()))
            return new

        new = copy.copy(value)
        for place, item in changed.items():
            new[place] = item
        return new
    except Exception:  # a subclass may be read-only
        return value


def _copy_object(value: Any) -> Any:
    # Without copy-on-write, `frame["a"] *= 2` writes to the memory that a shallow copy shares.
    pandas = sys.modules["pandas"]
    is_deep = pandas.__version__.startswith("2.") and pandas.options.mode.copy_on_write is not True
    try:
        new = value.copy(deep=is_deep)
        if type(new) is not type(value):  # a subclass need not define _constructor
            new.__class__ = type(value)
    except Exception:  # or its constructor may have other parameters
        return value

    # Attributes that the program has added; those with a namesake in the class are accessors, which are bound to the original.
    for name in vars(value).keys() - vars(new).keys() - {"_cacher"}:
        if not hasattr(type(value), name):
            vars(new)[name] = vars(value)[name]
    return new


class _StepResults(dict[Any, Any]):
    """The results of a fused task's steps. Those that several steps use are copied for each."""

    def __init__(self, shared: set[Any]) -> None:
        self._shared = shared

    def __bool__(self) -> bool:  # Dask would replace an empty one
        return True

    def __getitem__(self, key: Any) -> Any:
        value = super().__getitem__(key)
        return copy_of(value, {}) if key in self._shared and holds_pandas(value) else value


def protect_fused_steps() -> None:
    """Hook into the function with which Dask runs the steps of a fused task."""
    execute = _task_spec.execute_graph

    @functools.wraps(execute)
    def execute_with_copies(dsk: Any, cache: Any = None, keys: Any = None) -> Any:
        if cache is None and type(dsk) is dict and len(dsk) > 2:
            inputs = [key for node in dsk.values() for key in node.dependencies]
            if len(set(inputs)) < len(inputs):
                cache = _StepResults({key for key, users in Counter(inputs).items() if users > 1})
        return execute(dsk, cache, keys)

    _task_spec.execute_graph = execute_with_copies
