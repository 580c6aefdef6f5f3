"""Use the small results that arrive with the scheduler's reports, which saves a round trip to fetch them."""

from __future__ import annotations

import asyncio
import pickle
import threading
import time
from collections.abc import Callable, Collection
from typing import Any

import distributed
from dask.utils import parse_timedelta, shorten_traceback
from distributed.utils_comm import pack_data, unpack_remotedata

from gdask._adapter import reentry
from gdask._adapter.futures import Future as PlainFuture
from gdask._adapter.futures import State, in_loop, set_result


class Future(PlainFuture):
    """A future whose `result` method bypasses the event loop for small results."""

    def result(self, timeout: Any = None) -> Any:
        """Wait until the computation completes, and return its result."""
        state = self._state
        client = self.client
        if isinstance(state, State) and not client.asynchronous:
            seconds = parse_timedelta(timeout, "s")
            abandoned = client._gdask.submissions.abandoned
            if abandoned.marked:
                abandoned.before_wait(self)

            try:
                if not state.done() and not client._gdask.connection.block(_wait_in_thread, state, client._gdask.speedups, seconds):
                    raise distributed.TimeoutError(f"timed out after {seconds} s.")
            except KeyboardInterrupt:
                abandoned.after_ctrl_c(self)
                raise

            client._gdask.code.after_wait()
            pickled = state.small_result  # read once, because another thread may withdraw it
            if pickled is not None and state.status == "finished":
                return pickle.loads(pickled)

        with shorten_traceback():
            return super().result(timeout)


def _wait_in_thread(state: State, speedups: Any, timeout: float | None) -> bool:
    """Block until the task is done, and return False on timeout."""
    reentry.check_may_wait()
    deadline = None if timeout is None else time.monotonic() + timeout
    pending = threading.Lock()  # an Event takes much longer to create
    pending.acquire()

    def notify(_: State) -> None:
        pending.release()
        speedups.wake_receiver()

    try:
        state.when_done(notify)
        speedups.receive_until(lambda: not pending.locked(), deadline)
        if deadline is not None:
            return pending.acquire(timeout=max(0, deadline - time.monotonic()))
        while not pending.acquire(timeout=10):  # on Windows, a wait without a timeout cannot be interrupted
            pass
        return True
    finally:
        state.remove_callback(notify)


async def gather(client: Any, dask_gather: Callable[..., Any], futures: Any, errors: str, options: dict[str, Any]) -> Any:
    """Return the results of futures, and have Dask fetch only the large ones."""
    is_flat = type(futures) is list and {Future}.issuperset(map(type, futures))  # Dask's traversal is slow
    shape, found = (None, futures) if is_flat else unpack_remotedata(futures)
    if all(isinstance(future, distributed.Future) and future._client is client for future in found):
        states = [future._state for future in found if type(future._state) is State]
        await all_done(states)

        small = {state.key: data for state in states if state.status == "finished" and (data := state.small_result) is not None}
        others = [future for future in found if future.key not in small or future._state.status != "finished"]
        if not others or (small and errors == "raise"):
            fetched = await dask_gather(others, **options) if others else []
            results = {key: pickle.loads(data) for key, data in small.items()}
            results.update(zip([future.key for future in others], fetched))
            return [results[future.key] for future in found] if is_flat else pack_data(shape, results)

    return await dask_gather(futures, errors, **options)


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
            reentry.check_may_wait()
            await completion
    finally:  # otherwise every gather that times out would leave a callback on each future
        for state in waiting:
            state.remove_callback(count)
