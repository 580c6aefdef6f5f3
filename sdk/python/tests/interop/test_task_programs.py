"""Tests for typical Dask programs on the python worker class."""

import os

import dask
import dask.array as da
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from distributed import Client, Reschedule, wait

from conftest import ROOT, START, Process, scaled, until

LIMIT = scaled(60)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture(scope="module")
def client():
    p = Process("gdask", BINARY, "--worker-class", "python", "--port", "0", "--n-workers", "2", "--threads-per-worker", "2",
                "--memory-limit", "800 MiB", "--dashboard-address", "127.0.0.1:0",
                DASK_DISTRIBUTED__WORKER__MEMORY__TARGET="0.15")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START) as c:
        yield c
    assert p.stop() == 0, p.text()


def test_calls_graphs_arrays_and_tables(client):
    x = client.submit(lambda: (1, [2.5], {"a": ("ü", None)}), pure=False)
    assert x.result(timeout=LIMIT) == (1, [2.5], {"a": ("ü", None)}) and x.type is tuple
    assert client.gather(client.map(lambda i: i * i, range(500))) == [i * i for i in range(500)]
    assert client.submit(int, "7").type in (None, int)

    @dask.delayed
    def add(*numbers):
        return sum(numbers)

    assert add(*[add(i, add(i)) for i in range(50)]).compute() == 2450
    a = da.arange(40_000, chunks=1_000).reshape(200, 200)
    assert (a @ a.T).trace().compute() == (np.arange(40_000) ** 2).sum()
    table = pd.DataFrame({"name": list("abcd") * 100, "n": range(400)})
    sums = dd.from_pandas(table, npartitions=7).groupby("name").n.sum().compute()
    assert sums.to_dict() == table.groupby("name").n.sum().to_dict()


async def double(x):
    return 2 * x


def test_values_shared_and_transferred(client):
    here, there = client.scheduler_info(n_workers=-1)["workers"]
    large = client.submit(np.ones, 1_000_000, workers=[here])
    ids = client.map(lambda i, a: id(a), range(8), a=large, workers=[here])
    assert len(set(client.gather(ids))) == 1  # all threads share one object
    assert client.submit(np.sum, large, workers=[there]).result(timeout=LIMIT) == 1_000_000
    small = client.map(lambda i: [i], range(300), workers=[here])
    assert client.submit(sum, small, [], workers=[there]).result(timeout=LIMIT) == [*range(300)]
    assert client.submit(double, 4).result(timeout=LIMIT) == 8
    scattered = client.scatter(np.arange(5))
    assert client.submit(np.sum, scattered).result(timeout=LIMIT) == 10


class OddError(Exception):
    def __init__(self, code, text):
        super().__init__(code, text)
        self.code = code


def fail(directory, error):
    """Fail on the first two calls."""
    calls = len(os.listdir(directory))
    (directory / str(calls)).touch()
    if calls < 2:
        raise error
    return calls


def test_errors_preserved(client, tmp_path):
    for name in ("failed", "retried", "rescheduled"):
        (tmp_path / name).mkdir()
    failed = client.submit(fail, tmp_path / "failed", OddError(7, "no luck"), pure=False)
    with pytest.raises(OddError, match="no luck") as caught:
        failed.result(timeout=LIMIT)
    assert caught.value.code == 7 and caught.traceback[-1].name == "fail"
    assert client.submit(fail, tmp_path / "retried", OddError(7, ""), retries=2).result(timeout=LIMIT) == 2
    assert client.submit(fail, tmp_path / "rescheduled", Reschedule()).result(timeout=LIMIT) == 2
    with pytest.raises(RuntimeError, match="SystemExit"):
        client.submit(exit, 3, pure=False).result(timeout=LIMIT)
    with pytest.raises(TypeError, match="serialize"):
        client.submit(lambda: (i for i in "ab"), pure=False).result(timeout=LIMIT)


def test_results_spill(client):
    worker = next(iter(client.scheduler_info(n_workers=-1)["workers"]))
    parts = client.map(lambda i: np.full(2_000_000, i), range(12), workers=[worker], pure=False)  # 192 MB
    wait(parts, timeout=LIMIT)
    assert client.gather(client.map(lambda a: int(a[-1]), parts, workers=[worker])) == [*range(12)]
    until(lambda: client.scheduler_info(n_workers=-1)["workers"][worker]["metrics"]["spilled_bytes"]["disk"])
