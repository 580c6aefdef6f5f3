"""Tests of gdask's shuffle runs against Dask's, connected by function calls instead of a cluster."""

from __future__ import annotations

import asyncio
import errno
import gc
import math
import os
import pickle
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from distributed.shuffle._exceptions import P2POutOfDiskError, ShuffleClosedError
from distributed.shuffle._limiter import ResourceLimiter
from distributed.shuffle._rechunk import ArrayRechunkSpec
from distributed.shuffle._shuffle import DataFrameShuffleSpec
from distributed.utils import sync
from tornado.ioloop import IOLoop

from gdask_tasks import shards, shardstore
from gdask_tasks.shardstore import Budget

ROWS, OUTPUTS = 60, 5
N = np.arange(ROWS)
AMPLE, NO_ROOM = Budget(1 << 30, math.inf), Budget(0, math.inf)


class Workers:
    """Two workers' runs of one shuffle. A budget of None means a Dask worker."""

    def __init__(self, loop: IOLoop, directory: Path, spec: Any, budgets: tuple[Budget | None, ...]) -> None:
        self.loop, self.runs = loop, {}
        self.sent = 0  # bytes
        self.executor = ThreadPoolExecutor(1)
        self.worker_for = {partition: spec.pick_worker(partition, "ab") for partition in spec.output_partitions}
        for address, budget in zip("ab", budgets):
            (directory / address).mkdir(parents=True)
            sync(loop, self.start, address, str(directory / address), spec, budget)

    async def start(self, address: str, directory: str, spec: Any, budget: Budget | None) -> None:
        worker = SimpleNamespace(
            local_directory=directory, address=address, rpc=self.rpc, digest_metric=lambda *_: None, scheduler=None, loop=self.loop
        )
        plugin = SimpleNamespace(
            worker=worker, _executor=self.executor, memory_limiter_disk=ResourceLimiter(None), memory_limiter_comms=ResourceLimiter(None)
        )
        self.runs[address] = spec.create_run_on_worker(1, None, self.worker_for, plugin)
        if budget:
            shards.speed_up(self.runs[address], directory, budget)

    def rpc(self, address: str) -> Any:
        async def receive(data: Any, **_: Any) -> Any:
            message = pickle.dumps(data.data)
            self.sent += len(message)
            return await self.runs[address].receive(pickle.loads(message))

        return SimpleNamespace(shuffle_receive=receive)

    def transfer(self, inputs: list[tuple[Any, Any]]) -> Workers:
        for i, (partition_id, data) in enumerate(inputs):
            self.runs["ab"[i % 2]].add_partition(data, partition_id)
        for run in self.runs.values():
            sync(self.loop, run.inputs_done)
        return self

    def outputs(self) -> list[Any]:
        return [self.runs[address].get_output_partition(partition, "key") for partition, address in self.worker_for.items()]

    def held(self) -> int:
        return sum(run.store.held_bytes for run in self.runs.values())

    def close(self) -> None:
        for run in self.runs.values():
            sync(self.loop, run.close)
        self.executor.shutdown()


Start = Callable[..., Workers]


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    for module, name in (shards, "SMALL_SHARD"), (shardstore, "MIN_FILE_SIZE"), (shardstore, "LARGE_SHARD"):
        monkeypatch.setattr(module, name, 0)  # small tables take the path of large ones
    monkeypatch.setattr(shards, "HANDSHAKE_TIMEOUT", 600)
    loop: Any = IOLoop(make_current=False)
    thread = threading.Thread(target=loop.start)
    thread.start()
    started: list[Workers] = []

    def start(spec: Any, *budgets: Budget | None) -> Workers:
        started.append(Workers(loop, tmp_path / str(len(started)), spec, budgets))
        return started[-1]

    yield start
    for workers in started:
        workers.close()
    loop.add_callback(loop.stop)
    thread.join()
    loop.close()


