"""Describe P2P shuffles so that the scheduler can start them without Python.

The scheduler's side is in core/scheduler/requests/usercode/shuffleplan.go.
"""

from __future__ import annotations

import json
import pickle
from typing import Any

from distributed.protocol.pickle import dumps

import gdask_compat

SCALE = 1 << 40  # the number of imaginary workers among which Dask places the partitions


def add(header: dict[str, Any], barrier: Any) -> None:
    """Add the plan to the header of a barrier task's run spec, where workers ignore it."""
    spec = getattr(barrier, "spec", None)
    if spec is None or not gdask_compat.usable("shuffle plans"):
        return

    partitions = list(spec.output_partitions)
    header["gdask-shuffle"] = {
        "run": dumps(spec.create_new_run(worker_for={}, span_id=None).run_spec),
        "partitions": pickle.dumps(partitions, 5),
        "names": [json.dumps(partition, default=int) for partition in partitions],
        "positions": [int(spec.pick_worker(partition, range(SCALE))) for partition in partitions],
    }
