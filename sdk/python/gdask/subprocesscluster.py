"""A cluster on this machine with nothing in the process of the program."""

from __future__ import annotations

import logging
import math
from typing import Any

from dask.system import CPU_COUNT
from dask.utils import parse_bytes
from distributed.deploy.utils import nprocesses_nthreads
from distributed.worker_memory import parse_memory_limit

from gdask import workerchoice, workerclass
from gdask.localcluster import ClusterWithScheduler
from gdask.pythonworker import PythonWorkerWithoutMain

logger = logging.getLogger("distributed.deploy.subprocess")


class SubprocessCluster(ClusterWithScheduler):
    """Starts a scheduler of gdask and workers in processes of their own. It takes the keywords of Dask's `SubprocessCluster`.

    Workers that end give their results to others first, and those that die are replaced.

    Parameters
    ----------
    host:
        Address on which the scheduler and the workers listen, by default that of this machine alone
    scheduler_port:
        Port of the scheduler, by default a free one
    scheduler_kwargs:
        Keywords for `gdask.Scheduler`
    dashboard_address:
        Address of the dashboard, such as 'localhost:8787' or ':0' for a free port; `None` for no dashboard
    worker_class:
        Where to import a class of Dask's workers, or the name of a worker class or plugin of gdask. By default it is `"python"`,
        or Dask's Nanny where `worker_kwargs` ask for something that only Dask's workers have
    n_workers:
        Number of workers
    threads_per_worker:
        Number of threads of each worker
    worker_kwargs:
        Keywords for the class of the workers
    silence_logs:
        Level of the messages that workers print
    **kwargs:
        Keywords for `distributed.SpecCluster`
    """

    def __init__(
        self,
        host: str | None = None,
        scheduler_port: int = 0,
        scheduler_kwargs: dict[str, Any] | None = None,
        dashboard_address: str | int | None = ":8787",
        worker_class: str | type | None = None,
        n_workers: int | None = None,
        threads_per_worker: int | None = None,
        worker_kwargs: dict[str, Any] | None = None,
        silence_logs: int = logging.WARNING,
        **kwargs: Any,
    ) -> None:
        n_workers, threads_per_worker = _counts(n_workers, threads_per_worker)
        host = host or "127.0.0.1"
        scheduler = {
            "host": host, "port": scheduler_port, "dashboard": dashboard_address is not None, "dashboard_address": dashboard_address,
        } | (scheduler_kwargs or {})
        options = {"host": host, "nthreads": threads_per_worker, "silence_logs": silence_logs}
        if n_workers:
            options["memory_limit"] = parse_memory_limit("auto", 1, n_workers, logger=logger)
        options |= worker_kwargs or {}
        worker = _worker(worker_class, options)
        super().__init__(
            workers=dict.fromkeys(range(n_workers), worker), worker=worker, scheduler={"options": scheduler},
            silence_logs=silence_logs, **kwargs)

    def _threads_per_worker(self) -> int:
        return int(self._worker_options()["nthreads"])

    def _memory_per_worker(self) -> int:
        return int(parse_bytes(self._worker_options()["memory_limit"]))

    def _worker_options(self) -> dict[str, Any]:
        options: dict[str, Any] = self.new_spec["options"]
        return dict(options.get("worker_kwargs", options))


def _worker(worker_class: str | type | None, options: dict[str, Any]) -> dict[str, Any]:
    if isinstance(worker_class, str) and "." in worker_class:  # the worker's process imports it
        found: str | type = worker_class
    else:
        found = workerchoice.choose(worker_class, options, PythonWorkerWithoutMain)
    if isinstance(found, type) and issubclass(found, (PythonWorkerWithoutMain, workerclass.GdaskWorker)):
        return {"cls": found, "options": options}
    return {"cls": workerclass.DaskWorker, "options": {"worker_class": found, "worker_kwargs": options}}


def _counts(n_workers: int | None, threads: int | None) -> tuple[int, int]:
    """The numbers of workers and of their threads, by the rules of Dask."""
    if n_workers is not None:
        return n_workers, threads or max(1, math.ceil(CPU_COUNT / max(1, n_workers)))
    if threads is not None:
        return max(1, CPU_COUNT // threads), threads
    count, threads = nprocesses_nthreads()
    return count, threads
