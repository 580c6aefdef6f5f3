"""Tests for dask-jobqueue with a real Slurm cluster and the gdask scheduler."""

from __future__ import annotations

import os
import subprocess
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from dask_jobqueue import SLURMCluster
from distributed import Client

import gdask
import slurm
from conftest import until


@pytest.fixture(scope="module", autouse=True)
def running_slurm() -> Iterator[None]:
    with slurm.start() as configuration, pytest.MonkeyPatch.context() as patch:
        patch.setenv("SLURM_CONF", configuration)
        yield


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def start(**options: Any) -> SLURMCluster:
    return SLURMCluster(cores=1, memory="1GB", processes=1, log_directory="logs", scheduler_options={"dashboard_address": ":0"}, **options)


def jobs() -> list[str]:
    return subprocess.run(["squeue", "--noheader", "--format=%i"], check=True, capture_output=True, text=True).stdout.split()


NODE = (os.getenv, "SLURMD_NODENAME")  # returns the node that a task or worker runs on


def test_jobs_connect_and_exit_with_cluster(home: Path) -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)  # e.g. a warning about shared_temp_directory
        cluster = start(scheduler_cls=gdask.Scheduler)
    with cluster, Client(cluster) as client:
        assert cluster.scheduler_address.startswith("tls://")
        cluster.scale(jobs=2)
        client.wait_for_workers(2, timeout=60)
        assert client.gather(client.map(pow, range(10), [2] * 10)) == [i**2 for i in range(10)]
        assert all(name.startswith("node") for name in client.run(*NODE).values())
        certificates = [path for path in (home / "cache").rglob("*") if path.is_file()]
        assert certificates
        assert all(path.stat().st_mode & 0o077 == 0 for path in certificates)
        cluster.scale(jobs=1)
        until(lambda: len(jobs()) == 1, what="the end of a job")
    until(lambda: not jobs(), what="the end of all jobs")


def test_jobs_on_demand_for_unmodified_program() -> None:
    gdask.patch_dask()
    try:
        with start() as cluster, Client(cluster) as client:
            assert "gdask_cluster" in client.sync(client.scheduler.identity)
            cluster.adapt(minimum=0, maximum=2, interval="0.2s", wait_count=2)
            assert client.submit(*NODE).result(timeout=60).startswith("node")
            until(lambda: not jobs(), what="the end of workers that have nothing to do")
    finally:
        gdask.unpatch_dask()


def test_manual_example() -> None:
    cluster = SLURMCluster(cores=1, memory="1GB", scheduler_cls=gdask.Scheduler)
    cluster.scale(jobs=2)
    with cluster, Client(cluster) as client:
        client.wait_for_workers(2, timeout=60)


def test_user_certificates(home: Path) -> None:
    with start(scheduler_cls=gdask.Scheduler, security=True, shared_temp_directory=str(home)) as cluster, Client(cluster) as client:
        cluster.scale(jobs=1)
        assert client.submit(*NODE).result(timeout=60).startswith("node")
