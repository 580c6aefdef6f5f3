"""What gdask's cluster classes have in common, whether Dask or the gdask command starts their workers."""

from __future__ import annotations

import asyncio
import inspect
import sys
import time
import warnings
from collections.abc import Generator, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, cast

import dask.config
import distributed
from dask.typing import no_default
from distributed.core import Status
from distributed.deploy.spec import SpecCluster
from distributed.security import Security
from distributed.utils import Log, Logs

import gdask_compat
from gdask import notices
from gdask._clusters import closing, configuration, cutoff, dashboardlink, reloading
from gdask._clusters.clusteroptions import ClusterOptions
from gdask._clusters.clusterprocess import ClusterProcess
from gdask._clusters.pools import ADAPT_OPTIONS, Pools
from gdask._clusters.poolscheduler import PoolScheduler
from gdask._clusters.pythonworker import PythonWorker
from gdask._clusters.workerpool import WorkerPool
from gdask.scheduler import Scheduler

if TYPE_CHECKING:
    from gdask._clusters.clusterplan import ClusterPlan
    from gdask.client import Client

_SCHEDULER_FAILED = "the gdask scheduler failed to start: "


def _has_string_names(worker: type) -> bool:
    """Return whether workers register with strings as their names. Only a Python process turns them into numbers."""
    return issubclass(worker, PythonWorker) and not worker.runs_python()


def _unused_by_adaptive(options: Mapping[str, Any]) -> str:
    """Return a message about the options of `adapt` that would have no effect, or "". A custom class may read any of them."""
    cls = options.get("Adaptive", distributed.Adaptive)
    if any(getattr(cls, name, None) is not getattr(distributed.Adaptive, name) for name in ("__init__", "workers_to_close")):
        return ""

    known = {*ADAPT_OPTIONS, *inspect.signature(cls).parameters, "Adaptive", "memory_ratio", "n"}  # the last two are for workers_to_close
    if not (unused := sorted(options.keys() - known)):
        return ""
    return f"adapt does not support {', '.join(unused)}; use minimum and maximum to limit the number of workers"


def client_of(cluster: SpecCluster) -> distributed.Client:
    """Return the current client if it is connected to the cluster, or else a new `gdask.Client`."""
    from gdask.client import Client

    with suppress(ValueError):  # no current client
        current: distributed.Client = distributed.Client.current()
        if current.cluster == cluster:
            return current
    return Client(cluster)


class _ConfiguredAdaptive(distributed.Adaptive):
    """The adaptive scaling that gdask's configuration asks for. It bypasses the cluster's `scale`, which stops it."""

    async def scale_up(self, n: Any) -> None:
        SpecCluster.scale(cast(SpecCluster, self.cluster), n)


