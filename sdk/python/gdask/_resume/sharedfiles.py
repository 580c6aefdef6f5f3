"""Log once what a worker process has seen of the files that many tasks depend on. This module also runs on workers; see shipping.py.

A scope is a list of files that only grows. A result refers to it instead of repeating it.
"""

from __future__ import annotations

import functools
import os
import threading
import time
from collections.abc import Container, Iterable
from typing import Any

from gdask._resume.entries import WORKER_LOG, append_lines, encode_line
from gdask._resume.stamps import KEPT, LISTING, READ, SENT, File, files_in, stamp_of, stat_of

CLOCK_TICK = 2 * 10**9  # nanoseconds, on the coarsest file systems

# What code with a cache or other state has read in this process, in any run. Only the first read of a path counts, since
# reading a changed file again does not show that every cache has dropped the earlier content.
_kept: dict[str, File] = {}
_history: list[File] = []


def keep(file: File) -> None:
    """Note that later tasks may use what a task has read."""
    if _kept.setdefault(file[1], file) is file:
        _history.append(file)


def forget(outputs: Iterable[str]) -> None:
    """Keep a task's own outputs, which it has only tested for, out of later runs."""
    for path in outputs:
        _kept.pop(path, None)


def with_sent_code(files: list[File]) -> list[File]:
    """Add the ID of the sent code if a file is part of it. Its copies never change: an edit makes new ones."""
    directories = tuple(path + os.sep for path in os.environ.get("GDASK_PYTHON_WORKER_CODE", "").split(os.pathsep) if path)
    if directories and any(f"{path}{os.sep}".startswith(directories) for _, path, _ in files):
        return [*files, (SENT, "", os.environ.get("GDASK_PYTHON_WORKER_ENVIRONMENT"))]
    return files


class _Scope:
    """A list of files in the log."""

    def __init__(self, log: str) -> None:
        self.id = os.urandom(6).hex()
        self.length = 0
        self._log = log

    def extend(self, files: list[File]) -> None:
        if files:
            append_lines(self._log, encode_line("scope", self.id, self.length, files))
            self.length += len(files)


class SharedFiles:
    """The scopes of one run in this process."""

    def __init__(self, directory: str) -> None:
        self._progress = os.path.dirname(directory)
        self._log = os.path.join(directory, WORKER_LOG)
        self._lock = threading.Lock()  # a result is logged only after the part of a scope that it refers to
        self._kept = _Scope(self._log)
        self._logged: int | None = None  # how much of the history `_kept` covers
        self._listings: dict[str, tuple[_Scope, str, set[str]]] = {}  # the scope, its first computation and its paths, by pattern
        self._walks: dict[str, tuple[dict[str, Any], set[str] | None]] = {}  # the stamps of its directories and its paths, by pattern

    def kept(self) -> File:
        """Return the record of everything that this process may have in memory now."""
        with self._lock:
            end = len(_history)
            self._kept.extend(with_sent_code(list(_kept.values()) if self._logged is None else _history[self._logged : end]))
            self._logged = end
            return KEPT, self._kept.id, self._kept.length

    def _files_in(self, pattern: str) -> set[str] | None:
        """Spare each task the walk of a directory in which nothing was added or removed."""
        directories, paths = self._walks.get(pattern) or ({}, None)
        if pattern not in directories or any(stamp_of(stat_of(path)) != stamp for path, stamp in directories.items()):
            directories = {}
            paths = files_in(pattern, self._progress, directories)

            # A second change within a file system's clock tick would leave the same stamp.
            if all(stamp and stamp[2] < time.time_ns() - CLOCK_TICK for stamp in directories.values()):
                self._walks[pattern] = directories, paths
        return paths

    def listing(self, pattern: str, computation: str, sources: Container[str]) -> File:
        """Return the record of a directory or pattern. Its files that are compared as `sources` get no stamp."""
        paths = self._files_in(pattern)
        if paths is None:
            return LISTING, pattern, None

        with self._lock:
            scope, first, logged = self._listings.get(pattern) or (None, "", set())
            if scope and (first == computation or paths == logged):
                scope.extend([(READ, path, False) for path in paths - logged])  # no stamp equals this: earlier tasks did not see the file
            else:
                scope, first, logged = _Scope(self._log), computation, set()
                scope.extend([(READ, path, True if path in sources else stamp_of(stat_of(path))) for path in paths])
            self._listings[pattern] = scope, first, logged | paths
            return LISTING, pattern, scope.id


shared_files = functools.lru_cache(16)(SharedFiles)  # by the directory of the run
