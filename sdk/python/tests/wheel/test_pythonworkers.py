"""Tests that workers of the default python class behave like Dask nannies."""

from __future__ import annotations

import logging
import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import dask.config
import distributed
import psutil
import pytest
from distributed.core import Status

from conftest import WAIT, until
from gdask import Client, LocalCluster, SubprocessCluster
from gdask._clusters.pythonworker import PythonWorker

EMPTY: dict[str, Any] = {"n_workers": 0, "dashboard_address": None}

PRELOAD = """
import click

@click.command()
@click.option("--words")
def dask_setup(worker, words):
    worker.words = words, worker.name
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("workers") / "new"


@pytest.fixture(scope="module")
def client(directory: Path) -> Iterator[Client]:
    with dask.config.set({"team.colour": "red", "team.shape": (2, 3), "array.chunk-size": "3 MiB"}):
        cluster = LocalCluster(
            n_workers=2, threads_per_worker=2, dashboard_address=None, memory_limit=1e9, local_directory=directory, security=True,
            preload=PRELOAD, preload_argv=[["--words", "a, b"]], resources={"GPU_memory": 1e16}, death_timeout=600, lifetime="1 day",
            env={"TEAM": 7}, config={"team.colour": "blue", "team": {"size": None}}, silence_logs=logging.ERROR)
    with cluster, Client(cluster) as client:
        yield client


def names(client: Client) -> dict[Any, str]:
    return {worker["name"]: address for address, worker in client.scheduler_info()["workers"].items()}


def check_members(client: Client) -> int:
    """Check worker 0's object against what the scheduler and tasks report, and return its PID."""
    nanny = client.cluster.workers[0]
    pid, address, name = client.submit(
        lambda: (os.getpid(), distributed.get_worker().address, distributed.get_worker().name), workers=[0], pure=False).result(WAIT)
    info = client.scheduler_info()["workers"][address]
    assert (nanny.pid, nanny.worker_address, nanny.name, nanny.nthreads) == (pid, address, name, 2) and name == info["name"] == 0
    assert (nanny.address, nanny.worker_dir, nanny.memory_manager.memory_limit) == (info["nanny"], info["local_directory"], 10**9)
    assert nanny.status == Status.running and nanny.is_alive() and os.path.isdir(nanny.local_directory)
    return int(pid)


def test_nanny_keywords(client: Client, directory: Path) -> None:
    info = client.scheduler_info()["workers"][names(client)[1]]
    assert (info["gdask_class"], info["memory_limit"], info["resources"]) == ("python", 10**9, {"GPU_memory": 1e16})
    assert info["nanny"].startswith("tls://") and info["local_directory"].startswith(str(directory))
    assert client.submit(lambda: distributed.get_worker().words, workers=[1]).result() == ("a, b", 1)


def test_tasks_inherit_config(client: Client) -> None:
    assert client.submit(dask.config.get, "team").result() == {"colour": "blue", "shape": (2, 3), "size": None}
    assert client.submit(dask.config.get, "array.chunk-size").result() == "3 MiB"
    variables = client.submit(lambda: dict(os.environ)).result()
    assert variables["TEAM"] == "7" and variables.get("PYTHONPATH") == os.environ.get("PYTHONPATH")


def test_client_in_tasks(client: Client) -> None:
    def both() -> tuple[int, int]:
        with distributed.worker_client() as own:
            first = own.submit(abs, -1).result()
        return first, distributed.get_client().submit(abs, -2).result()

    assert client.submit(both).result(WAIT) == (1, 2)


def test_worker_log_includes_task_logs(client: Client) -> None:
    client.submit(lambda: logging.getLogger("distributed.worker").info("of a task"), workers=[1]).result()
    until(lambda: "of a task" in str(client.get_worker_logs()), what="the line in the log")


def test_nanny_attributes_after_restart(client: Client) -> None:
    nanny, pids = client.cluster.workers[0], [check_members(client)]
    assert client.sync(nanny.restart) == "OK"
    assert nanny.pid != pids[0]
    pids.append(check_members(client))
    client.restart()
    pids.append(check_members(client))
    for end in (lambda: os.kill(nanny.pid, signal.SIGKILL), lambda: client.sync(nanny.kill)):
        end()
        until(lambda: nanny.pid not in pids and names(client).get(0) == nanny.worker_address, what="another worker")
        pids.append(check_members(client))
    assert len(set(pids)) == 5 and client.cluster.workers[0] is nanny


def test_workers_stopped_by_number(client: Client) -> None:
    first, second = client.cluster.workers[0], client.cluster.workers[1]
    kept, pid = client.scatter("kept", workers=[0]), second.pid
    client.retire_workers(names=[0])
    until(lambda: first.status == Status.closed, what="the end of the nanny")
    assert list(names(client)) == [1] and kept.result() == "kept"
    client.sync(second.close)
    assert (second.status, second.is_alive(), second.pid, psutil.pid_exists(pid)) == (Status.closed, False, None, False)


