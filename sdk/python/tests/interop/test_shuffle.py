"""Tests for P2P shuffles of dataframes and arrays, Dask's default shuffle method."""

import signal

import dask.array as da
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from distributed import Client, wait

import jobs
from conftest import START, scaled, start_scheduler, start_worker, until

LIMIT = scaled(100)  # timeout for each wait, in seconds
ROWS = 20_000


class ShuffleCluster:
    """Three workers without nannies, so that a killed worker is not restarted."""

    def __init__(self):
        self.scheduler = start_scheduler()
        self.workers = [start_worker(self.scheduler.address, name, "--no-nanny") for name in "abc"]

    def report(self) -> str:
        return "\n".join(f"---- {p.name}\n{p.text()}" for p in (self.scheduler, *self.workers))


@pytest.fixture
def cluster():
    c = ShuffleCluster()
    yield c
    for p in (*c.workers, c.scheduler):
        p.stop()


@pytest.fixture
def client(cluster):
    with Client(cluster.scheduler.address, timeout=START) as c:
        c.wait_for_workers(3, timeout=START)
        yield c


@pytest.fixture
def people():
    rng = np.random.default_rng(1)
    return pd.DataFrame({"id": rng.integers(0, 500, ROWS), "x": rng.random(ROWS), "name": rng.choice(["a", "b"], ROWS)})


@pytest.fixture
def cities():
    return pd.DataFrame({"id": np.arange(500), "y": np.arange(500) / 7})


def same(found: pd.DataFrame, expected: pd.DataFrame):
    columns = list(expected.columns)
    found, expected = (x[columns].sort_values(columns).reset_index(drop=True) for x in (found, expected))
    pd.testing.assert_frame_equal(found, expected, check_dtype=False)


def runs(client) -> int:
    """Return the number of shuffle runs that the scheduler has started."""
    return sum("shuffle started" in line for _, line in client.get_scheduler_logs())


def test_shuffle_operations(client, people, cities):
    df, other = dd.from_pandas(people, npartitions=12), dd.from_pandas(cities, npartitions=5)
    joined = df.merge(other, on="id")
    for _ in range(2):  # recomputing the graph starts a new run of the same shuffle
        same(joined.compute(), people.merge(cities, on="id"))
    by_id = df.set_index("id").compute()
    assert by_id.index.is_monotonic_increasing and len(by_id) == ROWS
    spread = df.groupby("id").apply(jobs.spread, meta=("x", "f8")).compute()
    pd.testing.assert_series_equal(
        spread.sort_index(), people.groupby("id").x.agg(lambda x: x.max() - x.min()), check_names=False
    )
    parts = df.shuffle("id").map_partitions(lambda part: part.drop_duplicates("id")).compute()
    assert len(parts) == people.id.nunique()  # each id is in exactly one partition
    x = np.arange(250_000.0).reshape(500, 500)
    y = da.from_array(x, chunks=(50, 500)).rechunk((500, 50), method="p2p")
    assert np.array_equal(y.compute(), x)


def test_shuffle_worker_killed(client, cluster, people, cities, tmp_path):
    """When a worker's shuffle data is lost, everything is resent without losing or duplicating rows."""
    df = dd.from_map(jobs.gated_partition, range(20), frame=people, parts=20, gate=str(tmp_path / "go"), meta=people)
    joined = df.merge(dd.from_pandas(cities, npartitions=5), on="id").persist()
    until(lambda: sum("transfer" in str(k) and bool(w) for k, w in client.who_has().items()) > 8, what="the shuffle")
    before = runs(client)
    assert before
    cluster.workers[1].signal(signal.SIGKILL)
    (tmp_path / "go").touch()
    wait(joined, timeout=LIMIT)
    same(joined.compute(), people.merge(cities, on="id"))
    assert len(client.nthreads()) == 2
    assert runs(client) > before  # otherwise no shuffle was in progress
