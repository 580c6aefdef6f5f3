"""Measure the cost of combining worker classes, for no-op Go and Python tasks.

    layers.py GDASK LAYERBENCH [--repeats N]

LAYERBENCH is the executable built from sdk/worker/testdata/layerbench. Each cluster has two
single-threaded workers. The output is the median CPU time per task of the client, the scheduler
and the workers, relative to one class. The exit code is 1 if a ratio is above its target.
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import distributed
from clusters import Cluster, processor_time
from programs import map_and_gather

GO_TASKS = 50_000
PYTHON_TASKS = 10_000

# Each row has a list of classes and a target. The last class of a list has the engine.
BASE = "one class"
ROWS = {
    BASE: ("wrap1", 1.0),
    "three classes in one executable": ("chain", 1.1),
    "two setup-only layers": ("setup1,setup2,wrap1", 1.1),
    "one observing layer": ("observe,wrap1", 1.2),
    "one wrapping layer": ("wrap2,wrap1", 1.6),
    "three wrapping layers": ("wrap4,wrap3,wrap2,wrap1", 3.0),
}


def install_classes(layerbench: str, directory: str) -> None:
    for name in {name for classes, _ in ROWS.values() for name in classes.split(",")}:
        path = shutil.copy(layerbench, os.path.join(directory, f"gdask-plugin-worker-{name}"))
        with open(path, "ab") as file:
            file.write(name.encode())  # an identical plugin would count as the client's program


def python_side(cluster: Cluster, client: distributed.Client) -> Callable[[], float]:
    """Return a function that runs Python tasks and returns the CPU seconds per task."""

    def measure() -> float:
        figures = cluster.measure(client, map_and_gather)
        return (figures.client + figures.scheduler + figures.workers) / PYTHON_TASKS

    return measure


def go_side(cluster: Cluster, layerbench: str) -> Callable[[], float]:
    """Return a function that runs Go tasks and returns the CPU seconds per task."""
    command = [layerbench, cluster.file, str(GO_TASKS)]
    program = cluster.stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
    processes = [program, cluster.scheduler, *cluster.workers]

    def measure() -> float:
        assert program.stdin and program.stdout
        before = processor_time(processes)

        program.stdin.write(b"\n")
        if not program.stdout.readline():
            raise SystemExit("the Go program failed")
        time.sleep(0.2)  # the workers release the results

        return (processor_time(processes) - before) / GO_TASKS

    return measure


def report(language: str, sides: dict[str, Callable[[], float]], repeats: int) -> bool:
    """Print the rows for one language, and return whether all meet their targets."""
    rounds = [{name: measure() for name, measure in sides.items()} for _ in range(repeats + 1)]
    del rounds[0]  # it starts the processes that run tasks

    print(f"{language} tasks, {statistics.median(one[BASE] for one in rounds) * 1e6:.0f} µs under {BASE}")
    met = True
    for name, (_, target) in list(ROWS.items())[1:]:
        ratio = statistics.median(one[name] / one[BASE] for one in rounds)
        print(f"  {name:32} {ratio:.2f} (target {target})")
        met = met and ratio <= target
    return met


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask", help="path of the gdask binary")
    parser.add_argument("layerbench", help="path of the executable with the classes")
    parser.add_argument("--repeats", type=int, default=7)
    o = parser.parse_args()

    sys.path.insert(0, str(Path(__file__).parents[2]))  # make the gdask package importable
    from gdask import Client

    gdask = os.path.abspath(o.gdask)
    layerbench = os.path.abspath(o.layerbench)

    with ExitStack() as stack:
        plugins = stack.enter_context(tempfile.TemporaryDirectory())
        install_classes(layerbench, plugins)

        go, python = {}, {}
        for name, (classes, _) in ROWS.items():
            worker = [gdask, "worker", "--plugin-dir", plugins, "--worker-class", classes, "--runtimes", "go,python"]
            cluster = Cluster(stack, [gdask, "scheduler", "--dashboard-address", "none"], worker, 2, "1.1")
            client = cluster.connect(Client)
            go[name] = go_side(cluster, layerbench)
            python[name] = python_side(cluster, client)

        met = [report("Go", go, o.repeats), report("Python", python, o.repeats)]

    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()
