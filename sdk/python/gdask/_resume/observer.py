"""Record the files and services that a task uses. This module also runs on workers; see shipping.py.

hooks.py sees the files of Python code and of some libraries. For any other code, everything that the task has the name of counts.
"""

from __future__ import annotations

import glob
import importlib.util
import os
import pathlib
import re
import shutil
import stat
import sys
import threading
import traceback
from collections.abc import Iterable
from typing import Any, NamedTuple

from gdask._resume.entries import WORKER_LOG, append_lines, encode_line
from gdask._resume.hooks import DELETE_EVENTS, EXTERNAL_EVENTS, LIST_EVENTS, PROGRAM_EVENTS, Listener
from gdask._resume.known import STANDARD_LIBRARY
from gdask._resume.sharedfiles import forget, keep, shared_files, with_sent_code
from gdask._resume.stamps import (
    APPENDED,
    CREATED,
    LISTING,
    MAX_PATHS,
    NAMED,
    READ,
    RELATIVE,
    UPDATED,
    WRITTEN,
    File,
    as_patterns,
    stamp_of,
    stat_of,
    tail_of,
)

URL = re.compile(r"(?!file:)[a-z][a-z0-9+]{1,20}(?:://|::)")
ANY_FUNCTION = "*"

_PATHS = (str, pathlib.PurePath)  # among values, bytes are data
_SYSTEM = ("/proc/", "/sys/", "/dev/fd/", STANDARD_LIBRARY)
_INSTALLED = re.compile(r"(?:site|dist)-packages|/gdask_[a-z]+/\w+\.py$")  # a worker may have unpacked its own code anywhere

_logs: set[str] = set()  # the files that tasks have opened for appending, and may have left open


class Reach(NamedTuple):
    """What the client has found in a task's code and arguments."""

    library_paths: tuple[str, ...]  # the strings that may be paths, in its known steps
    paths: tuple[str, ...]  # the same, in its other steps
    patterns: tuple[str, ...]  # the paths that its code may build
    sources: frozenset[str]  # the files that are compared as code
    is_observable: bool  # whether it opens files only in ways that this module sees
    keepers: frozenset[str]  # the names of its functions that may leave what they read in memory for other tasks, or ANY_FUNCTION
    opens_urls: bool  # whether it may open a URL among its inputs
    calls_methods: bool  # whether it calls methods of its inputs by name


