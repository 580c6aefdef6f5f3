"""Tests that P2P shuffles give the same results on python workers, Dask workers and a mix of both."""

import os
import socket
import sys
import threading
import time
from contextlib import ExitStack, suppress

import dask
import dask.array as da
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from distributed import Client

from conftest import ROOT, START, Process, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
WORKERS = {
    "go": [BINARY, "worker", "--worker-class", "python"],
    "dask": [sys.executable, "-m", "distributed.cli.dask_worker", "--no-dashboard"],
}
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
def test_shuffle_partitions_match_dask(client, name):
    def shuffled(workers):
        table = TABLES[name].assign(key=NUMBERS % 5, unique=len(str(workers)))  # new task keys prevent reuse
        parts = dd.from_pandas(table, npartitions=6).shuffle("key", npartitions=8).to_delayed()  # some partitions stay empty
        return [part.drop(columns="unique") for part in client.gather(client.compute(parts, workers=workers))]

    expected = shuffled(["dask"])
    for workers in ["go", "go-2"], None:
        for found, part in zip(shuffled(workers), expected, strict=True):
            pd.testing.assert_frame_equal(found, part)


def odd_partition(number, hashed):
    """Return columns that Arrow rejects or changes. Dask's `shuffle` method refuses some of them before it builds a graph."""
    keys = np.arange(number, 60, 3)
    large = keys + (1 << 53)
    part = pd.DataFrame({
        "key": keys,
        "bin": pd.cut(keys, [-1, 20, 60]),
        "month": pd.Categorical.from_codes(keys % 3, pd.period_range("2020", periods=3, freq="M")),
        "mixed": pd.Series([(1, 2), "a", 1 << 70, None, {1}] * 4),
        "integer": pd.array([None, *large[1:]], "Int64") if number else large,
        "list": pd.array([[key] for key in keys], pd.ArrowDtype(pa.list_(pa.int64()))),
    })  # fmt: skip
    if not hashed:
        part["complex"] = keys * 1j
        part["sparse"] = pd.arrays.SparseArray(keys % 2)
        part[7] = keys
    return part


OPERATIONS = {
    "shuffle": lambda table: table.shuffle("key") if isinstance(table, dd.DataFrame) else table,
    "set_index": lambda table: table.set_index("key", drop=False).rename_axis("index"),
    "sort_values": lambda table: table.sort_values("key"),
    "merge": lambda table: table.merge(table[["key", "bin"]], on="key"),
}


@pytest.mark.parametrize("name", OPERATIONS)
def test_any_column_matches_pandas(client, name):
    parts = [odd_partition(number, name == "shuffle") for number in range(3)]
    with dask.config.set({"dataframe.convert-string": False}):
        table = dd.from_delayed([dask.delayed(part) for part in parts], meta=parts[0][:0], verify_meta=False)
        found = client.gather(client.compute(OPERATIONS[name](table).to_delayed(), workers=["go", "go-2"]))

    expected = OPERATIONS[name](pd.concat(parts))
    found, expected = (own.sort_values("key", ignore_index=name == "merge") for own in (pd.concat(found), expected))
    pd.testing.assert_frame_equal(found, expected, check_exact=True)


def test_shards_spill_under_memory_pressure(client):
    def release_before_reading(dask_worker):  # a later task could find the store closed
        from gdask_tasks.shardstore import Store

        def read(store, output):
            dask_worker.process.operations["collect-garbage"]({})
            dask_worker.reads.append((any(store.labels), store.held_bytes))
            return dask_worker.plain_read(store, output)

        dask_worker.reads, dask_worker.plain_read, Store.read = [], Store.read, read

    def restore(dask_worker):
        from gdask_tasks.shardstore import Store

        Store.read = dask_worker.plain_read
        return dask_worker.reads

    addresses = [address for address, worker in client.scheduler_info()["workers"].items() if worker["name"].startswith("go")]
    table = pd.DataFrame({"x": np.arange(400_000), "text": pd.array(["a", None] * 200_000, "string[pyarrow]")})
    for workers, segments in (["go", "go-2"], True), (["go", "dask"], False):
        shuffled = dd.from_pandas(table.assign(unique=segments), npartitions=2).shuffle("x", npartitions=4)
        client.run(release_before_reading, workers=addresses)
        try:
            found = client.compute(shuffled.optimize(), workers=workers).result()
        finally:
            reads = {read for own in client.run(restore, workers=addresses).values() for read in own}
        pd.testing.assert_frame_equal(found[["x", "text"]].sort_index(), table)
        assert not segments or reads == {(True, 0)}


