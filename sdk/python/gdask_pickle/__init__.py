"""Pickle the tasks of a graph, for gdask.Client and for the scheduler's graph reader.

`runspecs` is the entry point. It pickles similar tasks with `groups`, and all others with `single`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

SHARED = "gdask-shared"  # the first field in the header of a run spec that lacks a shared part


def size_of(header: Mapping[str, Any], frames: list[Any]) -> int:
    """Return the number of bytes that are sent for a pickled run spec."""
    size = len(header[SHARED][-1] if SHARED in header else header.get("pickled-obj", b""))
    return size + sum(memoryview(frame).nbytes for frame in frames) if frames else size
