"""Refuse a call whose key this client already has for a different call.

The scheduler refuses all other conflicts. It cannot refuse these without failing the earlier futures, which would
share one state with the new ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from dask._task_spec import Task, parse_input

from gdask._adapter.calldigests import Calls, of_graph
from gdask._adapter.graphs import cull

_REFUSAL = "already belongs to a different call"  # as in sdk/wire/taskdefs.go


def check(calls: Calls, nodes: Mapping[Any, Any], held: Iterable[tuple[Any, Calls]]) -> None:
    """Raise ValueError if a held key, or one that it depends on, was a different call in the submission that created it."""
    submissions: dict[int, tuple[Calls, list[Any]]] = {}
    for key, earlier in held:
        submissions.setdefault(id(earlier), (earlier, []))[1].append(key)

    for earlier, keys in submissions.values():
        common = filter(calls.__contains__, earlier) if len(earlier) < len(calls) else filter(earlier.__contains__, calls)
        changed = [key for key in common if set(calls[key]).isdisjoint(earlier[key])]
        live = {*keys, *cull(nodes, keys)} if changed else set()  # the earlier submission's other keys may have been released
        for key in filter(live.__contains__, changed):
            raise ValueError(
                f"key {key} {_REFUSAL}; use another key, or first release the futures and datasets that have this key or depend on it")


def check_map(keys: list[Any], iterables: Sequence[Any]) -> None:
    """Raise ValueError if `map` gives one key to calls with different arguments. Dask would run only the last."""
    if len(set(keys)) == len(keys):
        return

    first: dict[Any, Calls] = {}
    for key, *arguments in zip(keys, *iterables):
        call = of_graph({key: Task(key, tuple, *map(parse_input, arguments))}, [key])
        if first.setdefault(key, call) != call:
            raise ValueError(f"key {key} {_REFUSAL} of this map; give each call its own key")


def is_refusal(error: Any) -> bool:
    """Return whether a future's error says that the scheduler has refused its task."""
    return type(error) is ValueError and _REFUSAL in str(error)
