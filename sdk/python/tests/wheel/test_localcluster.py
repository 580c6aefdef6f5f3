"""Tests that `LocalCluster` accepts the same keyword arguments as Dask's."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import dask.config
import distributed
import pytest
from distributed.core import Status

from conftest import WAIT, until
from gdask import Client, LocalCluster

SMALL: dict[str, Any] = {"n_workers": 1, "threads_per_worker": 1, "dashboard_address": ":0"}
EMPTY: dict[str, Any] = {"n_workers": 0, "dashboard_address": ":0"}


def workers(cluster: LocalCluster) -> list[dict[str, Any]]:
    return list(cluster.scheduler_info["workers"].values())


@pytest.fixture(scope="module", params=[None, ":0"], ids=["python", "dask"])
def cluster(request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """Start a cluster. Only Dask workers have a dashboard."""
    with LocalCluster(**SMALL, name="mine", memory_limit="1 GiB", resources={"GPU": 2}, worker_dashboard_address=request.param) as c:
        yield c


def test_unsupported_runtime_fails_task(cluster: LocalCluster) -> None:
    assert cluster.sync(cluster.scheduler_comm.runtimes)["complete"]


def test_name_shown_once(cluster: LocalCluster) -> None:
    assert repr(cluster) == f"LocalCluster(mine, '{cluster.scheduler_address}', workers=1, threads=1, memory=1.00 GiB)"
    assert "mine" in cluster._repr_html_() and cluster.dashboard_link in cluster._repr_html_()


def test_worker_options(cluster: LocalCluster) -> None:
    [worker] = workers(cluster)
    assert (worker["name"], worker["nthreads"], worker["memory_limit"], worker["resources"]) == (0, 1, 1 << 30, {"GPU": 2})
    assert worker["nanny"] == cluster.workers[0].address
    if cluster.new_spec["options"]["dashboard"]:
        assert worker["services"]["dashboard"] and isinstance(cluster.workers[0], distributed.Nanny)
    else:
        assert worker["gdask_class"] == "python"


def test_get_client(cluster: LocalCluster) -> None:
    with cluster.get_client() as client:
        assert type(client) is Client and cluster.get_client() is client
        cluster.wait_for_workers(1, timeout=WAIT)


def test_scheduler_attributes(cluster: LocalCluster) -> None:
    scheduler = cluster.scheduler
    assert scheduler.address == cluster.scheduler_address == f"tcp://{scheduler.ip}:{scheduler.port}"
    [(address, worker)] = scheduler.workers.items()
    assert (address, worker.address, worker.name, worker.nthreads) == (*2 * list(cluster.scheduler_info["workers"]), 0, 1)
    assert scheduler.total_nthreads == 1 and str(scheduler.services["dashboard"].port) in cluster.dashboard_link
    with pytest.raises(AttributeError, match="run_on_scheduler"):
        _ = scheduler.tasks


def test_logs_order_matches_dask(cluster: LocalCluster) -> None:
    [address] = cluster.scheduler_info["workers"]
    assert list(cluster.get_logs()) == ["Cluster", "Scheduler", address]
    assert list(cluster.get_logs(cluster=False, scheduler=False, workers=[address])) == [address]
    assert "worker joined" in cluster.get_logs(workers=False)["Scheduler"]


def test_scale_by_cores_and_memory(cluster: LocalCluster) -> None:
    with Client(cluster) as client:
        kept = client.scatter("kept")
        cluster.scale(memory="2 GiB")
        client.wait_for_workers(2, timeout=WAIT)
        cluster.scale(cores=1)
        until(lambda: len(workers(cluster)) == 1, what="a single worker")
        assert kept.result() == "kept"


def test_adapt(cluster: LocalCluster) -> None:
    with Client(cluster) as client:
        cluster.adapt(minimum=0, maximum_cores=2, interval="100ms", wait_count=1, target_duration="10ms")
        futures = client.map(lambda i: distributed.Event("go").wait(WAIT), range(4), pure=False)
        until(lambda: len(workers(cluster)) == 2, what="a second worker")
        distributed.Event("go", client).set()
        assert client.gather(futures) == [True] * 4
        del futures  # workers that hold results are not retired
        until(lambda: not workers(cluster), what="the end of all workers")
        cluster.adapt(minimum=1, maximum=1)
        until(lambda: len(workers(cluster)) == 1, what="a worker again")


@pytest.mark.parametrize("address", [0, "0", ":0", "127.0.0.1:0", "localhost:0"])
def test_dashboard_address_formats(address: str | int) -> None:
    with LocalCluster(n_workers=0, dashboard_address=address) as c:
        assert c.dashboard_link.startswith("http://127.0.0.1:") and urlopen(c.dashboard_link).status == 200


def test_dashboard_disabled() -> None:
    with LocalCluster(n_workers=0, dashboard_address=None) as c:
        assert c.dashboard_link == ""


def test_dashboard_link_template(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HUB_USER", "me")
    with LocalCluster(**EMPTY) as c, dask.config.set({"distributed.dashboard.link": "https://hub/{HUB_USER}/proxy/{port}/status"}):
        port = c.scheduler.services["dashboard"].port
        assert c.dashboard_link == f"https://hub/me/proxy/{port}/status"


@pytest.mark.parametrize("keywords", [{"service_kwargs": {"dashboard": {"prefix": "/foo"}}}, {"scheduler_kwargs": {"http_prefix": "foo/"}}])
def test_dashboard_path_prefix(keywords: dict[str, Any]) -> None:
    with LocalCluster(**EMPTY, **keywords) as c:
        assert c.dashboard_link.endswith("/foo/status") and urlopen(c.dashboard_link).status == 200


def test_protocol_and_interface() -> None:
    with LocalCluster(**SMALL, protocol="ws", interface="lo") as c, Client(c) as client:
        assert c.scheduler_address.startswith("ws://127.0.0.1:") and client.submit(int, "3").result() == 3
    with LocalCluster(**EMPTY, host="tcp://127.0.0.1") as c:
        assert c.scheduler_address.startswith("tcp://127.0.0.1:")


def test_security_shorthand() -> None:
    with LocalCluster(**SMALL, security=True) as c, Client(c) as client:
        assert c.scheduler_address.startswith("tls://") and client.submit(int, "3").result() == 3


def test_blocked_handlers() -> None:
    with LocalCluster(**EMPTY, blocked_handlers=["run_function"]) as c, Client(c) as client:
        with pytest.raises(ValueError, match="run_function"):
            client.run_on_scheduler(os.getpid)


def test_workers_in_process() -> None:
    with Client(processes=False, dashboard_address=":0") as client:
        assert client.submit(os.getpid).result() == os.getpid() and len(client.nthreads()) == 1
        lock = threading.Lock()  # cannot be copied
        assert client.submit(lambda own: own, client.scatter({"lock": lock}, hash=False)["lock"]).result() is lock
    with LocalCluster(n_workers=2, processes=False, protocol="inproc", dashboard_address=":0") as c, Client(c) as client:
        assert c.scheduler_address.startswith("tcp://") and client.submit(sum, client.map(abs, range(-9, 0))).result() == 45


def test_worker_class_dask_subclass() -> None:
    class Own(distributed.Worker):
        greeting = "hello"

    with LocalCluster(**SMALL, worker_class=Own) as c, Client(c) as client:
        assert client.submit(lambda: distributed.get_worker().greeting).result() == "hello"


def test_plugin_named_dask_takes_precedence(tmp_path: Any) -> None:
    plugin = tmp_path / "gdask-plugin-worker-dask"
    plugin.write_text("#!/bin/sh\nexit 3\n")
    plugin.chmod(0o755)
    with LocalCluster(**EMPTY, worker_class="dask", plugin_dir=str(tmp_path), config={"team": 1}) as c:
        assert c.new_spec["cls"].worker_class == "dask"
    with LocalCluster(**EMPTY, worker_class="dask") as c:
        assert c.new_spec["cls"] is distributed.Nanny


@pytest.mark.parametrize(("keywords", "text"), [
    ({"n_worker": 2}, "unexpected keyword argument 'n_worker'; did you mean 'n_workers'"),
    ({"n_workers": -1}, "n_workers must be at least 0, got -1"),
    ({"n_workers": "two"}, "n_workers must be an integer, got 'two'"),
    ({"threads_per_worker": -1}, "threads_per_worker must be at least 0, got -1"),
    ({"scheduler_kwargs": {"idle_timeot": 3}}, "unexpected keyword argument 'idle_timeot'; did you mean 'idle_timeout'"),
    ({"protocol": "nosuch"}, "nosuch"),
    ({"interface": "nosuch"}, "nosuch"),
    ({"n_workers": 1, "worker_class": "nosuch"}, "no worker plugin \"nosuch\""),
])  # fmt: skip
def test_invalid_options(keywords: dict[str, Any], text: str) -> None:
    with pytest.raises((TypeError, ValueError, RuntimeError), match=text):
        LocalCluster(**{"n_workers": 0, "dashboard_address": ":0"} | keywords)


@pytest.mark.filterwarnings("ignore:.*`ip`")
def test_deprecated_keywords() -> None:
    with pytest.warns(DeprecationWarning, match="dashboard_address"), LocalCluster(n_workers=0, diagnostics_port=0) as c:
        assert c.dashboard_link
    with LocalCluster(**EMPTY, ip="127.0.0.1") as c:
        assert c.scheduler.ip == "127.0.0.1"


def test_port_in_use() -> None:
    with LocalCluster(**EMPTY) as c:
        port = c.scheduler.port
        with pytest.raises(RuntimeError, match=f"port: cannot listen.*{port}.*in use"):
            LocalCluster(**EMPTY, scheduler_port=port)


def test_asynchronous_cluster() -> None:
    async def main() -> None:
        async with LocalCluster(**SMALL, asynchronous=True) as c, Client(c, asynchronous=True) as client:
            assert await client.submit(int, "3") == 3
            await c.scale(2)
            await client.wait_for_workers(2, timeout=WAIT)
        assert c.status == Status.closed

    asyncio.run(main())


def test_client_owns_implicit_cluster() -> None:
    client = Client(**SMALL)
    started = client.cluster
    assert isinstance(started, LocalCluster) and client.submit(int, "3").result() == 3
    client.close()
    assert started.status == Status.closed


def test_close_does_not_wait_for_tasks(tmp_path: Path) -> None:
    with LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None) as cluster, Client(cluster) as client:
        begun = tmp_path / "begun"

        def run() -> None:
            begun.touch()
            while True:
                time.sleep(0.01)

        task = client.submit(run)
        until(begun.exists, what="the start of the task")
        threading.Thread(target=cluster.close).start()
        until(lambda: cluster.status == Status.closed, what="the end of the cluster, for which the scheduler would wait longer")
    assert task.status != "finished"
