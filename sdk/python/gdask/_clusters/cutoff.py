"""Say which running tasks a cluster cuts off when it closes after an exception or Ctrl-C."""

from __future__ import annotations

import asyncio
import warnings
from contextlib import suppress
from typing import Any

from dask.utils import key_split

COUNT_TIMEOUT = 1  # seconds to wait for the workers' lists of running tasks
SHORT_TASK = 0.2  # seconds; a task that ends within this time is not cut off


async def running_tasks(scheduler: Any) -> set[Any]:
    """Return the keys of the tasks, including cancelled ones, that are running and do not end in a moment."""
    if running := await _ask_workers(scheduler):
        await asyncio.sleep(SHORT_TASK)
        running &= await _ask_workers(scheduler)
    return running


async def _ask_workers(scheduler: Any) -> set[Any]:
    try:
        replies = await asyncio.wait_for(scheduler.broadcast(msg={"op": "gdask_running"}, on_error="ignore"), COUNT_TIMEOUT)
    except Exception:  # the cluster must close anyway
        return set()
    return set().union(*filter(None, replies.values()))  # Dask workers reply with None


def warn(running: set[Any]) -> None:
    """Warn that a cluster has closed while tasks were running."""
    names = ", ".join(sorted(set(map(key_split, running)))[:5])
    count = "1 task was" if len(running) == 1 else f"{len(running)} tasks were"
    text = (
        f"{count} still running when the cluster closed ({names}). Any that needed more than a few seconds to finish were cut off, "
        "and may have left incomplete files; check them, or wait for the tasks before closing")
    with suppress(UserWarning):  # a filter that raises it must not keep the client from closing
        warnings.warn_explicit(text, UserWarning, "gdask", 0)  # the event loop has none of the program's frames
