"""Tests for `SubprocessCluster` and gdask's own worker classes."""

from __future__ import annotations

import os
import pathlib
import signal
from collections.abc import Iterator
from typing import Any

import pytest

from conftest import WAIT, until, without_timing_output
from gdask import Client, LocalCluster, SubprocessCluster


@pytest.fixture(scope="module", params=[None, "distributed.Nanny"], ids=["python", "dask"])
def cluster(request: pytest.FixtureRequest) -> Iterator[SubprocessCluster]:
    options = {"worker_class": request.param, "worker_kwargs": {"memory_limit": "1 GiB"}}
    with SubprocessCluster(n_workers=2, threads_per_worker=1, dashboard_address=":0", **options) as c:
        assert {worker.get("gdask_class") == "python" for worker in info(c).values()} == {request.param is None}
        yield c


def info(cluster: Any) -> dict[Any, Any]:
    return {worker["name"]: worker for worker in cluster.scheduler_info["workers"].values()}


def test_worker_names(cluster: SubprocessCluster) -> None:
    assert set(info(cluster)) == cluster.plan == {0, 1}
    assert {worker["memory_limit"] for worker in info(cluster).values()} == {1 << 30}
    assert repr(cluster).startswith("SubprocessCluster(")


def test_scale_down_keeps_results(cluster: SubprocessCluster) -> None:
    with Client(cluster) as client:
        data = client.scatter(list(range(20)), hash=False)
        cluster.scale(1)
        until(lambda: len(info(cluster)) == 1, what="a single worker")
        assert client.gather(data) == list(range(20))
        cluster.scale(cores=2)
        client.wait_for_workers(2, timeout=WAIT)


def test_worker_replaced_after_death(cluster: SubprocessCluster) -> None:
    killed = cluster.workers[0]
    pid = killed.process.pid
    os.kill(pid, signal.SIGKILL)
    until(lambda: cluster.workers.get(0, killed).process.pid != pid, what="another process")
    with Client(cluster) as client:
        until(lambda: set(info(cluster)) == {0, 1}, what="two workers")
        assert client.submit(int, "3", workers=[0]).result(WAIT) == 3


@pytest.mark.parametrize(
    ("start", "worker_class"), [(LocalCluster, "threadpool"), (SubprocessCluster, "subprocess"), (LocalCluster, "mycustom")])
def test_worker_class_gdask(start: Any, worker_class: str, gdask_command: str, capfd: pytest.CaptureFixture[str]) -> None:
    plugin = pathlib.Path(gdask_command).parent / "plugins/gdask-plugin-worker-mycustom"
    if worker_class == "mycustom" and not plugin.exists():
        pytest.skip("make plugins builds the plugin mycustom")
    with start(n_workers=1, threads_per_worker=3, worker_class=worker_class, dashboard_address=":0") as c:
        until(lambda: len(info(c)) == 1, what="a worker")
        # The subprocess class reports the class that runs inside the subprocess.
        assert info(c)[0]["gdask_class"] == ("threadpool" if worker_class == "subprocess" else worker_class)
        assert info(c)[0]["nthreads"] == 3 and c.plan == {0}
        c.scale(2)
        until(lambda: set(info(c)) == {0, 1}, what="a second worker")
        c.scale(0)
        until(lambda: not info(c), what="the end of all workers")
    assert without_timing_output(capfd.readouterr().err) == ""


def test_worker_options_validated() -> None:
    with pytest.raises(TypeError, match="unexpected keyword argument 'resource'; did you mean 'resources'"):
        LocalCluster(n_workers=1, worker_class="threadpool", resource={"GPU": 1}, dashboard_address=":0")