class Observer(Listener):
    """A context manager that notes what one execution of a task uses."""

    def __init__(self, directory: str, entry: str, reach: Reach, inputs: Iterable[Any]) -> None:
        self.external: set[str] = set()  # what the task used apart from files
        self._directory = directory
        self._entry = entry
        self._reach = reach
        self._is_observable = reach.is_observable
        self._opened: dict[str, tuple[str, Any]] = {}  # the use of each path, and its stamp before that
        self._named: dict[str, os.stat_result | None] = {}  # with their status before the task
        self._expanded: set[str] = set()  # the named paths that a library was seen to get
        self._relative: set[str] = set()  # the paths that depend on the working directory
        self._kept: set[str] = set()  # the paths that it may have left in memory
        self._deleted: set[str] = set()
        self._thread = threading.get_ident()

        self._library_paths = set(self.add_names(reach.library_paths)) if reach.library_paths else set()
        if reach.paths:
            self._library_paths.difference_update(self.add_names(reach.paths))
        for value in inputs:
            self.add_value(value)

    def add_value(self, value: Any) -> None:
        """Note the paths in an input or a result."""
        items = (value.values() if type(value) is dict else value) if type(value) in (list, tuple, set, dict) else [value]
        if len(items) > MAX_PATHS:
            are_paths = not self._is_observable and isinstance(next(iter(items)), _PATHS)
            items = as_patterns(list(map(str, items))) if are_paths else ()
        if names := [item for item in items if isinstance(item, _PATHS)]:
            self.add_names(names)

    def add_names(self, values: Iterable[Any]) -> list[str]:
        """Note the values that may be paths, and return those paths."""
        paths = list(filter(None, map(self._resolve, values)))
        for path in paths:
            if path not in self._named:
                self._named[path] = stat_of(path)
        return paths

    def _resolve(self, name: Any) -> str:
        """Return an absolute path, or "" for a value that is no path, and for installed files and compared code."""
        if not isinstance(name, (str, bytes, os.PathLike)):
            return ""

        try:
            text = os.fsdecode(name) if len(os.fspath(name)) < 4096 else ""
            if URL.match(text):
                if self._reach.opens_urls:
                    self.external.add("a URL")
                return ""

            text = text.removeprefix("file://")
            text = os.path.expanduser(text) if text.startswith("~/") else text
            path = os.path.abspath(text) if text.strip("/~*") and "\0" not in text else ""
            if f"{os.sep}__pycache__" in path:
                path = importlib.util.source_from_cache(path)
        except Exception:  # from the object's own method, a deleted working directory, or a temporary file of bytecode
            return ""

        if _INSTALLED.search(path) or path.startswith(_SYSTEM) or path in self._reach.sources:
            return ""
        if not os.path.isabs(text):
            self._relative.add(path)
        return path

    def handle(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Note an audit event."""
        if event in EXTERNAL_EVENTS:
            self.external.add(EXTERNAL_EVENTS[event])

        if event == "open":
            self._open(arguments[0], arguments[2])
        elif event in LIST_EVENTS:
            self._note(self._resolve(arguments[0] or os.curdir), READ)
        elif event == "test" and (path := self._resolve(arguments[0])) and path not in self._deleted:
            self._note(path, CREATED if os.path.isdir(path) else READ)
        elif event == "expand":
            self._expand(arguments[0])
        elif event in ("os.rename", "os.link", "os.symlink"):
            self._note(self._resolve(arguments[1]), WRITTEN)
        elif event == "os.mkdir":
            path = self._resolve(arguments[0])
            self._note(path, WRITTEN if path in self._deleted else CREATED)  # a directory that it has emptied must stay as it left it
        elif event in DELETE_EVENTS and arguments[1:] in ((), (None,), (-1,)) and (path := self._resolve(arguments[0])):
            self._opened[path] = READ, None  # it must still be missing
            self._deleted.add(path)
        elif event == "pickle.find_class":  # a model from a file brings its class's code
            self._note(self._resolve(getattr(sys.modules.get(arguments[0]), "__file__", None)), READ)
        elif event == "sqlite3.connect" and (path := self._resolve(re.sub(r"^file:(//)?|\?.*", "", os.fsdecode(arguments[0])))):
            self._note(path, UPDATED)
            self._note(f"{path}-wal", UPDATED)
        elif event in PROGRAM_EVENTS:
            self._run(arguments[1 if event != "os.system" else 0] if arguments else ())

    def _run(self, command: Any) -> None:
        self._is_observable = False
        arguments = list(map(os.fsdecode, command if isinstance(command, (list, tuple)) else [command]))
        words = [word for argument in arguments for word in re.split(r"[\s'\"=<>|;]+", argument)]
        self.add_names([*arguments, *words])

        program = shutil.which(words[0]) if words else None
        if program and not program.startswith(("/usr/", "/bin/", sys.prefix)):  # those differ between hosts
            self.add_names([program])

        # Python finds a program's modules beside its script, or in the working directory.
        homes = [os.path.dirname(word) for word in words if word.endswith(".py") or (word in ("-c", "-m") and "python" in words[0])]
        self.add_names(os.path.join(glob.escape(home), *pattern) for home in homes for pattern in (["*.py"], ["*", "*.py"]))

    def _open(self, name: Any, flags: int) -> None:
        path = self._resolve(name)
        if flags & os.O_APPEND and not flags & os.O_RDWR:
            _logs.add(path)
            self._note(path, APPENDED)
        elif flags & (os.O_WRONLY | os.O_RDWR):
            self._note(path, WRITTEN)
        elif path and os.path.isdir(path):  # the events for the files that are opened through it lack its path
            self._expand(path)
        else:
            self._note(path, READ)

    def _expand(self, name: Any) -> None:
        for path in self.add_names([name]):
            self._expanded.add(path)
            if self._may_keep(path) and not os.path.isdir(path):
                keep((READ, path, stamp_of(self._named[path])))

    def _note(self, path: str, use: str) -> None:
        earlier, stamp = self._opened.get(path, ("", None))
        if path and use in (READ, UPDATED) and earlier in ("", READ, UPDATED) and self._may_keep(path):
            keep((READ, path, stamp if earlier else stamp_of(stat_of(path))))  # now, since another thread may use the cache meanwhile

        is_listed = earlier == READ and stamp and use == CREATED
        if not path or is_listed or earlier in (use, WRITTEN, UPDATED) or (use == READ and earlier == APPENDED):
            return

        self._opened[path] = use, stamp_of(stat_of(path))
        if use in (WRITTEN, APPENDED) and (self._expanded or not self._is_observable):
            # If the task is killed, its peers must know that the unfinished file in their directory is no input.
            append_lines(os.path.join(self._directory, WORKER_LOG), encode_line("writing", self._entry, path))

    def _may_keep(self, path: str) -> bool:
        """Return whether the code that is reading a path now may leave its content in memory."""
        keepers = self._reach.keepers
        if not keepers or path in self._library_paths:
            return False

        callers = {frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._getframe())}
        if threading.get_ident() != self._thread or not keepers.isdisjoint([ANY_FUNCTION, *callers]):
            self._kept.add(path)
        return path in self._kept

    def has_effects(self) -> bool:
        """Return whether the task was seen doing more than reading files."""
        return bool(self.external) or any(use not in (READ, CREATED) for use, _ in self._opened.copy().values())

    def files(self) -> list[File]:
        """Return what a later run must check, once the task has finished."""
        if not (self._opened or self._named or self._reach.keepers) and self._is_observable:
            return []

        files = [file for path, (use, before) in self._opened.copy().items() if (file := _after_use(use, path, before))]
        recorded = {path for use, path, _ in files if use != CREATED and not os.path.isdir(path)}
        listed = set() if self._is_observable else set(filter(None, map(self._resolve, self._reach.patterns)))

        for path, before in self._named.copy().items():
            status = None if path in recorded else stat_of(path)
            is_used = path in self._expanded or not (self._is_observable or path in self._library_paths)
            if is_used and path not in self._expanded and not os.path.isdir(path) and "*" not in path:
                listed.add(_relatives_of(path))
                self._relative.update([_relatives_of(path)] if path in self._relative else [])

            if status and path in _logs and not is_used:
                files.append((APPENDED, path, tail_of(path, status.st_size)))
            elif status and stat.S_ISREG(status.st_mode):
                files.append((NAMED if stamp_of(before) == stamp_of(status) else WRITTEN, path, stamp_of(status)))
            elif (status and stat.S_ISDIR(status.st_mode) and is_used) or "*" in path:
                listed.add(path)
            elif not status and is_used and path not in self._opened:
                files.append((NAMED, path, None))

        shared = shared_files(self._directory)
        files += [shared.listing(path, self._entry.partition(".")[0], self._reach.sources) for path in listed]
        for use, path, stamp in files:
            if use in (NAMED, LISTING) and (path in self._kept or not (self._is_observable or path in self._library_paths)):
                keep((use, path, stamp))

        if any(path in self._relative for _, path, _ in files):
            files.append((RELATIVE, os.getcwd(), None))
        if self._reach.keepers:
            forget(path for use, path, _ in files if use == WRITTEN)
            files.append(shared.kept())
        return files and with_sent_code(files)


def _relatives_of(path: str) -> str:
    """Return a pattern for the files whose names a program may derive from a path, such as day1.nc and day1.csv.gz from day1.csv."""
    directory, name = os.path.split(path)
    return glob.escape(os.path.join(directory, name.partition(".")[0] or name)) + "[._-]*"


def _after_use(use: str, path: str, before: Any) -> File | None:
    """Return the record of a path that a task has opened, or None for a device or a temporary file."""
    status = stat_of(path)
    is_file = status and stat.S_ISREG(status.st_mode)
    is_directory = status and stat.S_ISDIR(status.st_mode)
    if use == UPDATED and before != stamp_of(status):
        return UPDATED, path, [stamp_of(status), before]
    if use in (READ, UPDATED):
        return (READ, path, status and before) if is_file or is_directory or not status else None  # one that it has moved must stay away
    if use == CREATED:
        return (CREATED, path, True) if is_directory else None
    if status and (is_file or is_directory):
        return use, path, tail_of(path, status.st_size) if use == APPENDED else stamp_of(status)
    return None
