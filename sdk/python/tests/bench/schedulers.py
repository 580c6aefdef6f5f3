"""Run typical Dask programs on the gdask scheduler and on Dask's scheduler.

    schedulers.py GDASK [--repeats N] [--workers N] [--only WORD]

GDASK is the path of the gdask binary. Both clusters use Dask's client and workers, so only the
scheduler differs. Each is measured with the default worker-saturation and with inf. The table shows
medians over the repeats: gdask's times divided by Dask's, and the number of transfers between
workers.
"""

from __future__ import annotations

import argparse
import os
from contextlib import ExitStack

from clusters import DASK_SCHEDULER, DASK_WORKER, Cluster, in_turn
from programs import PROGRAMS


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gdask")
    parser.add_argument("--repeats", type=int, default=2)
    parser.add_argument("--workers", type=int, default=2)
    parser.add_argument("--only", default="", help="run only programs whose name contains this string")
    args = parser.parse_args()
    schedulers = {"gdask": [os.path.abspath(args.gdask), "scheduler", "--dashboard-address", "none"], "Dask": DASK_SCHEDULER}
    print("| program | saturation | time | worker CPU | scheduler CPU | transfers, gdask | transfers, Dask |")
    print("| --- |" + " --- |" * 6)
    for saturation in ("1.1", "inf"):
        with ExitStack() as stack:
            clusters = {name: Cluster(stack, command, DASK_WORKER, args.workers, saturation) for name, command in schedulers.items()}
            sides = {name: (cluster, cluster.connect()) for name, cluster in clusters.items()}
            for program in (p for p in PROGRAMS if args.only in p.__name__):
                ours, theirs = in_turn(sides, program, args.repeats).values()
                ratios = [f"{getattr(ours, part) / max(getattr(theirs, part), 0.01):.2f}" for part in ("time", "workers", "scheduler")]
                cells = [program.__doc__, saturation, *ratios, f"{ours.transfers:.0f}", f"{theirs.transfers:.0f}"]
                print("|", " | ".join(map(str, cells)), "|", flush=True)


if __name__ == "__main__":
    main()
