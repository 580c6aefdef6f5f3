"""Run one workload on a new cluster, as a subprocess of workloads.py.

Usage: oneworkload.py SIDE WORKLOAD SCALE DATA_DIRECTORY RUN_DIRECTORY

The process prints a line before and after the workload, and each time waits for a line in reply, so
that its parent can measure exactly that interval.
"""

from __future__ import annotations

import importlib
import pickle
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import dask
import dask.array
import distributed
import largedata
import numpy
import tpch

WARM_UP = 0.01  # scale of the run that imports modules in every process
WORKERS = 2
TIMEOUT = 120  # seconds for a workload other than the large graphs; a cluster can stay paused forever


def stamp(block: Any) -> Any:
    """Return the current time. As a function of __main__, this is pickled by value."""
    return numpy.full_like(block, time.time())


def large_graph(scale: float, tasks: int) -> float:
    """Reduce an array with about `tasks` tasks, and return the seconds until the first one ran."""
    blocks = int(tasks * scale) * 3 // 4  # the reduction tree adds a third
    earliest = dask.array.ones(blocks * 100, chunks=100).map_blocks(stamp, dtype=float).min()
    start = time.time()
    return float(earliest.compute()) - start


GRAPHS = {"graph_10k": 10_000, "graph_100k": 100_000, "graph_1m": 1_000_000}


def on_tables(query: Callable[[Path], Any], data: Path, scale: float) -> Any:
    return query(data / str(scale))


def workloads(data: Path) -> dict[str, tuple[Callable[[float], Any], str]]:
    """Return each workload's function, which takes the scale, and its memory limit per worker."""
    return {
        **{query.__name__: (partial(on_tables, query, data), "1GB") for query in tpch.QUERIES},
        **{job.__name__: (job, "1GB") for job in largedata.TABLES},
        **{job.__name__: (job, "600MB") for job in largedata.ARRAYS},
        **{name: (partial(large_graph, tasks=tasks), "1GB") for name, tasks in GRAPHS.items()},
    }


class CountStarts(distributed.WorkerPlugin):
    """Appends a byte to a file whenever a worker starts."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def setup(self, worker: Any) -> None:
        with self.path.open("ab") as file:
            file.write(b".")


@contextmanager
def cluster(side: str, limit: str, directory: Path) -> Iterator[None]:
    without_p2p = {"dataframe.shuffle.method": "tasks", "array.rechunk.method": "tasks"}
    if side == "floor":
        with dask.config.set(without_p2p, scheduler="synchronous"):
            yield
        return
    if side == "frisky":
        options = {"n_workers": WORKERS, "threads_per_worker": 1, "processes": True, "silence_summary": True}
        options["memory_limit"] = dask.utils.parse_bytes(limit)
        with closing(importlib.import_module(side).LocalCluster(**options)) as workers, closing(workers.get_client()) as client:
            with dask.config.set(without_p2p, scheduler=client.get):
                yield
        return
    package = importlib.import_module("distributed" if side == "dask" else "gdask")
    options = {"n_workers": WORKERS, "threads_per_worker": 1, "memory_limit": limit, "dashboard_address": None}
    with package.LocalCluster(**options, local_directory=str(directory)) as workers, package.Client(workers) as client:
        client.register_plugin(CountStarts(directory / "starts"))
        yield


def run_job(side: str, job: Callable[[float], Any], scale: float, directory: Path) -> Any:
    if side != "resumable":
        return job(scale)
    with importlib.import_module("gdask").resumable(directory / "progress", reuse=[largedata, tpch, sys.modules[__name__]]):
        return job(scale)


def meet_parent() -> None:
    print("ready", flush=True)
    sys.stdin.readline()


def time_out(*_: object) -> None:
    raise TimeoutError("the workload did not finish")


def main(side: str, name: str, scale: str, data: str, directory: str) -> None:
    job, limit = workloads(Path(data))[name]
    with cluster(side, limit, Path(directory)):
        run_job(side, job, WARM_UP, Path(directory))
        meet_parent()
        start = time.perf_counter()
        signal.signal(signal.SIGALRM, time_out)
        signal.alarm(0 if name in GRAPHS else round(TIMEOUT * max(float(scale), 1)))
        try:
            result = run_job(side, job, float(scale), Path(directory))
        except (distributed.KilledWorker, TimeoutError) as error:
            result = RuntimeError(f"{type(error).__name__}: {error}")
        signal.alarm(0)
        seconds = time.perf_counter() - start
        meet_parent()
    Path(directory, "result").write_bytes(pickle.dumps((seconds, result)))


if __name__ == "__main__":
    main(*sys.argv[1:])
