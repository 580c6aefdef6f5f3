"""Materialize `dask.delayed` graphs on the client.

These graphs already contain all their tasks, so pickling them as a whole saves no space, and
pickling and unpickling take longer than running short tasks.
"""

from __future__ import annotations

from typing import Any

import dask.order
from dask._expr import HLGExpr, _HLGExprSequence
from dask._task_spec import GraphNode, convert_legacy_graph
from dask.delayed import optimize
from dask.highlevelgraph import HighLevelGraph, MaterializedLayer


def is_delayed(expr: Any) -> bool:
    """Return whether an expression consists only of delayed calls without layer annotations."""
    if type(expr) is _HLGExprSequence:
        return all(map(is_delayed, expr.operands))
    return (
        isinstance(expr, HLGExpr)
        and expr.low_level_optimizer is optimize
        and isinstance(graph := expr.operand("dsk"), HighLevelGraph)
        and all(type(layer) is MaterializedLayer and not layer.annotations for layer in graph.layers.values())
    )


def read(expr: Any) -> dict[Any, GraphNode]:
    """Return the tasks of a delayed expression in the order Dask would run them."""
    graph = convert_legacy_graph(expr.__dask_graph__())
    order = dask.order.order(dsk=graph)
    return {key: graph[key] for key in sorted(graph, key=order.__getitem__)}
