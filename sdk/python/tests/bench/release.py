"""Compare the task rate, latency, startup time and idle memory of two gdask executables.

The executables take turns, and the one that goes first alternates, so that load on the machine
favors neither. A ratio is the median of the rounds' ratios, followed by their quartiles.
"""

import argparse
import json
import shutil
import statistics
import subprocess
import tempfile

# The arguments of gdask bench for each workload, and the labels of its results.
WORKLOADS = {
    "--processes noop --n=100k --repeats=3": {"rate": "No-op rate (tasks/s)"},
    "--processes latency --repeats=5": {"p50": "Median latency (µs)"},
    "--threads latency --repeats=5": {"p50": "Median in-process latency (µs)"},
    "--processes startup --repeats=15": {"start": "Cluster startup (ms)"},
    "--processes memory": {"scheduler idle": "Idle scheduler (MiB)", "worker idle": "Idle worker (MiB)"},
}


def measure(executable: str, workload: str) -> dict[str, float]:
    command = [executable, "bench", *workload.split()]
    result = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
    if result.returncode != 0:
        raise SystemExit(f"{' '.join(command)} exited with code {result.returncode}:\n{result.stderr}")

    records = map(json.loads, result.stdout.splitlines())
    return {record["figure"]: record["median"] for record in records}


def row(label: str, released: list[float], current: list[float]) -> str:
    ratios = [new / old for old, new in zip(released, current)]
    low, middle, high = statistics.quantiles(ratios, method="inclusive")
    medians = f"{statistics.median(released):,.1f} | {statistics.median(current):,.1f}"
    return f"| {label} | {medians} | {middle:.2f} ({low:.2f} to {high:.2f}) |"


def compare(released_path: str, current_path: str, rounds: int) -> None:
    print("| Measurement (Go tasks) | Release | This tree | Ratio |")
    print("| --- | ---: | ---: | ---: |")
    for workload, labels in WORKLOADS.items():
        released: list[dict[str, float]] = []
        current: list[dict[str, float]] = []
        sides = [(released_path, released), (current_path, current)]
        for _ in range(rounds):
            for executable, results in sides:
                results.append(measure(executable, workload))
            sides.reverse()

        for name, label in labels.items():
            print(row(label, [r[name] for r in released], [r[name] for r in current]), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released")
    parser.add_argument("current")
    parser.add_argument("--rounds", type=int, default=9)
    args = parser.parse_args()
    if args.rounds < 2:
        parser.error(f"--rounds is {args.rounds}, but quartiles need at least 2")

    # Resident memory depends on how much of an executable is in the page cache, so both get new copies.
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        compare(shutil.copy(args.released, first), shutil.copy(args.current, second), args.rounds)


if __name__ == "__main__":
    main()
