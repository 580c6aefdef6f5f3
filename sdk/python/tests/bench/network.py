"""Compare data jobs on gdask and on Dask, with a host for each worker. `make compare-network` creates the hosts.

In each round, each side starts a cluster and runs all jobs on it. The command fails if the results differ.
"""

from __future__ import annotations

import argparse
import json
import os
import pickle
import select
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from networkjobs import JOBS, stencil_input
from usage import Usage
from workloads import HERE, INTERVAL, check_equal

SIDES = ("gdask", "dask")
PAUSE = 2  # seconds between jobs
ONE_THREAD = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), "1")

# Upper limits for the geometric mean of these jobs' ratios to Dask.
TARGET_JOBS = ("merge", "set_index", "anomaly", "stencil", "matmul")
RATIO_TARGETS = {"cpu": ("CPU time", 0.45), "peak": ("Peak memory", 0.95), "after": ("Memory between jobs", 1.0)}
TRAFFIC_TARGETS = {"stencil": 5, "stencil_loaded": 10}  # percent of the array


class Cost(NamedTuple):
    cpu: float  # seconds, all processes
    peak: float  # MB, all processes
    after: float  # MB, at the end of the pause
    sent: float  # MB, by the workers' hosts


def bytes_sent(hosts: list[dict[str, Any]]) -> int:
    lines = (line for host in hosts for line in Path(f"/proc/{host['PID']}/net/dev").read_text().splitlines())
    return sum(int(line.split(":")[1].split()[8]) for line in lines if line.strip().startswith("eth0:"))


@contextmanager
def cpu_load(processes: int) -> Iterator[None]:
    with ExitStack() as stack:
        for _ in range(processes):
            process = stack.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"]))
            stack.callback(process.kill)
        yield


def measure(child: subprocess.Popen[bytes], job: str, workers: list[dict[str, Any]]) -> Cost:
    assert child.stdin and child.stdout
    usage = Usage(child.pid)
    before = bytes_sent(workers)

    with cpu_load(4 * len(os.sched_getaffinity(0)) if job == "stencil_loaded" else 0):
        child.stdin.write(f"{job}\n".encode())
        while not select.select([child.stdout], [], [], INTERVAL)[0]:
            usage.sample()
    if not child.stdout.readline():
        raise SystemExit(f"{job} failed")

    usage.sample()
    sent = bytes_sent(workers) - before
    time.sleep(PAUSE)
    return Cost(usage.cpu, usage.peak / 1e6, Usage(child.pid).peak / 1e6, sent / 1e6)


def run_round(side: str, options: argparse.Namespace) -> Iterator[tuple[str, Cost, Any]]:
    env = {**os.environ, **ONE_THREAD, "PYTHONPATH": os.pathsep.join([str(HERE), str(HERE.parents[1])])}
    with tempfile.TemporaryDirectory(dir=Path.cwd()) as directory:  # the hosts share only the current directory
        command = [sys.executable, HERE / "networkcluster.py", side, str(options.scale), json.dumps(options.hosts), directory]
        with subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env) as child:
            assert child.stdout
            if not child.stdout.readline():
                raise SystemExit(f"the {side} cluster did not start")

            for job in options.jobs:
                cost = measure(child, job, options.hosts[1:])
                yield job, cost, pickle.loads(Path(directory, "result").read_bytes())


def compare(options: argparse.Namespace) -> dict[str, list[Cost]]:
    """Return each job's median cost on each side."""
    costs: dict[str, dict[str, list[Cost]]] = {job: {side: [] for side in SIDES} for job in options.jobs}
    expected: dict[str, Any] = {}
    for side in SIDES * options.rounds:
        for job, cost, result in run_round(side, options):
            costs[job][side].append(cost)
            try:
                check_equal(result, expected.setdefault(job, result))
            except AssertionError as error:
                raise SystemExit(f"the results of {job} differ: {error}") from None

    return {job: [Cost(*map(statistics.median, zip(*runs))) for runs in sides.values()] for job, sides in costs.items()}


def verdict(value: float, limit: float) -> str:
    return "met" if value <= limit else "MISSED"


def print_report(costs: dict[str, list[Cost]], options: argparse.Namespace) -> None:
    print(f"{len(options.hosts) - 1} hosts, scale {options.scale}, medians of {options.rounds} rounds.")
    print("Each cell is gdask / Dask (ratio). The results are equal.\n")
    print("| Job | CPU time (s) | Peak memory (MB) | Memory afterward (MB) | Sent by workers (MB) |")
    print("| --- " * 5 + "|")
    for job, (ours, dask) in costs.items():
        cells = [f"{a:.{digits}f} / {b:.{digits}f} ({a / b:.2f})" for a, b, digits in zip(ours, dask, (1, 0, 0, 0))]
        print("|", " | ".join([job, *cells]), "|")
    print()

    if jobs := [job for job in TARGET_JOBS if job in costs]:
        print(f"Geometric means of {', '.join(jobs)}, relative to Dask:")
        for field, (title, limit) in RATIO_TARGETS.items():
            mean = statistics.geometric_mean(getattr(costs[job][0], field) / getattr(costs[job][1], field) for job in jobs)
            print(f"  {title}: {mean:.2f}; target {limit}: {verdict(mean, limit)}")

    array = stencil_input(options.scale).nbytes / 1e6
    for job, limit in TRAFFIC_TARGETS.items():
        if job in costs:
            share, dask_share = (100 * cost.sent / array for cost in costs[job])
            print(f"{job} sends {share:.1f}% of its array (Dask: {dask_share:.1f}%); target {limit}%: {verdict(share, limit)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("hosts", type=json.loads, help="the scheduler's host, then the workers'")
    parser.add_argument("jobs", nargs="*", default=list(JOBS), help=", ".join(JOBS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the size of the data")
    options = parser.parse_args()
    for unknown in {*options.jobs} - {*JOBS}:
        parser.error(f"unknown job {unknown!r}; choose from {', '.join(JOBS)}")

    print_report(compare(options), options)


if __name__ == "__main__":
    main()
