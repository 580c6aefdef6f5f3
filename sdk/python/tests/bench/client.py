"""Compares gdask.Client with Dask's client in what programs with many short calls do.

    client.py GDASK [--worker-class NAME] [--repeats N] [--only WORD]

GDASK is the gdask command. Each side has a process of its own with a LocalCluster of two workers with one thread and a client: those
of gdask and those of Dask, at their defaults except for the class of gdask's workers. Both get the same work, one after the other, so
that a slow moment of the machine does not favour anybody. The table has medians of the repeats: seconds, seconds of processor time of
all processes, and how many times as much Dask takes.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import distributed
import psutil

SOURCE = Path(__file__).parents[2]


def same(x: int) -> int:
    return x


def add(x: int, y: int) -> int:
    return x + y


# Each workload gets a client and numbers that no other run has had, since results of the same calls may still be known.


def submit_one_by_one(client: distributed.Client, numbers: Iterator[int]) -> None:
    """200 calls, each after the result of the last one"""
    for _ in range(200):
        n = next(numbers)
        assert client.submit(same, n).result() == n


def map_and_gather(client: distributed.Client, numbers: Iterator[int]) -> None:
    """map of 10,000 calls, and gather"""
    n = next(numbers) * 100_000
    assert client.gather(client.map(same, range(n, n + 10_000))) == list(range(n, n + 10_000))


def submit_in_a_loop(client: distributed.Client, numbers: Iterator[int]) -> None:
    """1,000 calls in a loop, and gather"""
    calls = [next(numbers) for _ in range(1_000)]
    assert client.gather([client.submit(same, n) for n in calls]) == calls


def chain(client: distributed.Client, numbers: Iterator[int]) -> None:
    """chain of 500 calls, each with the future of the last one"""
    n = next(numbers)
    future = client.submit(same, n)
    for _ in range(500):
        future = client.submit(add, future, 1)
    assert future.result() == n + 500


def as_completed(client: distributed.Client, numbers: Iterator[int]) -> None:
    """1,000 results, in the order in which they come"""
    n = next(numbers) * 100_000
    futures = client.map(same, range(n, n + 1_000))
    assert sum(future.result() for future in distributed.as_completed(futures)) == sum(range(n, n + 1_000))


Workload = Callable[[distributed.Client, Iterator[int]], None]
WORKLOADS: list[Workload] = [submit_one_by_one, map_and_gather, submit_in_a_loop, chain, as_completed]


def processor_time() -> float:
    """Seconds that this process and those that it has started have used."""
    this = psutil.Process()
    times = [process.cpu_times() for process in [this, *this.children(recursive=True)]]
    return float(sum(t.user + t.system for t in times))


def serve(package: Any, options: dict[str, Any]) -> None:
    """Do the work that standard input names, and print what it took."""
    workloads = {workload.__name__: workload for workload in WORKLOADS}
    numbers = iter(range(1, sys.maxsize))
    cluster = package.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=":0", **options)
    with cluster, package.Client(cluster) as client:
        client.wait_for_workers(2)
        client.gather(client.map(same, range(-100, 0)))  # imports and connections
        print(json.dumps("ready"), flush=True)
        for line in sys.stdin:
            used, start = processor_time(), time.perf_counter()
            workloads[line.strip()](client, numbers)
            print(json.dumps([time.perf_counter() - start, processor_time() - used]), flush=True)


class Side:
    """A process that runs serve."""

    def __init__(self, package: str, gdask: str, *options: str) -> None:
        path = os.pathsep.join([str(SOURCE), os.environ.get("PYTHONPATH", "")])
        self.process = subprocess.Popen(
            [sys.executable, __file__, "--serve", package, *options],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={**os.environ, "GDASK_BIN": gdask, "PYTHONPATH": path},
        )  # fmt: skip
        self.read()

    def read(self) -> Any:
        assert self.process.stdout
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit("a benchmark has failed; see above")
        return json.loads(line)

    def measure(self, workload: str) -> list[float]:
        """Seconds, and seconds of processor time."""
        assert self.process.stdin
        self.process.stdin.write(workload + "\n")
        self.process.stdin.flush()
        figures: list[float] = self.read()
        return figures

    def end(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        self.process.wait()


def compare(gdask: str, worker_class: str, repeats: int, only: str) -> None:
    """Print the table."""
    sides = [Side("distributed", gdask), Side("gdask", gdask, "--worker-class", worker_class)]
    print("| calls | Dask (s) | gdask (s) | times as fast | processor time: Dask (s) | gdask (s) | ratio |")
    print("| --- |" + " --- |" * 6, flush=True)
    for workload in WORKLOADS:
        if only not in workload.__name__:
            continue
        runs = [[side.measure(workload.__name__) for side in sides] for _ in range(repeats)]
        dask, ours = [[statistics.median(figures) for figures in zip(*of_side)] for of_side in zip(*runs)]
        cells = [f"{a:.2f} | {b:.2f} | {a / max(b, 0.01):.1f}" for a, b in zip(dask, ours)]
        print(f"| {workload.__doc__} | {' | '.join(cells)} |", flush=True)
    for side in sides:
        side.end()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask", nargs="?", help="the gdask command")
    parser.add_argument("--worker-class", default="", help="of gdask's workers; default: python")
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--only", default="", help="only workloads with this word in their name")
    parser.add_argument("--serve", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.serve:
        serve(__import__(arguments.serve), {"worker_class": arguments.worker_class} if arguments.worker_class else {})
    elif arguments.gdask:
        compare(os.path.abspath(arguments.gdask), arguments.worker_class, arguments.repeats, arguments.only)
    else:
        parser.error("the gdask command is missing")


if __name__ == "__main__":
    main()
