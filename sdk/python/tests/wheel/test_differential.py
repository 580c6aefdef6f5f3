"""Tests that generated client programs have the results that Dask gives them. clientprograms.py has the model."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

import gdask

pytestmark = pytest.mark.usefixtures("background_policies")  # results must match Dask's while tasks and replicas move


@pytest.fixture(scope="module")
def client() -> Iterator[gdask.Client]:
    with gdask.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None) as cluster, gdask.Client(cluster) as client:
        client.wait_for_workers(2)
        yield client


def test_generated_programs_match_dask(client: gdask.Client, tmp_path: Path) -> None:
    hypothesis = pytest.importorskip("hypothesis")  # make package-test installs it
    hypothesis.configuration.set_hypothesis_home_dir(tmp_path / "hypothesis")
    from hypothesis.stateful import run_state_machine_as_test

    from clientprograms import Program

    settings = hypothesis.settings(
        max_examples=60, stateful_step_count=25, derandomize=True, database=None, deadline=None,
        suppress_health_check=list(hypothesis.HealthCheck), phases=[hypothesis.Phase.generate],  # shrinking would take minutes
    )  # fmt: skip
    run_state_machine_as_test(lambda: Program(client, tmp_path), settings=settings)
