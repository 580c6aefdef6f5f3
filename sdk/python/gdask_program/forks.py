"""Keep a forked child from acting as the program host.

A child that user code forks inherits the host's connections and call stack. If it returned to the
host, the worker would take its value or exception for the parent's.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
import traceback
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NoReturn, TypeVar

from .sharedmemory import Pool

T = TypeVar("T")

sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()  # closed in children, so that the worker notices when the parent exits

_depth = 0  # number of forks that led to this process; os.getpid would cost each task a system call


def call(function: Callable[..., T], /, *args: Any) -> T:
    """Call user code. A child that it forks exits instead of returning or raising to the caller."""
    before = _depth
    try:
        value = function(*args)
    except BaseException as e:
        if _depth != before:
            exit_with(e)
        raise
    if _depth != before:
        exit_with(None)
    return value


def exit_with(error: BaseException | None) -> NoReturn:
    """Exit like a script that finished or raised `error`, but skip the atexit handlers, which belong to the parent."""
    code = 1
    try:
        if error is None:
            code = 0
        elif not isinstance(error, SystemExit):
            traceback.print_exception(type(error), error, error.__traceback__)
        elif error.code is None or isinstance(error.code, int):
            code = (error.code or 0) & 0xFF
        else:
            print(error.code, file=sys.stderr)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)


def keep_for_children(pool: Pool) -> None:
    """Make each child a reader of the pool's memory, so that the parent does not reuse it while the child can see it."""
    readers: dict[int, list[int]] = {}  # open files, by the thread that is forking

    def open_readers() -> None:
        files = readers[threading.get_ident()] = []
        with pool.lock, suppress(OSError):
            for memory in pool.made:
                files.append(memory.open_for_reader())

    def close_readers() -> None:
        for file in readers.pop(threading.get_ident(), ()):
            os.close(file)

    def forget_memory() -> None:
        pool.lock, pool.made, pool.free = threading.Lock(), weakref.WeakSet(), []  # another thread may have held the lock

    os.register_at_fork(before=open_readers, after_in_parent=close_readers, after_in_child=forget_memory)


def _enter_child() -> None:
    global _depth
    _depth += 1
    for s in list(sockets):
        with suppress(OSError):  # user code may have closed the descriptor
            s.close()


os.register_at_fork(after_in_child=_enter_child)
