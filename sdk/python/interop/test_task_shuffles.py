"""P2P shuffles on workers of the class python give what they give on Dask's, also with both classes in one shuffle."""

import os
import sys
from contextlib import ExitStack

import dask
import dask.array as da
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from distributed import Client

from conftest import ROOT, START, Process

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
WORKERS = {"go": [BINARY, "worker", "--worker-class", "python"], "dask": [sys.executable, "-m", "distributed.cli.dask_worker", "--no-dashboard"]}
ROWS = 300
NUMBERS = np.arange(ROWS)

TABLES = {
    "numbers": pd.DataFrame({"x": NUMBERS / 3, "flag": NUMBERS % 2 == 0}),
    "missing values": pd.DataFrame({"x": pd.array([None if i % 7 else i for i in NUMBERS], "Int16"), "text": [None, "a", "b"] * 100}),
    "categories": pd.DataFrame({"x": pd.Categorical(["a", "b", "c"] * 100)}),
    "times": pd.DataFrame({"x": NUMBERS}, index=pd.date_range("2020", periods=ROWS, tz="Europe/Paris", name="at")),
    "repeated index": pd.DataFrame({"x": NUMBERS}, index=NUMBERS // 4),
}


@pytest.fixture(scope="module")
def client():
    with ExitStack() as stack, dask.config.set({"dataframe.shuffle.method": "p2p", "array.rechunk.method": "p2p"}):
        scheduler = Process("scheduler", BINARY, "scheduler", "--dashboard-address", "none", "--host", "127.0.0.1", "--port", "0")
        stack.callback(scheduler.stop)
        address = scheduler.wait_for(r"tcp://127\.0\.0\.1:\d+")
        for name in "go", "go-2", "dask":
            stack.callback(Process(name, *WORKERS[name.removesuffix("-2")], address, "--name", name, "--nthreads", "1").stop)
        client = stack.enter_context(Client(address, timeout=START))
        client.wait_for_workers(3, timeout=START)
        yield client


@pytest.mark.parametrize("name", TABLES)
def test_partitions_have_the_rows_order_and_types_of_dasks(client, name):
    def shuffled(workers):
        table = TABLES[name].assign(key=NUMBERS % 5, unique=len(str(workers)))  # other keys, so that nothing is used again
        parts = dd.from_pandas(table, npartitions=6).shuffle("key", npartitions=8).to_delayed()  # some stay empty
        return [part.drop(columns="unique") for part in client.gather(client.compute(parts, workers=workers))]

    expected = shuffled(["dask"])
    for workers in ["go", "go-2"], None:
        for found, part in zip(shuffled(workers), expected, strict=True):
            pd.testing.assert_frame_equal(found, part)


def test_some_of_the_outputs(client):
    table = pd.DataFrame({"x": NUMBERS})
    chosen = dd.from_pandas(table, npartitions=6).shuffle("x", npartitions=8).partitions[[1, 4]]
    expected = dd.from_pandas(table, npartitions=6).shuffle("x", npartitions=8, shuffle_method="tasks").partitions[[1, 4]]
    assert sorted(chosen.compute().x) == sorted(expected.compute(scheduler="sync").x) != []


def test_a_rechunk_with_several_batches_of_shards(client):
    values = np.arange(3_000_000, dtype="f8").reshape(1000, 3000)
    rows = da.arange(3_000_000, chunks=75_000, dtype="f8").reshape(1000, 3000)
    assert (rows.rechunk((1000, 500)).compute() == values).all()
