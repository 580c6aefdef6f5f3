"""Find the tasks of P2P shuffles. Their transfers leave data in the workers' memory, so a resume must repeat all of them."""

from __future__ import annotations

from typing import Any

from dask._task_spec import Alias, Task, _execute_subgraph
from dask.utils import key_split

from gdask._adapter.graphs import Graph
from gdask_pickle.runspecs import BARRIER_PREFIX


def is_barrier(key: Any) -> bool:
    """Return whether a key names a shuffle's barrier."""
    return type(key) is str and key.startswith(BARRIER_PREFIX)


def with_separate_transfers(graph: Graph) -> Graph:
    """Undo the fusion of transfers with the steps before them, whose results could otherwise not be stored."""
    transfers = [key for barrier in filter(is_barrier, graph.nodes) for key in graph.nodes[barrier].dependencies]
    if not transfers:
        return graph

    nodes: dict[Any, Any] = dict(graph.nodes)
    order = dict(graph.order)
    annotations = {name: dict(values) for name, values in graph.annotations.items()}
    for key in transfers:
        key = nodes[key].target if isinstance(nodes.get(key), Alias) else key
        if getattr(nodes.get(key), "func", None) is not _execute_subgraph:
            continue

        steps, last, *inputs = nodes[key].args
        source, *others = steps[last].dependencies
        if others or source in nodes or source not in steps or key_split(source) == "rechunk-merge":  # that only joins other results
            continue

        earlier = {step: node for step, node in steps.items() if step != last}
        nodes[source] = Task(source, _execute_subgraph, earlier, source, *inputs, _data_producer=nodes[key].data_producer)
        nodes[key] = steps[last].substitute({}, key=key)
        for values in (order, *annotations.values()):
            if key in values:
                values[source] = values[key]
    return Graph(nodes, order, annotations)
