"""Tests for passing values between Python tasks and Go tasks or clients. testdata/mixed is the Go side."""

import datetime
import os
import re
import subprocess
import sys

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from distributed import Client, Variable

from conftest import ROOT, START, Process, start_scheduler, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
IN_GO, OF_DASK = "python", "dask"  # the worker classes that run Python
both_classes = pytest.mark.parametrize("worker", [IN_GO, OF_DASK])

SETTINGS = {
    IN_GO: {"DASK_DISTRIBUTED__WORKER__MEMORY__TARGET": "0.01"},  # 40 MB
    OF_DASK: {"DASK_DISTRIBUTED__COMM__COMPRESSION": "zlib", "DASK_DISTRIBUTED__COMM__SHARD": "1MiB"},
    "threadpool": {"DASK_DISTRIBUTED__WORKER__MEMORY__TARGET": "0.01"},
}


class Mixed:
    """A Python client paired with a Go client."""

    def __init__(self, client, program):
        self.client, self.program = client, program

    def make(self, value, worker):
        """Create a value in a Python task.

        Arrays passed as arguments would lose their memory layout, so pass a function that creates
        them.
        """
        return self.client.submit(value if callable(value) else lambda: value, workers=[worker], pure=False)

    def go(self, command, future):
        """Run one of the Go program's commands on a future and return the resulting future."""
        Variable("in", self.client).set(future)
        print(command, file=self.program.stdin, flush=True)
        if (answer := self.program.stdout.readline().strip()) != "ok":
            raise RuntimeError(answer)
        return Variable("out", self.client).get(timeout=START)

    def result(self, command, value, worker):
        return self.go(command, self.make(value, worker)).result(timeout=START)

    def there_and_back(self, command, value, worker):
        """Return the value that a Python task receives from Go.

        The task also returns the type, to rule out conversions on the way to the client.
        """
        back = self.go(command, self.make(value, worker))
        kind, got = self.client.submit(lambda v: (type(v), v), back, workers=[worker]).result(timeout=START)
        assert kind is type(got)
        return got


