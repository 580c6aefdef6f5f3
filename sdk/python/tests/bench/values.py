"""Compare what it costs to hold shared values, and to run a short script, on Dask and on gdask (Linux).

    values.py GDASK [ROW ...] [--repeats N]

GDASK is the path of the gdask binary. Each run has a new process and a new cluster, and the sides take
turns. The table shows medians, and gdask's cost divided by Dask's. The command fails if a result is wrong.
"""

from __future__ import annotations

import argparse
import ctypes
import importlib
import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import dask
import numpy
import psutil
from clusters import DASK_SCHEDULER, DASK_WORKER, Cluster
from usage import Usage, counters

HERE = Path(__file__).resolve().parent
SIDES = ("distributed", "gdask")
TIMEOUT = 300  # seconds for one run
INTERVAL = 0.01  # seconds between samples of memory
PAUSE = 2  # seconds between rounds of lookups, in which a worker must keep the value
PR_SET_CHILD_SUBREAPER = 36

SCRIPT = """
from {package} import Client

if __name__ == "__main__":
    with Client(n_workers=2, threads_per_worker=1{keywords}) as client:
        assert client.submit(abs, -1).result() == 1
"""

Costs = dict[str, float]  # by the label of the table's row


def local_client(package: str, threads: int) -> Any:
    return importlib.import_module(package).Client(n_workers=1, threads_per_worker=threads, dashboard_address=None)


def client_and_scheduler() -> list[int]:
    """Return the IDs of this process and of gdask's scheduler. Dask's scheduler runs in this process."""
    commands = {"scheduler", "python-cluster"}
    return [os.getpid(), *(child.pid for child in psutil.Process().children(recursive=True) if commands & set(child.cmdline()))]


def score(fold: Any, parameter: int) -> float:
    return float(fold[parameter].sum())


def sweep(package: str) -> Costs:
    folds = [numpy.random.default_rng(seed).random((25_000, 10)) for seed in range(3)]
    calls = [(fold, parameter) for fold in folds for parameter in range(100)]

    with local_client(package, threads=2):
        pids = client_and_scheduler()
        for pid in pids:
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak to the current size
        before = sum(counters(f"/proc/{pid}/status")["VmHWM"] for pid in pids)
        scores = dask.compute(*[dask.delayed(score)(*call) for call in calls])
        after = sum(counters(f"/proc/{pid}/status")["VmHWM"] for pid in pids)

    assert list(scores) == [score(*call) for call in calls]
    return {"Sweep of 300 tasks over three 2 MB arrays: growth of client and scheduler (MB)": (after - before) * 1024 / 1e6}


def look_up(number: int, table: SimpleNamespace) -> int:
    return table.entries[f"key {number}"]


def worker_cpu_time() -> float:
    """Return the CPU time of the local cluster's workers, including their supervisors, in seconds."""
    others = client_and_scheduler()
    workers = [child for child in psutil.Process().children(recursive=True) if child.pid not in others]

    # This is the ID of a process's CPU clock. The 10 ms ticks in /proc are too coarse.
    return sum(time.clock_gettime(~worker.pid << 3 | 2) for worker in workers)


def lookups(package: str) -> Costs:
    # Dask would serialize each entry of a bare dict separately, which takes far longer than the lookups.
    entries = SimpleNamespace(entries={f"key {number}": number for number in range(300_000)})

    with local_client(package, threads=4) as client:
        client.gather(client.map(look_up, [0] * 8, table=SimpleNamespace(entries={"key 0": 0}), pure=False))  # starts the threads

        # Dask unpickles the value when it arrives, so scattering is part of the cost.
        before = worker_cpu_time()
        table = client.scatter(entries, hash=False)
        for first in range(0, 60, 20):
            time.sleep(PAUSE if first else 0)
            numbers = range(first, first + 20)
            assert client.gather(client.map(look_up, numbers, table=table)) == list(numbers)
        return {"Scatter a dict of 300,000 entries, then 60 lookups on 4 threads: worker CPU time (s)": worker_cpu_time() - before}


def make_arrays(length: int) -> dict[int, Any]:
    return {seed: numpy.random.default_rng(seed).random(length) for seed in range(10)}


def add_arrays(arrays: dict[int, Any]) -> float:
    return float(sum(array.sum() for array in arrays.values()))


