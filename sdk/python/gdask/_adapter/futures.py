"""Futures that know which life of their key they belong to."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import distributed
from distributed.client import FutureState
from distributed.utils import wait_for

from gdask._adapter import reentry


class State(FutureState):
    """The state shared by all futures for a key, including the result if the scheduler sent it.

    Any thread may mark the task as done. The state is its own event: an asyncio.Event is not thread-safe, and every
    object per task makes the garbage collector run more often.
    """

    __slots__ = ("_callbacks", "_is_done", "calls", "futures", "generation", "has_spec", "parent", "small_result")

    def __init__(self, key: Any, generation: int, has_spec: bool) -> None:
        super().__init__(key)
        self.generation = generation  # of the submission that created it
        self.futures = 0  # number of unreleased futures whose `counted_in` is this state
        self._is_done = False
        self.small_result: bytes | None = None  # kept pickled so that each caller gets a separate copy
        self.has_spec = has_spec  # the task was submitted with submit_runtime
        self.parent: Any = None  # the key of the task that has submitted it, unless it was submitted again
        self.calls: Any = None  # the calldigests.Calls of the submission that created it, if that named any key
        self._callbacks: list[Callable[[State], None]] = []

    def _get_event(self) -> State:
        return self

    def set(self) -> None:
        """Mark the task as done. Dask calls this once it has recorded the status."""
        self._is_done = True

    def clear(self) -> None:
        """Undo `set`."""
        self._is_done = False

    def done(self) -> bool:
        """Return whether the task has finished, failed or was cancelled."""
        return self._is_done

    def reset(self) -> None:
        """Mark the task as pending again."""
        self.retry()

    def finish(self, *args: Any, **options: Any) -> None:
        """Mark the task as finished, with its result in memory."""
        super().finish(*args, **options)
        self._run_callbacks()

    def cancel(self, *args: Any, **options: Any) -> None:
        """Mark the future as cancelled."""
        super().cancel(*args, **options)
        self._run_callbacks()

    def set_error(self, *args: Any, **options: Any) -> None:
        """Mark the task as failed."""
        super().set_error(*args, **options)
        self._run_callbacks()

    def when_done(self, callback: Callable[[State], None]) -> None:
        """Run `callback` in the thread that marks the task as done, or immediately if it already is."""
        self._callbacks.append(callback)
        if self.done():
            self._run_callbacks()

    def remove_callback(self, callback: Callable[[State], None]) -> None:
        """Undo `when_done`, unless the callback has already run."""
        if self._callbacks:
            with suppress(ValueError):
                self._callbacks.remove(callback)

    def _run_callbacks(self) -> None:
        while self._callbacks:
            try:
                callback = self._callbacks.pop()
            except IndexError:  # another thread ran the last callback
                return
            callback(self)

    async def wait(self, timeout: Any = None) -> None:
        """Wait until the task is done."""
        if not self.done():
            reentry.check_may_wait()
            loop = asyncio.get_running_loop()
            completion = loop.create_future()

            def notify(_: State) -> None:
                in_loop(loop, set_result, completion)

            try:
                self.when_done(notify)
                await wait_for(completion, timeout)
            finally:
                self.remove_callback(notify)


def in_loop(loop: asyncio.AbstractEventLoop, function: Callable[..., None], *args: Any) -> None:
    """Call a function in the event loop's thread."""
    try:
        here = asyncio.get_running_loop() is loop
    except RuntimeError:
        here = False
    if here:
        function(*args)
    elif not loop.is_closed():
        loop.call_soon_threadsafe(function, *args)


def set_result(future: asyncio.Future[None]) -> None:
    """Complete an asyncio future unless it is already done."""
    if not future.done():
        future.set_result(None)


class Future(distributed.Future):  # type: ignore[type-arg]  # not generic in the oldest supported version
    """A `distributed.Future` whose release precedes the next call, instead of waiting for the event loop."""

    counted_in: State | None = None  # set if the client created it for a submission

    def release(self) -> None:
        """Release the result. This must not block, because garbage collection can call it at any point."""
        client: Any = self.client
        if not self._cleared and client.generation == self._generation:
            self._cleared = True
            client._gdask.lives.release_soon(self.key, self.counted_in)
