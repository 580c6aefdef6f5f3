"""DataFrame and array jobs on generated data. Sizes in the docstrings are for scale 1.

A smaller scale shrinks the chunks and keeps their number.
"""

from __future__ import annotations

from typing import Any

import dask
import dask.array
import dask.dataframe
import numpy
import pandas


def partition(seed: int, rows: int, keys: int) -> pandas.DataFrame:
    random = numpy.random.default_rng(seed)
    table = pandas.DataFrame(random.random((rows, 20)), columns=[f"c{i}" for i in range(20)])
    names = pandas.array([f"name {i}" for i in range(1000)], "string[pyarrow]")
    return table.assign(key=random.integers(keys, size=rows), name=names.take(random.integers(1000, size=rows)))


def frame(first_seed: int, partitions: int, scale: float) -> Any:
    """Return a DataFrame with partitions of 25 MB."""
    rows = int(136_000 * scale)
    seeds = range(first_seed, first_seed + partitions)
    return dask.dataframe.from_map(partition, seeds, rows=rows, keys=rows * partitions, meta=partition(0, 0, 1))


def summarize(table: pandas.DataFrame) -> pandas.Series:
    """Read every column, so that the optimizer cannot drop any."""
    strings = sum(table[name].str.len().sum() for name in table.select_dtypes("string"))
    return pandas.Series([len(table), table.select_dtypes("float").sum().sum(), strings], dtype=float)


def summarize_sorted(table: pandas.DataFrame) -> pandas.Series:
    assert table.index.is_monotonic_increasing
    return summarize(table)


def totals(table: Any, summary: Any) -> Any:
    return table.map_partitions(summary, meta=(None, float)).compute().groupby(level=0).sum()


def set_index(scale: float) -> Any:
    """set_index of 1 GB in 40 partitions"""
    return totals(frame(0, 40, scale).set_index("key"), summarize_sorted)


def merge(scale: float) -> Any:
    """merge of two 0.5 GB tables on a random key"""
    return totals(frame(0, 20, scale).merge(frame(100, 20, scale), on="key"), summarize)


def grid(seed: int, blocks: tuple[int, ...], block: tuple[int, ...], scale: float) -> Any:
    """Return a random array of `blocks` chunks. Only their last two dimensions are scaled."""
    block = (*block[:-2], *(int(n * scale**0.5) for n in block[-2:]))
    return dask.array.random.default_rng(seed).random(tuple(a * b for a, b in zip(blocks, block)), chunks=block)


def anomaly(scale: float) -> Any:
    """240 time steps of 4 MB minus the means of four interleaved groups"""
    steps = grid(0, (240, 1, 1), (1, 500, 1000), scale)
    means = dask.array.stack([steps[i::4].mean(axis=0) for i in range(4)])
    return abs(steps - dask.array.concatenate([means] * 60)).mean(axis=0).compute()


def group_means(scale: float) -> Any:
    """Means of 12 groups of 1 GB in 16 MB chunks"""
    steps = grid(0, (64, 1, 1), (16, 250, 500), scale)
    months = numpy.arange(len(steps)) // 30 % 12
    return dask.array.stack([steps[months == month].mean(axis=0) for month in range(12)]).compute()


def products(scale: float) -> Any:
    """Means of u·u, v·v and u·v, 0.5 GB each"""
    u, v = (grid(seed, (64, 1, 1), (4, 500, 500), scale) for seed in range(2))
    return dask.compute((u * u).mean(axis=0), (v * v).mean(axis=0), (u * v).mean(axis=0))


def column_sum(scale: float) -> Any:
    """Sum of 80 columns of 16 MB"""
    rows = int(2_000_000 * scale)
    return dask.array.random.default_rng(0).random((rows, 80), chunks=(rows, 1)).sum(axis=1).compute()


def difference(scale: float) -> Any:
    """a[1:, 1:] - b[:-1, :-1], 0.5 GB each"""
    a, b = (grid(seed, (8, 8), (1000, 1000), scale) for seed in range(2))
    return abs(a[1:, 1:] - b[:-1, :-1]).sum().compute()


def smooth(block: Any) -> Any:
    return (numpy.roll(block, 1, axis=0) + block + numpy.roll(block, -1, axis=1)) / 3


def overlap(scale: float) -> Any:
    """map_overlap of 1 GB in 8 MB chunks"""
    return grid(0, (11, 11), (1000, 1000), scale).map_overlap(smooth, depth=1, boundary="periodic").std().compute()


def matmul(scale: float) -> Any:
    """a @ a.T of 4,000 by 4,000"""
    a = grid(0, (4, 4), (1000, 1000), scale)
    return (a @ a.T).sum().compute()


def persist(scale: float) -> Any:
    """Persist 1.6 GB, then sum and max"""
    a = grid(0, (10, 10), (2000, 1000), scale).persist()
    return a.sum().compute(), a.max().compute()


def transpose_chunks(scale: float, method: str) -> Any:
    columns = grid(0, (1, 72), (12_240, 170), scale)
    return columns.rechunk(columns.chunksize[::-1], method=method).map_blocks(numpy.sqrt).sum(axis=1).compute()


def rechunk_tasks(scale: float) -> Any:
    """Rechunk 1.2 GB from columns to rows, with tasks"""
    return transpose_chunks(scale, "tasks")


def rechunk_p2p(scale: float) -> Any:
    """Rechunk 1.2 GB from columns to rows, with P2P"""
    return transpose_chunks(scale, dask.config.get("array.rechunk.method", None) or "p2p")


TABLES = [set_index, merge]
ARRAYS = [anomaly, group_means, products, column_sum, difference, overlap, matmul, persist, rechunk_tasks, rechunk_p2p]
