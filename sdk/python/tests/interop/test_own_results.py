"""Tests that a result belongs to its call: other tasks, calls and exceptions cannot change it."""

import asyncio
import collections
import os
import uuid

import dask
import dask.array as da
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from dask._task_spec import Task, TaskRef

import gdask

REFUSED = "key x already belongs to a different call; use another key"


@pytest.fixture(scope="module")
def cluster():
    with gdask.LocalCluster(n_workers=1, threads_per_worker=1, host="127.0.0.1", dashboard_address=None) as started:
        yield started


@pytest.fixture
def client(cluster):
    with gdask.Client(cluster) as connected:
        yield connected
        connected.cancel([gdask.Future(key, connected) for key in list(connected.futures)], force=True)


@pytest.mark.parametrize("statement", ["f['a'] = 2", "f['a'] *= 2", "f.loc[0, 'a'] = 2", "f.index.name = 'i'", "f.drop(0, inplace=True)"])
@pytest.mark.parametrize("nested", [False, True])
def test_task_cannot_change_stored_frame(client, statement, nested):
    frame = pd.DataFrame({"a": [1] * 1000})
    pair = collections.namedtuple("pair", "first second")
    find = (lambda value: value["k"][1].second) if nested else (lambda value: value)
    value = {"k": [0, pair(1, frame)]} if nested else frame

    def change(value, _=None):
        assert find(value).equals(pd.DataFrame({"a": [1] * 1000})) and find(value).index.name is None
        exec(statement, {"f": find(value)})

    stored = client.submit(lambda: value, pure=False)
    for _ in range(2):
        client.submit(change, stored, pure=False).result()
    dask.compute(*(dask.delayed(change)(value, i) for i in range(30)))


def test_fused_steps_get_their_own_frames(client):
    def double(part):
        part["a"] = part["a"] * 2
        return part

    table = dd.from_pandas(pd.DataFrame({"a": [1] * 10}), npartitions=2) + 0
    first, second = (table.map_partitions(function, meta=table._meta.copy()).a for function in (double, lambda part: double(part) + 0))
    assert (first + second).sum().compute() == 40

    steps = Task("a", pd.DataFrame, {"a": [1]}), Task("b", double, TaskRef("a")), Task("c", double, TaskRef("a"))
    fused = Task.fuse(*steps, Task("d", pd.DataFrame.add, TaskRef("b"), TaskRef("c")), key="fused")
    assert client.get({"fused": fused}, "fused").a[0] == 4


def test_other_state_is_still_shared(client):
    class Table(pd.DataFrame):
        pass

    def make():
        table = Table({"a": [1]})
        table.source = "file"
        return {"table": table, "log": []}

    stored = client.submit(make)
    client.submit(lambda value: value["log"].append(1), stored).result()
    seen = client.submit(lambda value: (value["log"], type(value["table"]).__name__, value["table"].source), stored)
    assert seen.result() == ([1], "Table", "file")

    class Holder:
        def __init__(self, value):
            self.table = value["table"]

        def double(self):
            self.table["a"] *= 2
            return self.table.a[0]

    actor = client.submit(Holder, stored, actor=True).result()
    assert [actor.double().result() for _ in range(2)] == [2, 4]


SUBMISSIONS = {
    "submit": lambda client, n: client.submit(abs, n, key="x"),
    "map": lambda client, n: client.map(abs, [n], key=["x"])[0],
    "dask_key_name": lambda client, n: client.compute(dask.delayed(abs)(dask.delayed(abs)(n), dask_key_name="x")),
    "name": lambda client, n: client.compute(dask.delayed(abs, pure=True)(dask.delayed(n, name="x"))),
    "graph": lambda client, n: client.get({"x": n, "y": (abs, "x")}, "y", sync=False),
}


@pytest.mark.parametrize("submit", SUBMISSIONS.values(), ids=SUBMISSIONS)
def test_named_key_is_refused_for_other_call(cluster, client, submit):
    first = submit(client, 1)
    assert first.result() == submit(client, 1).result() == 1
    with pytest.raises(ValueError, match=REFUSED):
        submit(client, 2).result()

    with gdask.Client(cluster, set_as_default=False) as other:
        refused = submit(other, 2)
        with pytest.raises(ValueError, match=REFUSED):
            refused.result()
        assert submit(other, 1).result() == 1
    assert first.result() == 1


def test_map_refuses_one_key_for_two_calls(client):
    with pytest.raises(ValueError, match="different call of this map"):
        client.map(abs, [-3, -4], key=["twice", "twice"])
    assert client.gather(client.map(abs, [-3, -3], key=["twice", "twice"])) == [3, 3]


def test_named_key_with_a_longer_hash_is_refused(client):
    key = "run-" + "3f78" * 10
    first = client.submit(abs, -1, key=key)
    with pytest.raises(ValueError, match="already belongs to a different call"):
        client.submit(abs, -2, key=key)
    assert first.result() == 1


def test_named_key_with_uuid_is_refused(client):
    key = f"x-{uuid.uuid4()}"
    first = client.submit(abs, 1, key=key)
    with pytest.raises(ValueError, match="different call"):
        client.submit(abs, 2, key=key)
    assert first.result() == 1


@pytest.mark.parametrize("submit", SUBMISSIONS.values(), ids=SUBMISSIONS)
def test_released_key_is_free(client, submit):
    assert [submit(client, n).result() for n in range(5)] == list(range(5))


def test_key_is_free_after_cancellation_or_in_garbage(client):
    first = client.submit(abs, 1, key="x")
    first.cancel()
    cycle = [client.submit(abs, 2, key="x")]
    cycle.append(cycle)
    del cycle
    assert client.submit(abs, 3, key="x").result() == 3


def test_released_key_is_free_while_its_graph_lives(client):
    x, y = client.get({"x": 1, "y": 2}, ["x", "y"], sync=False)
    del x
    assert client.get({"x": 3, "y": 2}, ["x", "y"]) == [3, y.result()]


def test_graphs_share_named_keys_in_any_form(client):
    source = da.from_array(np.arange(8), chunks=4, name="source")
    named = (source + 1).map_blocks(np.negative, name="named")
    held = [named.sum().persist(), dask.persist(source, named), named.persist(optimize_graph=False)]
    assert (named * 2).sum().compute() == 2 * held[0].compute() == -72
    assert named[1:3].compute().tolist() == [-2, -3]

    table = dd.from_pandas(pd.DataFrame({"a": range(4)}), npartitions=2)
    for collection in (named, table.a + 1):
        key = f"size{len(collection)}"
        sizes = [client.compute(dask.delayed(len)(collection, dask_key_name=key)) for _ in range(2)]
        assert client.gather(sizes) == [len(collection)] * 2


def test_base_exception_fails_only_its_future(client):
    class Custom(BaseException):
        pass

    class Raiser:
        def plain(self, kind):
            raise kind

        async def coroutine(self, kind):
            raise kind

    pid = client.submit(os.getpid).result()
    actor = client.submit(Raiser, actor=True).result()
    for kind in SystemExit, KeyboardInterrupt, asyncio.CancelledError, GeneratorExit, Custom:
        for name in "plain", "coroutine":
            for future in client.submit(getattr(Raiser, name), None, kind), getattr(actor, name)(kind):
                with pytest.raises(RuntimeError, match=f"the task raised {kind.__name__}"):
                    future.result(60)
    assert client.submit(os.getpid, pure=False).result() == pid
