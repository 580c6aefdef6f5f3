"""Tests for clusters started over SSH."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from distributed import Client, SpecCluster, SSHCluster

import gdask
import sshserver
from conftest import until

HOSTS = ["127.0.0.1"] * 3
OPTIONS: dict[str, Any] = {"scheduler_options": {"port": 0, "dashboard_address": ":0"}, "worker_options": {"nthreads": 1}}


@pytest.fixture(scope="module")
def login(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    with sshserver.start(tmp_path_factory.mktemp("ssh")) as options:
        yield options


@pytest.fixture
def patched() -> Iterator[None]:
    gdask.patch_dask()
    yield
    gdask.unpatch_dask()


def processes(login: dict[str, Any]) -> list[str]:
    """Return the command lines of all processes started through SSH."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has exited
            if re.search(rb"\0SSH_CONNECTION=[^\0]* %d\0" % login["port"], b"\0" + (process / "environ").read_bytes()):
                found.append((process / "cmdline").read_text().replace("\0", " "))
    return found


@pytest.mark.parametrize("start", [gdask.SSHCluster, SSHCluster], ids=["gdask.SSHCluster", "Dask's SSHCluster, patched"])
def test_host_roles(
        patched: None, login: dict[str, Any], start: Callable[..., SpecCluster], recwarn: pytest.WarningsRecorder) -> None:
    with start(HOSTS, connect_options=login, **OPTIONS) as cluster, Client(cluster) as client:
        client.wait_for_workers(2, timeout=60)
        assert "gdask_cluster" in client.sync(client.scheduler.identity)
        assert cluster.scheduler_address.startswith("tls://")
        assert client.gather(client.map(pow, range(10), [2] * 10)) == [i**2 for i in range(10)]
        assert all(client.run(os.getenv, "SSH_CONNECTION").values())
        assert any("gdask scheduler" in command for command in processes(login))
    assert not [str(warning.message) for warning in recwarn if "gdask" in str(warning.message)]
    until(lambda: not processes(login), what="the end of all processes")


def test_hosts_run_gdask_worker_classes(login: dict[str, Any]) -> None:
    with gdask.SSHCluster(HOSTS[:2], connect_options=login, worker_class="subprocess", **OPTIONS) as cluster, Client(cluster) as client:
        assert client.submit(pow, 3, 2).result(60) == 9
        assert [worker["gdask_class"] for worker in client.scheduler_info()["workers"].values()] == ["threadpool"]
    until(lambda: not processes(login), what="the end of all processes")


def test_host_missing_gdask(login: dict[str, Any], tmp_path: Path) -> None:
    python = tmp_path / "python"
    python.write_text("#!/bin/sh\necho No module named gdask >&2\nexit 1\n")
    python.chmod(0o700)
    with pytest.raises(RuntimeError, match=r"the process on 127\.0\.0\.1 exited before it was ready:\nNo module named gdask"):
        gdask.SSHCluster(HOSTS, connect_options=login, remote_python=str(python), **OPTIONS)


def test_workers_exit_on_disconnect(login: dict[str, Any]) -> None:
    with gdask.SSHCluster(HOSTS, connect_options=login, **OPTIONS) as cluster:
        for worker in cluster.workers.values():
            worker.connection.abort()
        until(lambda: not any("given" in command for command in processes(login)), what="the end of the workers")


def test_workers_exit_on_disconnect_without_scheduler(login: dict[str, Any]) -> None:
    cluster = gdask.SSHCluster(HOSTS, connect_options=login, **OPTIONS)
    try:
        cluster.scheduler.connection.abort()
        until(lambda: not any("gdask scheduler" in command for command in processes(login)), what="the end of the scheduler")
        for worker in cluster.workers.values():
            worker.connection.abort()
        until(lambda: not processes(login), what="the end of the workers")
    finally:
        with contextlib.suppress(OSError):  # there is no scheduler
            cluster.close(timeout=10)


def test_unknown_keywords(login: dict[str, Any]) -> None:
    with pytest.raises(TypeError, match="does not support \\['nthreads'\\]"):
        gdask.SSHCluster(HOSTS, connect_options=login, nthreads=2)
    with pytest.raises(RuntimeError, match="unexpected keyword argument 'prot'; did you mean 'port'"):
        gdask.SSHCluster(HOSTS, connect_options=login, scheduler_options={"prot": 0})


def test_keys_absent_from_command_line(login: dict[str, Any]) -> None:
    hosts = HOSTS
    cluster = gdask.SSHCluster(hosts, connect_options=login)
    with cluster:
        assert "PRIVATE KEY" not in subprocess.run(["ps", "-ww", "-eo", "args"], check=True, capture_output=True, text=True).stdout
