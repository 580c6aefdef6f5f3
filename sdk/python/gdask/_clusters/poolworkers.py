"""Show the workers of pools as Dask's clusters show their nannies."""

from __future__ import annotations

import os
from collections.abc import Generator
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

from distributed.core import rpc
from distributed.protocol.pickle import dumps

from gdask._clusters.restarts import before_restart


class PoolWorker(SimpleNamespace):
    """A worker's entry in the scheduler's identity, with the commonly used parts of a Nanny."""

    __slots__ = ("_cluster",)  # keeps it out of the repr and of comparisons

    def __init__(self, cluster: Any = None, /, **info: Any) -> None:  # copy and pickle pass no arguments
        super().__init__(**info)
        self._cluster = cluster

    def __await__(self) -> Generator[Any, Any, None]:  # SpecCluster awaits its workers
        yield from ()

    @property
    def worker_address(self) -> str:
        """The worker's address."""
        return str(self.address)

    @property
    def worker_dir(self) -> str:
        """The worker's scratch directory."""
        return str(self.local_directory)

    @property
    def memory_manager(self) -> SimpleNamespace:
        """Has the worker's `memory_limit`."""
        return SimpleNamespace(memory_limit=self.memory_limit or None)

    @property
    def pid(self) -> int:
        """The ID of the process that runs Python tasks. It is the worker's own if there is none, or if the caller cannot block."""
        cluster = self._cluster
        if not cluster.asynchronous:
            request = {"op": "run", "function": dumps(os.getpid), "args": dumps(()), "kwargs": dumps({}), "wait": True}
            with suppress(Exception):
                replies = cluster.sync(cluster.scheduler_comm.broadcast, msg=request, workers=[self.address], callback_timeout=30)
                return int(replies[self.address]["result"])
        return int(self.gdask_pid)

    def is_alive(self) -> bool:
        """Return whether the worker is still part of the cluster."""
        return self.address in self._cluster.scheduler_info["workers"]

    async def kill(self, timeout: float = 5, reason: str = "nanny-kill") -> None:
        """Kill the worker. The nanny starts a new one."""
        await self._ask_nanny("kill", timeout=timeout, reason=reason)

    async def restart(self, timeout: float = 30, reason: str = "nanny-restart") -> Any:
        """Restart the worker. Return "OK" once the new worker has registered, or "timed out"."""
        return await self._ask_nanny("restart", timeout=timeout, reason=reason)

    async def close(self, timeout: float = 5, reason: str = "nanny-close") -> None:
        """Retire the worker, which is not replaced. That takes as long as its tasks do, whatever `timeout` is."""
        await self._cluster.scheduler_comm.retire_workers(workers=[self.address], close_workers=True)

    async def _ask_nanny(self, operation: str, **arguments: Any) -> Any:
        if not self.nanny:
            raise RuntimeError(f'worker {self.name} has no nanny to restart it; use worker_class="subprocess"')
        before_restart(self._cluster)
        async with rpc(self.nanny, connection_args=self._cluster.security.get_connection_args("client")) as nanny:
            return await getattr(nanny, operation)(**arguments)


class Workers(dict[Any, PoolWorker]):
    """Workers by name. A number selects one by its position among the sorted names, since Dask's workers are named so."""

    def __missing__(self, key: Any) -> PoolWorker:
        if not (isinstance(key, int) and 0 <= key < len(self)):
            raise KeyError(key)
        return self[sorted(self, key=_pool_and_number)[key]]

    def get(self, key: Any, default: Any = None) -> Any:
        """Like `dict.get`, but also for positions. `in` ignores them: SpecCluster closes a worker if a lost one's name is in here."""
        with suppress(KeyError):
            return self[key]
        return default


def _pool_and_number(name: object) -> tuple[str, int, str]:
    pool, _, number = str(name).rpartition("-")
    return pool, len(number), number