def test_shuffle_output_subset(client):
    table = pd.DataFrame({"x": NUMBERS})
    chosen = dd.from_pandas(table, npartitions=6).shuffle("x", npartitions=8).partitions[[1, 4]]
    expected = dd.from_pandas(table, npartitions=6).shuffle("x", npartitions=8, shuffle_method="tasks").partitions[[1, 4]]
    assert sorted(chosen.compute().x) == sorted(expected.compute(scheduler="sync").x) != []


def test_rechunk_multiple_batches(client):
    values = np.arange(3_000_000, dtype="f8").reshape(1000, 3000)
    rows = da.arange(3_000_000, chunks=75_000, dtype="f8").reshape(1000, 3000)
    assert (rows.rechunk((1000, 500)).compute() == values).all()


def test_connect_aborted_for_removed_worker(client):
    def note_removals(dask_worker):
        dask_worker.removed, remove = [], dask_worker.rpc.remove
        dask_worker.rpc.remove = lambda address: (dask_worker.removed.append(address), remove(address))

    def address_of(name):
        return next((address for address, info in client.scheduler_info(n_workers=-1)["workers"].items() if info["name"] == name), None)

    stays = address_of("go")
    client.run(note_removals, workers=[stays])
    worker = Process("leaves", *WORKERS["go"], client.scheduler.address, "--name", "leaves", "--nthreads", "1")
    try:
        address = until(lambda: address_of("leaves"))
    finally:
        worker.stop()
    until(lambda: address in client.run(lambda dask_worker: dask_worker.removed, workers=[stays])[stays])


class Relay:
    """A TCP proxy to a scheduler that can drop its connections."""

    def __init__(self, address):
        self.port, self.sockets = int(address.rpartition(":")[2]), []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"tcp://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with suppress(OSError):
            while True:
                pair = [self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.port))]
                self.sockets += pair
                for source, target in pair, pair[::-1]:
                    threading.Thread(target=self.copy, args=(source, target), daemon=True).start()

    def copy(self, source, target):
        with source, suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def cut(self):
        for one in list(self.sockets):
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize("phase", ["transfer", "output"])
def test_shuffle_restarts_after_disconnect(client, tmp_path, phase):
    def gate(part, name, partition_info, directory=tmp_path):
        if name == phase and partition_info["number"] >= 3:
            (directory / "reached").touch()
            while not (directory / "open").exists():
                time.sleep(0.01)
        return part

    relay, table = Relay(client.scheduler.address), pd.DataFrame({"x": NUMBERS})
    worker = Process(phase, *WORKERS["go"], relay.address, "--name", phase, "--nthreads", "1")
    try:
        client.wait_for_workers(4, timeout=START)
        shuffled = dd.from_pandas(table, npartitions=8).map_partitions(gate, "transfer", meta=table[:0]).shuffle("x")
        result = client.compute(shuffled.map_partitions(gate, "output", meta=table[:0]), workers=[phase])
        until((tmp_path / "reached").exists, what="the middle of the shuffle")
        relay.cut()
        worker.wait_for("lost connection to scheduler")
        (tmp_path / "open").touch()
        assert sorted(result.result(timeout=START).x) == [*NUMBERS]
    finally:
        (tmp_path / "open").touch()
        worker.stop()
        relay.listener.close()


def test_barrier_fails_with_unsent_shards(client):
    def swap_flush():
        from gdask_tasks.shards import BatchingRun

        old, new = ("_flush_comm", "never_called") if "_flush_comm" in vars(BatchingRun) else ("never_called", "_flush_comm")
        setattr(BatchingRun, new, vars(BatchingRun)[old])
        delattr(BatchingRun, old)

    addresses = [address for address, worker in client.scheduler_info()["workers"].items() if worker["name"].startswith("go")]
    shuffled = dd.from_pandas(pd.DataFrame({"unsent": NUMBERS}), npartitions=4).shuffle("unsent")
    client.run(swap_flush, workers=addresses)
    try:
        with pytest.raises(Exception) as failed:
            client.gather(client.compute(shuffled.to_delayed(), workers=addresses))
    finally:
        client.run(swap_flush, workers=addresses)
    assert "partitions unsent" in f"{failed.value} {failed.value.__cause__}"
