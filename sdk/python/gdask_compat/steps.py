"""List the calls that Dask has fused into a task, for worker classes and admission plugins."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from dask.task_spec import GraphNode, Task
from dask.utils import funcname

# Dask's own functions, by module and name. A task that uses one under another name has more steps, or unknown ones.
_SUBGRAPH = "dask._task_spec", "_execute_subgraph"
_REIFY = "dask.bag.core", "reify"  # turns the result of a bag's operation into a list
_ARRANGE_ARGUMENTS = {
    ("dask._task_spec", "NestedContainer.to_container"),
    ("dask._task_spec", "_identity_cast"),
    ("dask.array.core", "concatenate_axes"),
}


def names_of(task: Any) -> list[str]:
    """Return the names in the keys of a task's calls. Raise an error if a call has none."""
    if not isinstance(task, GraphNode):
        raise TypeError(f"it is a {type(task).__name__}, not one of Dask's tasks")
    return sorted(set(map(_name_in, _keys_of(task, task.key, is_strict=True))))


def other_names_of(task: GraphNode, key: Any) -> list[str]:
    """Return the names of a task's calls, apart from the name in its key. A call without a key has its function's name."""
    return sorted(set(map(_name_in, _keys_of(task, key, is_strict=False))) - {_name_in(key)})


def _name_in(key: Any) -> str:
    return str(key[0] if isinstance(key, tuple) else key)


def _keys_of(node: GraphNode, key: Any, is_strict: bool) -> Iterator[Any]:
    """Yield the key of each call in `node`, which has `key` in its graph."""
    if not isinstance(node, Task):
        if is_strict and type(node).__name__ not in ("Alias", "DataNode"):  # these call nothing; older releases do not export Alias
            raise TypeError(f"it contains a {type(node).__name__}, which may call any function")
        return

    function = getattr(node.func, "__module__", None), getattr(node.func, "__qualname__", None)
    if function == _SUBGRAPH:
        for inner_key, inner in node.args[0].items():
            yield from _keys_of(inner, inner_key, is_strict)
    elif function not in _ARRANGE_ARGUMENTS:
        if key is None and is_strict:
            raise ValueError(f"it contains a call to {function[1] or type(node.func).__name__} that has no key")
        yield funcname(node.func) if key is None else key

    for argument in (*node.args, *node.kwargs.values()):
        if isinstance(argument, GraphNode):
            is_same_step = function == _REIFY and argument.key is None
            yield from _keys_of(argument, key if is_same_step else argument.key, is_strict)
