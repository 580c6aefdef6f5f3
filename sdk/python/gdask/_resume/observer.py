"""Observe the files and services that a task uses. This module also runs on workers; see shipping.py.

An audit hook sees what Python code opens. Compiled code is invisible to it, so the paths that a task has the names of count too.
"""

from __future__ import annotations

import functools
import os
import re
import stat
import sys
import threading
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from contextvars import ContextVar
from types import FrameType
from typing import Any

from distributed.utils import thread_state  # type: ignore[attr-defined]

from gdask._resume.stamps import (
    APPENDED,
    CREATED,
    NAMED,
    READ,
    RELATIVE,
    TREE,
    WRITTEN,
    content_stamp_of,
    parents_of,
    stamp_of,
    stat_of,
    tail_of,
    tree_of,
)

MAX_PATHS = 100  # that one task or one of its inputs may name; every task would otherwise check a list of all files
MIN_SERIES = 4  # files with the same directory and extension, of which a task probably uses only some

_UNCHECKED = {
    "socket.connect": "the network",
    "sqlite3.connect": "a database",
    "subprocess.Popen": "another program",
    "os.system": "another program",
    "os.posix_spawn": "another program",
    "os.fork": "another program",
}
_THREAD_EVENTS = ("_thread.start_new_thread", "_thread.start_joinable_thread")
_EVENTS = frozenset(["open", "os.listdir", "os.scandir", "os.rename", "os.link", "os.mkdir", "os.remove", *_THREAD_EVENTS, *_UNCHECKED])
_SYSTEM = ("/proc/", "/sys/", os.path.dirname(functools.__file__) + os.sep)
# The packages whose files are not the task's.
_MACHINERY = re.compile(r"importlib|_frozen_importlib\w*|linecache|distributed|zict|gdask(_tasks|_worker|_program|_compat|-.*)?")

_current: ContextVar[Observer | None] = ContextVar("gdask_observer", default=None)  # asyncio passes it on to other threads
_running: set[Observer] = set()


