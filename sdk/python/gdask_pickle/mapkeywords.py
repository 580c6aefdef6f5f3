"""Give the large keyword arguments of `Client.map` keys that depend on their values.

Dask stores each as a task whose key is only the keyword's name. The scheduler keeps the first definition of a
key, so a second call would compute with the argument of the first.
"""

from __future__ import annotations

from typing import Any

from dask._task_spec import DataNode
from dask.tokenize import tokenize


def with_own_keys(expr: Any, nodes: dict[Any, Any]) -> dict[Any, Any]:
    """Return the tasks of an expression, with those keys replaced if it comes from `Client.map`."""
    if type(expr).__name__ != "_MapExpr":
        return nodes

    names = [name for name in expr.kwargs if isinstance(nodes.get(name), DataNode)]
    if not names:
        return nodes

    call = next(iter(expr.keys), None)  # it differs between environments, which must not share keys
    keys = {name: f"{name}-{tokenize(call, nodes[name].value)}" for name in names}
    renamed = {keys[name]: DataNode(keys[name], nodes[name].value) for name in names}
    renamed.update((key, node.substitute(keys)) for key, node in nodes.items() if key not in keys)
    return renamed
