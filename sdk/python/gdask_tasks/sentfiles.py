"""Give tasks a writable copy of the files that a client sent, and notice what they write there or in the cache."""

from __future__ import annotations

import atexit
import glob
import math
import os
import shutil
import socket
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from gdask_program.host import start_thread

# Hosts give unpacked files an earlier modification time than this; see Layer.modTime in sdk/program/environment.
UNPACKED_BEFORE = (1 << 30) + (1 << 29)

NOT_SENT = ("__pycache__", ".gdask")
IN_USE = ".gdask-in-use"  # the file in a copy that its process locks; it was last modified when the copy was complete
UNUSED = ".unused"  # the suffix of a copy that is being removed

SEARCH_SHARE = 0.003  # of one core's time that searching for written files may take
SEARCH_CREDIT = 2.0  # seconds whose unused share is saved, so that a few tasks in a row each get a search
SEARCH_OVERHEAD = 0.0002  # seconds that switching threads adds to a search

_updated: set[str] = set()  # the files that update_copy has replaced, whose ctime is therefore recent


def enter_copy(root: str, directory: str, copies: str) -> str:
    """Copy the sent files, change to a directory in the copy, and return the copy's path."""
    import fcntl

    os.makedirs(copies, 0o700, exist_ok=True)
    prefix = os.path.join(os.path.realpath(copies), f"{socket.gethostname()}-")  # locks may not reach other hosts
    copy = tempfile.mkdtemp(dir=os.path.dirname(prefix), prefix=os.path.basename(prefix))
    shutil.copytree(root, copy, ignore=shutil.ignore_patterns(*NOT_SENT), copy_function=_copy_writable, dirs_exist_ok=True)
    os.makedirs(os.path.join(copy, directory), exist_ok=True)
    os.chdir(os.path.join(copy, directory))
    os.environ["PWD"] = os.getcwd()

    # The file gets its name last. Otherwise another process could lock it first, and remove the copy.
    lock, name = tempfile.mkstemp(dir=copy)
    with suppress(OSError):  # without locks, no other process removes the copy
        fcntl.flock(lock, fcntl.LOCK_EX)
    os.rename(name, os.path.join(copy, IN_USE))

    atexit.register(_release_own, copy, os.getpid())
    start_thread(_release_abandoned, prefix, copy)
    return copy


def update_copy(copy: str, root: str, changed: list[str]) -> None:
    """Make some files in a copy match another version of the sent files."""
    staged = os.path.join(copy, ".gdask")  # written_file skips this name, and would report a file that is half copied
    for path in changed:
        source = os.path.join(root, path)
        target = os.path.join(copy, path)
        if os.path.isfile(source):
            _updated.add(target)
            _copy_writable(source, staged)
            os.renames(staged, target)
        elif os.path.isfile(target):
            os.remove(target)


def was_written(path: str) -> bool:
    """Return whether a task has created or modified a file in a copy."""
    return os.path.isfile(path) and os.stat(path).st_mtime > UNPACKED_BEFORE


def _copy_writable(source: str, target: str) -> None:
    status = os.stat(source)
    shutil.copyfile(source, target)
    os.chmod(target, status.st_mode | 0o200)
    os.utime(target, (status.st_atime, min(status.st_mtime, UNPACKED_BEFORE)))


def _release_own(copy: str, pid: int) -> None:
    if os.getpid() == pid:  # not in a forked child
        _release(copy)


def _release_abandoned(prefix: str, own: str) -> None:
    """Release the copies of processes that were killed."""
    import fcntl

    for copy in glob.glob(f"{glob.escape(prefix)}*{UNUSED}"):
        shutil.rmtree(copy, ignore_errors=True)

    for copy in set(glob.glob(f"{glob.escape(prefix)}{'?' * (len(own) - len(prefix))}")) - {own}:
        with suppress(OSError), open(os.path.join(copy, IN_USE), "r+b") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            _release(copy)


def _release(copy: str) -> None:
    """Remove a copy, or keep it permanently if a task has written to it."""
    with suppress(OSError):  # what cannot be read may have been written
        if written_file(copy):
            os.remove(os.path.join(copy, IN_USE))
        else:
            os.rename(copy, copy + UNUSED)  # so that another process can finish if this one is killed
            shutil.rmtree(copy + UNUSED)


def written_file(tree: str) -> str | None:
    """Return a file in a copy or in the cache that is not as it was sent."""
    # A file that is moved or extracted keeps an old modification time. In the cache, each new hard link changes the ctime.
    marker = os.path.join(tree, IN_USE)
    copied = os.stat(marker).st_mtime_ns if os.path.exists(marker) else math.inf

    pending = [tree]
    while pending:
        for entry in list(os.scandir(pending.pop())):
            if entry.name in NOT_SENT or entry.path == marker:
                continue
            if entry.is_dir(follow_symlinks=False):
                pending.append(entry.path)
                continue

            status = entry.stat(follow_symlinks=False)
            if status.st_mtime > UNPACKED_BEFORE or (status.st_ctime_ns > copied and entry.path not in _updated):
                return entry.path
    return None


class Watch:
    """Searches a tree for written files after tasks, in its own thread, until it finds one."""

    def __init__(self, tree: str, patience: float, found: Callable[[str], None]) -> None:
        self.trees = {tree}  # the owner may add later versions of it
        self._patience = patience  # seconds that a result waits for the search
        self._found = found
        self._is_due = False  # a task has finished since the last search began
        self._is_idle = True  # the thread would begin a search immediately
        self._wake = threading.Event()
        self._searched = threading.Event()
        start_thread(self._search_when_due)

    def task_finished(self) -> None:
        """Ask for a search. Most calls only set a flag, because searches are spaced out."""
        if self._is_due:
            return

        self._is_due = True
        is_idle = self._is_idle
        self._searched.clear()
        self._wake.set()
        if is_idle:  # a program may exit as soon as it has the result
            self._searched.wait(self._patience)

    def _search_when_due(self) -> None:
        path = None
        next_search = -math.inf
        while path is None:
            self._is_idle = True
            self._wake.wait()
            self._is_idle = False
            self._wake.clear()
            self._is_due = False

            start = time.thread_time()
            with suppress(OSError):  # a running task has removed something, and will ask for another search
                path = next(filter(None, map(written_file, self.trees.copy())), None)
            if path is not None:
                self._found(path)
            self._searched.set()

            cost = time.thread_time() - start + SEARCH_OVERHEAD
            next_search = max(next_search, time.monotonic() - SEARCH_CREDIT) + cost / SEARCH_SHARE
            time.sleep(max(0.0, next_search - time.monotonic()))
