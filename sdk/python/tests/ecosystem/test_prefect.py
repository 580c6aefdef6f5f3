"""A Prefect flow on a gdask cluster, compared with plain function calls."""

from __future__ import annotations

import pathlib

import dask.array as da
import pytest


def test_flow_starts_cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: pathlib.Path) -> None:
    # Prefect reads its settings when it is imported.
    monkeypatch.setenv("PREFECT_HOME", str(tmp_path))
    monkeypatch.setenv("PREFECT_SERVER_ANALYTICS_ENABLED", "false")
    monkeypatch.setenv("DO_NOT_TRACK", "1")
    from prefect import flow, task
    from prefect.testing.utilities import prefect_test_harness
    from prefect_dask import DaskTaskRunner, get_dask_client

    @task
    def square(n: int) -> int:
        return n * n

    @task
    def total(squares: list[int]) -> tuple[int, str]:
        with get_dask_client() as client:
            return int(client.compute(da.from_array(squares, chunks=2).sum()).result()), client.run_on_scheduler(name)

    @task
    def fail() -> None:
        raise KeyError("expected")

    def name(dask_scheduler: object) -> str:
        return getattr(dask_scheduler, "name", "")

    options = {"n_workers": 2, "threads_per_worker": 1, "dashboard_address": None}

    @flow(task_runner=DaskTaskRunner(cluster_class="gdask.LocalCluster", cluster_kwargs=options))
    def program() -> tuple[tuple[int, str], str]:
        return total.submit(square.map(range(6))).result(), repr(fail.submit().result(raise_on_failure=False))

    with prefect_test_harness(server_startup_timeout=300):
        assert program() == ((sum(n * n for n in range(6)), "gdask"), "KeyError('expected')")
