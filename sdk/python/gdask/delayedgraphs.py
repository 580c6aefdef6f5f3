"""Graphs of `dask.delayed`, which the client reads itself.

They have all their tasks already, so a pickle of them is no smaller, and writing and reading that takes longer than short tasks do.
"""

from __future__ import annotations

from typing import Any

import dask.order
from dask._expr import HLGExpr, _HLGExprSequence
from dask._task_spec import GraphNode, convert_legacy_graph
from dask.delayed import optimize
from dask.highlevelgraph import HighLevelGraph, MaterializedLayer


def is_delayed(expr: Any) -> bool:
    """Whether an expression has only delayed calls, none of them with annotations of its own."""
    if type(expr) is _HLGExprSequence:
        return all(map(is_delayed, expr.operands))
    return (
        isinstance(expr, HLGExpr)
        and expr.low_level_optimizer is optimize
        and isinstance(graph := expr.operand("dsk"), HighLevelGraph)
        and all(type(layer) is MaterializedLayer and not layer.annotations for layer in graph.layers.values())
    )


def read(expr: Any) -> dict[Any, GraphNode]:
    """The tasks of such an expression, in the order in which Dask would run them."""
    graph = convert_legacy_graph(expr.__dask_graph__())
    order = dask.order.order(dsk=graph)
    return {key: graph[key] for key in sorted(graph, key=order.__getitem__)}