class Observer:
    """A context manager that notes what one execution of a task uses."""

    def __init__(self, names: Iterable[Any]) -> None:
        self.unchecked: set[str] = set()  # what the task used that a later run cannot check
        self._opened: dict[str, tuple[str, Any]] = {}  # the use of each path, and its stamp before it was read
        self._named: dict[str, os.stat_result | None] = {}  # with their status before the task
        self._databases: set[str] = set()
        self._relative: set[str] = set()  # the paths that depend on the working directory
        for value in names:
            is_collection = type(value) in (list, tuple, set, dict) and len(value) <= MAX_PATHS
            self.add_names((value.values() if type(value) is dict else value) if is_collection else [value])

    def __enter__(self) -> None:
        _install_hook()
        self._token = _current.set(self)
        _running.add(self)

    def __exit__(self, *_: object) -> None:
        _running.discard(self)
        _current.reset(self._token)

    def add_names(self, values: Iterable[Any]) -> None:
        """Note the values that may be paths."""
        for path in filter(None, map(self._resolve, values)):
            if not path.endswith(".py"):  # such as __file__; code is compared by its meaning
                self._named.setdefault(path, stat_of(path))

    def _resolve(self, name: Any) -> str:
        if (path := _data_path(name)) and not os.path.isabs(name):
            self._relative.add(path)
        return path

    def handle(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Note an audit event."""
        if event in _UNCHECKED:
            self.unchecked.add(_UNCHECKED[event])

        if event == "open":
            self._open(arguments[0], arguments[2])
        elif event in ("os.listdir", "os.scandir"):
            self._open(arguments[0] or os.curdir, os.O_RDONLY)
        elif event in ("os.rename", "os.link"):
            self._open(arguments[1], os.O_WRONLY)
        elif event == "os.mkdir" and (path := self._resolve(arguments[0])):
            self._opened[path] = CREATED, True
        elif event == "os.remove" and arguments[1] == -1 and (path := self._resolve(arguments[0])):
            self._opened[path] = READ, None  # it must still be missing
        elif event == "subprocess.Popen" and isinstance(arguments[1], (list, tuple)):
            self.add_names(arguments[1][1:])
        elif event == "sqlite3.connect":  # a change would repeat the transactions of all tasks that share the file
            self._databases.add(_data_path(arguments[0]))
        elif event in _THREAD_EVENTS:
            vars(arguments[0].__self__)["gdask_observer"] = self

    def _open(self, name: Any, flags: int) -> None:
        if not (path := self._resolve(name)):
            return

        use, _ = self._opened.get(path, ("", None))
        if flags & os.O_APPEND and not flags & os.O_RDWR and use != WRITTEN:
            self._opened[path] = APPENDED, None
        elif flags & (os.O_WRONLY | os.O_RDWR):
            self._opened[path] = WRITTEN, None
        elif not use:
            self._opened[path] = READ, stamp_of(stat_of(path))

    def has_effects(self) -> bool:
        """Return whether the task was seen doing more than reading files."""
        return bool(self.unchecked) or any(use != READ for use, _ in self._opened.copy().values())

    def files(self, own_directory: str, probes_files: bool) -> list[tuple[str, str, Any]]:
        """Return the use, the path and the stamp of each file, once the task has finished."""
        files = []
        for path, (use, before) in self._opened.copy().items():
            status = stat_of(path)
            is_file = status and stat.S_ISREG(status.st_mode)
            if use == READ and (is_file or before is None or os.path.isdir(path)):  # not devices, or what the task has deleted
                files.append((READ, path, before))
            elif use == CREATED and os.path.isdir(path):
                files.append((CREATED, path, True))
            elif status and is_file:
                files.append((use, path, tail_of(path, status.st_size) if use == APPENDED else stamp_of(status)))

        if self._named:
            files += self._named_files(own_directory)
        if probes_files:
            missing = (path for path, before in self._named.items() if not before and not stat_of(path))
            files += [(NAMED, path, None) for path in missing]
        if any(path in self._relative for _, path, _ in files):
            files.append((RELATIVE, os.getcwd(), None))
        return files

    def _named_files(self, own_directory: str) -> list[tuple[str, str, Any]]:
        found = {path: status for path in self._named.keys() - self._databases if (status := stat_of(path))}
        series = Counter(map(_series_of, found))
        opened_series = {_series_of(path) for path in found if path in self._opened and series[_series_of(path)] >= MIN_SERIES}
        explained = parents_of([*self._opened, *found, own_directory + os.sep])  # the task uses specific files in these

        files: list[tuple[str, str, Any]] = []
        for path, status in found.items():
            before = self._named[path]
            if stat.S_ISREG(status.st_mode) and path not in self._opened and _series_of(path) not in opened_series:
                files.append((NAMED, path, content_stamp_of(status)))
                if content_stamp_of(before) not in (None, content_stamp_of(status)):  # either an output, or an input that was replaced
                    self.unchecked.add("the earlier content of a file that changed while the task ran")
            elif stat.S_ISDIR(status.st_mode) and path not in explained:
                # A directory that gains files while the task runs is an output, whose state says nothing about this task.
                is_output = before is None or before.st_mtime_ns != status.st_mtime_ns
                files.append((TREE, path, None if is_output else _cached_tree(path, own_directory, status.st_mtime_ns)))
        return files


@functools.lru_cache(128)
def _cached_tree(directory: str, _run: str, _modified: int) -> str | None:
    """Spare each task a walk of a shared directory. An outdated digest only causes a recomputation."""
    return tree_of(directory)


def _series_of(path: str) -> tuple[str, str]:
    return os.path.dirname(path), os.path.splitext(path)[1]


def _data_path(name: Any) -> str:
    """Return an absolute path, or "" for a value that is no path, and for installed and system files."""
    if not isinstance(name, (str, bytes, os.PathLike)):
        return ""

    try:
        text = os.fspath(name)
        path = os.path.abspath(os.fsdecode(text)) if 0 < len(text) < 4096 else ""
    except Exception:  # from the object's own method, or the working directory was deleted
        return ""
    is_code = "site-packages" in path or "dist-packages" in path
    return "" if is_code or path.startswith(_SYSTEM) else path


@functools.cache
def _install_hook() -> None:
    sys.addaudithook(_audit)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event not in _EVENTS or not _running:
        return

    observer = _current.get() or vars(threading.current_thread()).get("gdask_observer")
    if (observer is None and not _may_work_for_task()) or _is_machinery(sys._getframe().f_back):
        return

    # A thread that has outlived its task, as in a pool, may be working for any other.
    for candidate in [observer] if observer and observer in _running else _running.copy():
        with suppress(Exception):  # the audited call must not fail because of this hook
            candidate.handle(event, arguments)


def _may_work_for_task() -> bool:
    """Return whether a task may have started this thread unseen. Python reports new threads only from 3.12 on."""
    return sys.version_info < (3, 12) and not hasattr(thread_state, "key") and threading.current_thread() is not threading.main_thread()


def _is_machinery(frame: FrameType | None) -> bool:
    """Return whether the import system or the worker is the caller, as for the files of a shuffle."""
    while frame:
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if _MACHINERY.fullmatch(package):
            return True
        if package not in sys.stdlib_module_names and package != "tornado":
            return False
        frame = frame.f_back
    return False
