"""Tests for a cluster that mixes gdask Python workers, Go-only workers and Dask workers."""

import os
import sys

import dask
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from distributed import Client, get_worker
from distributed.diagnostics.plugin import WorkerPlugin

from conftest import ROOT, START, Process, start_scheduler, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
CLASSES = ["python", "dask", "threadpool"]


class Marking(WorkerPlugin):
    name = "marking"

    def setup(self, worker):
        worker.marked = worker.address

    def teardown(self, worker):
        worker.marked = None


@pytest.fixture(scope="module")
def client():
    scheduler = start_scheduler()
    workers = []
    with Client(scheduler.address, timeout=START, set_as_default=False) as c:
        c.register_plugin(Marking())  # before any worker has joined
        for name in CLASSES:
            limit = ["--runtimes=go"] if name == "threadpool" else []
            workers.append(Process(name, BINARY, "worker", scheduler.address, "--worker-class", name, "--name", name, "--nthreads", "2",
                                   "--host", "127.0.0.1", *limit, GDASK_PYTHON=os.environ.get("GDASK_PYTHON", sys.executable)))  # fmt: skip
        c.wait_for_workers(len(workers), timeout=START)
        yield c
    for p in (*workers, scheduler):
        p.stop()


@pytest.fixture
def python(client):
    """Return the addresses of the workers that run Python."""
    return sorted(a for a, w in client.scheduler_info()["workers"].items() if w["name"] != "threadpool")


def test_run_and_plugins_reach_python_workers(client, python):
    assert client.run(lambda dask_worker: dask_worker.marked) == {a: a for a in python}
    assert sorted(client.unregister_worker_plugin("marking")) == python
    assert set(client.run(lambda dask_worker: dask_worker.marked).values()) == {None}


def test_versions_from_python_workers(client, python):
    assert sorted(client.get_versions(check=True)["workers"]) == python


def test_transfer_between_worker_types(client, python):
    x = client.scatter(np.arange(1000), workers=python[:1])
    for address in python * 2:  # round trip
        x = client.submit(lambda x: x + 1, x, workers=[address], pure=False)
    assert x.result(timeout=START).sum() == 499_500 + 4000


def test_shuffle_mixed_workers(client, python):
    df = dd.from_pandas(pd.DataFrame({"a": [i % 10 for i in range(1000)], "b": range(1000)}), npartitions=8)
    with dask.config.set({"dataframe.shuffle.method": "p2p"}):
        sums = df.shuffle("a").map_partitions(lambda part: part.b.groupby(part.a).sum(), meta=("b", "int64"))
        sums = client.compute(sums).result(timeout=START)
    assert sorted(sums) == [sum(range(i, 1000, 10)) for i in range(10)]


def test_events_include_worker(client, python):
    for address in python:
        client.submit(lambda: get_worker().log_event("seen", {"x": 1}), workers=[address], pure=False).result(timeout=START)
    until(lambda: sorted(e["worker"] for _, e in client.get_events("seen") or ()) == python)
