"""What P2P shuffles and rechunks need on each worker.

Messages and files are those of Dask, so workers of both classes can take part in one shuffle.
"""

from __future__ import annotations

from typing import Any

from distributed.shuffle._worker_plugin import ShuffleWorkerPlugin, _ShuffleRunManager

try:
    from gdask_tasks.shards import speed_up
except ImportError:  # a release of distributed that gdask does not know yet

    def speed_up(run: Any) -> None:
        """Leave a run as Dask has made it."""


COMM_BUFFER, STORAGE_BUFFER = 1 << 30, 100 << 20  # Dask's defaults in distributed.p2p
BUFFER_SHARE = 16  # each of these takes one part in so many of the memory limit at most


class ShufflePlugin(ShuffleWorkerPlugin):
    """Dask's plugin, for a process that does not get the messages of the scheduler itself."""

    def setup(self, worker: Any) -> None:
        super().setup(worker)
        self.shuffle_runs = RunManager(self)
        if limit := worker.memory_manager.memory_limit:
            for limiter, default in (self.memory_limiter_comms, COMM_BUFFER), (self.memory_limiter_disk, STORAGE_BUFFER):
                if limiter.limit == default:  # which may be more than the worker has, and cannot go to disk
                    limiter.limit = min(default, limit // BUFFER_SHARE)

    def get_or_create_shuffle(self, *args: Any, **kwargs: Any) -> Any:
        """Return the shuffle to which a task adds its partition.

        The same shuffle may have run before. The end of that run was sent before the task, but by another connection. The answer to a
        request comes after it.
        """
        self.worker.process.request("identity")
        return super().get_or_create_shuffle(*args, **kwargs)


class RunManager(_ShuffleRunManager):
    """Knows the runs of shuffles on a worker that may outlive its scheduler."""

    def fail_all(self) -> None:
        """End all runs, as the scheduler does when it loses a worker. Another scheduler would number its runs from the start."""
        for run in list(self._active_runs.values()):
            self.fail(run.id, run.run_id, "the worker has lost its connection to the scheduler")
        self._stale_run_ids.clear()

    async def _refresh(self, *args: Any, **kwargs: Any) -> Any:
        run = await super()._refresh(*args, **kwargs)
        speed_up(run)
        return run
