"""Tests that generated programs have the results that Dask gives them. clientprograms.py and statefulprograms.py have the models."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import dask
import pytest

import gdask

pytestmark = pytest.mark.usefixtures("background_policies")  # results must match Dask's while tasks and replicas move


@pytest.fixture(scope="module")
def client() -> Iterator[gdask.Client]:
    with gdask.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None) as cluster, gdask.Client(cluster) as client:
        client.wait_for_workers(2)
        yield client


@pytest.fixture
def generate(tmp_path: Path) -> Callable[[Callable[[], Any], int], None]:
    """Return a function that runs a number of generated programs."""
    hypothesis = pytest.importorskip("hypothesis")  # make package-test installs it
    hypothesis.configuration.set_hypothesis_home_dir(tmp_path / "hypothesis")
    from hypothesis.stateful import run_state_machine_as_test

    def run(new_program: Callable[[], Any], programs: int) -> None:
        settings = hypothesis.settings(
            max_examples=programs, stateful_step_count=25, derandomize=True, database=None, deadline=None,
            suppress_health_check=list(hypothesis.HealthCheck), phases=[hypothesis.Phase.generate],  # shrinking would take minutes
        )  # fmt: skip
        run_state_machine_as_test(new_program, settings=settings)

    return run


def test_generated_programs_match_dask(client: gdask.Client, generate: Any, tmp_path: Path) -> None:
    from clientprograms import Program

    generate(lambda: Program(client, tmp_path), 60)


def test_generated_stateful_programs_match_dask(generate: Any) -> None:
    from statefulprograms import TARGET, StatefulProgram

    limit = 4_000_000_000
    with dask.config.set({"distributed.worker.memory.target": TARGET / limit}):
        with gdask.Client(n_workers=1, threads_per_worker=4, memory_limit=limit, dashboard_address=None) as client:
            generate(lambda: StatefulProgram(client), 20)
