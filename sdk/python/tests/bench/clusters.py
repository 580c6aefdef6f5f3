"""Clusters whose scheduler and workers are separate processes, so that their CPU time can be measured
individually.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from typing import Any, NamedTuple

import distributed
import psutil
from programs import Program

DASK_SCHEDULER = [sys.executable, "-m", "distributed.cli.dask_scheduler", "--no-dashboard"]
DASK_WORKER = [sys.executable, "-m", "distributed.cli.dask_worker", "--no-dashboard"]

RELEASE = 30  # seconds to wait for a cluster to release a program's tasks


class Figures(NamedTuple):
    """The cost of a program: wall time and CPU time in seconds, and the number of transfers between workers."""

    time: float
    client: float
    scheduler: float
    workers: float
    transfers: float


def processor_time(processes: Iterable[subprocess.Popen[bytes]]) -> float:
    """Return the CPU time of the processes and their descendants, in seconds."""
    parents = [psutil.Process(process.pid) for process in processes]
    times = [process.cpu_times() for parent in parents for process in [parent, *parent.children(recursive=True)]]
    return float(sum(t.user + t.system for t in times))


class Cluster:
    """A scheduler and its single-threaded workers, terminated when the exit stack is closed."""

    def __init__(self, stack: ExitStack, scheduler: list[str], worker: list[str], workers: int, saturation: str) -> None:
        self.stack, self.count = stack, workers
        self.directory = stack.enter_context(tempfile.TemporaryDirectory())
        self.file = os.path.join(self.directory, "scheduler.json")
        common = ["--host", "127.0.0.1", "--scheduler-file", self.file]
        self.scheduler = self.start([*scheduler, *common, "--port", "0"], saturation)
        while not os.path.exists(self.file):
            if self.scheduler.poll() is not None:
                raise SystemExit(f"{scheduler[0]} exited during startup")
            time.sleep(0.1)
        command = [*worker, *common, "--nthreads", "1", "--local-directory", self.directory]
        self.workers = [self.start(command, saturation) for _ in range(workers)]

    def start(self, command: list[str], saturation: str) -> subprocess.Popen[bytes]:
        log = self.stack.enter_context(open(os.path.join(self.directory, "log"), "a"))
        here = os.path.dirname(os.path.abspath(__file__))
        env = {
            **os.environ, "HOME": self.directory, "XDG_RUNTIME_DIR": self.directory, "GDASK_PYTHON": sys.executable,
            "PYTHONPATH": os.pathsep.join([here, os.path.dirname(os.path.dirname(here))]),
            "DASK_DISTRIBUTED__SCHEDULER__WORKER_SATURATION": saturation,
        }  # fmt: skip
        process = self.stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, env=env))
        self.stack.callback(process.terminate)
        return process

    def connect(self, client_class: Any = distributed.Client) -> distributed.Client:
        client: distributed.Client = self.stack.enter_context(client_class(scheduler_file=self.file, set_as_default=False))
        client.wait_for_workers(self.count, timeout=120)
        return client

    def used(self, client: distributed.Client) -> Figures:
        workers = client.scheduler_info(n_workers=-1)["workers"].values()
        transfers = sum(worker["metrics"]["transfer"]["incoming_count_total"] for worker in workers)
        return Figures(0, time.process_time(), processor_time([self.scheduler]), processor_time(self.workers), transfers)

    def measure(self, client: distributed.Client, program: Program) -> Figures:
        """Run a program and return its cost. CPU time includes releasing its tasks, which must finish
        before the next program starts.
        """
        before, start = self.used(client), time.perf_counter()
        with client.as_current():
            program()
        seconds = time.perf_counter() - start
        while any(client.has_what().values()) and time.perf_counter() < start + seconds + RELEASE:
            time.sleep(0.05)
        return Figures(seconds, *(after - was for was, after in zip(before[1:], self.used(client)[1:])))


def in_turn(sides: Mapping[str, tuple[Cluster, distributed.Client]], program: Program, repeats: int) -> dict[str, Figures]:
    """Return a program's median cost on each side. The sides take turns, so that transient load on the
    machine favors neither.
    """
    rounds = [{name: cluster.measure(client, program) for name, (cluster, client) in sides.items()} for _ in range(repeats + 1)]
    del rounds[0]  # discard the warm-up round, which imports modules
    return {name: Figures(*map(statistics.median, zip(*(one[name] for one in rounds)))) for name in sides}
