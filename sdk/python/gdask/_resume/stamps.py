"""Describe files, so that a later run can tell whether they have changed. This module also runs on workers; see shipping.py."""

from __future__ import annotations

import hashlib
import os
import zlib
from typing import Any

# How a task used a path. The stored format contains these strings.
READ = "read"  # opened or listed, whether or not it existed
WRITTEN = "written"
APPENDED = "appended"  # other tasks may append to it too, as to a log
NAMED = "named"  # a file that the task has the name of, so compiled code may have used it
TREE = "tree"  # likewise, a directory
CREATED = "created"  # a directory, which only has to exist
RELATIVE = "relative"  # the worker's working directory, to which a path that the task used was relative

TAIL = 1024  # bytes at the end of an appended file that must stay in place
MAX_TREE = 20_000  # files


def stat_of(path: str) -> os.stat_result | None:
    """Return the status of a path, or None if it has none."""
    try:
        return os.stat(path)
    except (OSError, ValueError):
        return None


def stamp_of(status: os.stat_result | None) -> list[int] | None:
    """Return a value that changes with a file's content. Unlike the modification time, programs cannot restore the ctime."""
    return [status.st_size, status.st_mtime_ns, status.st_ctime_ns] if status else None


def content_stamp_of(status: os.stat_result | None) -> list[int] | None:
    """Like `stamp_of`, but an empty file, such as a flag or a lock, equals a missing one."""
    return stamp_of(status) if status and status.st_size else None


def tail_of(path: str, size: int) -> list[int] | None:
    """Return a value that stays the same while a file that had this size only grows."""
    try:
        with open(path, "rb", buffering=0) as file:
            file.seek(max(size - TAIL, 0))
            return [size, zlib.crc32(file.read(min(size, TAIL)))]
    except OSError:
        return None


def tree_of(directory: str) -> str | None:
    """Return a digest of the stamps of all files in a directory, or None if it has too many."""
    stamps: list[tuple[str, Any]] = []
    for parent, directories, names in os.walk(directory):
        directories[:] = [name for name in directories if name != "__pycache__"]
        if len(stamps) + len(names) > MAX_TREE:
            return None
        stamps += [(path, stamp_of(stat_of(path))) for path in (os.path.join(parent, name) for name in [*names, *directories])]
    return hashlib.sha256(ascii(sorted(stamps)).encode()).hexdigest()[:32]


def current_stamp(use: str, path: str, size: int) -> Any:
    """Return what a record must have for a path that has not changed. `size` is the recorded size of an appended file."""
    if use == APPENDED:
        return tail_of(path, size)
    if use == CREATED:
        return os.path.isdir(path)
    if use == TREE:
        return tree_of(path)
    return content_stamp_of(stat_of(path)) if use == NAMED else stamp_of(stat_of(path))


def parents_of(paths: Any) -> set[str]:
    """Return all directories above some absolute paths."""
    parents: set[str] = set()
    for path in paths:
        while (path := os.path.dirname(path)) not in parents:
            parents.add(path)
    return parents
