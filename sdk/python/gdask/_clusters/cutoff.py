"""Say which running tasks the closing of a cluster cuts off."""

from __future__ import annotations

import asyncio
from typing import Any

from dask.utils import key_split

COUNT_TIMEOUT = 1  # seconds to wait for the workers' lists of running tasks
SHORT_TASK = 0.2  # seconds; a task that ends within this time is not cut off


async def running_tasks(scheduler: Any) -> set[Any] | None:
    """Return the keys of all running tasks, including cancelled ones, or None if some workers do not say."""
    try:
        replies = await asyncio.wait_for(scheduler.broadcast(msg={"op": "gdask_running"}), COUNT_TIMEOUT)
    except Exception:
        return None

    # Dask workers and workers of earlier releases reply with None.
    return None if None in replies.values() else set().union(*replies.values())


async def warning(scheduler: Any) -> str:
    """Return the warning for a cluster that is about to close, or "" if it needs none."""
    if running := await running_tasks(scheduler):
        await asyncio.sleep(SHORT_TASK)
        running &= await running_tasks(scheduler) or set()
    if not running:
        return ""

    names = ", ".join(sorted(set(map(key_split, running)))[:5])
    count = "1 running task" if len(running) == 1 else f"{len(running)} running tasks"
    return (
        f"Closing the cluster cut off {count} ({names}). A task that did not finish within a few seconds may have left "
        "incomplete files; wait for its future before closing, or check its output")
