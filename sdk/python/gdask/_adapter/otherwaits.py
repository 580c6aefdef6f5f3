"""Watch the waits of Dask that block without calling the client, for the sake of abandoned.py."""

from __future__ import annotations

import concurrent.futures
import functools
import threading
from collections.abc import Iterable
from typing import Any

import distributed
from distributed.cfexecutor import ClientExecutor
from distributed.diagnostics.progressbar import TextProgressBar

from gdask._adapter.abandoned import Iteration, of_client, unsettled


@functools.cache
def watch() -> None:
    """Hook into Dask's classes."""
    _watch_as_completed()
    _watch_progress()
    _watch_executors()


def _after_ctrl_c(futures: Iterable[Any]) -> None:
    futures = [future for future in futures if isinstance(future, distributed.Future)]
    for client in {future.client for future in futures}:
        if abandoned := of_client(client):
            abandoned.after_ctrl_c([future for future in futures if future.client is client])


def _watch_as_completed() -> None:
    iterator: Any = distributed.as_completed
    get_next = iterator.__next__
    track = iterator._track_future

    @functools.wraps(get_next)
    def watched_next(self: Any) -> Any:
        if unsettled:
            with self.lock:
                sample = [future for future, _ in zip(self.futures, range(3)) if isinstance(future, distributed.Future)]
            for abandoned in list(unsettled):
                abandoned.before_next(sample)

        try:
            return get_next(self)
        except KeyboardInterrupt:
            _after_ctrl_c(list(self.futures))
            raise
        except StopIteration:
            raise
        except Exception as error:
            _after_error(self, error)
            raise

    @functools.wraps(track)
    def track_without_iterator(self: Any, *args: Any, **options: Any) -> Any:
        """Give Dask's coroutine another object with the same state, so that only the program keeps the iterator alive."""
        if "_gdask_iteration" not in vars(self):
            self._gdask_iteration = Iteration(self)
        twin = object.__new__(type(self))
        twin.__dict__ = vars(self)
        return track(twin, *args, **options)

    iterator.__next__ = watched_next
    iterator._track_future = track_without_iterator


def _after_error(iterator: Any, error: Exception) -> None:
    """Report the error of a task, which `as_completed` raises itself if it returns results."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_code.co_name != "_get_and_raise":
        frames = frames.tb_next

    future = frames.tb_frame.f_locals.get("future") if frames else None
    if isinstance(future, distributed.Future) and iterator.futures and (abandoned := of_client(future.client)):
        abandoned.after_error(future)


def _watch_progress() -> None:
    show = TextProgressBar.__init__

    @functools.wraps(show)
    def watched(self: Any, keys: Any, *args: Any, **options: Any) -> None:
        try:
            show(self, keys, *args, **options)
        except KeyboardInterrupt:
            _after_ctrl_c(keys)
            raise

    TextProgressBar.__init__ = watched  # type: ignore[method-assign]


def _watch_executors() -> None:
    wrap = ClientExecutor._wrap_future

    @functools.wraps(wrap)
    def watched(self: Any, future: Any, *args: Any, **options: Any) -> Any:
        wrapper = wrap(self, future, *args, **options)
        if isinstance(future, distributed.Future) and of_client(future.client):
            wrapper._waiters = _Waiters(future)
            wrapper.__class__ = Future
        return wrapper

    ClientExecutor._wrap_future = watched  # type: ignore[method-assign]


class Future(concurrent.futures.Future[Any]):
    """The future of a Dask executor."""

    _waiters: _Waiters

    def result(self, timeout: float | None = None) -> Any:
        """Wait for the task, and return its result."""
        if self.exception(timeout) is not None and (abandoned := of_client(self._waiters.future.client)):
            abandoned.after_error(self._waiters.future)
        try:
            return super().result()
        finally:
            del self  # the task's error would refer to this future through its traceback

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Wait for the task, and return its error."""
        self._waiters.reclaim()
        try:
            return super().exception(timeout)
        except KeyboardInterrupt:
            _after_ctrl_c([self._waiters.future])
            raise


class _Waiters(list[Any]):
    """The waiters of a `Future`. `concurrent.futures.wait` and `as_completed` add one, and block on its event."""

    def __init__(self, future: Any) -> None:
        self.future = future

    def reclaim(self) -> None:
        if (abandoned := of_client(self.future.client)) and abandoned.marked:
            abandoned.before_wait(self.future)

    def append(self, waiter: Any) -> None:
        self.reclaim()
        waiter.event.__class__ = _Event
        vars(waiter.event).setdefault("futures", []).append(self.future)
        super().append(waiter)


class _Event(threading.Event):
    futures: list[Any]

    def wait(self, timeout: float | None = None) -> bool:
        try:
            return super().wait(timeout)
        except KeyboardInterrupt:
            _after_ctrl_c(self.futures)
            raise
