"""Scale and inspect the pools of a cluster whose workers the gdask command starts."""

from __future__ import annotations

import asyncio
import inspect
import json
import math
import weakref
from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import suppress
from typing import Any

import dask.config
from dask.utils import parse_bytes, parse_timedelta
from distributed.core import Status
from distributed.deploy.spec import SpecCluster
from distributed.utils import Log, Logs

from gdask._clusters.clusterprocess import logger
from gdask._clusters.poolworkers import PoolWorker, Workers

_POLL_INTERVAL = 0.2  # seconds between checks for pools that have given up

_AMOUNTS = ("minimum_cores", "maximum_cores", "minimum_memory", "maximum_memory")
_TIMING = ("interval", "target_duration", "wait_count")
ADAPT_OPTIONS = frozenset(("minimum", "maximum", *_AMOUNTS, *_TIMING))


class Pools:
    """Sends a cluster's requests about its pools to the scheduler.

    If `python_pools` is not None, a request without a pool is divided among all pools, for programs that do not know of
    them. Those pools are served first.
    """

    def __init__(self, cluster: SpecCluster, python_pools: Sequence[str] | None) -> None:
        self._cluster: Any = weakref.proxy(cluster)
        self._python_pools = python_pools

    def workers(self) -> Workers:
        """Return the workers that have joined."""
        joined = list(self._cluster.scheduler_info["workers"].items())
        return Workers({info["name"]: PoolWorker(self._cluster, **info | {"address": address}) for address, info in joined})

    def scale(self, pool: str | None, n: int, memory: str | int | None, cores: int | None) -> Any:
        """Set a pool's target."""
        return self.change("scale", pool, {"workers": n, "cores": cores or 0, "memory": parse_bytes(memory or 0)})

    def retire(self, names: Iterable[Any]) -> Any:
        """Retire workers, which lowers the targets of their pools."""
        addresses = [worker.address for worker in map(self.workers().get, names) if worker]
        return self._call(self._request, "retire_workers", workers=addresses, close_workers=True)

    def adapt(self, pool: str | None, options: dict[str, Any]) -> PoolAdaptive:
        """Start adaptive scaling. It has the same options and defaults as `distributed.Adaptive`."""

        def option(name: str) -> Any:
            return dask.config.get(f"distributed.adaptive.{name.replace('_', '-')}", override_with=options.get(name))

        limit = float(option("maximum"))
        if limit < 1:
            raise ValueError(f"maximum must be at least 1, got {options.get('maximum')}; use scale(0) to stop all workers")

        request = {name: parse_bytes(options.get(name) or 0) for name in _AMOUNTS} | {
            "minimum": option("minimum"), "maximum": 0 if math.isinf(limit) else int(limit), "wait_count": option("wait_count"),
            "interval": _nanoseconds(option("interval")), "target_duration": _nanoseconds(option("target_duration")),
        }
        if self._cluster.asynchronous:
            self._check_running()
            return PoolAdaptiveTask(self, pool, option("minimum"), option("maximum"), request)

        self.change("adapt", pool, request)
        return PoolAdaptive(self, pool, option("minimum"), option("maximum"))

    def change(self, operation: str, pool: str | None, options: dict[str, Any] | None) -> Any:
        """Send a request about a pool. As in Dask, an asynchronous caller need not await the result."""
        result = self._call(self._change, operation, pool, options)
        return asyncio.ensure_future(result) if inspect.isawaitable(result) else None

    async def _change(self, operation: str, pool: str | None, options: dict[str, Any] | None) -> None:
        names = [pool or ""]
        if pool is None and (first := self._python_pools) is not None:
            names = sorted((each["name"] for each in await self._list()), key=lambda name: name not in first)

        for index, name in enumerate(names):
            share = options and _share(options, index, len(names))
            await self._request(operation, pool=name, options=json.dumps(share, default=int))

    @property
    def are_running(self) -> bool:
        """Whether the cluster takes requests."""
        return bool(self._cluster.status == Status.running)

    def _call(self, function: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
        self._check_running()  # the event loop of a closed cluster has stopped
        return self._cluster.sync(function, *arguments, **keywords)

    def _check_running(self) -> None:
        cluster = self._cluster
        if not self.are_running:
            why = getattr(cluster.scheduler, "why_ended", "")
            raise RuntimeError(why or f"cluster {cluster.name} is {cluster.status.name}, not running")

    async def _request(self, operation: str, **arguments: Any) -> Any:
        self._check_running()
        return await getattr(self._cluster.scheduler_comm, operation)(**arguments)

    async def _list(self) -> list[dict[str, Any]]:
        return [pool | {"workers": pool["workers"] or []} for pool in json.loads(await self._request("pools"))]

    async def _not_joined(self) -> list[dict[str, Any]]:
        return [worker for pool in await self._list() for worker in pool["workers"] if not worker.get("address")]

    def wait_for_workers(self, wait: Callable[..., Any], n_workers: int, timeout: Any) -> Any:
        """Call Dask's `wait_for_workers`, but give up when the pools do."""
        return self._call(self._wait_unless_failing, wait, n_workers, timeout)

    async def _wait_unless_failing(self, wait: Callable[..., Any], n_workers: int, timeout: Any) -> None:
        joined = asyncio.ensure_future(wait(n_workers, timeout))  # on the event loop, it returns a coroutine
        try:
            while not (await asyncio.wait([joined], timeout=_POLL_INTERVAL))[0]:
                pools = await self._list()
                problems = [pool["problem"] for pool in pools if pool.get("paused") and pool.get("problem")]
                possible = sum(len(pool["workers"]) if pool.get("paused") else pool["target"] for pool in pools)
                count = len(self.workers())
                if problems and max(possible, count) < n_workers:
                    raise RuntimeError(f"only {count} of {n_workers} workers have joined: {'; '.join(problems)}")

            if joined.exception():
                for reason in sorted({worker["reason"] for worker in await self._not_joined() if worker.get("reason")}):
                    logger.warning("A worker has not joined: %s", reason)
            await joined
        finally:
            joined.cancel()

    async def logs(self, of_cluster: bool, of_jobs: bool) -> dict[str, Log]:
        """Return the cluster's own log, and the job output of workers that have not joined."""
        logs = {"Cluster": Log("\n".join(await self._request("cluster_logs")))} if of_cluster else {}
        for worker in await self._not_joined() if of_jobs else ():
            with suppress(Exception):  # the job has no output yet, or has just ended
                logs[worker["name"]] = Log("\n".join(await self._request("job_logs", worker=worker["name"])))
        return logs

    def last_output(self) -> Logs:
        """Return what the command printed before it exited."""
        lines = self._cluster.scheduler.get_logs() if self._cluster.scheduler else []
        return Logs({"Cluster": Log("\n".join(line for _, line in reversed(lines)))})


class PoolAdaptive:
    """Takes the place of Dask's Adaptive for pools, which scale themselves."""

    def __init__(self, pools: Pools, pool: str | None, minimum: int, maximum: float) -> None:
        self.minimum = minimum
        self.maximum = maximum
        self._pools = pools
        self._pool = pool

    def stop(self) -> Any:
        """Stop scaling, and keep the current number of workers."""
        return self._pools.change("adapt", self._pool, None) if self._pools.are_running else None

    def __await__(self) -> Generator[Any, Any, PoolAdaptive]:
        yield from ()
        return self


class PoolAdaptiveTask(asyncio.Task[PoolAdaptive], PoolAdaptive):
    """The PoolAdaptive of an asynchronous cluster. It is also a future, which is done once the pools have started scaling."""

    def __init__(self, pools: Pools, pool: str | None, minimum: int, maximum: float, request: dict[str, Any]) -> None:
        PoolAdaptive.__init__(self, pools, pool, minimum, maximum)
        super().__init__(self._send(request))

    async def _send(self, request: dict[str, Any]) -> PoolAdaptive:
        await self._pools._change("adapt", self._pool, request)
        return self


def _share(options: dict[str, Any], index: int, pools: int) -> dict[str, Any]:
    """Return one pool's equal share of the amounts in a request. The first pools get the remainder."""
    share = dict(options)
    for name in options.keys() - set(_TIMING) if pools > 1 else ():
        share[name] = (int(options[name]) + pools - 1 - index) // pools
        if name.startswith("maximum") and options[name]:  # 0 would mean no limit
            share[name] = max(share[name], 1)
    return share


def _nanoseconds(duration: Any) -> int:
    return int(parse_timedelta(duration) * 1e9)
