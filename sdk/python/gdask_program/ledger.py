"""Report this process's use of shared memory, so that the worker need not list its mappings to measure it.

The format is defined in sdk/helper/sharedmemory/ledger_linux.go.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import threading

from . import memfd

PID, MAPPED, OWN, ALLOCATED = range(4)

_lock = threading.RLock()  # reentrant, because finalizers call add
_fields: memoryview | None = None


def start() -> None:
    """Create the ledger unless it exists. Must be called before any memory is shared."""
    global _fields
    with _lock, contextlib.suppress(OSError):  # the worker then lists the mappings
        if _fields is None:
            with open(memfd.create("ledger-gdask"), "r+b") as file:
                file.truncate(mmap.PAGESIZE)
                _fields = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")  # mmap keeps a duplicate of the file open
            _fields[PID] = os.getpid()


def add(mapped: int = 0, allocated: int = 0) -> None:
    """Count bytes of mapped shared memory, and bytes that this process has filled and is charged for."""
    with _lock:
        if _fields is not None:
            _fields[MAPPED] += mapped
            _fields[ALLOCATED] += allocated


def _leave_to_parent() -> None:
    global _fields, _lock
    _fields, _lock = None, threading.RLock()


os.register_at_fork(after_in_child=_leave_to_parent)
