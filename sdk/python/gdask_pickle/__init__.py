"""Pickle the tasks of a graph, for gdask.Client and for the scheduler's graph reader.

`runspecs` is the entry point. It finds large shared objects with `identity` and pickles them with `pieces`.
Of the other tasks, it pickles similar ones with `groups`, and the rest with `single`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

SHARED = "gdask-shared"  # the first field in the header of a run spec that lacks a shared part
REPEATED = "gdask-repeated"  # the second field, if earlier parts already have some of that part's frames


def size_of(header: Mapping[str, Any], frames: list[Any]) -> int:
    """Return the number of bytes that are sent for a pickled run spec."""
    size = len(header[SHARED][-1] if SHARED in header else header.get("pickled-obj", b""))
    return size + sum(memoryview(frame).nbytes for frame in frames) if frames else size
