"""Compare the cost of short Python calls on gdask, Frisky, Dask, ProcessPoolExecutor and Ray.

Each system has its own process, two workers and default settings. They take turns running each workload, so that
transient load on the machine favors none, and every result is checked. The tables show medians, in microseconds per task.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

HERE = Path(__file__).resolve().parent
SYSTEMS = {"gdask": "gdask", "frisky": "Frisky", "distributed": "Dask", "pool": "ProcessPoolExecutor", "ray": "Ray"}
ROLES = "client", "scheduler", "Go workers", "Python workers"
WARM_UP = 100  # tasks
MAX_DASK_TASKS = 2000

# The label, the function in shortcalls.py, and the number of tasks.
ROWS = [
    ("`map` of 20,000 calls", "map_calls", 20_000),
    ("`map` of 200,000 calls", "map_calls", 200_000),
    ("10,000 `submit`s, then `gather`", "submit", 10_000),
    ("`map` of calls that compute for 1 ms", "millisecond", 4000),
    ("A chain of 1,000 calls", "chain", 1000),
    ("`submit(...).result()`", "latency", 1000),
    ("`as_completed` over 5,000 calls", "completed", 5000),
    ("A delayed tree with 5,000 leaves", "tree", 6667),
    ("The sum of an array with 4,000 tiny chunks", "array", 5334),
]


class Side:
    """A subprocess that runs shortcalls.py or raycalls.py."""

    def __init__(self, stack, system, options):
        self.system = system
        command = [sys.executable, HERE / "shortcalls.py", system, str(options.threads), options.worker_class]
        if system == "ray":
            command = [options.ray, HERE / "raycalls.py"]

        path = os.pathsep.join([str(HERE.parents[1]), os.environ.get("PYTHONPATH", "")])
        env = {**os.environ, "GDASK_BIN": os.path.abspath(options.gdask), "PYTHONPATH": path}
        self.process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env))
        self.read()

    def read(self):
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit(f"the benchmark failed on {SYSTEMS[self.system]}; see the output above")
        return json.loads(line)

    def measure(self, workload, tasks):
        """Return the wall time and each role's CPU time per task, or nothing if the system does not run the workload."""
        if tasks > 100_000 and self.system not in ("gdask", "frisky"):
            return {}
        if self.system == "distributed":
            tasks = min(tasks, 200 if workload == "latency" else MAX_DASK_TASKS)
        print(workload, tasks, file=self.process.stdin, flush=True)
        return self.read()


def median(runs, name):
    return f"{statistics.median(run[name] for run in runs) * 1e6:,.0f}" if name in runs[0] else ""


def relative_to_frisky(runs):
    if not {"gdask", "frisky"} <= runs.keys():
        return ""
    ratios = [ours["wall"] / theirs["wall"] for ours, theirs in zip(runs["gdask"], runs["frisky"])]
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def print_row(*cells):
    print("|", " | ".join(cells), "|", flush=True)


def print_head(*cells):
    print_row(*cells)
    print_row(*["---"] * len(cells))


def compare(sides, options):
    print_head("Wall time per task (µs)", *(SYSTEMS[side.system] for side in sides), "gdask relative to Frisky")
    results = {}
    for label, workload, tasks in ROWS:
        if options.only and not any(word in label or word == workload for word in options.only):
            continue

        for side in sides:
            side.measure(workload, WARM_UP)
        rounds = [[side.measure(workload, tasks) for side in sides] for _ in range(options.repeats)]
        runs = results[label] = dict(zip([side.system for side in sides], zip(*rounds)))
        print_row(label, *(median(own, "wall") for own in runs.values()), relative_to_frisky(runs))

    print("\nOnly gdask has a separate process for its scheduler.\n")
    print_head("CPU time per task (µs)", "System", *ROLES)
    for label, runs in results.items():
        for system, own in runs.items():
            if "client" in own[0]:
                print_row(label, SYSTEMS[system], *(median(own, role) for role in ROLES))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("gdask", help="path of the gdask binary")
    parser.add_argument("--systems", nargs="+", choices=list(SYSTEMS)[:-1], default=list(SYSTEMS)[:-1])
    parser.add_argument("--worker-class", default="", help="gdask worker class (default: python)")
    parser.add_argument("--threads", type=int, default=1, help="per worker")
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--only", nargs="+", metavar="WORD", help="run only the rows with one of these words")
    parser.add_argument("--ray", metavar="PYTHON", help="also measure Ray, which this interpreter can import")
    options = parser.parse_args()

    with ExitStack() as stack:
        systems = [*options.systems, "ray"] if options.ray else options.systems
        compare([Side(stack, system, options) for system in systems], options)


if __name__ == "__main__":
    main()
