"""Kill the subprocesses that tasks started if the worker, which normally does that, has been killed."""

from __future__ import annotations

import atexit
import os
import select
import signal
import sys
from contextlib import suppress


def kill_at_exit() -> None:
    """Call this before user code runs, so that the user's atexit handlers come first."""
    mark, lifeline = os.environ.get("GDASK_DESCENDANT_OF"), os.environ.get("GDASK_LIFELINE", "")
    if lifeline.isdecimal():
        with suppress(OSError):  # a wrapper may have closed it
            atexit.register(_kill_descendants, os.getpid(), os.dup(int(lifeline)), mark)


def _kill_descendants(pid: int, lifeline: int, mark: str | None) -> None:
    if os.getpid() != pid:
        return
    closed = select.poll()
    closed.register(lifeline, select.POLLIN)  # the worker never writes to it
    if not any(events & select.POLLHUP for _, events in closed.poll(0)):
        return
    with suppress(OSError, ValueError):  # nobody reads them anymore
        sys.stdout.flush()
        sys.stderr.flush()
    for _ in range(10):  # a process may have forked during the previous round
        if not mark or not _kill_marked(f"GDASK_DESCENDANT_OF={mark}".encode()):
            break
    if os.getpgrp() == pid:
        os.killpg(0, signal.SIGKILL)


def _kill_marked(variable: bytes) -> bool:
    """Kill the other processes that have the environment variable, and return whether there were any."""
    found = False
    for name in filter(str.isdecimal, os.listdir("/proc") if os.path.isdir("/proc") else ()):
        with suppress(OSError), open(f"/proc/{name}/environ", "rb") as environ:
            if int(name) != os.getpid() and variable in environ.read().split(b"\0"):
                os.kill(int(name), signal.SIGKILL)
                found = True
    return found
