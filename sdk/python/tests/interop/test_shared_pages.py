"""Tests that Go workers on one host share the memory pages of Python tasks' arrays and tables."""

import os
import sys

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from distributed import Client

from conftest import ROOT, START, Process

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shares memory")

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
N = 200_000


@pytest.fixture(scope="module")
def client():
    p = Process("gdask", BINARY, "--worker-class", "python", "--host", "127.0.0.1", "--port", "0", "--n-workers", "2",
                "--threads-per-worker", "1", "--dashboard-address", "127.0.0.1:0")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START) as c:
        yield c
    assert p.stop() == 0, p.text()


@pytest.fixture
def on(client):
    """Return functions that submit a task to the first and second worker."""
    return [lambda *call, w=w: client.submit(*call, workers=[w], pure=False) for w in client.scheduler_info(n_workers=-1)["workers"]]


def place_finder(numbers_of):
    def find(value):
        """Return the shared memory file and offset that hold the data, or None if it is not shared."""
        address = numbers_of(value).ctypes.data
        with open("/proc/self/maps") as maps:
            for span, _, offset, _, inode, *name in map(str.split, maps):
                start, end = (int(x, 16) for x in span.split("-"))
                if start <= address < end:
                    return (inode, int(offset, 16) + address - start) if name[:1] == ["/memfd:gdask"] else None

    return find


VALUES = {
    "array": (lambda: np.arange(N), lambda a: a),
    "Fortran": (lambda: np.arange(N).reshape(2, -1).T, lambda a: a),
    "table": (lambda: pa.table({"n": np.arange(N)}), lambda t: t["n"].chunk(0).to_numpy()),
    "Arrow array": (lambda: pa.array(np.arange(N)), lambda a: a.to_numpy()),
    "DataFrame": (lambda: pd.DataFrame({"n": np.arange(N), "x": np.ones(N)}), lambda df: df["n"].to_numpy()),
    "Series": (lambda: pd.Series(np.arange(N)), lambda s: s.to_numpy()),
}


@pytest.mark.parametrize("kind", VALUES)
def test_pages_shared_between_workers(on, kind):
    make, numbers_of = VALUES[kind]
    value = on[0](make)
    there = on[1](place_finder(numbers_of), value).result(timeout=START)
    assert there is not None
    assert numbers_of(value.result(timeout=START)).sum() == sum(range(N))  # fetching must not move it again
    assert on[0](place_finder(numbers_of), value).result(timeout=START) == there


def test_nested_arrays_mapped(on):
    value = on[0](lambda: {"count": 1, "numbers": np.arange(N)})
    assert on[1](place_finder(lambda v: v["numbers"]), value).result(timeout=START) is not None


def test_input_slice_not_copied(on):
    whole = on[0](np.arange, N)
    half = on[1](lambda a: a[N // 2 :], whole)
    file, offset = on[0](place_finder(lambda a: a), half).result(timeout=START)
    assert on[0](place_finder(lambda a: a), whole).result(timeout=START) == (file, offset - 8 * N // 2)
    assert half.result(timeout=START).tolist() == list(range(N // 2, N))
    small_part = on[1](lambda a: a[: N // 5], whole)  # must not keep the whole array alive
    assert on[0](place_finder(lambda a: a), small_part).result(timeout=START)[0] != file


@pytest.mark.parametrize(("make", "is_stored"), [(lambda: np.zeros(N), 1), (lambda: pd.Series(np.zeros(N)), 0)], ids=["array", "Series"])
def test_writes_private_to_task(on, make, is_stored):
    def write(numbers, x):
        numbers[N - 1] = x
        return numbers

    def last(numbers):
        return numbers[N - 1]

    value = on[0](make)
    changed = on[1](write, value, 1)
    assert on[0](last, changed).result(timeout=START) == 1
    assert on[0](last, value).result(timeout=START) == 0
    assert last(on[0](write, value, 2).result(timeout=START)) == 2  # on the original worker, after the move
    # The other worker never sees that write. It sees its own, since the test profile keeps idle inputs mapped,
    # unless the task has written to its own copy of a pandas object.
    assert on[1](last, value).result(timeout=START) == is_stored


def test_pages_not_reused_while_mapped(client, on):
    first = on[0](np.full, N, 1)
    view = on[1](lambda a: a[1:], first)
    assert on[1](np.sum, view).result(timeout=START) == N - 1
    del first
    for i in range(2, 12):
        assert on[1](np.sum, on[0](np.full, N, i)).result(timeout=START) == N * i
    assert view.result(timeout=START).sum() == N - 1
