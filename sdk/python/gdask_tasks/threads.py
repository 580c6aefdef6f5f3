"""Keep a run that has been given up from ending while threads are doing its work, which could overlap with its retry."""

from __future__ import annotations

import functools
import os
import sys
import threading
import time
import traceback
import weakref
from collections.abc import Callable
from types import FrameType
from typing import Any

from gdask_compat import importedcode
from gdask_program import profile

from . import results
from .run import Run

POLL_INTERVAL = 0.05  # seconds; nothing signals that a pool's thread has become idle
FAILURE_PATIENCE = 60  # seconds for which a retry waits for the threads of an attempt that has failed

# The functions in which the threads of pools wait for work, by module.
_POOL_LOOPS = {"concurrent.futures.thread": "_worker", "multiprocessing.pool": "worker"}

_owners: weakref.WeakKeyDictionary[threading.Thread, int] = weakref.WeakKeyDictionary()  # the ID of the run that each stems from


def watch_threads(current_run: Callable[[], Run | None]) -> None:
    """Record which run creates each thread, directly or through other threads."""
    initialize = threading.Thread.__init__

    @functools.wraps(initialize)
    def recording(thread: threading.Thread, *args: Any, **options: Any) -> None:
        run = current_run()
        creator = sys._getframe(2 if isinstance(thread, threading.Timer) else 1)
        if run and options.get("daemon") is None and _is_project(creator):  # as in a script, so that only a deliberate daemon counts as one
            options["daemon"] = False
        initialize(thread, *args, **options)
        if owner := (run.id if run else _owners.get(threading.current_thread())):
            _owners[thread] = owner

    threading.Thread.__init__ = recording  # type: ignore[assignment, method-assign]


def wait(run: Run, was_interrupted: bool, patience: float | None = None) -> str:
    """Wait for a run's threads. Return the name of one that has outlasted `patience`, or ""."""
    start = time.monotonic()
    while thread := _busy_thread(run, was_interrupted):
        if patience is not None and time.monotonic() - start >= patience:
            return thread.name
        run.free_slot()
        time.sleep(POLL_INTERVAL)
    return ""


def wait_after_failure(run: Run, error: BaseException) -> bool:
    """Wait for the threads of a failed run if its task may run again, and return whether they have finished."""
    if not run.is_cancelled and not run.may_be_retried:
        return True

    if name := wait(run, was_interrupted=False, patience=None if run.is_cancelled else FAILURE_PATIENCE):
        note = f"The task is not retried, because its thread {name} is still running after a minute; join it, or make it a daemon."
        vars(error)["__notes__"] = [*getattr(error, "__notes__", ()), note]  # add_note needs Python 3.11
    return not name


def _busy_thread(run: Run, was_interrupted: bool) -> threading.Thread | None:
    """An interrupted run may have been waiting for any thread, such as a shared pool's. Others have only their own."""
    for thread in threading.enumerate():
        owner = _owners.get(thread)
        is_own = owner == run.id
        top = profile.current_frames().get(thread.ident or 0) if is_own or was_interrupted else None
        if top is None:
            continue

        frames = [frame for frame, _ in traceback.walk_stack(top)]
        if any(results.is_internal(frame.f_code.co_filename) for frame in frames) and owner is None:
            continue

        loop = next((frame for frame in frames if _POOL_LOOPS.get(str(frame.f_globals.get("__name__"))) == frame.f_code.co_name), None)
        if loop is top:
            continue
        if (is_own and not thread.daemon) or (loop and owner) or (was_interrupted and any(map(_is_project, frames))):
            return thread
    return None


def _is_project(frame: FrameType) -> bool:
    file = frame.f_code.co_filename
    is_library = importedcode.is_standard(file) or f"-packages{os.sep}" in file or file.startswith("<frozen")
    return not is_library and str(frame.f_globals.get("__name__")).partition(".")[0] not in importedcode.NEVER_COMPARED