@pytest.mark.parametrize(("limit", "wanted"), [(None, 0), (0, 0), ("0", 0), ("1.5 GiB", 3 << 29), (0.25, None), ("auto", None)])
def test_memory_limit_matches_dask(limit: Any, wanted: int | None) -> None:
    if wanted is None:
        wanted = distributed.worker_memory.parse_memory_limit(limit, 1, logger=logging.getLogger())
    assert f"--memory-limit={wanted}" in PythonWorker("tcp://127.0.0.1:1", 0, nthreads=1, memory_limit=limit).command()[0]


ONLY_OF_DASK = [
    {"data": {}}, {"executor": "offload"}, {"plugins": [distributed.WorkerPlugin()]}, {"metrics": {"one": len}}, {"extensions": {}},
    {"preload_nanny": ["os"]}, {"worker_services": {"mine": object}}, {"worker_dashboard_address": ":0"}, {"validate": True},
    {"heartbeat_interval": "5s"}, {"worker_port": [9000, 9002]}, {"resources": {"big disk": 1}}, {"processes": False},
]


@pytest.mark.parametrize("keywords", ONLY_OF_DASK, ids=lambda keywords: next(iter(keywords)))
def test_dask_only_options_fall_back_or_raise(keywords: dict[str, Any]) -> None:
    with LocalCluster(**EMPTY, **keywords) as cluster:
        assert cluster.new_spec["cls"] is (distributed.Worker if "processes" in keywords else distributed.Nanny)
    named = "resource name" if "resources" in keywords else next(iter(keywords))
    with pytest.raises(TypeError, match=f'python worker class does not support {named}.*worker_class="dask"'):
        LocalCluster(**EMPTY, **keywords, worker_class="python")


@pytest.mark.parametrize(("keywords", "settings", "wanted"), [
    ({"plugins": [], "data": None, "validate": False}, {"distributed.nanny.preload": ["gdask_token"]}, PythonWorker),
    ({"worker_class": "python"}, {}, PythonWorker),
    ({"worker_class": "dask"}, {}, distributed.Nanny),
    ({"worker_class": distributed.Nanny}, {}, distributed.Nanny),
    ({}, {"distributed.nanny.preload": ["gdask_token", "os"]}, distributed.Nanny),
    ({}, {"distributed.worker.multiprocessing-method": "fork"}, distributed.Nanny),
])  # fmt: skip
def test_worker_class_selection(keywords: dict[str, Any], settings: dict[str, Any], wanted: type) -> None:
    with dask.config.set(settings), LocalCluster(**EMPTY, **keywords) as cluster:
        assert cluster.new_spec["cls"] is wanted


def test_worker_class_selection_subprocess_cluster() -> None:
    with SubprocessCluster(**EMPTY, worker_kwargs={"validate": True}) as cluster:
        assert cluster.new_spec["options"]["worker_class"] is distributed.Nanny
    with pytest.raises(TypeError, match="python worker class does not support validate"):
        SubprocessCluster(**EMPTY, worker_kwargs={"validate": True}, worker_class="python")


def test_worker_number_kept_after_dask_fallback() -> None:
    class Validate(distributed.NannyPlugin):
        restart = True

        def setup(self, nanny: Any) -> None:
            nanny.worker_kwargs["validate"] = True

    with Client(n_workers=1, dashboard_address=None) as client:
        client.register_plugin(Validate())
        assert client.submit(lambda: distributed.get_worker().state.validate, workers=[0]).result(WAIT)
        until(lambda: client.cluster.workers[0].worker_address == names(client)[0], what="the new address")


def test_preloads_from_config(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging.getLogger("distributed"), "propagate", True)
    settings = {"distributed.worker.preload": [PRELOAD], "distributed.worker.preload-argv": ["--words", "set"]}
    with dask.config.set(settings), Client(n_workers=1, dashboard_address=None) as client:
        assert client.submit(lambda: distributed.get_worker().words).result(WAIT) == ("set", 0)
    assert "preload" not in caplog.text


def test_slow_restart_keeps_worker() -> None:
    with dask.config.set({"distributed.deploy.lost-worker-timeout": 0}), LocalCluster(**EMPTY | {"n_workers": 1}) as cluster:
        with Client(cluster) as client:
            first, pid = cluster.workers[0], client.submit(os.getpid, pure=False).result(WAIT)
            os.kill(pid, signal.SIGKILL)
            until(lambda: first.pid not in (None, pid), what="another process")
            assert client.submit(os.getpid, pure=False).result(WAIT) == first.pid
            assert cluster.workers == {0: first} and first.status == Status.running
