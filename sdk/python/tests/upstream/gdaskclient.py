"""Make distributed's tests create a `gdask.Client` wherever they ask for Dask's client."""

from __future__ import annotations

import asyncio
from typing import Any

import distributed

created = 0  # clients since the current test started


def substitute() -> None:
    """Replace the instances instead of the name, which tests, fixtures and workers import in many ways."""
    from gdask import Client

    if Client is distributed.Client or distributed.Client not in Client.__mro__:
        raise TypeError(f"gdask.Client must be a subclass of distributed.Client, got {Client}")

    def new(cls: type, *args: Any, **options: Any) -> Any:
        global created
        if cls is distributed.Client:
            cls = Client
            created += 1
        return object.__new__(cls)

    distributed.Client.__new__ = staticmethod(new)
    distributed.Worker.__aenter__ = enter_when_scheduler_knows


async def enter_when_scheduler_knows(worker: distributed.Worker) -> distributed.Worker:
    """Start a worker, and wait until its scheduler gives it tasks, as the tests do for the workers of their cluster.

    A worker reports that it is running in a batch, after its start has returned. Dask's client batches a submission
    behind that report, but gdask.Client sends it immediately, so a task that only prefers the worker could go to another.
    """
    await worker
    while worker.status.name == "running":
        workers = (await worker.scheduler.identity(n_workers=-1))["workers"]
        if workers.get(worker.address, {}).get("status") != "init":
            break
        await asyncio.sleep(0.001)
    return worker
