"""A cluster that one of gdask's own cluster managers starts."""

from __future__ import annotations

import asyncio
import inspect
import json
import math
from collections.abc import Callable, Generator
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import dask.config
from dask.utils import parse_bytes, parse_timedelta
from distributed.core import Status
from distributed.deploy.spec import SpecCluster
from distributed.security import Security
from distributed.utils import Log, Logs

import gdask_compat
from gdask import command
from gdask._clusters import configuration
from gdask._clusters.clusteroptions import ClusterOptions
from gdask._clusters.clusterprocess import ClusterProcess, logger
from gdask.localcluster import ClusterWithScheduler

_POLL_INTERVAL = 0.2  # seconds between checks for pools that have given up


class Cluster(ClusterWithScheduler):
    """Run a scheduler on this machine, and start workers with one of gdask's cluster managers.

    >>> with Cluster("ssh", hosts=["node1", "node2"], send="environment") as cluster, Client(cluster) as client:
    ...     client.submit(sum, [1, 2]).result()

    `manager` is "ssh", "slurm", "slurm-allocation", "kubernetes", "local" or the name of a plugin. By default,
    gdask's configuration selects it. These keyword arguments apply to every manager:

    - Workers: `n_workers`, `threads_per_worker`, `memory_limit`, `resources`, `adapt`, `pools`, `time_limit`, `lifetime`,
      `lifetime_stagger`, `lifetime_restart`, `death_timeout`, `processes`, `local_directory`
    - Their software: `send`, `worker_class`, `worker_config`, `runtimes`, `preload`, `env`, `plugin_dir`
    - Network: `host`, `interface`, `scheduler_port`, `contact_address`, `protocol`, `security`, `dashboard_address`
    - Others: `config` (the path of a gdask configuration file), `admission`, `name`, `idle_timeout`, `log_level`

    All other keywords, and the entries of `manager_config`, are the manager's own configuration,
    such as `hosts` for SSH and `partition` for Slurm.

    The constructor returns when every worker has joined or is waiting in a queue. The jobs are
    cancelled when the cluster closes or this process exits for any reason.
    """

    def __init__(self, manager: str | None = None, *, asynchronous: bool = False, loop: Any = None, **keywords: Any) -> None:
        command.check_platform("gdask.Cluster")
        gdask_compat.require("cluster managers", "Start the cluster with the gdask command instead.")
        options = ClusterOptions(manager, keywords)
        if configuration.class_of_run() and keywords.get("worker_class") is None:
            configuration.Configuration({"config": keywords.get("config")}).warn_about_run()

        self.scheduler = None
        self.manager = manager
        try:
            SpecCluster.__init__(  # the command starts the workers, so there is no specification for them
                self, scheduler={"cls": ClusterProcess, "options": {"options": options}}, asynchronous=asynchronous, loop=loop,
                security=options.security if isinstance(options.security, Security) else None, name=keywords.get("name"))
        except BaseException as error:
            self.close()
            raise self._cause_of(error) from None

    def __await__(self) -> Generator[Any, Any, Cluster]:
        try:
            return (yield from super().__await__())
        except BaseException as error:
            if self.status != Status.running and not isinstance(error, GeneratorExit):
                yield from self._close().__await__()
            raise self._cause_of(error) from None

    def _cause_of(self, error: BaseException) -> BaseException:
        """Return the exception of a failed start, which Dask has wrapped in a RuntimeError."""
        return getattr(self.scheduler, "failure", None) or error

    def __repr__(self) -> str:
        text = str(super().__repr__())
        return text.replace("(", f"({self.manager!r}, ", 1) if self.manager else text

    @property
    def workers(self) -> dict[Any, Any]:
        """The scheduler's information about the workers that have joined, by name."""
        joined = list(self.scheduler_info["workers"].items())
        return {info["name"]: _Worker(**{**info, "address": address}) for address, info in joined}

    @workers.setter
    def workers(self, _: dict[Any, Any]) -> None:
        pass  # assigned by SpecCluster's constructor

    @property
    def worker_spec(self) -> dict[Any, Any]:
        """The same names as `workers`, which leaves SpecCluster nothing to start or stop."""
        return {name: {} for name in self.workers}

    @worker_spec.setter
    def worker_spec(self, _: dict[Any, Any]) -> None:
        pass

    def scale(self, n: int = 0, memory: str | int | None = None, cores: int | None = None, *, pool: str | None = None) -> Any:
        """Set the number of workers, or enough for a total of `memory` and `cores`, and stop scaling adaptively.

        This does not wait for the workers. It also resumes a pool that has given up after failures.
        `pool` is required if the cluster has several.
        """
        if self.status == Status.closing:  # called by SpecCluster
            return None
        target = {"workers": n, "cores": cores or 0, "memory": parse_bytes(memory or 0)}
        return self._change("scale", pool, target)

    scale_up = scale

    def scale_down(self, workers: Any) -> Any:
        """Not supported: a pool chooses the workers to retire."""
        raise NotImplementedError("gdask.Cluster chooses which workers to retire; use scale(n)")

    def adapt(  # type: ignore[override]
        self, *, minimum: int | None = None, maximum: float | None = None, minimum_cores: int = 0, maximum_cores: int = 0,
        minimum_memory: str | int = 0, maximum_memory: str | int = 0, interval: Any = None, target_duration: Any = None,
        wait_count: int | None = None, pool: str | None = None,
    ) -> Any:
        """Scale with the workload until `scale` is called. The options and their defaults are those of `distributed.Adaptive`."""

        def option(name: str, value: Any) -> Any:
            return dask.config.get(f"distributed.adaptive.{name}", override_with=value)

        limit = float(option("maximum", maximum))
        if limit < 1:
            raise ValueError(f"maximum must be at least 1, got {maximum}; use scale(0) to stop all workers")

        return self._change("adapt", pool, {
            "minimum": option("minimum", minimum), "maximum": 0 if math.isinf(limit) else int(limit),
            "minimum_cores": minimum_cores, "maximum_cores": maximum_cores,
            "minimum_memory": parse_bytes(minimum_memory), "maximum_memory": parse_bytes(maximum_memory),
            "interval": _nanoseconds(option("interval", interval)), "wait_count": option("wait-count", wait_count),
            "target_duration": _nanoseconds(option("target-duration", target_duration)),
        })

    def _change(self, operation: str, pool: str | None, options: dict[str, Any]) -> Any:
        """Send a request about a pool. As in Dask, an asynchronous caller need not await the result."""
        result = self._call(self._change_pools, operation, pool, options)
        return asyncio.ensure_future(result) if inspect.isawaitable(result) else None

    async def _change_pools(self, operation: str, pool: str | None, options: dict[str, Any]) -> None:
        names = [pool or ""]
        if pool is None and self._spreads_over_pools:
            names = [each["name"] for each in await self._pools()]

        for index, name in enumerate(names):
            share = _share(options, index, len(names))
            await self._request(operation, pool=name, options=json.dumps(share, default=int))

    def _call(self, function: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
        self._check_running()  # the event loop of a closed cluster has stopped
        return self.sync(function, *arguments, **keywords)

    def _check_running(self) -> None:
        if self.status != Status.running:
            raise RuntimeError(getattr(self.scheduler, "why_ended", "") or f"cluster {self.name} is {self.status.name}, not running")

    async def _request(self, operation: str, **arguments: Any) -> Any:
        self._check_running()
        return await getattr(self.scheduler_comm, operation)(**arguments)

    async def _pools(self) -> list[dict[str, Any]]:
        return [pool | {"workers": pool["workers"] or []} for pool in json.loads(await self._request("pools"))]

    def wait_for_workers(self, n_workers: int, timeout: Any = None) -> Any:
        """Wait until this many workers have joined. Raise RuntimeError if the cluster has given up starting them."""
        return self._call(self._wait_unless_failing, n_workers, timeout)

    async def _wait_unless_failing(self, n_workers: int, timeout: Any) -> None:
        wait: Callable[..., Any] = super().wait_for_workers  # on the event loop, it returns a coroutine
        joined = asyncio.ensure_future(wait(n_workers, timeout))
        try:
            while not (await asyncio.wait([joined], timeout=_POLL_INTERVAL))[0]:
                pools = await self._pools()
                problems = [pool["problem"] for pool in pools if pool.get("paused") and pool.get("problem")]
                possible = sum(len(pool["workers"]) if pool.get("paused") else pool["target"] for pool in pools)
                if problems and max(possible, len(self.workers)) < n_workers:
                    raise RuntimeError(f"only {len(self.workers)} of {n_workers} workers have joined: {'; '.join(problems)}")

            if joined.exception():
                reasons = {worker.get("reason") for pool in await self._pools() for worker in pool["workers"] if not worker.get("address")}
                for reason in sorted(filter(None, reasons)):
                    logger.warning("A worker has not joined: %s", reason)
            await joined
        finally:
            joined.cancel()

    def get_logs(self, cluster: bool = True, scheduler: bool = True, workers: Any = True) -> Any:
        """Return the logs of the cluster, the scheduler and each worker, and the job output of workers that have not joined."""
        if self.status == Status.running or self.asynchronous:
            return super().get_logs(cluster, scheduler, workers)
        return self._last_output()

    def _last_output(self) -> Logs:
        lines = self.scheduler.get_logs() if self.scheduler else []
        return Logs({"Cluster": Log("\n".join(line for _, line in reversed(lines)))})

    async def _get_logs(self, cluster: bool = True, scheduler: bool = True, workers: Any = True) -> Logs:
        if self.status != Status.running:
            return self._last_output()

        logs = await super()._get_logs(cluster, scheduler, workers)
        if cluster:
            logs["Cluster"] = Log("\n".join(await self._request("cluster_logs")))
        if workers is True:
            for name in [worker["name"] for pool in await self._pools() for worker in pool["workers"] if not worker.get("address")]:
                with suppress(Exception):  # the job has no output yet, or has just ended
                    logs[name] = Log("\n".join(await self._request("job_logs", worker=name)))
        return logs

    async def _close(self) -> None:
        """Stop the command first: it cancels its jobs even if the scheduler does not respond, or has not started."""
        if self.status not in (Status.closing, Status.closed):
            self.status = Status.closing
            try:
                if self.scheduler_comm:
                    await self.scheduler_comm.close_rpc()
                if self.scheduler:
                    await self.scheduler.close()
            finally:
                self.status = Status.failed if self.scheduler_comm else Status.created  # SpecCluster waits while it is closing
        await super()._close()


class _Worker(SimpleNamespace):
    """A worker's entry in the scheduler's identity. SpecCluster awaits its workers."""

    def __await__(self) -> Generator[Any, Any, None]:
        yield from ()


def _share(options: dict[str, Any], index: int, pools: int) -> dict[str, Any]:
    """Return one pool's equal share of the amounts in a request. The first pools get the remainder."""
    share = dict(options)
    for name in options.keys() - {"interval", "target_duration", "wait_count"} if pools > 1 else ():
        share[name] = (int(options[name]) + pools - 1 - index) // pools
        if name.startswith("maximum") and options[name]:  # 0 would mean no limit
            share[name] = max(share[name], 1)
    return share


def _nanoseconds(duration: Any) -> int:
    return int(parse_timedelta(duration) * 1e9)
