"""Summarize the content of containers, arrays and tables, to notice changes in place. Run none of the program's code."""

from __future__ import annotations

import collections
import marshal
import sys
import zlib
from itertools import chain, compress, islice
from typing import Any

from gdask_compat import columnnumbers

CONTAINERS = (dict, list, set, collections.OrderedDict, collections.defaultdict, collections.Counter, collections.deque)

# Beyond these, evenly spaced samples are compared.
MAX_ITEMS = 250_000  # of a container, including the nested ones
MAX_CELLS = 4_000_000  # of an array or table
MAX_DEPTH = 6

_NESTED = frozenset((*CONTAINERS, tuple))
_PLAIN = frozenset((type(None), bool, int, float, str, bytes))


def without_subclass(value: Any) -> Any:
    """Return the items of a container's subclass in a plain one, and any other value itself."""
    kind = type(value)
    if kind in _NESTED or not issubclass(kind, (dict, list, tuple)):
        return value
    if issubclass(kind, dict):
        return dict(dict.items(value))
    return list.copy(value) if issubclass(kind, list) else tuple(tuple.__iter__(value))


def summary_of(value: Any) -> Any:
    """Return a small value that changes with the content, or None for any other kind of object."""
    kind = type(value)
    if kind in CONTAINERS:
        return _of_container(value)
    if kind is bytearray:
        return zlib.crc32(value if len(value) <= MAX_CELLS else value[:: len(value) // MAX_CELLS + 1])
    if kind is getattr(sys.modules.get("numpy"), "ndarray", None):
        return value.shape, value.dtype.str, _of_array(value)

    pandas = sys.modules.get("pandas")
    if kind is getattr(pandas, "DataFrame", None) or kind is getattr(pandas, "Series", None):
        try:
            return value.shape, _of_table(value)
        except Exception:  # a library's column type may lack part of the interface
            return (value.shape,)
    return None


def _of_container(value: Any) -> list[Any]:
    """Summarize one level of nesting at a time, since a Python call per item would be too slow."""
    summary: list[Any] = []
    level = [value]
    budget = MAX_ITEMS
    while level and budget > 0 and len(summary) < MAX_DEPTH:
        sizes = list(map(len, level))
        level = level[:: sum(sizes) // (16 * budget) + 1]  # even skipping items takes time
        step = sum(map(len, level)) // budget + 1
        mappings = [each for each in level if isinstance(each, dict)]
        items = list(islice(chain.from_iterable(level), 0, None, step))
        budget -= len(items)
        items += islice(chain.from_iterable(map(dict.values, mappings)), 0, None, step)

        kinds = list(map(type, items))
        if _PLAIN.issuperset(kinds):
            level = []
        else:
            level = list(compress(items, map(_NESTED.__contains__, kinds)))
            items = [item if kind in _PLAIN else id(item) for item, kind in zip(items, kinds)]
        summary.append(zlib.crc32(marshal.dumps((sizes, items), 2)))  # later versions of marshal record reference counts
    return summary


def _of_array(array: Any, checksum: int = 0) -> int:
    if array.size > MAX_CELLS:
        array = array.flat[:: array.size // (MAX_CELLS // 16) | 1]  # scattered reads are slow
    return zlib.crc32(array.tobytes("A"), checksum)


def _of_table(table: Any) -> int:
    rows = table.iloc[:: table.size // MAX_CELLS + 1] if table.size > MAX_CELLS else table
    columns = [column for _, column in rows.items()] if rows.ndim == 2 else [rows]
    columns += map(rows.index.get_level_values, range(rows.index.nlevels))

    checksum = zlib.crc32(repr([(column.name, column.dtype.name) for column in columns]).encode(errors="replace"))
    for column in columns if len(rows) else ():
        is_plain = type(column.dtype).__module__.startswith("numpy")  # the addresses of objects serve, and need no hashing
        for numbers in [column.to_numpy()] if is_plain else columnnumbers.of_column(column):
            checksum = _of_array(numbers, checksum)
    return checksum