class ClusterWithScheduler(closing.FinishesWork):
    """A SpecCluster that runs a gdask scheduler.

    Use it as the second base class. It then follows the Dask cluster manager in the method
    resolution order, and receives the scheduler spec that the manager built. A class that calls
    `_start_pools` instead of the constructor leaves its workers to the gdask command.
    """

    manager: str | None = None
    scheduler: Any
    _gdask_saw_ctrl_c = False  # one of its clients was waiting for tasks at the time
    _gdask_started = 1  # on the monotonic clock, in nanoseconds
    _gdask_plan: ClusterPlan | None = None  # a subclass sets it before the cluster starts
    _pools: Pools | None = None  # set by _start_pools
    _configured_adaptive: distributed.Adaptive | None = None

    def __init__(self, scheduler: dict[str, Any], workers: dict[Any, Any], worker: dict[str, Any], **options: Any) -> None:
        self._gdask_started = time.monotonic_ns()
        self._gdask_earlier_error = sys.exc_info()[1]
        if _has_string_names(worker["cls"]):
            workers = {str(name): spec for name, spec in workers.items()}
        cls = PoolScheduler if self._gdask_plan and self._gdask_plan.configured.allows_pool else Scheduler
        super().__init__(scheduler={**scheduler, "cls": cls}, workers=workers, worker=worker, **options)

    def _start_pools(self, keywords: Mapping[str, Any]) -> None:
        """Start `gdask python-cluster`, so that the pools run in the same code as under the gdask command."""
        gdask_compat.require("cluster managers", "Start the cluster with the gdask command instead.")
        self._gdask_started = time.monotonic_ns()
        self._gdask_earlier_error = sys.exc_info()[1]
        keywords = dict(keywords)
        of_loop = {name: keywords.pop(name) for name in ("asynchronous", "loop") if name in keywords}

        configured = self._gdask_plan and self._gdask_plan.configured
        options = ClusterOptions(self.manager, keywords, configured.overrides if configured else {})
        if configuration.class_of_run() and keywords.get("worker_class") is None:
            configuration.Configuration({"config": keywords.get("config")}).check_class_of_run()

        self.scheduler = None
        self._pools = Pools(self, configured.python_pools if configured else None)
        try:
            SpecCluster.__init__(
                self, scheduler={"cls": ClusterProcess, "options": {"options": options}}, name=keywords.get("name"),
                security=options.security if isinstance(options.security, Security) else None, **of_loop)
        except BaseException as error:
            self.close()
            raise self._cause_of(error) from None

    async def _start(self) -> None:
        own = dict(self._cluster_info) if self.status == Status.created and not self._pools else {}
        try:
            await super()._start()
        except RuntimeError as error:
            if not str(error.__cause__).startswith(_SCHEDULER_FAILED):
                raise
            raise RuntimeError(str(error).replace(_SCHEDULER_FAILED, "", 1)) from None  # Dask has copied the cause into its own message
        self._cluster_info |= own  # a scheduler with a pool describes the cluster differently
        if self._gdask_plan and self._gdask_plan.configured.adapt and self._configured_adaptive is None:
            self._configured_adaptive = self.adapt(_ConfiguredAdaptive, **self._gdask_plan.configured.adapt)

    def __await__(self) -> Generator[Any, Any, Any]:
        try:
            return (yield from super().__await__())
        except BaseException as error:
            if self._pools is None:
                raise
            if self.status != Status.running and not isinstance(error, GeneratorExit):
                yield from self._close().__await__()
            raise self._cause_of(error) from None

    @property
    def _worker_pool(self) -> WorkerPool | None:
        """The pool that runs the workers of `worker_spec`, if there is one."""
        return self.scheduler.pool if isinstance(self.scheduler, PoolScheduler) else None

    def _cause_of(self, error: BaseException) -> BaseException:
        """Return the exception of a failed start, which Dask has wrapped in a RuntimeError."""
        return getattr(self.scheduler, "failure", None) or error

    @property
    def workers(self) -> dict[Any, Any]:
        """The workers by name. With pools, these are the ones that have joined, and numbers from 0 work as keys too."""
        return self._pools.workers() if self._pools else self._started_workers

    @workers.setter
    def workers(self, workers: dict[Any, Any]) -> None:
        self._started_workers = workers

    @property
    def worker_spec(self) -> dict[Any, Any]:
        """How Dask starts each worker. With pools, it has the names of `workers`, which leaves Dask nothing to start or stop."""
        return {name: {} for name in self.workers} if self._pools else self._wanted_workers

    @worker_spec.setter
    def worker_spec(self, spec: dict[Any, Any]) -> None:
        self._wanted_workers = spec

    def scale(self, n: int = 0, memory: str | int | None = None, cores: int | None = None, *, pool: str | None = None) -> Any:
        """Set the number of workers, or enough for a total of `memory` and `cores`.

        This does not wait for the workers. It ends any adaptive scaling of a pool or from the configuration, and resumes
        a pool that has given up after failures. A `gdask.Cluster` with several pools requires `pool`. The other classes
        divide the workers among the pools without it.
        """
        if self._pools:
            return None if self.status == Status.closing else self._pools.scale(pool, n, memory, cores)  # SpecCluster closes so

        self._reject_pool(pool)
        if self._configured_adaptive is not None:
            self._configured_adaptive.stop()
        if self._worker_pool:
            self._worker_pool.forget_closed()
        return super().scale(n, memory, cores)

    def scale_up(self, n: int = 0, memory: str | int | None = None, cores: int | None = None, *, pool: str | None = None) -> Any:
        """The old name of `scale`."""
        if self._pools:
            return self._pools.scale(pool, n, memory, cores)

        self._reject_pool(pool)
        return super().scale_up(n, memory, cores)

    def scale_down(self, workers: Any) -> Any:
        """Retire the named workers, which are not replaced."""
        return self._pools.retire(workers) if self._pools else super().scale_down(workers)

    def adapt(
        self, Adaptive: Any = no_default, minimum: Any = no_default, maximum: Any = no_default, minimum_cores: int | None = None,
        maximum_cores: int | None = None, minimum_memory: str | int | None = None, maximum_memory: str | int | None = None, *,
        pool: str | None = None, **keywords: Any,
    ) -> Any:
        """Scale with the workload, until the result's `stop` is called. The arguments are `pool` and those of Dask's clusters.

        `keywords` are those of `distributed.Adaptive`, such as `interval`, `target_duration` and `wait_count`. Any other, such
        as `maximum_jobs`, raises TypeError in a cluster with pools, and otherwise causes a warning.
        """
        named = {
            "Adaptive": Adaptive, "minimum": minimum, "maximum": maximum, "minimum_cores": minimum_cores, "maximum_cores": maximum_cores,
            "minimum_memory": minimum_memory, "maximum_memory": maximum_memory,
        }
        options = {name: value for name, value in named.items() if value is not no_default} | keywords
        if problem := _unused_by_adaptive(options):
            if self._pools:
                raise TypeError(problem)
            warnings.warn(problem, stacklevel=2)  # Dask's clusters accept any keyword

        if self._pools:
            if options.keys() <= ADAPT_OPTIONS:  # other options require Dask's Adaptive
                if previous := getattr(self, "_adaptive", None):
                    previous.stop()
                return self._pools.adapt(pool, options)
            if pool is not None:
                raise TypeError(f"pool cannot be combined with {', '.join(options.keys() - ADAPT_OPTIONS)}; remove one of them")

        self._reject_pool(pool)
        return super().adapt(**options)

    def _reject_pool(self, pool: str | None) -> None:
        if pool is not None:
            raise ValueError(f"cluster {self.name} has no pool {pool!r}: all workers are in a single unnamed pool")

    def wait_for_workers(self, n_workers: int, timeout: Any = None) -> Any:
        """Wait until this many workers have joined. Raise RuntimeError if the pools have given up starting them."""
        wait = super().wait_for_workers
        return self._pools.wait_for_workers(wait, n_workers, timeout) if self._pools else wait(n_workers, timeout)

    def new_worker_spec(self) -> Any:
        """Return the name and spec of the next worker. In a pool, it gets the lowest free number."""
        if self._worker_pool:
            self._i = 0
        return super().new_worker_spec()

    def _update_worker_status(self, op: str, msg: Any) -> None:
        super()._update_worker_status(op, msg)
        if self._worker_pool:
            self._worker_pool.wake()

    def _new_worker_name(self, worker_number: int) -> int | str:
        return str(worker_number) if _has_string_names(self.new_spec["cls"]) else worker_number

    @property
    def _cluster_class_name(self) -> str:
        """The class name shown before the cluster name in the repr. Dask would repeat the cluster name."""
        return type(self).__name__

    @property
    def dashboard_link(self) -> str:
        """The URL of the dashboard, or "" if there is none."""
        own = dask.config.get("distributed.dashboard.link") != "{scheme}://{host}:{port}/status"
        if not self.scheduler:
            return str(super().dashboard_link)
        printed = str(self.scheduler.dashboard_link)
        return dashboardlink.with_key(str(super().dashboard_link), printed) if own else printed

    def get_client(self) -> Client:
        """Return the current client if it is connected to this cluster, or else a new client."""
        return cast("Client", client_of(self))

    def reload(self, *, dry_run: bool = False, force: bool = False, surge: bool = True, all: bool = False, previous: bool = False) -> Any:
        """Read the configuration files and installed plugins again, and replace what differs, like ``gdask reload``.

        Running tasks finish first. Returns the report that ``--json`` prints. If the new configuration is invalid or does
        not work, the cluster keeps the previous one, and this raises an exception. `all` also replaces what seems unchanged.
        `previous` returns to the version that was accepted before this one, instead of reading the files.
        """
        if self.status != Status.running:
            raise RuntimeError(f"cannot reload cluster {self.name}, which is {self.status.name}")
        return self.sync(self._reload, {"dry_run": dry_run, "force": force, "no_surge": not surge, "all": all, "previous": previous})

    async def _reload(self, options: dict[str, bool]) -> dict[str, Any]:
        pool = self._worker_pool
        before = pool.size if pool else 0
        report = await reloading.reload(self.scheduler_comm, options)
        if self._gdask_plan and not self._pools and not options["dry_run"]:
            await asyncio.to_thread(self._gdask_plan.renew_snapshot)
            if pool:
                await pool.reloaded(before)
        return report

    def get_logs(self, cluster: bool = True, scheduler: bool = True, workers: Any = True) -> Any:
        """Return the logs of the cluster, the scheduler and each worker, and the job output of workers that have not joined."""
        if self._pools and self.status != Status.running and not self.asynchronous:  # its event loop has stopped
            return self._pools.last_output()
        return super().get_logs(cluster, scheduler, workers)

    async def _get_logs(self, cluster: bool = True, scheduler: bool = True, workers: Any = True) -> Logs:
        if self._pools and self.status != Status.running:
            return self._pools.last_output()

        runs = self.scheduler is not None and self.scheduler.status == Status.running
        logs: Logs = await super()._get_logs(cluster, scheduler and runs, workers if runs else False)
        if scheduler and self.scheduler is not None and not runs:  # return what it logged before it exited
            logs["Scheduler"] = Log("\n".join(line for _, line in self.scheduler.get_logs()))
        if self._pools:
            logs.update(await self._pools.logs(cluster, workers is True))
        return logs

    async def _close(self) -> None:
        running = set()
        is_running = self.status == Status.running and self.scheduler_comm and self.scheduler.status == Status.running
        is_aborted = self._gdask_work == closing.Work.DROPPED or self._gdask_saw_ctrl_c  # otherwise nobody needs what still runs
        if is_running and is_aborted and getattr(self, "processes", True):  # without processes the workers are Dask's, which do not say
            running = await cutoff.running_tasks(self.scheduler_comm)

        await self._close_processes()
        if running:
            notices.in_cell(cutoff.warn, running)

    async def _close_processes(self) -> None:
        # Close the command before the rest: it cancels its jobs even if the scheduler does not respond, or has not started.
        if self._pools and self.status not in (Status.closing, Status.closed):
            self.status = Status.closing
            try:
                if self.scheduler_comm:
                    await self.scheduler_comm.close_rpc()
                if self.scheduler:
                    await self.scheduler.close()
            finally:
                self.status = Status.failed if self.scheduler_comm else Status.created  # SpecCluster waits while it is closing
        await super()._close()