def holder(package: str) -> Costs:
    os.environ["GDASK_CLUSTER__SHARED_MEMORY"] = "false"  # as between hosts
    if package == "gdask":
        scheduler = [os.environ["GDASK_BIN"], "scheduler", "--dashboard-address", "none"]
        worker = [os.environ["GDASK_BIN"], "worker", "--worker-class", "python"]
    else:
        scheduler = DASK_SCHEDULER
        worker = [*DASK_WORKER, "--no-nanny"]

    length = 1_250_000
    with ExitStack() as stack:
        cluster = Cluster(stack, scheduler, [*worker, "--memory-limit", "2GB"], 8, "1.1")
        client = cluster.connect(importlib.import_module(package).Client)
        client.run(lambda: add_arrays(make_arrays(1)))  # imports NumPy

        [(owner, pid), *peers] = client.run(os.getpid).items()
        ancestors = {pid, *(parent.pid for parent in psutil.Process(pid).parents())}
        [root] = ancestors & {process.pid for process in cluster.workers}
        arrays = client.submit(make_arrays, length, workers=[owner])
        arrays.exception()  # waits without fetching the result

        usage = Usage(root)
        sums = [client.submit(add_arrays, arrays, workers=[peer], pure=False) for peer, _ in peers]
        while not all(future.done() for future in sums):
            usage.sample()
            time.sleep(INTERVAL)
        assert client.gather(sums) == [add_arrays(make_arrays(length))] * 7

    return {"Seven workers fetch a 100 MB dict of arrays: peak memory of its holder (MB)": usage.peak / 1e6}


def script(package: str, dashboard: bool = True) -> Costs:
    # Adopt the processes that outlive the script, so that their CPU time counts too.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)

    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "script.py")
        path.write_text(SCRIPT.format(package=package, keywords="" if dashboard else ", dashboard_address=None"))
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        start = time.perf_counter()
        subprocess.run([sys.executable, path], check=True)
        seconds = time.perf_counter() - start

    psutil.wait_procs(psutil.Process().children(), timeout=10)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    label = "Script with import, Client() of two workers, one result and close" + ("" if dashboard else ", without a dashboard")
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return {f"{label}: wall time (s)": seconds, f"{label}: CPU time (s)": cpu}


# Each row's function, and its default number of runs per side.
ROWS: dict[str, tuple[Callable[[str], Costs], int]] = {
    "sweep": (sweep, 3),
    "lookups": (lookups, 3),
    "holder": (holder, 3),
    "script": (script, 15),
    "headless": (lambda package: script(package, dashboard=False), 15),
}


def run(gdask: str, row: str, package: str) -> Costs:
    """Measure one row on one side, in a new process."""
    env = {**os.environ, "GDASK_BIN": gdask, "PYTHONPATH": os.pathsep.join([str(HERE), str(HERE.parents[1])])}
    command = [sys.executable, __file__, gdask, row, "--side", package]
    child = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if child.returncode:
        raise SystemExit(f"{row} failed with {package}:\n{child.stderr[-5000:]}")

    costs: Costs = json.loads(child.stdout.splitlines()[-1])
    return costs


def compare(gdask: str, row: str, repeats: int) -> None:
    rounds = [[run(gdask, row, package) for package in SIDES] for _ in range(repeats)]
    for label in rounds[0][0]:
        theirs, ours = (statistics.median(costs[label] for costs in side) for side in zip(*rounds))
        print(f"| {label} | {theirs:.3g} | {ours:.3g} | {ours / theirs:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask", help="path of the gdask binary")
    parser.add_argument("rows", nargs="*", default=list(ROWS), help=", ".join(ROWS))
    parser.add_argument("--repeats", type=int, help="runs per side (default: 15 for script and headless, otherwise 3)")
    parser.add_argument("--side", choices=SIDES, help=argparse.SUPPRESS)
    options = parser.parse_args()
    for unknown in {*options.rows} - {*ROWS}:
        parser.error(f"unknown row {unknown!r}; choose from {', '.join(ROWS)}")

    if options.side:
        measure, _ = ROWS[options.rows[0]]
        print(json.dumps(measure(options.side)))
        return

    print("| Measurement | Dask | gdask | Ratio |")
    print("| --- " * 4 + "|", flush=True)
    for row in options.rows:
        _, repeats = ROWS[row]
        compare(os.path.abspath(options.gdask), row, options.repeats or repeats)


if __name__ == "__main__":
    main()
