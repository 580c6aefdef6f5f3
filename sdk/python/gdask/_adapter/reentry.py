"""Let the program's own code use the client while it has interrupted one of the client's calls in the same thread.

That code is a signal handler, or a finalizer that the garbage collector runs. The interrupted call cannot continue
until it returns, so it would wait forever for anything that the call holds:

- A thread that a signal handler can interrupt never holds the socket. It leaves all I/O to the event loop, as in Dask.
- A finalizer can interrupt any thread. In one that holds the stream, it can make requests, which have their own
  connections. A wait for the stream raises an error instead of hanging.
- The lock of the futures is reentrant, so its holders already allow for such code. It is released while that code waits.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]  # the public functions convert to enums, which takes 30 times as long
import threading
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, TypeVar

T = TypeVar("T")

CANNOT_WAIT = (
    "cannot wait for the scheduler's reports in a finalizer that the garbage collector has run during the client's own I/O; "
    "wait in another thread, or close the object explicitly"
)

_SIGNALS = tuple(_signal.valid_signals())

# Not empty during such a finalizer's call. The event loop's part of the call inherits it, and so do callbacks that outlast it.
_holding: ContextVar[list[None] | None] = ContextVar("gdask_holding", default=None)


def has_signal_handlers() -> bool:
    """Return whether a handler of the program can run in this thread. Only this thread could install another one."""
    if threading.get_ident() != threading.main_thread().ident:
        return False

    handlers = list(filter(callable, map(_signal.getsignal, _SIGNALS)))
    return len(handlers) > handlers.count(_signal.default_int_handler)  # which only raises KeyboardInterrupt


def holding_stream(wait: Callable[[], T]) -> T:
    """Call a function in a finalizer whose thread holds the stream."""
    mark = [None]
    token = _holding.set(mark)
    try:
        return wait()
    finally:
        mark.clear()
        _holding.reset(token)


def is_holding_stream() -> bool:
    """Return whether the caller works for such a finalizer."""
    return bool(_holding.get())


def check_may_wait() -> None:
    """Raise RuntimeError if a wait for the stream would never end."""
    if is_holding_stream():
        raise RuntimeError(CANNOT_WAIT)


def without_lock(lock: Any, wait: Callable[..., T], /, *args: Any, **options: Any) -> T:
    """Call a function that waits for the event loop, which may need an RLock that this thread holds."""
    if not lock._is_owned():
        return wait(*args, **options)

    held = lock._release_save()  # as threading.Condition does
    try:
        return wait(*args, **options)
    finally:
        lock._acquire_restore(held)
