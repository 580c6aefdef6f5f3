"""Tests that gdask.Client builds every graph itself, with the program's current modules and settings."""

import importlib
import sys

import dask
import dask.array
import dask.bag
import dask.dataframe
import distributed
import numpy
import pandas
import pytest

import gdask

MODEL = """
class Line:
    def __init__(self, *parameters):
        self.parameters = parameters

    def __getstate__(self):
        return self.parameters[:{count}]

    def __setstate__(self, state):
        self.parameters = state

    def __call__(self, x):
        return x * sum(self.parameters)
"""


@pytest.fixture(scope="module")
def client():
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("GDASK_PYTHON", "/no/python/on/the/scheduler")
        cluster = gdask.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None)
    with cluster, gdask.Client(cluster) as client:
        yield client


def annotations(*_):
    worker = distributed.get_worker()
    return [dict(worker.state.tasks[worker.get_current_task()].annotations or {})]


def test_modules_added_and_reloaded(client, tmp_path, monkeypatch):
    def load():
        sys.path.insert(0, str(tmp_path))
        importlib.invalidate_caches()
        importlib.reload(importlib.import_module("edited_model"))

    monkeypatch.setattr(sys, "path", list(sys.path))
    for count, wanted in ((1, 8), (2, 28)):
        (tmp_path / "edited_model.py").write_text(MODEL.format(count=count) + "#" * count)  # a new size invalidates the bytecode
        load()
        client.run(load)
        assert dask.array.ones(4, chunks=2).map_blocks(sys.modules["edited_model"].Line(2, 5)).sum().compute() == wanted


def test_config_applied_at_submit(client):
    def first_step_is_a_task(name):
        first = dask.array.ones(4, chunks=4, name=name)
        first[1:].sum().compute()
        return bool(client.story((first.name, 0)))

    assert not first_step_is_a_task("fused")
    with dask.config.set({"optimization.fuse.active": False}):
        assert first_step_is_a_task("unfused")


def test_shuffle_without_scheduler_python(client):
    table = pandas.DataFrame({"x": range(1000), "y": [i % 7 for i in range(1000)]})
    left, right = (dask.dataframe.from_pandas(table, npartitions=n) for n in (5, 3))
    values = numpy.arange(600).reshape(10, 6, 10)
    with dask.config.set({"dataframe.shuffle.method": "p2p", "array.rechunk.method": "p2p"}):
        merged = left.merge(right, on="x", broadcast=False).compute()
        rechunked = dask.array.from_array(values, chunks=(2, 6, 10)).rechunk((10, 2, 5)).persist()
    pandas.testing.assert_frame_equal(merged.sort_values("x", ignore_index=True), table.merge(table, on="x"))
    assert (rechunked.compute() == values).all()
    assert len({worker for workers in client.who_has(distributed.futures_of(rechunked)).values() for worker in workers}) == 2


def test_annotations_precedence(client):
    with dask.annotate(priority=1, shade=lambda key: key[1]):
        layered = dask.bag.from_sequence([1, 2], npartitions=2).map_partitions(annotations)
    plain = dask.bag.from_sequence([3], npartitions=1).map_partitions(annotations)
    with dask.config.set({"optimization.fuse.active": False}), dask.annotate(priority=3, team="blue"):
        layered, plain = client.persist([layered, plain], priority=2, optimize_graph=False)
    assert layered.compute() == [{"priority": 1, "shade": shade, "team": "blue"} for shade in (0, 1)]
    assert plain.compute() == [{"priority": 2, "team": "blue"}]


def test_graph_build_error_fails_futures(client):
    future = client.get({"a": (abs, "b"), "b": (abs, "a")}, "a", sync=False)
    with pytest.raises(RuntimeError, match="Cycle"):
        future.result()
    with pytest.raises(ValueError, match="finite"):
        client.submit(abs, -1, priority=float("inf")).result()
    assert client.submit(abs, -2).result() == 2


def test_large_graph_warning_ignores_small_tasks(client, recwarn):
    with dask.config.set({"distributed.admin.large-graph-warning-threshold": "20 kB"}):
        assert dask.array.ones(200, chunks=1).sum().compute() == 200
        assert not recwarn
        assert dask.array.from_array(numpy.ones(10_000), chunks=5_000).sum().compute() == 10_000
    assert "Sending large graph" in str(recwarn.pop().message)


def test_computations_record_code(client):
    with dask.config.set({"distributed.diagnostics.computations.nframes": 1}):
        [frame] = client._gdask.submissions._source_frames()
    assert "def test_computations_record_code" in frame.code
