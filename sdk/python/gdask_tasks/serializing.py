"""Serialize the results that leave this process.

A large array or table is moved to shared memory when another process first requests it, so the
machine holds one copy no matter how many processes use it.
"""

from __future__ import annotations

import logging
import weakref
from contextvars import ContextVar
from typing import Any

from distributed.protocol.serialize import deserialize, serialize

from gdask_program import sharedmemory, tables

CONTAINERS = (list, tuple, dict)

# The header and frames of Arrow data that was moved to shared memory, keyed by id. The
# data is immutable, and serializing it again would copy it.
_streams: dict[int, tuple[dict[str, Any], list[Any]]] = {}

# Dask logs a traceback for each value that it cannot pickle. If a substitute carries the error to the
# recipient, that would be a false alarm, because the recipient's task then runs here instead.
_substituting = ContextVar("substituting", default=False)
logging.getLogger("distributed.protocol.pickle").addFilter(lambda _: not _substituting.get())


def frames_of(
    value: Any, exact: bool, serializers: tuple[str, ...] | None, context: dict[str, Any] | None
) -> tuple[dict[str, Any], list[Any]]:
    """Serialize a value to a header and frames that Dask can read, as can Go if it supports the type.

    If `exact` is false, a value that cannot be serialized is replaced by one that raises an error
    when it is deserialized, as in Dask. `serializers`, if given, lists the only serializers that
    the recipient accepts.
    """
    if not serializers and (known := _streams.get(id(value))):
        return dict(known[0]), known[1]

    previous = _substituting.set(not exact)
    try:
        header, parts = serialize(value, serializers, on_error="raise" if exact else "message", context=context)
    finally:
        _substituting.reset(previous)

    if (type(value) in CONTAINERS or tables.is_arrow(value)) and has_pickled_arrow(header, parts):
        if for_go := tables.pickle_for_go(value):
            header = {"serializer": "pickle", "writeable": [not part.readonly for part in for_go[1:]]}
            parts = for_go
    return header, [as_bytes(part) for part in parts]


def as_bytes(part: Any) -> memoryview:
    view = memoryview(part)
    if not view.nbytes:  # empty views cannot be cast
        return memoryview(b"")
    return view.cast("B") if view.c_contiguous else memoryview(view.tobytes("A"))


def has_pickled_arrow(header: dict[str, Any], parts: list[Any]) -> bool:
    if not header.get("is-collection"):
        return header.get("serializer") == "pickle" and tables.has_arrow(parts[0])
    start = 0
    for element, count in zip(header["sub-headers"], header["frame-lengths"]):
        if has_pickled_arrow(element, parts[start : start + count]):
            return True
        start += count
    return False


def has_same_arrow_type(value: Any, copy: Any) -> bool:
    if type(copy) is not type(value):
        return False
    return bool(copy.schema.equals(value.schema, check_metadata=True) if hasattr(value, "schema") else copy.type == value.type)


def move(value: Any, header: dict[str, Any], parts: list[Any]) -> tuple[Any, list[Any]]:
    """Move a value's large frames to shared memory, if that saves memory. Return the value and its frames.

    The value must be Arrow data, or pass `movable.is_movable`.
    """
    large = [i for i, part in enumerate(parts) if len(part) >= sharedmemory.SMALLEST]
    if not large:
        return value, parts
    if large[0] == 0 and (header["serializer"] != "dask" or header["sub-header"].get("pickle")):
        return value, parts  # mostly Python objects, which cannot be shared

    shared = list(parts)
    for i in large:
        if sharedmemory.place_of(parts[i]) is None:
            shared[i] = sharedmemory.private_copy(parts[i]) or parts[i]
    if all(new is old for new, old in zip(shared, parts)):
        return value, parts

    try:
        moved = deserialize(header, shared)
    except Exception:  # the recipient will get the same error
        return value, shared

    if tables.is_arrow(value):
        if not has_same_arrow_type(value, moved):  # an extension type that is not registered, for example
            return value, shared
        _streams[id(moved)] = dict(header), shared
        weakref.finalize(moved, _streams.pop, id(moved)).atexit = False
    return moved, shared
