"""Kill the subprocesses that tasks started if the worker, which normally does that, has been killed."""

from __future__ import annotations

import atexit
import os
import select
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress


def kill_at_exit() -> None:
    """Call this before user code runs, so that the user's atexit handlers come first."""
    mark, lifeline = os.environ.get("GDASK_DESCENDANT_OF"), os.environ.get("GDASK_LIFELINE", "")
    if lifeline.isdecimal():
        with suppress(OSError):  # a wrapper may have closed it
            atexit.register(_kill_descendants, os.getpid(), os.dup(int(lifeline)), mark)


@contextmanager
def failing_silently() -> Iterator[None]:
    """Hide a failure if the worker is gone. Its directory, which holds this code, is then being removed, so the error would mislead."""
    lifeline = os.environ.get("GDASK_LIFELINE", "")
    try:
        yield
    except (Exception, SystemExit):
        if lifeline.isdecimal() and _is_closed(int(lifeline)):
            raise SystemExit(1) from None
        raise


def _is_closed(lifeline: int) -> bool:
    closed = select.poll()
    closed.register(lifeline, select.POLLIN)  # the worker never writes to it
    return any(events & select.POLLHUP for _, events in closed.poll(0))


def _kill_descendants(pid: int, lifeline: int, mark: str | None) -> None:
    if os.getpid() != pid or not _is_closed(lifeline):
        return
    with suppress(OSError, ValueError):  # nobody reads them anymore
        sys.stdout.flush()
        sys.stderr.flush()
    deadline = time.monotonic() + 5
    while mark and _kill_marked(f"GDASK_DESCENDANT_OF={mark}".encode()) and time.monotonic() < deadline:
        time.sleep(0.005)  # a process may have forked during the previous round
    if os.getpgrp() == pid:
        os.killpg(0, signal.SIGKILL)


def _kill_marked(variable: bytes) -> bool:
    """Kill the other processes that have the environment variable, and return whether any may be left."""
    found = False
    for name in filter(str.isdecimal, os.listdir("/proc") if os.path.isdir("/proc") else ()):
        with suppress(OSError):
            environ = _read(name, "environ")
            if int(name) != os.getpid() and variable in environ.split(b"\0"):
                os.kill(int(name), signal.SIGKILL)
                found = True
            elif not environ and _is_starting(name):
                found = True
    return found


def _is_starting(pid: str) -> bool:
    """Report whether a process showed no environment because it was in the middle of an exec."""
    fields = _read(pid, "stat").rpartition(b")")[2].split()
    has_memory = fields[20] != b"0"  # unlike kernel threads and zombies
    has_no_environment_yet = fields[48:49] == [b"0"]
    return has_memory and (has_no_environment_yet or bool(_read(pid, "environ")))


def _read(pid: str, name: str) -> bytes:
    with open(f"/proc/{pid}/{name}", "rb") as file:
        return file.read()