def split(table: pd.DataFrame) -> list[pd.DataFrame]:
    return [table.iloc[:20], table.iloc[20:20], table.iloc[20:21], table.iloc[21:]]


def shuffle_of(parts: list[pd.DataFrame], wanted: Any = OUTPUTS, drop: bool = True) -> tuple[Any, list[tuple[int, Any]]]:
    """Return a spec and its inputs, in reverse order. Output 2 is empty, and output 4 has one row."""
    parts = [part.assign(_to=np.resize(np.array([3, 0, 1, 0], "int8"), len(part)) + (len(part) == 1)) for part in parts]
    spec = DataFrameShuffleSpec("id", True, OUTPUTS, "_to", parts[0].iloc[:0], wanted, drop)  # type: ignore[arg-type]
    return spec, list(enumerate(parts))[::-1]


def assert_same(found: list[Any], expected: list[Any]) -> None:
    for output, wanted in zip(found, expected, strict=True):
        pd.testing.assert_frame_equal(output, wanted, check_exact=True, check_index_type=True, check_column_type=True)
        assert output.attrs == wanted.attrs


def some(values: Any) -> list[Any]:
    return [None if i % 7 == 3 else value for i, value in enumerate(values)]


WORDS, TIMES = [f"word {i % 9}" for i in N], pd.date_range("2020-03-28", periods=ROWS, freq="h")
PLAIN = pd.DataFrame({"x": N / 3, "text": pd.array(some(WORDS), "string[pyarrow]")})
TABLES = {  # Dask shuffles these correctly; test_shard_values.py has the others
    "numpy": split(pd.DataFrame({
        "f8": np.array(some(N / 3), float), "f4": N.astype("f4"), "inf": np.where(N % 2, np.inf, -np.inf), "i1": N.astype("i1"),
        "u8": N.astype("u8") + np.uint64(1 << 63), "flag": N % 3 == 0, "time": pd.to_datetime(some(TIMES)), "seconds": TIMES.as_unit("s"),
        "span": pd.to_timedelta(some(TIMES - TIMES[0])),
    })),
    "strided": split(pd.DataFrame(np.arange(3.0 * ROWS).reshape(ROWS, 3), columns=[*"abc"], copy=False)[::-1]),
    "nullable": split(pd.DataFrame({name: pd.array(some((N % 2).tolist()), name) for name in ("Int16", "Float64", "boolean")})),
    "arrow": split(pd.DataFrame({
        "int": pd.array(some(N), "int64[pyarrow]"), "date": pd.array(some(TIMES.date), pd.ArrowDtype(pa.date32())),
        "bytes": pd.array(some(map(str.encode, WORDS)), pd.ArrowDtype(pa.binary())),
    })),
    "strings": split(PLAIN),
    "kinds of strings": split(PLAIN.assign(python=pd.array(WORDS, "string[python]"))),
    "objects": split(pd.DataFrame({"text": WORDS, "number": range(ROWS), "nothing": None, "date": TIMES.date}, dtype=object)),
    "categories": split(pd.DataFrame({"x": pd.Categorical(some(WORDS)), "y": pd.Categorical(N % 3, [2, 0, 1, 7], ordered=True)})),
    "extensions": split(pd.DataFrame({
        "zone": TIMES.tz_localize("UTC").tz_convert("Europe/Paris"), "period": TIMES.to_period("D"), "range": pd.interval_range(0, ROWS),
    })),
    "time index": split(PLAIN.set_index(TIMES.tz_localize("UTC").rename("at"))),
    "string index": split(PLAIN.set_index("text", drop=False)),
    "category index": split(PLAIN.set_index(pd.CategoricalIndex(WORDS))),
    "index named like a column": split(PLAIN.set_index("x", drop=False)),
    "MultiIndex": split(PLAIN.set_index([N // 4, "text", pd.Index(some(N / 2), name="half")], drop=False)),
    "only an index": split(PLAIN[[]]),
}  # fmt: skip


@pytest.mark.parametrize("name", TABLES)
def test_outputs_match_dask(start: Start, name: str) -> None:
    spec, inputs = shuffle_of(TABLES[name])
    assert_same(start(spec, AMPLE, NO_ROOM).transfer(inputs).outputs(), start(spec, None, None).transfer(inputs).outputs())


def test_dask_worker_gets_dask_format(start: Start) -> None:
    spec, inputs = shuffle_of(split(PLAIN))
    assert_same(start(spec, AMPLE, None).transfer(inputs).outputs(), start(spec, None, None).transfer(inputs).outputs())


@pytest.mark.parametrize("options", [{"wanted": (0, 4)}, {"wanted": (2,)}, {"drop": False}])
def test_output_subset_with_kept_column(start: Start, options: dict[str, Any]) -> None:
    spec, inputs = shuffle_of(split(PLAIN), **options)
    assert_same(start(spec, AMPLE, AMPLE).transfer(inputs).outputs(), start(spec, None, None).transfer(inputs).outputs())


def test_schemas_differ_between_partitions(start: Start) -> None:
    first = pd.DataFrame({"x": N, "z": pd.Categorical(["a"] * ROWS)})
    second = pd.DataFrame({"z": pd.Categorical(WORDS), "x": np.array(some(N / 2), float)})
    spec, inputs = shuffle_of([first, second])
    found, expected = (start(spec, budget, budget).transfer(inputs).outputs() for budget in (AMPLE, None))
    for output, wanted in zip(found, expected, strict=True):  # in Dask, the order of columns and categories depends on timing
        pd.testing.assert_frame_equal(output, wanted, check_like=True, check_categorical=False)


def test_inputs_mixed_sizes_and_duplicates(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shards, "SMALL_SHARD", 300)
    spec, inputs = shuffle_of([PLAIN, PLAIN[:4], PLAIN[::-1], PLAIN[:1], PLAIN[:8]])
    workers = start(spec, AMPLE, AMPLE).transfer(inputs + inputs)  # each is sent by both workers
    assert {label is None for label in workers.runs["a"].store.labels} == {True, False}
    assert_same(workers.outputs(), start(spec, None, None).transfer(inputs).outputs())


LARGE = pd.concat([PLAIN] * 200, ignore_index=True)
LARGE_BYTES = int(LARGE.memory_usage().sum())


def open_files() -> int:
    gc.collect()
    return len(shardstore._descriptors)


@pytest.mark.parametrize("budget", [AMPLE, NO_ROOM])
@pytest.mark.parametrize("place", ["same machine", "other machine", "other container"])
def test_content_sent_if_files_inaccessible(start: Start, monkeypatch: pytest.MonkeyPatch, place: str, budget: Budget) -> None:
    spec, inputs = shuffle_of([LARGE, LARGE])
    workers = start(spec, budget, budget)
    if place == "other machine":
        workers.runs["a"].machines["b"] = workers.runs["b"].machines["a"] = "elsewhere"
    if place == "other container":
        monkeypatch.setattr(shardstore.File, "handle", lambda file: ("/proc/self/fd/0", "another file", file.in_memory))
    assert_same(workers.transfer(inputs).outputs(), start(spec, None, None).transfer(inputs).outputs())
    assert (workers.sent < LARGE_BYTES / 10) == (place == "same machine" and bool(shardstore.machine()))
    assert (workers.held() > 0) == (budget is AMPLE)


def test_release_memory_keeps_outputs_readable(start: Start) -> None:
    before = open_files()
    for table in LARGE, LARGE.assign(kind=pd.Categorical(WORDS * 200)):
        spec, inputs = shuffle_of([table, table[:1]])
        workers = start(spec, AMPLE, AMPLE).transfer(inputs)
        first = workers.outputs()
        assert workers.held() > LARGE_BYTES
        assert not any(run.store.files for run in workers.runs.values())
        shardstore.release_memory()
        assert workers.held() == 0
        second = workers.outputs()
        assert_same(second, first)
        workers.close()
        assert open_files() <= before  # the outputs refer to no segment
        with pytest.raises(ShuffleClosedError):
            workers.runs["a"].stored(0)


@pytest.mark.parametrize("budget", [Budget(LARGE_BYTES, math.inf), Budget(LARGE_BYTES * shardstore.SHORT_SHARE, 0)])
def test_small_shards_within_budget(start: Start, monkeypatch: pytest.MonkeyPatch, budget: Budget) -> None:
    monkeypatch.setattr(shardstore, "LARGE_SHARD", 1 << 30)
    spec, inputs = shuffle_of([LARGE] * 4)
    workers = start(spec, budget, budget).transfer(inputs)
    assert workers.held() <= LARGE_BYTES
    assert_same(workers.outputs(), start(spec, None, None).transfer(inputs).outputs())


def test_disk_full(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: Any) -> int:
        raise OSError(errno.ENOSPC, "full")

    spec, inputs = shuffle_of(split(PLAIN))
    workers = start(spec, AMPLE, AMPLE).transfer(inputs)
    expected = workers.outputs()
    monkeypatch.setattr(os, "pwritev", fail)
    shardstore.release_memory()
    assert_same(workers.outputs(), expected)
    with pytest.raises(P2POutOfDiskError):
        start(spec, NO_ROOM, NO_ROOM).transfer(inputs)


def test_short_writes_and_no_spare_descriptors(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    spec, inputs = shuffle_of(split(PLAIN))
    expected = start(spec, None, None).transfer(inputs).outputs()
    monkeypatch.setattr(os, "pwritev", lambda file, frames, offset: os.pwrite(file, b"".join(frames)[:100], offset))
    assert_same(start(spec, NO_ROOM, NO_ROOM).transfer(inputs).outputs(), expected)
    monkeypatch.setattr(shardstore, "has_descriptors", lambda: False)
    before = open_files()
    assert_same(start(spec, AMPLE, AMPLE).transfer(inputs).outputs(), expected)
    assert open_files() <= before


def test_transfer_not_blocked_by_frozen_worker(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shards, "HANDSHAKE_TIMEOUT", 0)
    spec, inputs = shuffle_of(split(PLAIN))
    workers = start(spec, AMPLE, AMPLE)
    workers.runs["a"].handshake = lambda address: asyncio.Event().wait()
    assert_same(workers.transfer(inputs).outputs(), start(spec, None, None).transfer(inputs).outputs())


GRID = np.arange(48.0).reshape(6, 8)
ARRAYS = {
    "floats": GRID, "Fortran order": np.asfortranarray(GRID), "times": GRID.astype("M8[s]"), "objects": GRID.astype(str).astype(object),
    "masked": np.ma.masked_less(GRID, 5),
}  # fmt: skip


@pytest.mark.parametrize("new", [((2, 0, 4), (8,)), ((3, 3), (4, 4))])
@pytest.mark.parametrize("name", ARRAYS)
def test_rechunk_matches_dask(start: Start, name: str, new: Any) -> None:
    inputs = [((0, i), ARRAYS[name][:, 4 * i : 4 * i + 4]) for i in range(2)]
    spec, in_memory = (ArrayRechunkSpec("id", disk, new, ((6,), (4, 4))) for disk in (True, False))  # type: ignore[arg-type]
    expected = start(spec, None, None).transfer(inputs).outputs()
    for workers in start(spec, AMPLE, AMPLE), start(spec, NO_ROOM, NO_ROOM), start(spec, AMPLE, None), start(in_memory, NO_ROOM, NO_ROOM):
        for output, wanted in zip(workers.transfer(inputs).outputs(), expected, strict=True):
            assert (type(output), output.dtype, output.shape) == (type(wanted), wanted.dtype, wanted.shape)
            assert output.tolist() == wanted.tolist()
            assert output.flags.writeable
    assert not hasattr(workers.runs["a"], "store")
