"""Benchmark gdask.Client against Dask's client on workloads with many short calls.

    client.py GDASK [--worker-class NAME] [--repeats N] [--only WORD] [--ray PYTHON]

GDASK is the path of the gdask binary. Dask and gdask each run in a separate process, with their own
client and a LocalCluster of two single-threaded workers. Both use default settings, except for
gdask's worker class. They take turns running each workload, so that transient load on the machine
favors neither. The table shows medians over the repeats: wall time, CPU time of all processes, and
the ratio of Dask's time to gdask's.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import distributed
import psutil

SOURCE = Path(__file__).parents[2]


def same(x: int) -> int:
    return x


def add(x: int, y: int) -> int:
    return x + y


# Each workload takes a client and a source of unused numbers, because the results of
# identical earlier calls may still be cached.


def submit_one_by_one(client: distributed.Client, numbers: Iterator[int]) -> None:
    """200 sequential calls, waiting for each result"""
    for _ in range(200):
        n = next(numbers)
        assert client.submit(same, n).result() == n


def map_and_gather(client: distributed.Client, numbers: Iterator[int]) -> None:
    """map and gather of 10,000 calls"""
    n = next(numbers) * 100_000
    assert client.gather(client.map(same, range(n, n + 10_000))) == list(range(n, n + 10_000))


def submit_in_a_loop(client: distributed.Client, numbers: Iterator[int]) -> None:
    """1,000 calls submitted in a loop, then gathered"""
    calls = [next(numbers) for _ in range(1_000)]
    assert client.gather([client.submit(same, n) for n in calls]) == calls


def chain(client: distributed.Client, numbers: Iterator[int]) -> None:
    """chain of 500 dependent calls"""
    n = next(numbers)
    future = client.submit(same, n)
    for _ in range(500):
        future = client.submit(add, future, 1)
    assert future.result() == n + 500


def as_completed(client: distributed.Client, numbers: Iterator[int]) -> None:
    """1,000 results in completion order"""
    n = next(numbers) * 100_000
    futures = client.map(same, range(n, n + 1_000))
    assert sum(future.result() for future in distributed.as_completed(futures)) == sum(range(n, n + 1_000))


Workload = Callable[[distributed.Client, Iterator[int]], None]
WORKLOADS: list[Workload] = [submit_one_by_one, map_and_gather, submit_in_a_loop, chain, as_completed]


def processor_time() -> float:
    """Return the CPU time of this process and its descendants, in seconds."""
    this = psutil.Process()
    times = [process.cpu_times() for process in [this, *this.children(recursive=True)]]
    return float(sum(t.user + t.system for t in times))


def serve(package: Any, options: dict[str, Any]) -> None:
    """Run the workloads named on stdin and print their timings."""
    workloads = {workload.__name__: workload for workload in WORKLOADS}
    numbers = iter(range(1, sys.maxsize))
    cluster = package.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=":0", **options)
    with cluster, package.Client(cluster) as client:
        client.wait_for_workers(2)
        client.gather(client.map(same, range(-100, 0)))  # warm up imports and connections
        print(json.dumps("ready"), flush=True)
        for line in sys.stdin:
            used, start = processor_time(), time.perf_counter()
            workloads[line.strip()](client, numbers)
            print(json.dumps([time.perf_counter() - start, processor_time() - used]), flush=True)


class Side:
    """A subprocess that runs serve(), or raycalls.py."""

    def __init__(self, gdask: str, *command: str) -> None:
        path = os.pathsep.join([str(SOURCE), os.environ.get("PYTHONPATH", "")])
        self.process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={**os.environ, "GDASK_BIN": gdask, "PYTHONPATH": path},
        )  # fmt: skip
        self.read()

    def read(self) -> Any:
        assert self.process.stdout
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit("benchmark failed; see the output above")
        return json.loads(line)

    def measure(self, workload: str) -> list[float]:
        """Run a workload and return its wall time and CPU time in seconds."""
        assert self.process.stdin
        self.process.stdin.write(workload + "\n")
        self.process.stdin.flush()
        figures: list[float] = self.read()
        return figures

    def end(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        self.process.wait()


def medians(runs: Iterable[Iterable[float]]) -> list[float]:
    """Return the median of each measurement over one side's runs."""
    return [statistics.median(measurements) for measurements in zip(*runs)]


def compare(gdask: str, worker_class: str, repeats: int, only: str, ray: str | None) -> None:
    """Run the workloads on both sides and print a table of results."""
    command = sys.executable, __file__, "--serve"
    sides = [Side(gdask, *command, "distributed"), Side(gdask, *command, "gdask", "--worker-class", worker_class)]
    if ray:
        sides.append(Side(gdask, ray, str(Path(__file__).with_name("raycalls.py"))))
    print("| calls | Dask (s) | gdask (s) | speedup | Dask CPU (s) | gdask CPU (s) | CPU ratio |" + (" Ray (s) |" if ray else ""))
    print("| --- |" + " --- |" * (4 + len(sides)), flush=True)
    for workload in WORKLOADS:
        if only not in workload.__name__:
            continue
        runs = [[side.measure(workload.__name__) for side in sides] for _ in range(repeats)]
        dask, ours, *others = map(medians, zip(*runs))
        cells = [f"{a:.2f} | {b:.2f} | {a / max(b, 0.01):.1f}" for a, b in zip(dask, ours)]
        cells += [f"{seconds[0]:.2f}" if seconds else "" for seconds in others]
        print(f"| {workload.__doc__} | {' | '.join(cells)} |", flush=True)
    for side in sides:
        side.end()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask", nargs="?", help="path of the gdask binary")
    parser.add_argument("--worker-class", default="", help="gdask worker class (default: python)")
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--only", default="", help="run only workloads whose name contains this string")
    parser.add_argument("--ray", metavar="PYTHON", help="also measure Ray, which this interpreter can import")
    parser.add_argument("--serve", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.serve:
        serve(__import__(arguments.serve), {"worker_class": arguments.worker_class} if arguments.worker_class else {})
    elif arguments.gdask:
        compare(os.path.abspath(arguments.gdask), arguments.worker_class, arguments.repeats, arguments.only, arguments.ray)
    else:
        parser.error("missing path of the gdask binary")


if __name__ == "__main__":
    main()
