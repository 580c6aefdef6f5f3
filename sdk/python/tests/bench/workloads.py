"""Compare large DataFrame and array jobs on Dask, Frisky, gdask and Dask's synchronous scheduler (the floor).

Each run has a new cluster of two single-threaded workers, and the sides take turns. The command fails if
the results differ, or if gdask does not finish a workload. The side "resumable" is gdask inside gdask.resumable.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import pickle
import select
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

import numpy
import oneworkload
import pandas
import tpch
from cpuprofile import ACTIVITIES, Profile
from usage import Usage

HERE = Path(__file__).resolve().parent
INTERVAL = 0.1  # seconds between samples
SIDES = ("floor", "dask", "frisky", "gdask")
OPTIONAL_SIDES = ("resumable",)
ON_REQUEST = ("graph_100k", "graph_1m")  # these take Dask many minutes


class Cost(NamedTuple):
    wall: float  # seconds
    cpu: float  # seconds, all processes
    peak: float  # MB, all processes
    written: float  # MB of spilled values and shards
    killed: float  # workers
    stored: float  # MB, the most that gdask.resumable had on disk
    first: float  # seconds until the first task; only measured for the large graphs


def size_of(directory: Path) -> int:
    size = 0
    for path in directory.glob("*/*/*"):
        with contextlib.suppress(FileNotFoundError):
            size += path.stat().st_size
    return size


def measure(child: subprocess.Popen[bytes], profile: Profile | None, progress: Path) -> tuple[Usage, int]:
    """Sample the child's process tree and the size of its stored results between its two reports."""
    assert child.stdin and child.stdout
    if not child.stdout.readline():
        raise ChildProcessError
    if profile:
        profile.start(child.pid)
    usage = Usage(child.pid)
    child.stdin.write(b"\n")
    stored = 0
    while not select.select([child.stdout], [], [], INTERVAL)[0]:
        usage.sample()
        stored = max(stored, size_of(progress))
    usage.sample()
    if profile:
        profile.stop()
    child.stdin.close()
    if child.wait():
        raise ChildProcessError
    return usage, stored


def run(side: str, name: str, options: argparse.Namespace, profile: Profile | None = None) -> tuple[Cost, Any]:
    with tempfile.TemporaryDirectory() as directory, open(Path(directory, "log"), "w") as log:
        command = [sys.executable, HERE / "oneworkload.py", side, name, str(options.scale), options.data, directory]
        env = {**os.environ, "PYTHONPATH": os.pathsep.join([str(HERE), str(HERE.parents[1]), os.environ.get("PYTHONPATH", "")])}
        pipe = subprocess.PIPE
        with subprocess.Popen(command, bufsize=0, stdin=pipe, stdout=pipe, stderr=None if options.verbose else log, env=env) as child:
            try:
                usage, stored = measure(child, profile, Path(directory, "progress"))
            except ChildProcessError:
                raise SystemExit(f"{name} failed on {side}:\n{Path(log.name).read_text()[-5000:]}") from None
        seconds, result = pickle.loads(Path(directory, "result").read_bytes())
        starts = Path(directory, "starts")  # only Dask's plugins count them
        killed = starts.stat().st_size - oneworkload.WORKERS if starts.exists() else numpy.nan
    if options.verbose:
        print(f"{name} on {side}:", *usage.by_process(), sep="\n", file=sys.stderr)
    first = result if name in oneworkload.GRAPHS and isinstance(result, float) else 0
    return Cost(seconds, usage.cpu, usage.peak / 1e6, usage.written / 1e6, killed, stored / 1e6, first), result


def check_equal(actual: Any, expected: Any) -> None:
    if isinstance(expected, pandas.DataFrame):
        pandas.testing.assert_frame_equal(actual, expected, rtol=1e-9)
    elif isinstance(expected, pandas.Series):
        pandas.testing.assert_series_equal(actual, expected, rtol=1e-9)
    else:
        numpy.testing.assert_allclose(actual, expected, rtol=1e-9)


def compare(name: str, options: argparse.Namespace) -> dict[str, Cost]:
    """Return the median cost and the largest number of killed workers, for each side that finished at least once."""
    costs: dict[str, list[Cost]] = {side: [] for side in options.sides}
    results = []
    for _ in range(options.repeats):
        for side in options.sides:
            cost, result = run(side, name, options)
            if not isinstance(result, Exception):
                costs[side].append(cost)
                results.append(result)
            elif side in ("gdask", "resumable"):
                raise SystemExit(f"{name} failed on {side}: {result}")
            else:
                print(f"{name} failed on {side} after {cost.wall:.0f} s and {cost.killed} killed workers: {result!s:.60}", file=sys.stderr)
    if name not in oneworkload.GRAPHS:
        for result in results[1:]:
            check_equal(result, results[0])
    medians = {side: Cost(*map(statistics.median, zip(*runs))) for side, runs in costs.items() if runs}
    return {side: cost._replace(killed=max(run.killed for run in costs[side])) for side, cost in medians.items()}


