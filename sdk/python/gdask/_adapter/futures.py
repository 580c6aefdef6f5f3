"""Futures that hold small results, which saves a round trip to fetch them."""

from __future__ import annotations

import asyncio
import pickle
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import distributed
from dask.utils import parse_timedelta
from distributed.client import FutureState
from distributed.utils import wait_for


class State(FutureState):
    """The state shared by all futures for a key, including the result if the scheduler sent it.

    Any thread may mark the task as done.
    """

    __slots__ = ("_callbacks", "_client", "futures", "generation", "has_spec", "small_result")

    def __init__(self, key: Any, client: Any, generation: int = 0) -> None:
        super().__init__(key)
        self.generation = generation  # of the submission that created it; see generations.py
        self.futures = 0  # number of unreleased futures whose `counted_in` is this state
        self._client = client
        self._event: Any = asyncio.Event()
        self.small_result: bytes | None = None  # kept pickled so that each caller gets a separate copy
        self.has_spec = False  # the task was submitted with submit_runtime
        self._callbacks: list[Callable[[State], None]] = []

    def has_small_result(self) -> bool:
        """Return whether the result is available in `small_result`."""
        return self.status == "finished" and self.small_result is not None

    def finish(self, type: Any = None) -> None:
        """Mark the task as finished, with its result in memory."""
        super().finish(type)
        self._run_callbacks()

    def cancel(self, reason: Any = None, msg: Any = None) -> None:
        """Mark the future as cancelled."""
        super().cancel(reason=reason, msg=msg)
        self._run_callbacks()

    def set_error(self, exception: Any, traceback: Any) -> None:
        """Mark the task as failed."""
        super().set_error(exception, traceback)
        self._client._comparison.explain(self.exception)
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

    @contextmanager
    def _calling(self, callback: Callable[[State], None]) -> Iterator[None]:
        """Register a `when_done` callback for the duration of a with block."""
        self.when_done(callback)
        try:
            yield
        finally:
            self.remove_callback(callback)

    def _run_callbacks(self) -> None:
        while self._callbacks:
            with suppress(IndexError):  # another thread ran the last callback
                self._callbacks.pop()(self)

    async def wait(self, timeout: Any = None) -> None:
        """Wait until the task is done."""
        if not self.done():
            self._client._flush_now()
            loop = asyncio.get_running_loop()
            completion = loop.create_future()

            def notify(_: State) -> None:
                in_loop(loop, set_result, completion)

            with self._calling(notify):
                await wait_for(completion, timeout)

    def wait_in_thread(self, timeout: float | None) -> bool:
        """Block until the task is done, and return False on timeout. Do not call this from the event loop."""
        if self.done():
            return True

        deadline = None if timeout is None else time.monotonic() + timeout
        done = threading.Event()

        def notify(_: State) -> None:
            done.set()
            self._client._wake_receiver()

        with self._calling(notify):
            self._client._flush_now()
            self._client._receive_until(done.is_set, deadline)
            if deadline is not None:
                return done.wait(max(0, deadline - time.monotonic()))
            while not done.wait(10):  # on Windows, a wait without a timeout cannot be interrupted
                pass
        return True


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
    """A `distributed.Future` whose `result` method bypasses the event loop for small results."""

    counted_in: State | None = None  # set if the client created it for a submission

    def result(self, timeout: Any = None) -> Any:
        """Wait until the computation completes, and return its result."""
        state = self._state
        if isinstance(state, State) and not self.client.asynchronous:
            seconds = parse_timedelta(timeout, "s")
            if not state.wait_in_thread(seconds):
                raise distributed.TimeoutError(f"timed out after {seconds} s.")

            self.client._comparison.report()
            pickled = state.small_result  # read once, because another thread may withdraw it
            if pickled is not None and state.has_small_result():
                return pickle.loads(pickled)
        return super().result(timeout)

    def release(self) -> None:
        """Release the result. This must not block, because garbage collection can call it at any point."""
        self._verify_initialized()
        client: Any = self.client
        if not self._cleared and client.generation == self._generation:
            self._cleared = True
            client._release_soon(self.key, self.counted_in)


async def all_done(states: Collection[State]) -> None:
    """Wait until all tasks have finished, or one of them fails or is cancelled."""
    loop = asyncio.get_running_loop()
    completion = loop.create_future()
    waiting = [state for state in states if not state.done()]
    if any(state.done() and state.status != "finished" for state in states):
        return

    unfinished = set(map(id, waiting))

    def count(state: State) -> None:
        unfinished.discard(id(state))
        if not unfinished or state.status != "finished":
            in_loop(loop, set_result, completion)

    try:
        for state in waiting:
            state.when_done(count)
        if unfinished:
            await completion
    finally:  # otherwise every gather that times out would leave a callback on each future
        for state in waiting:
            state.remove_callback(count)
