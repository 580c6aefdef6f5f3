"""Measure what gdask.resumable adds to each short task, and how long planning a resume takes per task."""

from __future__ import annotations

import os
import sys
import tempfile
import time
from contextlib import nullcontext, suppress

import dask.array
from usage import Usage

import gdask
from gdask._resume.job import Job


class Failure(Exception):
    """Ends a block, and keeps its results."""


def job(tasks: int) -> None:
    dask.array.arange(tasks * 3 // 4, chunks=1).map_blocks(lambda block: block + 1).sum().compute()  # the reduction adds a third


def cpu_per_task(tasks: int, directory: str | None) -> float:
    usage = Usage(os.getpid())
    with suppress(Failure), gdask.resumable(directory, reuse=[job]) if directory else nullcontext():
        job(tasks)
        raise Failure
    usage.sample()
    return usage.cpu / tasks * 1e3


def planning_per_task(tasks: int, directory: str) -> float:
    """Return the milliseconds per task for reading the directory and planning, in a block whose tasks have all finished."""
    seconds = 0.0
    rewrite = Job.rewrite

    def timed(*args: object) -> object:
        nonlocal seconds
        start = time.process_time()
        graph = rewrite(*args)
        seconds += time.process_time() - start
        return graph

    Job.rewrite = timed
    start = time.process_time()
    with gdask.resumable(directory, reuse=[job]):
        seconds += time.process_time() - start
        job(tasks)
    Job.rewrite = rewrite
    return seconds / tasks * 1e3


def main() -> None:
    print("| Tasks | CPU per task (ms) | The same, resumable (ms) | Planning a resume, per task (ms) |")
    print("| ---: " * 4 + "|")
    with gdask.Client(n_workers=2, threads_per_worker=1, dashboard_address=None):
        job(100)
        for tasks in map(int, sys.argv[1:] or [10_000, 100_000]):
            with tempfile.TemporaryDirectory() as directory:
                costs = cpu_per_task(tasks, None), cpu_per_task(tasks, directory), planning_per_task(tasks, directory)
            print(f"| {tasks:,} |", " | ".join(f"{cost:.2f}" for cost in costs), "|", flush=True)


if __name__ == "__main__":
    main()
