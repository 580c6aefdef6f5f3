"""The jobs of network.py. Sizes in the docstrings are for scale 1."""

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import Any

import dask
import distributed
import largedata
import numpy


def stencil_input(scale: float) -> Any:
    return largedata.grid(0, (12, 12), (600, 600), scale)


def stencil(scale: float) -> Any:
    """map_overlap of 415 MB in 144 chunks"""
    return stencil_input(scale).map_overlap(largedata.smooth, depth=1, boundary="none").sum().compute()


def random_values(seed: int, size: float) -> Any:
    return numpy.random.default_rng(seed).random(int(size / 8))


def tree(scale: float) -> Any:
    """Pairwise sum of 128 arrays of 4 MB"""
    level = [dask.delayed(random_values)(seed, 4e6 * scale) for seed in range(128)]
    while len(level) > 1:
        level = [dask.delayed(operator.add)(a, b) for a, b in zip(level[::2], level[1::2])]
    return level[0].sum().compute()


def strided_sum(start: int, values: Any) -> float:
    return float(values[start::8].sum())


def shared_input(scale: float) -> Any:
    """200 tasks that read one result of 100 MB"""
    client = distributed.get_client()
    values = client.submit(random_values, 0, 100e6 * scale)
    return client.gather(client.map(strided_sum, range(200), values=values))


JOBS: dict[str, Callable[[float], Any]] = {
    "merge": lambda scale: largedata.merge(0.096 * scale),  # 96 MB
    "set_index": lambda scale: largedata.set_index(0.096 * scale),  # 96 MB
    "anomaly": lambda scale: largedata.anomaly(0.4 * scale),  # 384 MB
    "stencil": stencil,
    "matmul": lambda scale: largedata.matmul(1.125 * scale),  # 144 MB
    "tree": tree,
    "shared_input": shared_input,
    "stencil_loaded": stencil,
}
