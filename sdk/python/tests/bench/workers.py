"""Run typical Dask programs on Dask, and on gdask with the python worker class.

    workers.py GDASK [--repeats N] [--saturation S] [--only WORD] [--dask-scheduler]

GDASK is the path of the gdask binary. Each cluster has two single-threaded workers and is measured
with the default worker-saturation and with inf. gdask is measured with both the unmodified Dask
client and gdask.Client. The table shows medians over the repeats: Dask's wall time, gdask's
speedup, and gdask's CPU time divided by Dask's for the client, scheduler and workers. The last line
shows the CPU usage of idle workers.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from clusters import DASK_SCHEDULER, DASK_WORKER, Cluster, Figures, in_turn, processor_time
from programs import PROGRAMS

IDLE = 10  # seconds over which idle workers are measured
SETTLE = 5  # seconds to wait first, while workers free the last program's memory


def row(program: str | None, saturation: str, side: str, ours: Figures, theirs: Figures) -> str:
    shares = [f"{getattr(ours, part) / max(getattr(theirs, part), 0.01):.2f}" for part in ("client", "scheduler", "workers")]
    return "| " + " | ".join([str(program), saturation, side, f"{theirs.time:.2f}", f"{theirs.time / ours.time:.1f}", *shares]) + " |"


def idle_use(clusters: list[Cluster]) -> list[float]:
    """Return the CPU usage of an idle worker in each cluster, as a percentage of one core."""
    time.sleep(SETTLE)
    before = [processor_time(cluster.workers) for cluster in clusters]
    time.sleep(IDLE)
    return [100 * (processor_time(cluster.workers) - was) / IDLE / cluster.count for cluster, was in zip(clusters, before)]


def compare(o: argparse.Namespace, saturation: str, is_last: bool) -> None:
    """Print the rows for one worker-saturation value."""
    from gdask import Client

    gdask = os.path.abspath(o.gdask)
    worker = [gdask, "worker", "--worker-class", "python"]
    with ExitStack() as stack:
        theirs = Cluster(stack, DASK_SCHEDULER, DASK_WORKER, 2, saturation)
        ours = Cluster(stack, [gdask, "scheduler", "--dashboard-address", "none"], worker, 2, saturation)
        sides = {"Dask": (theirs, theirs.connect()), "Dask's client": (ours, ours.connect()), "gdask.Client": (ours, ours.connect(Client))}
        if o.dask_scheduler:
            mixed = Cluster(stack, DASK_SCHEDULER, worker, 2, saturation)
            sides["Dask's client and scheduler"] = mixed, mixed.connect()
        for program in (p for p in PROGRAMS if any(word in p.__name__ for word in o.only or [""])):
            medians = in_turn(sides, program, o.repeats)
            dask = medians.pop("Dask")
            for side, figures in medians.items():
                print(row(program.__doc__, saturation, side, figures, dask), flush=True)
        if is_last:
            print("\nIdle CPU usage per worker: gdask {:.1f}% of a core, Dask {:.1f}%.".format(*idle_use([ours, theirs])))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask", help="path of the gdask binary")
    parser.add_argument("--repeats", type=int, default=10)
    parser.add_argument("--saturation", action="append", help="measure only this worker-saturation value")
    parser.add_argument("--only", action="append", help="run only programs whose name contains this string")
    parser.add_argument("--dask-scheduler", action="store_true", help="also measure gdask workers with Dask's scheduler")
    o = parser.parse_args()
    sys.path.insert(0, str(Path(__file__).parents[2]))  # make the gdask package importable
    print("| workload | saturation | setup | Dask (s) | speedup | client CPU | scheduler CPU | worker CPU |")
    print("| --- |" + " --- |" * 7, flush=True)
    saturations = o.saturation or ["1.1", "inf"]
    for saturation in saturations:
        compare(o, saturation, saturation == saturations[-1])


if __name__ == "__main__":
    main()
