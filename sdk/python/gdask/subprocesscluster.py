"""A local cluster that runs entirely in subprocesses."""

from __future__ import annotations

import logging
import math
import os
from typing import Any

from dask.system import CPU_COUNT
from dask.utils import parse_bytes
from distributed.deploy.utils import nprocesses_nthreads
from distributed.worker_memory import parse_memory_limit

from gdask import command, tracebacks
from gdask._clusterbase import ClusterWithScheduler
from gdask._clusters import configuration, subprocessworker, workerchoice
from gdask._clusters.clusterplan import ClusterPlan
from gdask._clusters.pythonworker import PythonWorker, PythonWorkerWithoutMain

logger = logging.getLogger("distributed.deploy.subprocess")


class _DefaultInt(int):
    """A default of Dask's. gdask's configuration replaces it, unlike an equal argument."""


class _DefaultStr(str):
    """Like `_DefaultInt`, for a string."""


_FREE_PORT = _DefaultInt(0)
_DASHBOARD = _DefaultStr(":8787")
_WARNING = _DefaultInt(logging.WARNING)


class SubprocessCluster(ClusterWithScheduler):
    """Start a gdask scheduler and workers in separate processes.

    Accepts the same keyword arguments as Dask's `SubprocessCluster`. Workers hand their results to
    other workers before shutting down, and workers that die are replaced.

    Parameters
    ----------
    host:
        Address that the scheduler and workers listen on. Defaults to 127.0.0.1.
    scheduler_port:
        Port of the scheduler. Defaults to a free port.
    scheduler_kwargs:
        Keyword arguments for `gdask.Scheduler`.
    dashboard_address:
        Address of the dashboard, such as 'localhost:8787', or ':0' for a free port. Use `None` to
        disable the dashboard.
    worker_class:
        A worker class of gdask or Dask, its name, or a list, as for `LocalCluster`. Defaults to the
        class that gdask's configuration selects, to `"python"`,
        or to Dask's Nanny if `worker_kwargs` require a Dask worker.
    n_workers:
        Number of workers to start.
    threads_per_worker:
        Number of threads per worker.
    worker_kwargs:
        Keyword arguments for the worker class.
    silence_logs:
        Minimum level of the log messages that workers print.
    worker_config:
        Configuration of a custom gdask worker class.
    admission:
        The names of the scheduler's admission plugins. By default, gdask's configuration selects them.
    config:
        Path of a gdask configuration file, as for `LocalCluster`.
    plugin_dir:
        Directory to search for plugins first.
    **kwargs:
        Keyword arguments for `distributed.SpecCluster`.
    """

    def __init__(
        self,
        host: str | None = None,
        scheduler_port: int = _FREE_PORT,
        scheduler_kwargs: dict[str, Any] | None = None,
        dashboard_address: str | int | None = _DASHBOARD,
        worker_class: workerchoice.Wanted | None = None,
        n_workers: int | None = None,
        threads_per_worker: int | None = None,
        worker_kwargs: dict[str, Any] | None = None,
        silence_logs: int = _WARNING,
        worker_config: dict[str, Any] | None = None,
        admission: str | list[str] | None = None,
        config: str | os.PathLike[str] | None = None,
        plugin_dir: str | os.PathLike[str] | None = None,
        **kwargs: Any,
    ) -> None:
        command.check_platform("SubprocessCluster")
        for_workers = {"worker_config": worker_config, "config": config, "plugin_dir": plugin_dir}
        options = (worker_kwargs or {}) | {name: value for name, value in for_workers.items() if value is not None}
        arguments: dict[str, Any] = {
            "host": host, "scheduler_port": scheduler_port, "scheduler_kwargs": scheduler_kwargs or None,
            "dashboard_address": dashboard_address, "worker_class": worker_class, "n_workers": n_workers,
            "threads_per_worker": threads_per_worker, "silence_logs": silence_logs, "admission": admission,
        }

        given = {name: value for name, value in arguments.items() if not isinstance(value, (_DefaultInt, _DefaultStr))}
        plan = self._gdask_plan = ClusterPlan(given | options | kwargs)
        if plan.for_pools is not None:
            with tracebacks.shortened:
                self._start_pools(plan.for_pools)
            return

        def configured(*names: str) -> dict[str, Any]:
            return {name: plan.defaults[name] for name in names if name in plan.defaults}

        if not plan.defaults.get("processes", True):
            configuration.warn_ignored(["cluster.processes"], "SubprocessCluster always starts processes; use LocalCluster")

        arguments |= plan.defaults
        host = arguments["host"] or (None if "interface" in plan.defaults else "127.0.0.1")
        silence_logs = logging.WARNING if arguments["silence_logs"] is _WARNING else arguments["silence_logs"]  # workers unpickle it
        options = {"host": host, "silence_logs": silence_logs} | configured("interface", "memory_limit", "protocol", "security") | options
        worker = _worker(worker_class, options, plan)

        dashboard = arguments["dashboard_address"]
        scheduler = {"host": host, "port": arguments["scheduler_port"], "dashboard": dashboard is not None, "dashboard_address": dashboard}
        scheduler |= configured("interface", "protocol", "security") | plan.scheduler_options(scheduler_kwargs)

        n_workers = arguments["n_workers"]
        if n_workers != 0 and issubclass(worker["cls"], PythonWorker):
            worker["cls"].check_installed(options)
        if n_workers is None and issubclass(worker["cls"], PythonWorker):
            n_workers = worker["cls"].suggested_count(options)

        n_workers, threads_per_worker = _counts(n_workers, arguments["threads_per_worker"])
        options.setdefault("nthreads", threads_per_worker)  # the worker's spec refers to options
        if n_workers:
            options.setdefault("memory_limit", parse_memory_limit("auto", 1, n_workers, logger=logger))

        with tracebacks.shortened:
            super().__init__(
                workers=dict.fromkeys(range(n_workers), worker), worker=worker, scheduler={"options": scheduler},
                silence_logs=silence_logs, **kwargs | configured("name", "security"))

    def _threads_per_worker(self) -> int:
        return int(self._worker_options()["nthreads"])

    def _memory_per_worker(self) -> int:
        return int(parse_bytes(self._worker_options()["memory_limit"]))

    def _worker_options(self) -> dict[str, Any]:
        options: dict[str, Any] = self.new_spec["options"]
        return dict(options.get("worker_kwargs", options))


def _worker(worker_class: workerchoice.Wanted | None, options: dict[str, Any], plan: ClusterPlan) -> dict[str, Any]:
    if isinstance(worker_class, str) and "." in worker_class and not workerchoice.is_for_gdask(worker_class):
        found: str | type = worker_class  # imported in the worker process
    else:
        found = workerchoice.choose(worker_class, options, PythonWorkerWithoutMain, plan.configured)
    if isinstance(found, type) and issubclass(found, PythonWorker):
        options |= plan.for_workers
        return {"cls": found, "options": options}

    plan.use_dask_workers(found, options)
    return {"cls": subprocessworker.DaskWorker, "options": {"worker_class": found, "worker_kwargs": options}}


def _counts(n_workers: int | None, threads: int | None) -> tuple[int, int]:
    """Return the number of workers and threads per worker, using Dask's defaults."""
    if n_workers is not None:
        return n_workers, threads or max(1, math.ceil(CPU_COUNT / max(1, n_workers)))
    if threads is not None:
        return max(1, CPU_COUNT // threads), threads
    count, threads = nprocesses_nthreads()
    return count, threads
