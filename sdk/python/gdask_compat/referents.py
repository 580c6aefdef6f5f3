"""Find the functions and classes inside an object, as its pickle would name them."""

from __future__ import annotations

import gc
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any

MAX_ITEMS = 100  # of one container

_LEAVES = frozenset((type(None), bool, int, float, complex, str, bytes, types.BuiltinFunctionType))


def search(objects: Iterable[Any], limit: int, parts_of: Callable[[Any], list[Any]]) -> Iterator[Any]:
    """Yield the first `limit` objects of a breadth-first search, apart from plain values."""
    pending = list(objects)
    seen: set[int] = set()  # pending keeps them alive
    for value in pending:  # grows during the loop
        kind = type(value)
        if kind in _LEAVES or id(value) in seen:
            continue
        if len(seen) >= limit:
            return

        seen.add(id(value))
        yield value
        pending += parts_of(value)


def contents_of(value: Any) -> list[Any]:
    """Return the first items of a container, or the class and attributes of an instance."""
    kind = type(value)
    return list(value[:MAX_ITEMS]) if kind is list or kind is tuple else [kind, *gc.get_referents(value)[: 2 * MAX_ITEMS]]


def definitions_in(objects: Iterable[Any], limit: int) -> Iterator[Any]:
    """Yield the functions and classes among the first `limit` objects inside some others."""
    return filter(_is_definition, search(objects, limit, _data_in))


def _is_definition(value: Any) -> bool:
    return type(value) is types.FunctionType or issubclass(type(value), type)


def _data_in(value: Any) -> list[Any]:
    return [] if _is_definition(value) or type(value) is types.ModuleType else contents_of(value)
