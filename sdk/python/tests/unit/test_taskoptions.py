"""Tests for the note that explains a timeout of a task that is more than one call."""

import functools

import dask
import dask.array as da
import dask.bag as db
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from dask._task_spec import Dict, List, Task, TaskRef
from dask.base import collections_to_expr
from dask.core import flatten

from gdask._adapter import graphs
from gdask.taskoptions import Search, with_options

limited = with_options(np.negative, timeout=2)


def has_note(nodes):
    """Return for each task with a timeout whether it has the note."""
    search = Search()
    tasks = [{} for _ in nodes]
    for node, task in zip(nodes, tasks):
        search.add_fields(node, task)
    return ["gdask-timeout-note" in task["annotations"] for task in tasks if "timeout" in task]


@pytest.mark.parametrize(("node", "expected"), [
    (Task("x", limited, 1, out=None), False),
    (Task("x", limited, List(TaskRef("y"), Dict(a=TaskRef("z")))), False),
    (Task("x", with_options(limited, threads=2), 1), False),
    (Task("x", limited, Task(None, abs, 1)), True),
    (Task("x", limited, 1, where=List(Task(None, abs, 1))), True),
    (Task("x", limited, with_options(abs, timeout=1)), True),
    (Task("x", map, limited, [1, 2]), True),
    (Task("x", functools.partial(map, limited), [1, 2]), True),
], ids=["call", "futures", "wrapped twice", "inlined argument", "inlined keyword", "two functions", "items", "partial"])  # fmt: skip
def test_note_of_task(node, expected):
    assert has_note([node]) == [expected]


@pytest.mark.parametrize(("build", "expected"), [
    (lambda: dask.delayed(limited)([dask.delayed(abs)(1)], dtype=int), False),
    (lambda: db.range(4, npartitions=1).map(limited), True),
    (lambda: dd.from_pandas(pd.Series([1, 2]), npartitions=1).apply(limited, meta=(None, int)), True),
    (lambda: (da.ones(4) + 1).map_blocks(limited), True),
], ids=["delayed", "bag", "series", "fused"])  # fmt: skip
def test_note_of_collection(build, expected):
    expr = collections_to_expr(build()).optimize()
    graph = graphs.materialize(expr, list(flatten(expr.__dask_keys__())), None)
    assert has_note(list(graph.nodes.values())) == [expected]


def test_reservation_needs_no_note():
    task = {}
    Search().add_fields(Task("x", map, with_options(abs, threads=2), [1]), task)
    assert task["annotations"] == {"gdask-options": True}
