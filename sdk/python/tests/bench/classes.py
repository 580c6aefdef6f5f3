"""Measure the cost of a custom worker class for short Python tasks.

    classes.py GDASK [--repeats N]

GDASK is the path of the gdask binary, with examples/worker-minimal installed next to it. Each
cluster has two single-threaded workers. The output is each class's median task rate as a share of
the python class's, and likewise for the workers' CPU time.
"""

from __future__ import annotations

import argparse
import os
import sys
from contextlib import ExitStack
from pathlib import Path

from clusters import Cluster, in_turn
from programs import map_and_gather

CLASSES = ["python", "mycustom", "passthrough.Passthrough"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask", help="path of the gdask binary")
    parser.add_argument("--repeats", type=int, default=10)
    o = parser.parse_args()
    sys.path.insert(0, str(Path(__file__).parents[2]))  # make the gdask package importable
    from gdask import Client

    gdask = os.path.abspath(o.gdask)
    with ExitStack() as stack:
        scheduler = [gdask, "scheduler", "--dashboard-address", "none"]
        clusters = {name: Cluster(stack, scheduler, [gdask, "worker", "--worker-class", name], 2, "1.1") for name in CLASSES}
        medians = in_turn({name: (cluster, cluster.connect(Client)) for name, cluster in clusters.items()}, map_and_gather, o.repeats)
    base = medians.pop("python")
    for name, figures in medians.items():
        print(f"{name}: {base.time / figures.time:.0%} of the task rate, {figures.workers / base.workers:.0%} of the workers' CPU time")


if __name__ == "__main__":
    main()
