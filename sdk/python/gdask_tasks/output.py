"""Send a copy of what tasks write to sys.stdout and sys.stderr to their clients.

A write takes no lock and uses no socket, since signal handlers and finalizers may print, and an exception may interrupt it.
"""

from __future__ import annotations

import functools
import queue
import socket
import sys
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Any

import dask.config
import psutil

from gdask_program.failures import sendable
from gdask_program.host import start_thread

from . import parenttask
from .processapi import ProcessAPI

INTERVAL = 0.05  # seconds for which lines are batched
MAX_LINE = 1 << 16  # characters after which an incomplete line is sent
MAX_TEXT = 2 << 20  # characters in a request; more than the worker passes on, so that it reports the loss

# What these modules write reaches clients through forward_logging, distributed.print and warn, or ForwardOutput.
_FORWARDERS = ("logging", "distributed.worker", "distributed.diagnostics.plugin")

printing: set[Any] = set()  # the keys of the tasks that must call `finish`

_written: deque[tuple[Any, str]] = deque()  # keys and strings that `_send` has not taken yet
_wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
_sending = threading.Lock()  # keeps a result from overtaking lines that another thread has taken, and guards _incomplete
_incomplete: dict[Any, str] = {}  # the start of each task's current line


def capture(process: ProcessAPI) -> None:
    """Start copying. The streams remain the same objects, because libraries keep them and check their type."""
    if not dask.config.get("gdask.task-output", True):
        return

    stream: Any
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError):  # a local program's main module may have replaced it with anything
            stream.write = functools.partial(_write, process, stream.write)
    start_thread(_send_batches, process)


def finish(process: ProcessAPI, key: Any) -> None:
    """Send the rest of a task's output. Call this before sending its result."""
    printing.discard(key)
    if not process.is_forked():
        _send(process, finished=key)


def _write(process: ProcessAPI, write: Callable[[str], int], text: str) -> int:
    count = write(text)
    key = parenttask.key()
    if key is not None and not process.is_forked() and not _is_forwarded(sys._getframe().f_back):
        printing.add(key)
        _written.append((key, text))
        if _wakeups.empty():
            _wakeups.put(None)
    return count


def _is_forwarded(caller: FrameType | None) -> bool:
    while caller and caller.f_globals.get("__name__") in ("warnings", "_py_warnings"):
        caller = caller.f_back
    return caller is not None and caller.f_globals.get("__name__") in _FORWARDERS


def _send_batches(process: ProcessAPI) -> None:
    while True:
        _wakeups.get()
        _send(process)
        time.sleep(INTERVAL)


def _send(process: ProcessAPI, finished: Any = None) -> None:
    with _sending:
        by_key = defaultdict(list)
        for _ in range(len(_written)):
            key, text = _written.popleft()
            by_key[key].append(text)
        if finished in _incomplete:
            by_key[finished].append("")

        for key, pieces in by_key.items():
            text = _incomplete.pop(key, "") + "".join(pieces)
            *lines, rest = map(_as_displayed, text[:MAX_TEXT].split("\n"))
            if rest and (key == finished or len(rest) > MAX_LINE):
                lines.append(rest)
            elif rest:
                _incomplete[key] = rest

            if lines:
                with suppress(RuntimeError, OSError, psutil.Error):  # the scheduler is unreachable, or the worker has exited
                    process.request("output", {"key": key, "text": sendable("\n".join(lines) + "\n"), "source": _source()})


def _as_displayed(line: str) -> str:
    """Return the last state of a line that was redrawn with carriage returns, such as a progress bar."""
    return line[line.rstrip("\r").rfind("\r") + 1 :]


@functools.cache
def _source() -> tuple[str, list[int]]:
    return socket.gethostname(), [parent.pid for parent in psutil.Process().parents()]
