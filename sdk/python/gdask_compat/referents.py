"""Find the functions and classes inside an object, as its pickle would name them."""

from __future__ import annotations

import gc
import types
from collections.abc import Iterable, Iterator
from typing import Any

MAX_ITEMS = 100  # of one container

_LEAVES = frozenset((type(None), bool, int, float, str, bytes, types.ModuleType, types.BuiltinFunctionType))


def definitions_in(objects: Iterable[Any], limit: int) -> Iterator[Any]:
    """Yield the functions and classes among the first `limit` objects that a breadth-first search finds."""
    pending = list(objects)
    seen: set[int] = set()
    for value in pending:  # grows during the loop
        kind = type(value)
        if kind in _LEAVES or id(value) in seen:
            continue
        if len(seen) >= limit:
            return

        seen.add(id(value))
        if kind is types.FunctionType or issubclass(kind, type):
            yield value
        elif kind is list or kind is tuple:
            pending += value[:MAX_ITEMS]
        else:
            pending += [kind, *gc.get_referents(value)[: 2 * MAX_ITEMS]]
