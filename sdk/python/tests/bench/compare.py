"""Run the same workloads on gdask and Dask in turn and print a comparison table.

    compare.py GDASK [--repeats N]

GDASK is the path of the gdask binary. Each cluster has two single-threaded workers. Dask is
measured with its defaults and with distributed.scheduler.worker-saturation set to inf, which sends
all tasks to the workers immediately, as Dask did before 2022.11. Each result is the median of the
repeats. Every repeat measures all columns in turn, so that transient load on the machine favors
none of them.
"""

import argparse
import json
import statistics
import subprocess
import time

import dask
import distributed
import numpy

TASKS = 10_000
ROUNDS = 200
CHAIN = 1_000
LARGE = 100_000_000
SMALL, TRANSFERS = 10_000, 1_000

# Table rows: a label, and the (workload, figure, n) key of the record in the output of
# gdask bench.
ROWS = [
    ("no-op tasks, 10,000 (tasks/s)", ("noop", "rate", TASKS)),
    ("submit to result, median (us)", ("latency", "p50", 1000)),
    ("chain of 1,000 tasks (us/task)", ("chain", "per task", CHAIN)),
    ("100 MB from worker to worker (MB/s)", ("transfer", "large", 0)),
    ("10 kB from worker to worker (transfers/s)", ("transfer", "small", TRANSFERS)),
    ("cluster and client startup (ms)", ("startup", "start", 0)),
]


def noop(x):
    return x


def produce(size, _):
    return numpy.ones(size, dtype="u1")  # the type that Dask transfers fastest


def consume(value, _):
    return len(value)


def gdask(command, mode):
    """Run gdask bench once and return one value per row."""
    workloads = sorted({row[1][0] for row in ROWS})
    out = subprocess.run(
        [command, "bench", f"--{mode}", "--repeats", "3", "--n", str(TASKS), *workloads],
        check=True, stdout=subprocess.PIPE, text=True,
    ).stdout
    records = {}
    for line in out.splitlines():
        r = json.loads(line)
        records[r["workload"], r["figure"], r.get("n", 0)] = r["median"]
    if mode == "threads":  # threads share values by reference
        records = {key: v for key, v in records.items() if key[0] != "transfer"}
    return [records.get(key) for _, key in ROWS]


def transfer(client, workers, size, count, serial):
    made = client.map(produce, [size] * count, range(serial, serial + count), workers=workers[0], pure=False)
    distributed.wait(made)
    start = time.perf_counter()
    used = client.map(consume, made, range(count), workers=workers[1], pure=False)
    distributed.wait(used)
    took = time.perf_counter() - start
    assert used[-1].result() == size
    return took


def dask_figures(saturation):
    """Run the same workloads on Dask and return one value per row."""
    config = {"distributed.scheduler.worker-saturation": saturation} if saturation else {}
    with dask.config.set(config):
        start = time.perf_counter()
        with distributed.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None) as cluster:
            with distributed.Client(cluster) as client:
                client.wait_for_workers(2)
                started = time.perf_counter() - start
                distributed.wait(client.map(noop, range(100), pure=False))  # warm up imports and connections

                start = time.perf_counter()
                futures = client.map(noop, range(TASKS), pure=False)
                distributed.wait(futures)
                rate = TASKS / (time.perf_counter() - start)
                del futures

                times = []
                for i in range(ROUNDS):
                    start = time.perf_counter()
                    client.submit(noop, i, pure=False).result()
                    times.append(time.perf_counter() - start)

                start = time.perf_counter()
                last = client.submit(noop, 0, pure=False)
                links = [last]
                for _ in range(CHAIN - 1):
                    last = client.submit(noop, last, pure=False)
                    links.append(last)
                last.result()
                chain = (time.perf_counter() - start) / CHAIN
                del links, last

                workers = sorted(client.scheduler_info(n_workers=-1)["workers"])
                transfer(client, workers, LARGE, 1, 0)  # warm-up: opens the connection and allocates memory
                large = LARGE / statistics.median(transfer(client, workers, LARGE, 1, i) for i in range(1, 4))
                small = TRANSFERS / transfer(client, workers, SMALL, TRANSFERS, 4)
    return [rate, 1e6 * statistics.median(times), 1e6 * chain, large / 1e6, small, 1000 * started]


def text(values):
    """Format the median with at least three significant digits, or "by reference" if there are no values."""
    values = [v for v in values if v is not None]
    if not values:
        return "by reference"
    v = statistics.median(values)
    return f"{v:,.0f}" if v >= 100 else f"{v:.3g}"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask")
    parser.add_argument("--repeats", type=int, default=3)
    args = parser.parse_args()
    columns = {
        "gdask, worker processes": lambda: gdask(args.gdask, "processes"),
        "gdask, in process": lambda: gdask(args.gdask, "threads"),
        "Dask, defaults": lambda: dask_figures(None),
        "Dask, saturation inf": lambda: dask_figures(float("inf")),
    }
    results = {name: [] for name in columns}
    for _ in range(args.repeats):
        for name, measure in columns.items():
            results[name].append(measure())
    print(f"Dask {distributed.__version__}, medians of {args.repeats}\n")
    print("| workload | " + " | ".join(columns) + " |")
    print("| --- |" + " --- |" * len(columns))
    for i, (row, _) in enumerate(ROWS):
        print(f"| {row} | " + " | ".join(text([run[i] for run in results[name]]) for name in columns) + " |")


if __name__ == "__main__":
    main()
