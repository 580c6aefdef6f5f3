"""Tests that programs share a cluster, and that a small graph does not wait for a large one."""

from __future__ import annotations

import time
from typing import Any

import dask
import distributed
import pytest

import gdask
from conftest import until

pytestmark = pytest.mark.usefixtures("background_policies")  # fair sharing takes tasks back by stealing


def test_fair_share_small_graphs_overtake() -> None:
    with gdask.LocalCluster(n_workers=1, threads_per_worker=2) as cluster, gdask.Client(cluster) as large:
        parts = large.persist([dask.delayed(time.sleep)(0.5, dask_key_name=f"part-{i}") for i in range(1000)])

        def explain() -> str:
            scheduler: Any = large.scheduler
            return str(large.sync(scheduler.explain, keys=["part"]))

        until(lambda: "is queued" in explain())
        assert large.gather(large.compute([dask.delayed(str)(part) for part in parts[500:503]])) == ["None"] * 3
        with distributed.Client(cluster.scheduler_address, set_as_default=False) as other:
            assert other.submit(abs, -1).result() == 1
        assert sum(future.done() for future in distributed.futures_of(parts)) < 400

        with dask.config.set({"gdask.client.weight": 2.5}), gdask.Client(cluster, name="heavy", set_as_default=False) as heavy:
            blocking = heavy.submit(distributed.Event("done").wait)
            until(lambda: "(weight 2.5), which has 1 task" in explain())
            assert "Client-heavy" in explain()
            distributed.Event("done").set()
            blocking.result()


@pytest.mark.parametrize("weight", [0, -1, float("nan"), float("inf"), "2", True])
def test_weight_invalid(weight: Any) -> None:
    with pytest.raises(ValueError, match="weight must be a positive, finite number"):
        gdask.Client(weight=weight)
