"""Encode calls with plain arguments without building a graph. The tasks are the same as from `tasks.encode`."""

from __future__ import annotations

import pickle
from collections.abc import Iterable, Sequence
from typing import Any

import msgpack
from dask._task_spec import parse_input
from distributed.protocol.serialize import Pickled

from gdask._adapter.packed import Packed
from gdask._fast import functions, results
from gdask_pickle import SHARED
from gdask_pickle.runspecs import LARGE_TASK, SMALL_TASK
from gdask_pickle.single import PLAIN, Call, Loaded

MAX_PLAIN_VALUES = 200  # in the arguments of a call; this also ends the search of a list that contains itself


def encode_plain_call(
    key: str, function: functions.Pickled, args: tuple[Any, ...], keywords: dict[str, Any] | None = None
) -> dict[str, Any] | None:
    """Encode a call without options. Return None unless all arguments are futures or small, plain data."""
    if not key.isascii():
        return None

    task: dict[str, Any] = {"key": key, "runtime": "python"}
    if not keywords and PLAIN.issuperset(map(type, args)):
        data = function.calls.dumps(key, function.in_calls, args)
    elif _is_plain_data([keywords, *[arg for arg in args if type(arg) is not results.Future]]):
        if dependencies := {arg.key for arg in args if type(arg) is results.Future}:
            task["dependencies"] = list(dependencies)
            args = tuple(map(parse_input, args))
        data = pickle.dumps(Call(key, function.in_calls, args, keywords or {}), 5)
    else:
        return None

    task["run_spec"] = Packed({"pickled-obj": data, "compression": ()}, msgpack.packb)
    return task if len(data) <= LARGE_TASK else None


def _is_plain_data(values: list[Any]) -> bool:
    """Return whether there are only a few PLAIN values, in lists, tuples and dicts. The list grows during the search."""
    for value in values:
        kind = type(value)
        if kind in PLAIN:
            continue
        if kind not in (list, tuple, dict) or len(values) + len(value) > MAX_PLAIN_VALUES:
            return False

        values += value
        if kind is dict:
            values += value.values()
    return True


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
