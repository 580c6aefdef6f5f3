"""Materialize graphs on the client.

Dask leaves this step to its scheduler, which therefore needs the program's modules and settings.
The client always has the current ones.
"""

from __future__ import annotations

import contextvars
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import dask.order
from dask._expr import LLGExpr
from dask._task_spec import GraphNode, convert_legacy_graph

from gdask_pickle import mapkeywords


@dataclass
class Graph:
    """The tasks of an expression."""

    nodes: Mapping[Any, GraphNode]
    order: Mapping[Any, int] = field(default_factory=dict)  # lower runs first
    annotations: Mapping[str, Mapping[Any, Any]] = field(default_factory=dict)  # from layers, by name and then by key
    specs: Mapping[Any, GraphNode] | None = None  # what workers get instead of the nodes, in the same order


def materialize(expr: Any, keys: Collection[Any], order: Mapping[Any, int] | None) -> Graph:
    """Optimize an expression and return its tasks. `order` replaces Dask's static ordering."""
    # Layers that the optimizer creates must not inherit a `dask.annotate` block around the
    # call: layer annotations prevent fusion, and override options such as `priority=`.
    return contextvars.Context().run(_materialize, expr, keys, order)


def _materialize(expr: Any, keys: Collection[Any], order: Mapping[Any, int] | None) -> Graph:
    if isinstance(expr, Mapping):  # from recreate_task_locally
        nodes = cull(convert_legacy_graph(expr), keys)
        annotations = {}
    else:
        nodes = convert_legacy_graph(expr.__dask_graph__())
        annotations = expr.__dask_annotations__()
        if isinstance(expr, LLGExpr):  # other expressions cull themselves
            nodes = cull(nodes, keys)
        nodes = mapkeywords.with_own_keys(expr, nodes)
    return Graph(nodes, order or dask.order.order(dsk=nodes), annotations)


def sample(graph: Graph) -> Iterator[GraphNode]:
    """Yield one task of each layer or function."""
    nodes = graph.nodes.items()
    yield from {key[0] if type(key) is tuple and key else id(getattr(node, "func", None)): node for key, node in nodes}.values()


def cull(nodes: Mapping[Any, GraphNode], keys: Collection[Any]) -> dict[Any, GraphNode]:
    """Return the tasks that `keys` depend on, directly or indirectly."""
    needed: dict[Any, GraphNode] = {}
    pending = list(keys)
    while pending:
        key = pending.pop()
        if key in nodes and key not in needed:
            needed[key] = nodes[key]
            pending.extend(nodes[key].dependencies)
    return needed
