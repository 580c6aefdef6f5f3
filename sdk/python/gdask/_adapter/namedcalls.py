"""Refuse a call whose key this client already has for a different call.

The scheduler refuses all other conflicts. It cannot refuse these without failing the earlier futures, which would
share one state with the new ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from gdask._adapter.calldigests import Calls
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


def is_refusal(error: Any) -> bool:
    """Return whether a future's error says that the scheduler has refused its task."""
    return type(error) is ValueError and _REFUSAL in str(error)
