"""Typical Dask programs. Each one uses the current client and checks its own result."""

from __future__ import annotations

import itertools
from collections.abc import Callable

import dask
import dask.array
import dask.dataframe
import distributed
import pandas

numbers = itertools.count(0, 100_000)  # unique per run, because earlier results may still be cached


def add(*values: int) -> int:
    return sum(values)


def map_and_gather() -> None:
    """map of 10,000 short calls, gathered"""
    client, first = distributed.get_client(), next(numbers)
    assert client.gather(client.map(add, range(first, first + 10_000))) == list(range(first, first + 10_000))


def tree() -> None:
    """tree of 5,000 leaves, delayed"""
    call = dask.delayed(add, pure=False)
    level = [call(i) for i in range(5_000)]
    while len(level) > 1:
        level = [call(*level[i : i + 2]) for i in range(0, len(level), 2)]
    assert level[0].compute() == sum(range(5_000))


def array_sum() -> None:
    """array sum over 4,000 chunks"""
    assert dask.array.ones(4_000_000, chunks=1_000).sum().compute() == 4_000_000


def rechunk() -> None:
    """rechunk from 50 rows to 50 columns, 32 MB"""
    rows = dask.array.random.default_rng(next(numbers)).random((2_000, 2_000), chunks=(40, 2_000))
    assert 0.49 < rows.rechunk((2_000, 40)).mean().compute() < 0.51


def frame(partitions: int) -> dask.dataframe.DataFrame:
    table = pandas.DataFrame({"x": range(100_000), "y": [i % 100 for i in range(100_000)]})
    return dask.dataframe.from_pandas(table, npartitions=partitions)


def groupby() -> None:
    """dataframe: groupby over 200 partitions"""
    assert len(frame(200).groupby("y").x.mean().compute()) == 100


def merge() -> None:
    """dataframe: P2P merge of 30 and 20 partitions"""
    with dask.config.set({"dataframe.shuffle.method": "p2p"}):
        assert len(frame(30).merge(frame(20), on="x").compute()) == 100_000


def small_graphs() -> None:
    """200 sequential two-task graphs"""
    call = dask.delayed(add, pure=False)
    for i in range(200):
        assert call(call(i), i).compute() == 2 * i


Program = Callable[[], None]
PROGRAMS: list[Program] = [map_and_gather, tree, array_sum, rechunk, groupby, merge, small_graphs]
