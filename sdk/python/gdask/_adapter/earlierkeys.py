"""Keep the tasks of a client's current code apart from those of its earlier code.

Keys that are made after an edit have another salt. But a collection that was built before it keeps its keys, and
the scheduler may still have tasks under them, such as the inputs of a persisted result.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from typing import Any

from gdask._adapter.graphs import Graph, cull
from gdask_pickle.runspecs import BARRIER_PREFIX


class EarlierKeys:
    """The names of the tasks that the scheduler had from a client's earlier environments when it moved to this one."""

    def __init__(self, names: Collection[str] = (), environment: str = "") -> None:
        # A shuffle's tasks find their barrier by its key, so the scheduler must reject that conflict.
        self._names = {name for name in names if not name.startswith(BARRIER_PREFIX)}
        self._suffix = hashlib.md5(environment.encode(), usedforsecurity=False).hexdigest()[:8]

    def __bool__(self) -> bool:
        return bool(self._names)

    def __contains__(self, key: Any) -> bool:
        name = key[0] if type(key) is tuple and key else key
        return isinstance(name, str) and name in self._names

    def renamed(self, key: Any) -> Any:
        """Return the key that a task has in this environment."""
        if key not in self:
            return key
        return (f"{key[0]}-{self._suffix}", *key[1:]) if type(key) is tuple else f"{key}-{self._suffix}"

    def apply(self, graph: Graph, keys: Collection[Any], reused: Collection[Any]) -> tuple[Graph, dict[Any, Any]]:
        """Return a graph for `keys` that defines no earlier key, and the new keys. Those in `reused` keep their earlier tasks."""
        nodes = cull({key: node for key, node in graph.nodes.items() if key not in reused}, keys) if reused else graph.nodes
        new = {key: self.renamed(key) for key in nodes if key in self}

        def with_new_keys(values: Mapping[Any, Any]) -> dict[Any, Any]:
            return {new.get(key, key): value for key, value in values.items()}

        if new:
            nodes = with_new_keys({key: _substitute(key, node, new) for key, node in nodes.items()})
        annotations = {name: with_new_keys(values) for name, values in graph.annotations.items()}
        return Graph(nodes, with_new_keys(graph.order), annotations), new


def _substitute(key: Any, node: Any, new: Mapping[Any, Any]) -> Any:
    inputs = {dependency: new[dependency] for dependency in node.dependencies if dependency in new}
    return node.substitute(inputs, key=new.get(key, key)) if inputs or key in new else node
