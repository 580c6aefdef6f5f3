"""The profile of a program: in which functions its tasks were found from time to time."""

from __future__ import annotations

import gc
import operator
import re
import sys
import threading
import time
from collections import deque
from itertools import dropwhile
from typing import Any, Callable, Optional, cast

from .failures import is_ours

KEPT = 10_000  # samples: those of the last minutes with tasks

IDLE = 0.1  # seconds between two looks while no task runs

HASH = re.compile("[0-9a-f]{8}|[0-9a-f]{32}")


def current_frames() -> dict[int, Any]:
    """Return the innermost frame of each other thread.

    Python 3.11 can start a garbage collection in sys._current_frames, which has locked the list of threads. If the
    collection frees a threading.local, or lets another thread start or exit, the process deadlocks with the GIL held.
    """
    if sys.version_info[:2] != (3, 11) or not gc.isenabled():
        frames = sys._current_frames()
    else:
        # No bytecode runs between these calls, so no task finds the collector disabled and later restores that.
        _, found, _ = map(operator.call, (gc.disable, sys._current_frames, gc.enable))
        frames = cast("dict[int, Any]", found)

    # This frame refers to the result. That cycle would leave every thread's variables to the collector, which
    # in some Python versions crashes on a memoryview that has been exported.
    del frames[threading.get_ident()]
    return frames


class Profile:
    """Samples of what the main thread does while it runs tasks."""

    def __init__(self, running: Callable[[], Optional[dict]]) -> None:
        self.running = running  # returns the run whose function is called
        self.samples: deque = deque(maxlen=KEPT)  # time, prefix of the task's key, and stack with the outermost call first

    def record(self, interval: float) -> None:
        """Take samples for ever."""
        while True:
            run = self.running()
            time.sleep(interval if run else IDLE)
            if run and self.running() is run:
                self.add(prefix_of(run["key"]), current_frames().get(threading.main_thread().ident))

    def add(self, prefix: str, frame: Any) -> None:
        stack = []
        while frame is not None:
            stack.append((frame.f_code, frame.f_lineno))
            frame = frame.f_back
        self.samples.append((time.time(), prefix, stack[::-1]))

    def answer(self, request: dict) -> dict:
        """Answer Dask's operation profile."""
        start, stop, prefix = request.get("start") or 0, request.get("stop") or float("inf"), request.get("key")
        root = node("root", "", "", 0)
        if request.get("server"):  # what the program does beside tasks is not recorded
            return root
        for at, name, stack in list(self.samples):
            if start <= at <= stop and prefix in (None, "", name):
                add_stack(root, stack)
        return root


def node(identifier: str, name: str, file: str, line: int) -> dict:
    description = {"filename": file, "name": name, "line_number": line, "line": ""}
    return {"identifier": identifier, "count": 0, "children": {}, "description": description}


def add_stack(root: dict, stack: list) -> None:
    """Count a stack, without what leads to the function of the task: Python's start and this package."""
    start = next((i for i, (code, _) in enumerate(stack) if is_ours(code.co_filename)), 0)
    calls = list(dropwhile(lambda call: is_ours(call[0].co_filename), stack[start:]))
    if not calls:
        return
    root["count"] += 1
    for code, line in calls:
        identifier = f"{code.co_name};{code.co_filename};{code.co_firstlineno}"
        root = root["children"].setdefault(identifier, node(identifier, code.co_name, code.co_filename, line))
        root["count"] += 1


def prefix_of(key: Any) -> str:
    """Return the name in a key, as Dask's key_split does: add for add-3fa2b1c0."""
    while isinstance(key, (list, tuple)) and key:
        key = key[0]
    words = (key.decode(errors="replace") if isinstance(key, bytes) else str(key)).split("-")
    if not words[0][:1].isalpha():
        words[0] = words[0].partition(",")[0].strip("_'()\"<>")
    n = 1
    while n < len(words) and words[n].isalpha() and not HASH.fullmatch(words[n]):
        n += 1
    name = "-".join(words[:n])
    return "data" if len(name) == 32 and HASH.fullmatch(name) else name or "Other"
