"""The steps of fused tasks."""

from __future__ import annotations

from typing import Any

import dask.array as da
import dask.bag as db
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from dask._task_spec import Task, convert_legacy_graph, parse_input
from dask.base import collections_to_expr
from dask.utils import key_split

from gdask_compat.steps import names_of


def load(block_id: Any = None) -> Any:
    return block_id


def simulate(block: Any) -> Any:
    return block


def steps_of(collection: Any) -> set[str]:
    """Return the steps of the task that has the most."""
    graph = convert_legacy_graph(dict(collections_to_expr([collection]).optimize().__dask_graph__()))
    return {key_split(name) for name in max(map(names_of, graph.values()), key=len)}


def test_fused_steps_are_listed() -> None:
    array = da.map_blocks(load, chunks=((2,),), meta=np.array([]))
    assert steps_of(array.map_blocks(simulate)) == {"load", "simulate"}
    assert steps_of(db.from_sequence([1]).map(load).map(simulate)) == {"load", "simulate"}

    frame = dd.from_pandas(pd.DataFrame({"a": [1, 2]}), npartitions=2)
    fused = frame.map_partitions(load).map_partitions(simulate).optimize(fuse=True)
    assert steps_of(fused) == {"load", "simulate"}


def test_data_and_containers_are_no_steps() -> None:
    assert steps_of(da.from_array(np.ones(2)).map_blocks(simulate)) == {"simulate"}

    containers = parse_input({"a": [(Task("load-1", load),)], "b": {1}})
    assert names_of(Task("simulate-1", simulate, block=containers)) == ["load-1", "simulate-1"]


def test_call_without_key_is_an_error() -> None:
    [task] = convert_legacy_graph({"simulate-1": (simulate, [(load, 1)])}).values()
    with pytest.raises(ValueError, match="load that has no key"):
        names_of(task)