def print_row(name: str, sides: list[str], costs: dict[str, Cost]) -> None:
    cells = [
        ", ".join(f"{costs[side][i]:.{digits}f}".replace("nan", "-") if side in costs else "failed" for side in sides)
        for i, digits in enumerate((1, 1, 0, 0, 0, 0, 2))
    ]
    print("|", " | ".join([name, *cells[:-1], cells[-1] if name in oneworkload.GRAPHS else ""]), "|", flush=True)


def print_ratios(rows: dict[str, dict[str, Cost]], peer: str, side: str = "gdask") -> None:
    """Summarize a side relative to a peer. The large graphs have little data, so they are left out."""
    for field in ("cpu", "wall", "peak"):
        ratios = {
            name: getattr(costs[side], field) / getattr(costs[peer], field)
            for name, costs in rows.items()
            if name not in oneworkload.GRAPHS and {peer, side} <= costs.keys()
        }
        if ratios:
            mean, worst = statistics.geometric_mean(ratios.values()), max(ratios, key=ratios.__getitem__)
            print(f"{field} of {side} relative to {peer}: geometric mean {mean:.2f}, worst {ratios[worst]:.2f} ({worst})")


def print_profiles(options: argparse.Namespace) -> None:
    """Print the floor's CPU time, and what gdask adds to it by activity, as medians in seconds."""
    print("| Workload | Floor |", " | ".join(ACTIVITIES), "|")
    print("| --- " * (len(ACTIVITIES) + 2) + "|")
    for name in options.workloads:
        rounds = []
        for _ in range(options.repeats):
            floor, ours = Profile(options.data / "floor.perf"), Profile(options.data / "gdask.perf")
            run("floor", name, options, floor)
            _, result = run("gdask", name, options, ours)
            if isinstance(result, Exception):
                raise SystemExit(f"{name} failed on gdask: {result}")
            rounds.append([sum(floor.seconds.values()), *(ours.seconds[part] - floor.seconds[part] for part in ACTIVITIES)])
        print("|", " | ".join([name, *(f"{statistics.median(column):.2f}" for column in zip(*rounds))]), "|", flush=True)


def parse_arguments(temporary: Path) -> argparse.Namespace:
    names = list(oneworkload.workloads(temporary))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workloads", nargs="*", default=[name for name in names if name not in ON_REQUEST], help=", ".join(names))
    sides = (*SIDES, *OPTIONAL_SIDES)
    parser.add_argument("--sides", type=lambda text: text.split(","), default=SIDES, help="separated by commas: " + ",".join(sides))
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the size of the data")
    parser.add_argument("--data", type=Path, default=temporary, help="directory in which to keep the generated tables")
    parser.add_argument("--profile", action="store_true", help="divide the CPU time above the floor by activity (needs perf and root)")
    parser.add_argument("--verbose", action="store_true", help="show logs and the cost of each process")
    options = parser.parse_args()
    for unknown in {*options.workloads} - {*names} | {*options.sides} - {*sides}:
        parser.error(f"unknown workload or side {unknown!r}; see --help")
    return options


def main() -> None:
    with tempfile.TemporaryDirectory() as temporary:
        options = parse_arguments(Path(temporary))
        for scale in (oneworkload.WARM_UP, options.scale):
            if any(name.startswith("query") for name in options.workloads) and not (options.data / str(scale)).exists():
                tpch.generate(options.data / str(scale), scale)
        if options.profile:
            print_profiles(options)
            return

        print(f"Each cell lists: {', '.join(options.sides)}\n")
        sizes = "Peak memory (MB) | Written (MB) | Workers killed | Stored (MB)"
        print(f"| Workload | Wall time (s) | CPU time (s) | {sizes} | First task (s) |")
        print("| --- " * 8 + "|")
        rows = {}
        for name in options.workloads:
            rows[name] = compare(name, options)
            print_row(name, options.sides, rows[name])
        print()
        print_ratios(rows, "dask")
        print_ratios(rows, "frisky")
        print_ratios(rows, "gdask", "resumable")


if __name__ == "__main__":
    main()
