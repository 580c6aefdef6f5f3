"""Describe files, so that a later run can tell whether they have changed. This module also runs on workers; see shipping.py."""

from __future__ import annotations

import glob
import os
import zlib
from collections.abc import Collection
from typing import Any

# How a task used a path. The stored format contains these strings.
READ = "read"  # opened, listed or tested for, whether or not it existed
WRITTEN = "written"
APPENDED = "appended"  # other tasks may append to it too, as to a log
UPDATED = "updated"  # a database, which other tasks may update too; it has the stamps from after and before the task
NAMED = "named"  # a file that the task has the name of, so compiled code may have used it
LISTING = "listing"  # likewise, a directory or a glob pattern; it has a scope of sharedfiles.py instead of a stamp
CREATED = "created"  # a directory, which only has to exist

# These have no path of a file.
KEPT = "kept"  # the scope and number of the files whose content the worker may have had in memory
SENT = "sent"  # the ID of the sent code, of which the task used a file
RELATIVE = "relative"  # the worker's working directory, to which a path that the task used was relative

File = tuple[str, str, Any]  # the use, the path and the stamp

TAIL = 1024  # bytes at the end of an appended file that must stay in place
MAX_LISTING = 20_000  # files
MAX_PATHS = 100  # that a task checks one by one; every task could otherwise have a list of all files


def stat_of(path: str) -> os.stat_result | None:
    """Return the status of a path, or None if it has none."""
    try:
        return os.stat(path)
    except (OSError, ValueError):
        return None


def stamp_of(status: os.stat_result | None) -> list[int] | None:
    """Return a value that changes with a file's content. Unlike the modification time, programs cannot restore the ctime."""
    return [status.st_size, status.st_mtime_ns, status.st_ctime_ns] if status else None


def tail_of(path: str, size: int) -> list[int] | None:
    """Return a value that stays the same while a file that had this size only grows."""
    try:
        with open(path, "rb", buffering=0) as file:
            file.seek(max(size - TAIL, 0))
            return [size, zlib.crc32(file.read(min(size, TAIL)))]
    except OSError:
        return None


def current_stamp(use: str, path: str, size: int) -> Any:
    """Return what a record must have for a path that has not changed. `size` is the recorded size of an appended file."""
    if use == APPENDED:
        return tail_of(path, size)
    return os.path.isdir(path) if use == CREATED else stamp_of(stat_of(path))


def files_in(pattern: str, progress: str, directories: dict[str, Any] | None = None) -> set[str] | None:
    """Return the files of a directory or glob pattern, without bytecode and the job's `progress`, or None if they are too many.

    It adds the stamp of each directory that it lists to `directories`.
    """
    directories = {} if directories is None else directories
    files: set[str] = set()
    for match in [pattern] if os.path.exists(pattern) else glob.iglob(pattern, recursive=True):
        if os.path.isfile(match):
            files.add(match)

        for parent, children, names in os.walk(match, followlinks=True):
            if parent == progress or os.path.basename(parent) == "__pycache__":
                children.clear()
                continue

            directories[parent] = stamp_of(stat_of(parent))
            files.update(os.path.join(parent, name) for name in names)
            if len(files) + len(directories) > MAX_LISTING:  # a cycle of links has only directories
                return None
    return files if len(files) <= MAX_LISTING else None


def as_patterns(paths: Collection[str]) -> set[str]:
    """Return few glob patterns that cover many paths. Strings that start with no directory, such as dates, are left out."""
    series = {(os.path.dirname(path), os.path.splitext(path)[1]) for path in paths}
    named = ((parent, extension) for parent, extension in series if (os.path.isdir(os.path.expanduser(parent)) if parent else extension))
    return {os.path.join(glob.escape(parent), f"*{extension}") for parent, extension in named}
