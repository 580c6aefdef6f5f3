"""Worker-side support for P2P shuffles and rechunks.

Dask workers get Dask's messages, so they can take part in the same shuffle as gdask workers.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Collection
from functools import partial
from typing import TYPE_CHECKING, Any

from distributed.shuffle._disk import DiskShardsBuffer
from distributed.shuffle._worker_plugin import ShuffleWorkerPlugin, _ShuffleRunManager

import gdask_compat
from gdask_tasks import outages, partsums
from gdask_tasks.shardstore import Budget

if TYPE_CHECKING:
    from gdask_tasks.processapi import ProcessAPI

# Dask's defaults in distributed.p2p
COMM_BUFFER = 1 << 30
STORAGE_BUFFER = 100 << 20

BUFFER_SHARE = 16  # each buffer may use at most 1/BUFFER_SHARE of the memory limit
SHARD_SHARE = 8  # received shards may use at most 1/SHARD_SHARE of it
PRESSURE_FRACTION = 0.5  # fraction of it above which the process gives them up, before the worker has to spill results


class ShufflePlugin(ShuffleWorkerPlugin):
    """Dask's shuffle plugin, adapted for a process that receives scheduler messages indirectly."""

    def __init__(self, process: ProcessAPI) -> None:
        super().__init__()
        self.process = process

    def setup(self, worker: Any) -> None:
        super().setup(worker)
        self.shuffle_runs = RunManager(self)
        self.dask_barrier = worker.handlers["shuffle_inputs_done"]
        worker.handlers["shuffle_inputs_done"] = self.check_barrier
        limit = worker.memory_manager.memory_limit
        storage = self.memory_limiter_disk.limit
        shard_limit = limit // SHARD_SHARE if limit and storage == STORAGE_BUFFER else storage
        self.budget = Budget(shard_limit, PRESSURE_FRACTION * (limit or math.inf))

        if limit:
            for limiter, default in (self.memory_limiter_comms, COMM_BUFFER), (self.memory_limiter_disk, STORAGE_BUFFER):
                if limiter.limit == default:  # the default may exceed the memory limit, and cannot be spilled
                    limiter.limit = min(default, limit // BUFFER_SHARE)

    async def check_barrier(self, shuffle_id: Any, run_id: int) -> None:
        """Handle the barrier, and fail it if shards are unsent, so that no worker reads an incomplete output.

        This hooks into the protocol, so it still applies if Dask stops calling a method that shards.py overrides.
        """
        await self.dask_barrier(shuffle_id=shuffle_id, run_id=run_id)
        if check := getattr(self.shuffle_runs._active_runs.get(shuffle_id), "raise_if_unsent", None):
            check()

    def add_partition(self, data: Any, *args: Any, **kwargs: Any) -> Any:
        """Add an input to its shuffle."""
        partsums.note_part(self.process.current_run(), data)
        return super().add_partition(data, *args, **kwargs)

    def get_or_create_shuffle(self, *args: Any, **kwargs: Any) -> Any:
        """Return the shuffle run to which a task adds its partition.

        The same shuffle may have run before. The message that closed that run was sent before this
        task, but on a different connection. A round trip to the worker ensures that it has arrived.
        """
        self.process.request("identity")
        return super().get_or_create_shuffle(*args, **kwargs)


class RepeatingScheduler:
    """A scheduler proxy that repeats requests after an outage. A shuffle's requests are all idempotent."""

    def __init__(self, scheduler: Any) -> None:
        self.scheduler = scheduler

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self.scheduler, name)
        return partial(outages.repeat, attribute) if name.startswith("shuffle_") else attribute


def await_receives(run: Any) -> None:
    """Make a run store all shards that have arrived before it reads an output.

    If a connection breaks, the sender repeats its message. The duplicate is acknowledged immediately, so the
    barrier can pass while the original is still being stored.
    """
    receive = run.receive
    flush_receive = run.flush_receive
    storing: set[asyncio.Event] = set()

    async def tracked_receive(data: Any) -> Any:
        stored = asyncio.Event()
        storing.add(stored)
        try:
            return await receive(data)
        finally:
            storing.remove(stored)
            stored.set()

    async def flush_when_stored() -> None:
        for stored in list(storing):
            await stored.wait()
        if run._exception:  # the reply that reported it may have been lost
            raise run._exception
        await flush_receive()

    run.receive = tracked_receive
    run.flush_receive = flush_when_stored


class RunManager(_ShuffleRunManager):
    """A shuffle run manager for a worker that may outlive its scheduler."""

    _plugin: ShufflePlugin

    def fail_all(self) -> None:
        """Fail all runs, as the scheduler does when it loses a worker. A new scheduler would reuse their IDs."""
        for run in list(self._active_runs.values()):
            self.fail(run.id, run.run_id, "the worker lost its connection to the scheduler")
        self._stale_run_ids.clear()

    def keep(self, run_ids: Collection[int], last: int) -> None:
        """Fail the runs up to `last` that a scheduler with a journal does not continue.

        Runs that must not use the disk never continue: reading an output removes it, and the
        scheduler does not know which ones have been read.
        """
        for run in list(self._active_runs.values()):
            if run.run_id <= last and not (run.run_id in run_ids and isinstance(run._disk_buffer, DiskShardsBuffer)):
                self.fail(run.id, run.run_id, "the run did not survive the worker's loss of its scheduler")

    async def _refresh(self, *args: Any, **kwargs: Any) -> Any:
        run = await outages.repeat(super()._refresh, *args, **kwargs)
        run.scheduler = RepeatingScheduler(self._plugin.worker.scheduler)

        if problem := gdask_compat.problem("batched shards"):
            if problem != gdask_compat.DISABLED:
                self._plugin.worker.log_event("warn", problem)  # for each run, because clients come and go
        else:
            from gdask_tasks.shards import speed_up

            speed_up(run, self._plugin.worker.local_directory, self._plugin.budget)

        if "receive" not in vars(run):  # Dask may return a run that it already had
            await_receives(run)
        return run
