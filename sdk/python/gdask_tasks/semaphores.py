"""Free the locks and semaphores that tasks no longer use.

Each instance of Dask's Semaphore, and so of Lock, starts a timer that refreshes its leases. The timer keeps the instance
alive forever, along with the context of the task that created or unpickled it, which includes that task's message.
"""

from __future__ import annotations

import functools
import inspect
import weakref
from contextlib import suppress
from typing import Any

import distributed


class Refresh:
    """A timer's callback that keeps its semaphore alive only while that may hold a lease."""

    def __init__(self, timer: Any) -> None:
        self.timer = timer
        self.method = weakref.WeakMethod(timer.callback)
        self.leases: list[Any] = []  # one reference to the semaphore per lease

    def __call__(self) -> Any:
        if method := self.method():
            return method()
        self.timer.stop()
        return None


def leases_of(semaphore: Any) -> list[Any]:
    """Return the references that keep a semaphore alive. The list has no effect if Dask's own timer does that."""
    timer = getattr(semaphore, "refresh_callback", None)
    callback = getattr(timer, "callback", None)
    return callback.leases if isinstance(callback, Refresh) else []


def free_when_unused() -> None:
    """Change Dask's Semaphore in this process. Called once, before the first task."""
    cls: Any = distributed.Semaphore
    dask_init = cls.__init__
    dask_acquire = cls.acquire
    dask_release = cls.release

    @functools.wraps(dask_init)
    def init(self: Any, *args: Any, **kwargs: Any) -> None:
        dask_init(self, *args, **kwargs)
        timer: Any = getattr(self, "refresh_callback", None)  # absent if leases never expire
        if inspect.ismethod(getattr(timer, "callback", None)):
            timer.callback = Refresh(timer)

    @functools.wraps(dask_acquire)
    def acquire(self: Any, *args: Any, **kwargs: Any) -> Any:
        acquired = dask_acquire(self, *args, **kwargs)
        if acquired is not False:  # True, or an awaitable
            leases_of(self).append(self)
        return acquired

    @functools.wraps(dask_release)
    def release(self: Any, *args: Any, **kwargs: Any) -> Any:
        released = dask_release(self, *args, **kwargs)
        with suppress(IndexError):
            leases_of(self).pop()
        return released

    cls.__init__ = init
    cls.acquire = acquire
    cls.release = release
