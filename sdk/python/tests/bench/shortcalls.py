"""Run client.py's workloads on one system, as its subprocess.

Usage: shortcalls.py SYSTEM THREADS WORKER_CLASS

Each line of input names a workload and its size, and each line of output has its cost per task. The functions are in
__main__, so they are pickled by value, as in a script or notebook.
"""

import importlib
import json
import multiprocessing
import os
import sys
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, suppress

import psutil

WORKERS = 2
SETTLE = 0.2  # seconds for releasing the results, which counts as CPU time


def inc(x):
    return x + 1


def add(*values):
    return sum(values)


def busy(x):
    end = time.thread_time() + 0.001
    while time.thread_time() < end:
        pass
    return x + 1


def map_calls(client, options, n, function=inc):
    assert list(client.gather(client.map(function, range(n), **options))) == list(range(1, n + 1))


def millisecond(client, options, n):
    map_calls(client, options, n, busy)


def submit(client, options, n):
    assert list(client.gather([client.submit(inc, i, **options) for i in range(n)])) == list(range(1, n + 1))


def latency(client, options, n):
    for i in range(n):
        assert client.submit(inc, i, **options).result() == i + 1


def chain(client, options, n):
    x = 0
    for _ in range(n):
        x = client.submit(inc, x, **options)
    assert x.result() == n


def completed(client, options, n):
    package = sys.modules[type(client).__module__.partition(".")[0]]
    assert sum(future.result() for future in package.as_completed(client.map(inc, range(n), **options))) == n * (n + 1) // 2


def tree(client, options, n):
    import dask

    leaves = n * 3 // 4
    level = [dask.delayed(inc)(i) for i in range(leaves)]
    while len(level) > 1:
        level = [dask.delayed(add)(*level[i : i + 4]) for i in range(0, len(level), 4)]
    assert client.compute(level[0]).result() == leaves * (leaves + 1) // 2


def array(client, options, n):
    import dask.array

    chunks = n * 3 // 4
    assert client.compute((dask.array.ones(chunks * 10, chunks=10) + 1).sum()).result() == chunks * 20


class Pool(ProcessPoolExecutor):
    """The baseline, which has no dependencies between calls."""

    workloads = map_calls, millisecond, submit, latency

    def map(self, function, values):
        return [self.submit(function, value) for value in values]

    def gather(self, futures):
        return [future.result() for future in futures]


def connect(stack, system, threads, worker_class):
    """Return a client, and the options with which equal calls run again."""
    if system == "pool":
        return stack.enter_context(Pool(WORKERS, multiprocessing.get_context("spawn"))), {}

    package = importlib.import_module(system)
    size = {"n_workers": WORKERS, "threads_per_worker": threads, "processes": True}
    if system == "frisky":
        cluster = package.LocalCluster(**size, silence_summary=True)
        stack.callback(cluster.close)
        client = cluster.get_client()
        stack.callback(client.close)
        return client, {}

    if system == "gdask" and worker_class:
        size["worker_class"] = worker_class
    cluster = stack.enter_context(package.LocalCluster(**size, host="127.0.0.1", dashboard_address=None))
    return stack.enter_context(package.Client(cluster)), {"pure": False}


def role_of(process):
    if process.pid == os.getpid():
        return "client"
    if os.path.basename(process.exe()).lower().startswith("python"):
        return "Python workers"
    return "scheduler" if {"scheduler", "python-cluster"} & set(process.cmdline()) else "Go workers"


def cpu_times():
    """Return the CPU seconds of this process and its descendants, by role."""
    seconds = Counter()
    for process in [psutil.Process(), *psutil.Process().children(recursive=True)]:
        with suppress(psutil.Error):  # it has exited
            seconds[role_of(process)] += sum(process.cpu_times()[:2])
    return seconds


def measure(workload, client, options, n):
    if isinstance(client, Pool) and workload not in Pool.workloads:
        return {}

    before = cpu_times()
    start = time.perf_counter()
    workload(client, options, n)
    wall = time.perf_counter() - start

    time.sleep(SETTLE)
    return {"wall": wall / n} | {role: (seconds - before[role]) / n for role, seconds in cpu_times().items()}


def main(system, threads, worker_class):
    with ExitStack() as stack:
        client, options = connect(stack, system, int(threads), worker_class)
        print(json.dumps("ready"), flush=True)
        for line in sys.stdin:
            name, n = line.split()
            print(json.dumps(measure(globals()[name], client, options, int(n))), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
