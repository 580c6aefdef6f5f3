"""Tests for gdask workers connected to Dask's scheduler."""

import os
import sys

import dask
import dask.array as da
import pytest
from distributed import Client, get_worker
from distributed.diagnostics.plugin import WorkerPlugin

from conftest import ROOT, START, Process

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture
def scheduler():
    command = [sys.executable, "-m", "distributed.cli.dask_scheduler", "--host", "127.0.0.1", "--port", "0", "--no-dashboard"]
    p = Process("dask scheduler", *command)
    p.address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    yield p
    p.stop()


@pytest.mark.parametrize("option", ["--nanny", "--no-nanny"])
def test_go_worker_refuses_to_join(scheduler, option):
    worker = Process("gdask worker", BINARY, "worker", scheduler.address, "--host", "127.0.0.1", "--runtimes=go", option)
    try:
        assert worker.popen.wait(START) == 1, worker.text()
        worker.wait_for("the scheduler is a Dask scheduler, ")
        worker.wait_for("  start workers with `gdask worker --worker-class=python")
        assert "Register worker" not in scheduler.text()
    finally:
        worker.stop()


class Marking(WorkerPlugin):
    name = "marking"

    def setup(self, worker):
        worker.marked = True


def fail():
    raise KeyError("missing")


def test_python_worker_joins(scheduler):
    with Client(scheduler.address, timeout=START) as client:
        client.register_plugin(Marking())
        worker = Process("gdask worker", BINARY, "worker", scheduler.address, "--host", "127.0.0.1",
                         "--nworkers", "2", "--nthreads", "1", GDASK_PYTHON=os.environ.get("GDASK_PYTHON", sys.executable))  # fmt: skip
        try:
            client.wait_for_workers(2, timeout=START)
            addresses = set(client.scheduler_info()["workers"])
            assert client.gather(client.map(lambda x: x + 1, range(100))) == list(range(1, 101))
            assert client.submit(lambda: get_worker().marked).result(timeout=START)
            with pytest.raises(KeyError, match="missing"):
                client.submit(fail).result(timeout=START)
            with dask.config.set({"array.rechunk.method": "p2p"}):
                x = da.ones((100, 100), chunks=(10, 100)).rechunk((100, 10))
                assert client.compute(x.sum()).result(timeout=START) == 10_000
            client.restart(timeout=START)
            client.wait_for_workers(2, timeout=START)  # restart also counts workers that are still setting up plugins
            assert set(client.run(lambda dask_worker: dask_worker.marked).values()) == {True}
            assert not addresses & set(client.scheduler_info()["workers"])
            client.retire_workers(list(client.scheduler_info()["workers"])[:1])
            assert client.submit(sum, [1, 2]).result(timeout=START) == 3
        finally:
            worker.stop()