@pytest.fixture(scope="module")
def mixed(tmp_path_factory):
    path = tmp_path_factory.mktemp("mixed") / "mixed"
    scheduler = start_scheduler()
    workers = [
        Process(name, BINARY, "worker", scheduler.address, "--worker-class", name, "--name", name, "--nthreads", "1", "--host", "127.0.0.1",
                "--memory-limit", "4GB", GDASK_PYTHON=os.environ.get("GDASK_PYTHON", sys.executable), **env)
        for name, env in SETTINGS.items()
    ]  # fmt: skip
    try:
        as_make = {"CGO_ENABLED": "0"} | os.environ  # same as make, to reuse its build cache
        subprocess.run(["go", "build", "-o", path, "./sdk/python/tests/interop/testdata/mixed"], cwd=ROOT, check=True, env=as_make)
        with Client(scheduler.address, timeout=START, set_as_default=False) as c:
            c.wait_for_workers(len(workers), timeout=START)
            with subprocess.Popen([path, scheduler.address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
                yield Mixed(c, program)
    finally:
        for p in (*workers, scheduler):
            p.stop()


def assert_same_array(got, want, dtype):
    assert type(got) is np.ndarray and got.dtype == dtype and got.shape == want.shape
    assert np.array_equal(got, want, equal_nan=True)


def as_stream(table):
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema) as writer:
        writer.write(table)
    return sink.getvalue().to_pybytes()


@both_classes
def test_plain_values_and_bytes(mixed, worker):
    for value in (None, True, -7, 2.5, "größe", b"\0\xff", "x" * 300_000, bytes(range(256)) * 5000, {"a": {"b": 1}}):
        assert mixed.there_and_back("any", value, worker) == value
    for n in (3, 100_000):  # slices never become arrays, regardless of length
        got = mixed.there_and_back("list", np.arange(float(n)), worker)
        assert type(got) in (list, tuple) and list(got) == list(range(n))
    assert mixed.result("number", np.float32(1.5), worker) == 1.5
    assert mixed.result("number", lambda: np.array(3), worker) == 3.0


def cube():
    return np.arange(24.0).reshape(2, 3, 4)


LAYOUTS = {
    "rows": cube,
    "Fortran": lambda: np.asfortranarray(cube()),
    "other axes": lambda: cube().transpose(1, 2, 0),
    "gaps": lambda: cube()[:, ::2, 1:],
    "backwards": lambda: cube()[::-1, :, ::-1],
    "one backwards": lambda: np.ones(1)[::-1],
    "repeated": lambda: np.broadcast_to(np.arange(3.0), (2, 3)),
    "big-endian": lambda: cube().astype(">f8"),
    "no dimension": lambda: np.array(2.5),
    "empty": lambda: np.empty((3, 0, 2)),
    "not a number": lambda: np.array([np.nan, np.inf]),
    "large": lambda: np.arange(600_000.0).reshape(-1, 3),
    "large Fortran": lambda: np.arange(600_000.0).reshape(3, -1).T,
}


@both_classes
def test_arrays_round_trip(mixed, worker):
    for make in LAYOUTS.values():
        assert_same_array(mixed.there_and_back("float64", make, worker), make(), "float64")
        in_pickle = mixed.there_and_back("report", lambda make=make: {"count": 2, "numbers": make()}, worker)
        assert (in_pickle["count"], in_pickle["table"]) == (2, None)
        assert_same_array(in_pickle["numbers"], make(), "float64")
    assert mixed.result("rows", lambda: np.arange(6).reshape(3, 2).T, worker) == "[[0 2 4] [1 3 5]]"


@both_classes
def test_arrays_use_go_type(mixed, worker):
    for command, dtype, array in [
        ("bool", "bool", np.array([[True], [False]])), ("uint8", "uint8", np.arange(4, dtype="u1").reshape(2, 2)),
        ("int", "int64", np.arange(-2, 2, dtype=">i2")), ("float32", "float32", np.array([1.5, 2])),
    ]:  # fmt: skip
        assert_same_array(mixed.there_and_back(command, array, worker), array, dtype)
    assert_same_array(mixed.there_and_back("floats", [1, 2.5], worker), np.array([1, 2.5]), "float64")


@both_classes
def test_arrays_from_go_writable(mixed, worker):
    for n in (3, 100_000):
        of_go = mixed.go("float64", mixed.make(np.zeros(n), worker))
        assert mixed.client.submit(lambda a: np.add(a, 1, out=a), of_go, workers=[worker]).result(timeout=START).sum() == n
        assert not mixed.go("float64", of_go).result(timeout=START).any()


def varied():
    return pa.table({
        "n": [1, None, 3, 4], "text": ["a", "bc", None, "ü"], "kind": pa.array(list("xyxz")).dictionary_encode(),
        "lists": [[1], [], None, [2, 3]], "time": pa.array([datetime.datetime(2026, 3, 7)] * 4, pa.timestamp("us", "Europe/Berlin")),
    }, metadata={"unit": "m"})  # fmt: skip


TABLES = {
    "varied": varied,
    "slice": lambda: varied().slice(1, 2),
    "chunks": lambda: pa.concat_tables([varied(), varied().slice(3)]),
    "two dictionaries": lambda: pa.table({"kind": pa.chunked_array([pa.array([x]).dictionary_encode() for x in "ab"])}),
    "no rows": lambda: varied().slice(0, 0),
    "no columns": lambda: pa.table({}),
    "of pandas": lambda: pa.Table.from_pandas(pd.DataFrame({"a": [1.5, None]}, index=["x", "y"])),
    "large": lambda: pa.table({"n": np.arange(500_000)}),
}


@both_classes
def test_table_as_stream_in_go(mixed, worker):
    for name, make in TABLES.items():
        assert pa.ipc.open_stream(mixed.result("stream", make, worker)).read_all().equals(make(), check_metadata=True), name
        assert mixed.there_and_back("open", as_stream(make()), worker).equals(make(), check_metadata=True), name
    assert mixed.there_and_back("any", varied().to_batches()[0], worker).equals(varied())
    chunks = pa.table({"n": pa.chunked_array([[1, 2], [-3]])})
    assert mixed.there_and_back("double", chunks, worker).to_pydict() == {"n": [2, 4, -6]}
    assert mixed.result("text", [varied()], worker).startswith("[]interface {} [[255 255 255 255 ")


def test_arrow_arrays_and_nested_tables(mixed):
    for column in (*varied().slice(1).columns, pa.array([1, None, 3]).slice(1), pa.array([], pa.string()), pa.chunked_array([[1], [2]])):
        assert mixed.there_and_back("table", column, IN_GO).equals(pa.table({"values": column}))
        in_python = mixed.make((1, column), IN_GO).result(timeout=START)
        assert type(in_python[1]) is type(column) and in_python == (1, column)
    assert mixed.there_and_back("any", [[1, varied()], {"a": pa.array([2])}], IN_GO) == [[1, varied()], {"a": pa.table({"values": [2]})}]


@both_classes
def test_go_client_gather_and_scatter(mixed, worker):
    for name in ("Fortran", "large"):
        assert_same_array(mixed.there_and_back("client-float64", LAYOUTS[name], worker), LAYOUTS[name](), "float64")
    for name in ("varied", "large"):
        assert mixed.there_and_back("client-table", TABLES[name], worker).equals(TABLES[name]())
    got = mixed.result("client-report", lambda: {"count": 3, "numbers": cube(), "table": varied()}, worker)
    assert got["count"] == 3 and got["table"].equals(varied()) and np.array_equal(got["numbers"], cube())


def test_values_unspilled(mixed):
    def on_disk(name):
        [worker] = (w for w in mixed.client.scheduler_info(n_workers=-1)["workers"].values() if w["name"] == name)
        return worker["metrics"]["spilled_bytes"]["memory"] >= 96_000_000

    array, table = mixed.make(lambda: np.arange(6_000_000.0), IN_GO), mixed.make(lambda: pa.table({"n": np.arange(6_000_000)}), IN_GO)
    until(lambda: on_disk(IN_GO), what="spilling of Python's values")
    array, table = mixed.go("float64", array), mixed.go("double", table)
    until(lambda: on_disk("threadpool"), what="spilling of Go's values")
    sums = mixed.client.submit(lambda a, t: (np.negative(a, out=a).sum(), t["n"].to_numpy().sum()), array, table, workers=[IN_GO])
    assert sums.result(timeout=START) == (-sum(range(6_000_000)), 2 * sum(range(6_000_000)))


REFUSED = [
    ("any", pd.DataFrame({"a": [1]}), "DataFrame; return pyarrow.Table.from_pandas(df)"),
    ("any", {"n": 1, "column": pd.Series([1])}, "Series; return pyarrow.Table.from_pandas(df)"),
    ("any", np.array(["2026-03-07"], "M8[D]"), "(datetime64); use astype"),
    ("any", [1, np.array([1], "m8[s]")], "(timedelta64); use astype"),
    ("any", np.array([{}]), "(Python objects); use astype"),
    ("any", [1, np.array([None])], "(Python objects); use astype"),
    ("any", np.ones(2, "f2"), "(float16); use astype"),
    ("any", np.ones(2, "c16"), "(complex); use astype"),
    ("any", np.complex64(1), "(complex); use astype"),
    ("any", np.zeros(2, "i4,f8"), "(records); use astype"),
    ("any", np.ma.array([1, 2], mask=[0, 1]), "MaskedArray; return"),
    ("any", [1, np.ma.array([1, 2], mask=[0, 1])], "MaskedArray; return"),
    ("float32", np.array([0.1]), "0.1, which does not fit in float32"),
    ("float64", varied(), "is an Arrow table, expected task.Array[float64]; receive it as a gdask.Table"),
    ("table", np.ones(3, "u1"), "has type []uint8, expected an Arrow table"),
    ("table", [1, 2], "expected an Arrow table"),
    ("open", as_stream(varied())[:-20], "is corrupt or truncated; write it with a stream writer"),
    ("misfit", [1, 2, 3], "shape [2 2] does not match its 3 elements"),
]


@both_classes
def test_conversion_errors(mixed, worker):
    only_dask = [
        ("table", pa.array([1]), "pyarrow.Array; return a top-level pyarrow.Table"),
        ("any", [[1, varied()]], "pyarrow.Table nested in a pickle; return a top-level pyarrow.Table"),
    ]
    for command, value, text in REFUSED + (only_dask if worker == OF_DASK else []):
        with pytest.raises(Exception, match=re.escape(text)):
            mixed.result(command, value, worker)
