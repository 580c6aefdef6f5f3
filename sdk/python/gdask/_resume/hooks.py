"""Report to each task the files and services that Python uses for it. This module also runs on workers; see shipping.py.

An audit hook sees what Python code opens. Tests for a file have no audit event, so they become the event "test". Libraries
such as PyArrow open files in compiled code, but first expand "~" in their paths, which becomes the event "expand".
"""

from __future__ import annotations

import functools
import os
import pathlib
import re
import sys
import threading
from contextlib import suppress
from contextvars import ContextVar
from types import FrameType, FunctionType
from typing import Any

from distributed.utils import thread_state  # type: ignore[attr-defined]

PROGRAM_EVENTS = ("subprocess.Popen", "os.system", "os.posix_spawn", "os.fork")
EXTERNAL_EVENTS = {"socket.connect": "the network", "sqlite3.connect": "a database", **dict.fromkeys(PROGRAM_EVENTS, "another program")}
DELETE_EVENTS = ("os.remove", "shutil.rmtree")
LIST_EVENTS = ("os.listdir", "os.scandir")
_THREAD_EVENTS = ("_thread.start_new_thread", "_thread.start_joinable_thread")
_EVENTS = frozenset(["open", "os.rename", "os.link", "os.symlink", "os.mkdir", "pickle.find_class", "test", "expand"])
_EVENTS |= {*DELETE_EVENTS, *EXTERNAL_EVENTS, *LIST_EVENTS, *_THREAD_EVENTS}
_WORKER = re.compile(r"distributed|zict|gdask(_tasks|_worker|_program|_compat|-.*)?")  # the packages of the worker itself
_MODULE_SEARCHES = ("_frozen_importlib_external", "importlib._bootstrap_external", "importlib.metadata")

_current: ContextVar[Listener | None] = ContextVar("gdask_observer", default=None)  # asyncio passes it on to other threads
_running: set[Listener] = set()


class Listener:
    """A context manager that gets the events of its thread, and of those that it starts."""

    def __enter__(self) -> None:
        _install_hooks()
        self._token = _current.set(self)
        _running.add(self)

    def __exit__(self, *_: object) -> None:
        _running.discard(self)
        _current.reset(self._token)

    def handle(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Note an event."""
        raise NotImplementedError


class _Reported:
    """Stands in for a function that takes a path and has no audit event."""

    def __init__(self, function: Any, event: str) -> None:
        functools.update_wrapper(self, function)
        self.__module__ = "os"  # where pickle finds it
        self._function = function
        self._event = event

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        if _running and arguments and keywords.get("dir_fd") is None:
            _audit(self._event, arguments, 2)
        return self._function(*arguments, **keywords)

    def __reduce__(self) -> str:
        return str(self._function.__name__)


def _expanduser(path: Any, *, reported: Any = None) -> Any:
    return reported(path)


@functools.cache
def _install_hooks() -> None:
    sys.addaudithook(_audit)

    # With new code instead of a new function, it also reports to those who have already imported it.
    expanduser: Any = os.path.expanduser
    copy = FunctionType(expanduser.__code__, expanduser.__globals__)
    copy.__kwdefaults__ = expanduser.__kwdefaults__
    expanduser.__kwdefaults__ = {"reported": _Reported(copy, "expand")}
    expanduser.__code__ = _expanduser.__code__

    for name in ("access", "lstat", "stat"):
        original = getattr(os, name)
        setattr(os, name, reported := _Reported(original, "test"))
        for functions in (os.supports_dir_fd, os.supports_effective_ids, os.supports_fd, os.supports_follow_symlinks):
            functions.update([reported] if original in functions else [])
    if accessor := getattr(pathlib, "_NormalAccessor", None):  # Python 3.10 has its own reference
        accessor.stat = os.stat


def _audit(event: str, arguments: tuple[Any, ...], depth: int = 1) -> None:
    if event not in _EVENTS or not _running:
        return

    observer = _current.get() or vars(threading.current_thread()).get("gdask_observer")
    if (observer is None and not _may_work_for_task()) or _is_workers_own(sys._getframe(depth), event):
        return

    # A thread that has outlived its task, as in a pool, may be working for any other.
    for candidate in [observer] if observer and observer in _running else _running.copy():
        with suppress(Exception):  # the audited call must not fail because of this hook
            if event in _THREAD_EVENTS:
                vars(arguments[0].__self__)["gdask_observer"] = candidate
            else:
                candidate.handle(event, arguments)


def _may_work_for_task() -> bool:
    """Return whether a task may have started this thread unseen. Python reports new threads only from 3.12 on."""
    return sys.version_info < (3, 12) and not hasattr(thread_state, "key") and threading.current_thread() is not threading.main_thread()


def _is_workers_own(frame: FrameType | None, event: str) -> bool:
    """Return whether the worker is the caller, as for the files of a shuffle, or Python is searching its path for modules."""
    while frame:
        module = str(frame.f_globals.get("__name__"))
        package = module.partition(".")[0]
        if _WORKER.fullmatch(package) or (event in LIST_EVENTS and module.startswith(_MODULE_SEARCHES)):
            return True
        if package not in sys.stdlib_module_names and package != "tornado":
            return False
        frame = frame.f_back
    return False
