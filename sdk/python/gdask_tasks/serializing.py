"""The frames of results that leave this process.

A large array or table moves to shared memory when another process first asks for it. So the machine has it once, however many
processes use it.
"""

from __future__ import annotations

import weakref
from typing import Any

from distributed.protocol.serialize import deserialize, serialize

from gdask_program import sharedmemory, tables
from gdask_program.values import type_name

CONTAINERS = (list, tuple, dict)

MOVABLE = ("numpy.ndarray", "pandas.DataFrame", "pandas.Series")  # and Arrow data; other objects may lose something in a pickle

# The header and frames of Arrow data that has moved, by its id. It never changes, and writing it again would copy it.
_streams: dict[int, tuple[dict, list]] = {}


def frames_of(value: Any, exact: bool, serializers: tuple[str, ...] | None, context: dict | None) -> tuple[dict, list]:
    """Return the header and the frames of a value, which Dask reads, and Go if it has such values.

    Without exact, a value that cannot be sent is replaced by what raises an error where it is read, as in Dask. serializers are the only
    ones that the recipient reads, if it has named any.
    """
    if not serializers and (known := _streams.get(id(value))):
        return dict(known[0]), known[1]
    header, parts = serialize(value, serializers, on_error="raise" if exact else "message", context=context)
    if (type(value) in CONTAINERS or tables.is_arrow(value)) and has_pickled_arrow(header, parts):
        if for_go := tables.pickle_for_go(value):
            header, parts = {"serializer": "pickle", "writeable": [not part.readonly for part in for_go[1:]]}, for_go
    return header, [as_bytes(part) for part in parts]


def as_bytes(part: Any) -> memoryview:
    view = memoryview(part)
    if not view.nbytes:  # which Python does not cast
        return memoryview(b"")
    return view.cast("B") if view.c_contiguous else memoryview(view.tobytes("A"))


def has_pickled_arrow(header: dict, parts: list) -> bool:
    if not header.get("is-collection"):
        return header.get("serializer") == "pickle" and tables.has_arrow(parts[0])
    start = 0
    for element, count in zip(header["sub-headers"], header["frame-lengths"]):
        if has_pickled_arrow(element, parts[start : start + count]):
            return True
        start += count
    return False


def move(value: Any, header: dict, parts: list) -> tuple[Any, list]:
    """Return a value and its frames with the large ones in shared memory, or the same ones if that would save nothing."""
    large = [i for i, part in enumerate(parts) if len(part) >= sharedmemory.SMALLEST]
    if not large or not (type_name(value) in MOVABLE or tables.is_arrow(value)):
        return value, parts
    if large[0] == 0 and (header["serializer"] != "dask" or header["sub-header"].get("pickle")):
        return value, parts  # it has many Python objects, which stay in this process
    shared = list(parts)
    for i in large:
        if sharedmemory.place_of(parts[i]) is None:
            shared[i] = sharedmemory.private_copy(parts[i]) or parts[i]
    if all(new is old for new, old in zip(shared, parts)):
        return value, parts
    try:
        moved = deserialize(header, shared)
    except Exception:  # whoever has asked for the value is told
        return value, shared
    if tables.is_arrow(moved):
        _streams[id(moved)] = dict(header), shared
        weakref.finalize(moved, _streams.pop, id(moved)).atexit = False
    return moved, shared
