"""Tell whether a value still equals its encoded form, so that the worker can reuse a spill file or a copy that it is sending."""

from __future__ import annotations

import os
from typing import Any

from gdask_program import sharedmemory, tables

from . import messages

STEP = 256 << 10  # bytes compared at a time; they should fit in the CPU cache


def encodes(value: Any, parts: list[Any]) -> bool:
    """Return whether a value is encoded as exactly this header and these frames."""
    if type(value) in (bytes, str) or tables.is_arrow(value):  # immutable
        return True

    own = encode(value)
    return len(own) == len(parts) and all(map(has_same_bytes, own, parts))


def matches(value: Any, parts: list[Any]) -> bool:
    """Return whether a value equals the one that a header and frames encode.

    An unpickled object may be pickled differently than the original, so it is also compared with a new copy.
    """
    return encodes(value, parts) or encodes(value, encode(messages.load_serialized(parts, 0)))


def encode(value: Any) -> list[Any]:
    message = messages.Message()
    plain = message.value(value)
    return message.frames or [repr(plain).encode()]


def has_same_bytes(a: Any, b: Any) -> bool:
    if len(a) != len(b):
        return False
    if len(a) >= sharedmemory.SMALLEST and (place := place_in_file(a)) and place == place_in_file(b):
        return True
    return all(bytes(a[start : start + STEP]) == bytes(b[start : start + STEP]) for start in range(0, len(a), STEP))


def place_in_file(frame: Any) -> tuple[int, int, int] | None:
    """Return the device, inode and offset of the file that has a frame's current content, if any."""
    place = sharedmemory.place_of(frame)
    if place is None:
        return None

    memory, offset = place
    file = os.fstat(memory.file)
    return file.st_dev, file.st_ino, offset
