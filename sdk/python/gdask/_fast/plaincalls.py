"""Encode calls with plain arguments without building a graph. The tasks are the same as from `tasks.encode`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import msgpack
from distributed.protocol.serialize import Pickled

from gdask._adapter.packed import Packed
from gdask._fast import functions
from gdask_pickle import SHARED
from gdask_pickle.runspecs import LARGE_TASK, SMALL_TASK
from gdask_pickle.single import PLAIN, Loaded


def encode_plain_call(key: str, function: functions.Pickled, args: tuple[Any, ...]) -> dict[str, Any] | None:
    """Encode a call without keywords or options. Return None unless its arguments are small and PLAIN."""
    if not key.isascii() or not PLAIN.issuperset(map(type, args)):
        return None

    data = function.calls.dumps(key, function.in_calls, args)
    if len(data) > LARGE_TASK:
        return None
    return {"key": key, "runtime": "python", "run_spec": Packed({"pickled-obj": data, "compression": ()}, msgpack.packb)}


def encode_map(keys: Sequence[str], function: functions.Pickled, calls: Iterable[tuple[Any, ...]]) -> list[dict[str, Any]] | None:
    """Encode many calls with PLAIN arguments. Return None if they are large enough to have parts worth sharing."""
    callee = function.in_calls
    definition = function.data if type(callee) is Loaded else b""
    limit = min(SMALL_TASK + len(definition), LARGE_TASK)
    beginning = definition[:16]
    frames = [definition] if definition else []  # only the first task carries it
    pack = msgpack.Packer().pack
    tasks = []

    for order, (key, args) in enumerate(zip(keys, calls)):
        data = function.calls.dumps(key, callee, args)
        if len(data) > limit:
            return None

        if definition:
            start = data.index(beginning)
            header: dict[str, Any] = {SHARED: (0, len(frames), start, data[:start] + data[start + len(definition) :])}
        else:
            header = {"pickled-obj": data, "compression": ()}

        spec = Pickled(header, frames) if frames else Packed(header, pack)
        tasks.append({"key": key, "run_spec": spec, "runtime": "python", "order": order})
        frames = []
    return tasks
