"""Runs of P2P shuffles: which worker gets which output partition.

The barrier task of a shuffle says what is shuffled and how. The scheduler keeps
everything that changes, so this module has no state.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence

import msgpack
from distributed.protocol.pickle import loads

from gdask_graph import codec
from gdask_graph.reader import pickled_frames, unpickling


def new_run(request: bytes) -> bytes:
    """Answer a NewRunRequest with a NewRunResponse."""
    barrier, workers, mappings, run_id = [], [], [], 0
    for number, value in codec.fields(request):
        if number == 1:
            barrier.append(value)
        elif number == 2:
            run_id = value
        elif number == 3:
            workers.append(bytes(value).decode())
        elif number == 4:
            mappings.append(json.loads(bytes(value)))
    spec = getattr(unpickle(barrier), "spec", None)
    if spec is None:
        raise TypeError("the barrier task has no shuffle spec")
    mapping = partition_workers(spec, workers, mappings)
    run = spec.create_new_run(worker_for=mapping, span_id=None).run_spec
    object.__setattr__(run, "run_id", run_id)  # frozen, and counted by the scheduler
    by_name = {name(partition): worker for partition, worker in mapping.items()}
    answer = codec.Message().all_bytes(1, pickled_frames(run)).bytes(2, json.dumps(by_name).encode())
    for worker in dict.fromkeys(mapping.values()):
        answer.text(3, worker)
    return answer.encode()


def unpickle(frames: Sequence):
    """Read a pickled part of a comm message."""
    with unpickling:
        return loads(msgpack.unpackb(frames[0])["pickled-obj"], buffers=frames[1:])


def partition_workers(spec, workers: Sequence[str], others: Iterable[Mapping]) -> dict:
    """{output partition: worker}. Shuffles that share output tasks agree on the worker."""
    known = {partition: worker for mapping in others for partition, worker in mapping.items()}
    return {p: known.get(name(p)) or spec.pick_worker(p, workers) for p in spec.output_partitions}


def name(partition: object) -> str:
    """Return the name under which the scheduler knows a partition. It matches gdask/_adapter/shuffleplan.py."""
    return json.dumps(partition, default=int)
