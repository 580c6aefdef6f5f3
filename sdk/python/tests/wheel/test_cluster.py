"""Tests of gdask.Cluster, which starts workers with gdask's own cluster managers."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import distributed
import psutil
import pytest

import gdask
import sshserver
from conftest import WAIT, until
from gdask._clusters import clusterprocess

SMALL = {"threads_per_worker": 1, "dashboard_address": None}


@pytest.fixture(scope="module")
def ssh(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """Yield the keywords for a cluster on one SSH host."""
    with sshserver.start(tmp_path_factory.mktemp("ssh")) as login:
        options = {"Port": login["port"], "IdentityFile": login["client_keys"][0], "UserKnownHostsFile": login["known_hosts"]}
        yield {"hosts": ["127.0.0.1"], "connect_options": options, "executable": gdask.command.find(), "host": "127.0.0.1", **SMALL}


def has_exited(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_ssh_cluster_from_start_to_close(ssh: dict[str, Any]) -> None:
    options = ssh | {"hosts": ssh["hosts"] * 2, "dashboard_address": "127.0.0.1:0", "memory_limit": "1GiB", "resources": {"GPU": 2}}
    with gdask.Cluster("ssh", name="mine", security=True, env={"GREETING": "hello", "GDASK_PYTHON": sys.executable}, **options) as cluster:
        assert repr(cluster) == f"Cluster('ssh', mine, '{cluster.scheduler_address}', workers=2, threads=2, memory=2.00 GiB)"
        assert cluster.scheduler_address.startswith("tls://") and cluster.dashboard_link.endswith("/status")

        cluster.scale(1)
        until(lambda: len(cluster.workers) == 1)
        with gdask.Client(cluster) as client:
            pid, greeting = client.submit(lambda: (os.getpid(), os.environ["GREETING"]), resources={"GPU": 2}).result(WAIT)
            assert greeting == "hello" and client.dashboard_link == cluster.dashboard_link
        with distributed.Client(cluster) as client:
            assert list(client.nthreads().values()) == [1]

        cluster.adapt(minimum=2, maximum=2, interval="50ms")
        cluster.wait_for_workers(2, WAIT)
        until(lambda: not cluster.sync(cluster._pools._not_joined), what="the pool to see the join")
        logs = cluster.get_logs()
        assert set(logs) == {"Cluster", "Scheduler", *cluster.scheduler_info["workers"]} and "joined" in logs["Cluster"]

    until(lambda: has_exited(pid))
    assert "PRIVATE KEY" not in str(cluster.get_logs())
    with pytest.raises(RuntimeError, match="cluster mine is closed"):
        cluster.scale(1)


def test_job_failures_are_reported(ssh: dict[str, Any], caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clusterprocess.logger, "handlers", [caplog.handler])
    with gdask.Cluster("ssh", n_workers=0, **ssh | {"executable": "/no/such/gdask"}) as cluster:
        cluster.scale(1)
        with pytest.raises(RuntimeError, match="(?s)only 0 of 1 workers have joined.*/no/such/gdask"):
            cluster.wait_for_workers(1, WAIT)
    assert "/no/such/gdask" in caplog.text


@pytest.mark.parametrize(
    ("manager", "keywords", "kind", "message"),
    [
        ("local", {"n_worker": 1}, TypeError, "did you mean 'n_workers'"),
        ("local", {"n_workers": -2}, ValueError, "^n_workers is -2"),
        ("local", {"send": "all"}, ValueError, "^send is"),
        ("ssh", {"hosts": ["127.0.0.1:1"], "conect_options": {}}, TypeError, "'conect_options'; did you mean 'connect_options'"),
        ("ssh", {"hosts": ["127.0.0.1:1"], "nworkers": 1}, TypeError, "'nworkers'; did you mean 'n_workers'"),
        ("ssh", {"hosts": ["127.0.0.1:1"], "connect_options": 3}, ValueError, "^connect_options"),
        ("shh", {}, ValueError, "ssh"),
    ],
)
def test_invalid_keywords(manager: str, keywords: dict[str, Any], kind: type[Exception], message: str) -> None:
    with pytest.raises(kind, match=message) as raised:
        gdask.Cluster(manager, host="127.0.0.1", **SMALL, **keywords)
    assert "GDASK_" not in str(raised.value)


def test_asynchronous_cluster_from_file(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("pools: {a: {n-workers: 0}, b: {n-workers: 0}}")

    async def main() -> None:
        async with gdask.Cluster(config=file, asynchronous=True, **SMALL) as cluster, gdask.Client(cluster, asynchronous=True) as client:
            with pytest.raises(ValueError, match="specify one of a, b"):
                await cluster.scale(1)
            cluster.scale(1, pool="b")  # as in Dask, it need not be awaited
            await client.wait_for_workers(1, WAIT)
            while not cluster.workers:  # the cluster learns of them on its own connection
                await asyncio.sleep(0.01)
            assert list(cluster.workers) == ["b-0"]

        with pytest.raises(ValueError, match="n_workers has no effect"):
            await gdask.Cluster(config=file, n_workers=1, asynchronous=True, **SMALL)

    asyncio.run(main())


CLASS = """
import gdask

class Scaled(gdask.WorkerClass):
    factor: int = 1

    def execute(self, task):
        return task.run() * self.factor
"""

PROGRAM = """
import os, sys, gdask, scaled

cluster = gdask.Cluster(worker_class=scaled.Scaled, worker_config={"factor": -1}, **%r)
print(cluster.scheduler.process.pid, -gdask.Client(cluster).submit(os.getpid).result(), flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize("manager", ["local", "ssh"])
def test_python_class_and_killed_program(manager: str, ssh: dict[str, Any], tmp_path: Path) -> None:
    options = ssh | {"send": "code", "env": {"GDASK_PYTHON": sys.executable}} if manager == "ssh" else SMALL
    (tmp_path / "scaled.py").write_text(CLASS)
    (tmp_path / "main.py").write_text(PROGRAM % {"manager": manager, "n_workers": 1, **options})

    with subprocess.Popen([sys.executable, tmp_path / "main.py"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        assert program.stdout
        command, task = map(int, program.stdout.readline().split())
        assert task > 0
        program.kill()
    until(lambda: has_exited(command) and has_exited(task))


def test_star_import_keeps_dasks_base_class() -> None:
    names: dict[str, Any] = {}
    exec("from distributed.deploy import Cluster; from gdask import *", names)
    assert names["Cluster"] is distributed.deploy.Cluster and issubclass(gdask.Cluster, names["Cluster"])
