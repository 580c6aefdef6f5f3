"""Keep the outage of a scheduler with a journal from failing the tasks that run through it.

The client that tasks get waits for the next scheduler. A task runs again if that is not enough: a
request that cannot be repeated failed, a lock or future was lost, or the client gave up.
"""

from __future__ import annotations

import asyncio
import math
import threading
import time
import traceback
from collections.abc import Awaitable, Callable
from concurrent.futures import CancelledError
from typing import Any

from distributed.client import ClosedClientError
from distributed.comm.core import CommClosedError

from gdask_tasks.run import Run, context_run

NOTICE_DELAY = 2  # seconds by which a broken connection may precede the worker's notice
RETRY_TIMEOUT = 60  # seconds for which a request is repeated
RETRY_DELAY = 0.1  # seconds between attempts

SYMPTOMS = (OSError, CancelledError, asyncio.CancelledError, asyncio.TimeoutError, ClosedClientError)

_changed = threading.Condition()
_end = 0.0  # Unix time at which the last outage ended; infinite while it lasts


def begin() -> None:
    """Note that the worker has lost its scheduler."""
    _set_end(math.inf)


def end(happened: bool) -> None:
    """Note that the worker has connected, after an outage if one `happened`."""
    if happened:
        _set_end(time.time())


def _set_end(when: float) -> None:
    global _end
    with _changed:
        _end = when
        _changed.notify_all()


def happened_during(run: Run, wait: float) -> bool:
    with _changed:
        return _changed.wait_for(lambda: _end >= run.start, wait)


def note_lost_lock(error: Exception) -> None:
    """Keep the current run from succeeding, since `with lock:` ignores a release that fails."""
    if run := context_run.get():
        run.hidden_error = error


def caused(error: BaseException, run: Run) -> bool:
    """Return whether an outage may have caused a run's error, as opposed to the task's own code."""
    if run.hidden_error and happened_during(run, 0):
        return True

    symptoms = [e for e in chain_of(error) if isinstance(e, SYMPTOMS) and raised_by_dask(e)]
    just_broke = any(isinstance(e, CommClosedError) or "scheduler-connection-lost" in str(e) for e in symptoms)
    return bool(symptoms) and happened_during(run, NOTICE_DELAY if just_broke else 0)


def chain_of(error: BaseException | None) -> list[BaseException]:
    chain: list[BaseException] = []
    while error is not None and not any(error is e for e in chain):
        chain.append(error)
        error = error.__cause__ or error.__context__
    return chain


def raised_by_dask(error: BaseException) -> bool:
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return bool(frames) and str(frames[-1].f_globals.get("__name__")).startswith("distributed.")


async def repeat(request: Callable[..., Awaitable[Any]], *args: Any, **kwargs: Any) -> Any:
    """Send an idempotent request to the scheduler, and repeat it if an outage interrupts it."""
    start = time.time()
    first_failure = math.inf
    while True:
        try:
            return await request(*args, **kwargs)
        except OSError:
            first_failure = min(first_failure, time.time())
            if time.time() - first_failure > (RETRY_TIMEOUT if _end >= start else NOTICE_DELAY):
                raise
        await asyncio.sleep(RETRY_DELAY)
