"""Tests that submit and map, which the gdask client sends without a graph, have the same semantics as in Dask."""

from __future__ import annotations

import asyncio
import collections
import gc
import importlib
import os
import socket
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Iterator
from operator import add
from typing import Any

import cloudpickle
import dask
import dask.array
import dask.task_spec
import distributed
import numpy
import pytest

import gdask
from conftest import until
from gdask._fast import functions
from gdask_compat.crashsafequeues import Coordinator
from gdask_pickle import size_of


@pytest.fixture(scope="module")
def cluster() -> Iterator[gdask.LocalCluster]:
    with gdask.LocalCluster(n_workers=2, threads_per_worker=1, resources={"licence": 1}) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: gdask.LocalCluster) -> Iterator[gdask.Client]:
    with gdask.Client(cluster) as client:
        client.wait_for_workers(2)
        yield client


class Sent:
    """Records the messages that submit calls."""

    def __init__(self, client: gdask.Client, monkeypatch: pytest.MonkeyPatch) -> None:
        self.graphs: list[dict[str, Any]] = []
        send = client._send_to_scheduler

        def record(message: dict[str, Any]) -> None:
            if message["op"] == "update-graph":
                self.graphs.append(message)
            send(message)

        monkeypatch.setattr(client, "_send_to_scheduler", record)

    def were_short(self) -> list[bool]:
        return ["gdask_tasks" in message for message in self.graphs]


@pytest.fixture
def sent(client: gdask.Client, monkeypatch: pytest.MonkeyPatch) -> Sent:
    return Sent(client, monkeypatch)


def double(x: Any) -> Any:
    return 2 * x


def test_submit_without_graph(client: gdask.Client, sent: Sent) -> None:
    assert client.submit(double, 4).result() == 8
    assert client.gather(client.map(double, range(100))) == list(range(0, 200, 2))
    assert client.submit(lambda x, *, y: x - y, 5, y=3).result() == 2
    assert sent.were_short() == [True, True, True]


@pytest.mark.parametrize("value", [
    None, True, 1.5, "text", b"bytes", (1, (2, 3)), [1, [2]], {"a": 1, "b": (2,)}, {1, 2}, frozenset([3]), 2**100, numpy.float32(1.5),
    "long" * 1000, double, ValueError("a value"), range(3),
], ids=repr)  # fmt: skip
def test_result_type_preserved(client: gdask.Client, value: Any) -> None:
    result = client.submit(lambda: value, pure=False).result()
    assert type(result) is type(value)
    assert repr(result) == repr(value) or callable(value)


def test_result_arrays(client: gdask.Client) -> None:
    for shape in [(), (3,), (300, 300)]:
        result = client.submit(numpy.ones, shape, "i2").result()
        assert result.dtype == "i2" and result.shape == shape and result.flags.writeable and result.sum() == result.size


def test_result_copied_per_caller(client: gdask.Client) -> None:
    future = client.submit(list, (1, 2))
    future.result().append(3)
    assert future.result() == client.gather([future])[0] == client.gather(future) == [1, 2]


def test_gather_order_mixed_sizes(client: gdask.Client) -> None:
    results = client.gather(client.map(lambda i: "x" * i, [3, 5000, 0, 6000, 1]))
    assert [len(result) for result in results] == [3, 5000, 0, 6000, 1]
    nested = client.submit(double, 21)
    assert client.gather({"a": [nested], "b": (nested, 1)}) == {"a": [42], "b": (42, 1)}
    assert client.gather([]) == []


Pair = collections.namedtuple("Pair", "left right")


@pytest.mark.parametrize("sizes", [(5, 6), (5, 5000), (5000, 5001)])
@pytest.mark.parametrize("shape", [
    Pair, lambda a, b: [("a", a), ("b", b)], lambda a, b: [[a], [b]], lambda a, b: {"k": Pair([a], {b})}, lambda a, b: [a, 7, b, a],
])  # fmt: skip
def test_gather_preserves_shape(client: gdask.Client, shape: Any, sizes: tuple[int, int]) -> None:
    result, wanted = client.gather(shape(*client.map(bytes, sizes))), shape(*map(bytes, sizes))
    assert (result, type(result)) == (wanted, type(wanted))


def test_gather_timeout_removes_callbacks(client: gdask.Client) -> None:
    future = client.submit(double, 5, resources={"missing": 1}, pure=False)

    async def poll() -> None:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(client.gather([future], asynchronous=True), 0.01)

    client.sync(poll)
    assert not future._state._callbacks


def test_release_then_resubmit(client: gdask.Client, tmp_path: Any) -> None:
    def read(path: str) -> str:
        with open(path) as file:
            return file.read()

    path = tmp_path / "content"
    lazy = dask.delayed(read, pure=True)(str(path))
    calls = [
        lambda: client.submit(read, str(path)).result(), lambda: client.submit(read, str(path), key="same", retries=1).result(),
        lambda: client.gather(client.map(read, [str(path)]))[0], lambda: lazy.compute(scheduler=client),
    ]  # fmt: skip
    for number, call in enumerate(call for call in calls for _ in range(10)):
        path.write_text(str(number))
        assert call() == str(number)


def test_sync_drops_arguments(client: gdask.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    async def use(_: object) -> None:
        pass

    passed: list[Any] = []
    original = distributed.utils.sync

    def sync(*args: Any, **options: Any) -> Any:
        passed.append(args)  # like an event loop that is preempted after it has woken the caller
        return original(*args, **options)

    monkeypatch.setattr(distributed.utils, "sync", sync)
    future = client.submit(abs, -1)
    reference = weakref.ref(future)
    client.sync(use, future)
    del future

    assert passed
    until(lambda: reference() is None, what="the end of the future")


def test_release_ignores_stale_result(client: gdask.Client) -> None:
    client.submit(double, 1, key="reused", resources={"missing": 1}).release()
    future = client.submit(double, 2, key="reused", resources={"missing": 1})
    client._gdask.lives.handle_finished(key="reused", gdask_value=cloudpickle.dumps(2))
    assert future._state.small_result is None


def test_submit_preserves_shared_objects(client: gdask.Client) -> None:
    scope: dict[str, Any] = {"__name__": "__main__", "MISSING": object(), "flag": 0}
    exec("def is_missing(x): return x is MISSING\ndef get(): return flag\ndef put(g):\n global flag\n flag = 1\n return g()", scope)
    assert client.gather(client.map(scope["is_missing"], [scope["MISSING"], object()], pure=False)) == [True, False]
    assert client.submit(scope["put"], scope["get"]).result() == 1


def test_submit_registered_modules_by_value(client: gdask.Client, tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "only_on_the_client.py").write_text("class Thing:\n    size = 7\n")
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("only_on_the_client")
    cloudpickle.register_pickle_by_value(module)
    try:
        assert client.submit(getattr, module.Thing(), "size").result() == 7
        assert dask.delayed(lambda things: things[0].size)([module.Thing()]).compute(scheduler=client) == 7
    finally:
        cloudpickle.unregister_pickle_by_value(module)


def test_submit_rejects_unsendable_keys(client: gdask.Client) -> None:
    for key in ("name-\udcff", ("name", 2**70)):
        with pytest.raises(ValueError, match="invalid key"):
            client.submit(double, 1, key=key)
    inner = ("inner", numpy.int64(1))
    assert client.get({inner: (double, 4), "outer": (double, dask.task_spec.TaskRef(inner))}, "outer") == 16


def test_graph_small_results_inlined(client: gdask.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_: Any, **__: Any) -> None:
        raise AssertionError("a result was fetched")

    monkeypatch.setattr(distributed.Client, "_gather", fail)
    values = dask.delayed(lambda: 4)(), dask.delayed(lambda: [1])()
    assert dask.compute(*values) == (4, [1])
    assert client.compute(dask.delayed(lambda: "text")()).result() == "text"


def test_graph_rejected_leaves_no_futures(client: gdask.Client) -> None:
    with pytest.raises(TypeError, match="key"):
        client.get({b"x": 1}, b"x")
    assert b"x" not in client.futures


def test_submit_nested_futures(client: gdask.Client, sent: Sent) -> None:
    one, two = client.submit(double, 0.5), client.submit(double, 1)
    assert client.submit(add, one, two).result() == 3
    assert client.submit(lambda nested: sum(nested["a"][0]) + nested["b"], {"a": [(one, two)], "b": one}).result() == 4
    assert client.gather(client.map(add, [one, two], [two, two])) == [3, 4]
    assert client.submit(lambda *, x: x, x=[one]).result() == [1]
    assert all(sent.were_short())


def test_submit_collection_arguments(client: gdask.Client) -> None:
    def compute(lazy: Any) -> Any:
        return lazy.compute(scheduler="synchronous")

    assert client.submit(compute, dask.delayed(double)(3)).result() == 6


def test_delayed_without_graph(client: gdask.Client, sent: Sent) -> None:
    future, shared = client.submit(double, 1), dask.delayed({"a": [1, 2]})
    first, second = dask.delayed(lambda x: (x, -x), nout=2)(future)
    unused, total = dask.delayed(pytest.fail)(), dask.delayed(sum)([first, double(second), shared["a"][1]])
    assert dask.compute(total, {"key": [shared]}, scheduler=client) == (0, {"key": [{"a": [1, 2]}]})
    assert client.compute(total + 1, retries=1).result() == 1
    assert client.persist(dask.delayed(double)(total + 2)).compute(scheduler=client) == 4
    assert all(sent.were_short()) and not client.story(unused.key)


def test_delayed_order_matches_dask(client: gdask.Client, sent: Sent) -> None:
    level = [dask.delayed(double)(i) for i in range(16)]
    while len(level) > 1:
        level = [dask.delayed(add)(*level[i : i + 2]) for i in range(0, len(level), 2)]
    assert level[0].compute(scheduler=client) == 240
    [message] = sent.graphs
    assert {task["key"]: task.get("order", 0) for task in message["gdask_tasks"]} == dask.order.order(dict(level[0].dask))


def test_delayed_annotations(client: gdask.Client, sent: Sent) -> None:
    with dask.annotate(color="red"):
        annotated = dask.delayed(lambda: distributed.get_worker().state.tasks[distributed.get_worker().get_current_task()].annotations)()
    assert dask.delayed(dict)(annotated).compute(scheduler=client) == {"color": "red"}
    assert sent.were_short() == [True]


def test_delayed_shuffle_partitions(client: gdask.Client) -> None:
    import dask.array

    with dask.config.set({"array.rechunk.method": "p2p"}):
        columns = dask.array.arange(16, chunks=4).reshape(4, 4).rechunk((4, 1)).to_delayed().ravel()
    assert dask.compute(*(column.sum() for column in columns), scheduler=client) == (24, 28, 32, 36)


def test_keys_deterministic_when_pure(client: gdask.Client) -> None:
    assert client.submit(double, 1).key == client.submit(double, 1).key != client.submit(double, 1, pure=False).key
    assert client.submit(double, 1, key="my-key").key == "my-key"
    assert [f.key for f in client.map(double, range(2), key=["a-1", ("b", 2)])] == ["a-1", ("b", 2)]
    with pytest.raises(TypeError, match="key"):
        client.submit(double, 1, key=b"bytes")


FACTOR = 2


def with_global(x: int) -> int:
    return FACTOR * x


def test_keys_match_dask(client: gdask.Client, cluster: gdask.LocalCluster) -> None:
    functions = [double, with_global, add, lambda x=1, *y, key2=3: x, lambda *x, **y: len(x), numpy.sum]
    with distributed.Client(cluster, set_as_default=False) as other:
        for function in functions:
            for arguments in ({}, {"key2": 3}):
                keys = [c.submit(function, 1, **arguments).key for c in (client, other, client)]
                assert keys[0] == keys[1] == keys[2]


def test_function_current_state_sent(client: gdask.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    scope: dict[str, Any] = {"__name__": "__main__", "factor": 2}
    exec("def scale(x): return factor * x\ndef same(x): return x\ndef other(x): return -x", scope)
    assert client.submit(scope["scale"], 4).result() == 8 and client.submit(scope["same"], 4).result() == 4
    scope["factor"] = 3
    scope["same"].__code__ = scope["other"].__code__
    assert client.submit(scope["scale"], 4).result() == 12 and client.submit(scope["same"], 4).result() == -4


NOTEBOOK = """
import math
import os.path

factor, offsets = 2, [1]

def scale(x: int, power: int = 1) -> int:
    "Uses a variable, a module and a default."
    return factor * math.floor(x) ** power

def call(x: int) -> int:
    return scale(x) + len([os.path.sep for _ in range(1)])

def recurse(x):
    return recurse(x - 1) + 1 if x else 0

def shift(x):
    return x + offsets[0]
"""


def test_function_repickled_on_change(client: gdask.Client) -> None:
    scope: dict[str, Any] = {"__name__": "__main__"}
    exec(NOTEBOOK, scope)
    scale, call, recurse, shift = (scope[name] for name in ("scale", "call", "recurse", "shift"))
    for function in (scale, call, recurse, os.path.join):
        assert functions.pickled(function) is functions.pickled(function) is not None
    assert functions.pickled(shift) is None  # a list can be mutated undetected
    changes = {
        "factor": lambda: scope.update(factor=3),
        "default": lambda: setattr(scale, "__defaults__", (2,)),
        "helper": lambda: exec("def scale(x):\n return -x", scope),
        "offset": lambda: scope["offsets"].insert(0, 5),
    }
    for change in changes.values():
        change()
        local = [function(4) for function in (call, recurse, shift)]
        assert [client.submit(function, 4).result() for function in (call, recurse, shift)] == local
        assert client.submit(call, 4).key == f"call-{dask.base.tokenize(call, {}, 4)}"


def test_function_pickle_freed() -> None:
    scope: dict[str, Any] = {"__name__": "__main__"}
    exec(NOTEBOOK, scope)
    assert all(functions.pickled(scope[name]) for name in ("scale", "call", "recurse"))
    alive = [weakref.ref(scope.pop(name)) for name in ("scale", "call", "recurse")]
    scope.clear()
    gc.collect()
    assert [function() for function in alive] == [None] * 3


def test_submit_options(client: gdask.Client, sent: Sent, tmp_path: Any) -> None:
    addresses = list(client.scheduler_info()["workers"])
    for address in addresses:
        assert client.submit(lambda: distributed.get_worker().address, workers=address, pure=False).result() == address
        anywhere = client.submit(double, 1, workers=["tcp://127.0.0.1:1", address], allow_other_workers=True, pure=False)
        assert anywhere.result() == 2

    def fail_twice(path: str) -> int:
        with open(path, "a") as file:
            file.write(".")
        return 1 // (os.path.getsize(path) // 3)

    assert client.submit(fail_twice, str(tmp_path / "runs"), retries=2).result() == 1
    assert client.submit(double, 3, resources={"licence": 1}).result() == 6
    impossible = client.submit(double, 4, resources={"licence": 2})
    with pytest.raises(distributed.TimeoutError):
        impossible.result(timeout=0.2)
    assert all(sent.were_short())


def test_priority_order(client: gdask.Client) -> None:
    start = distributed.Event("start")
    worker = next(iter(client.scheduler_info()["workers"]))
    busy = client.submit(lambda: distributed.Event("start").wait(), workers=worker, pure=False)
    futures = [client.submit(time.time, workers=worker, priority=priority, pure=False) for priority in (0, 0, 0, 10)]
    last = futures[-1].key
    until(lambda: client.sync(client.scheduler.get_task_status, keys=[last])[last], what="the last task, which the event could overtake")
    start.set()
    order = client.gather(futures)
    assert busy.result() and sorted(order).index(order[3]) <= 1  # the worker had already been sent one task


def test_annotations_match_dask(client: gdask.Client, cluster: gdask.LocalCluster, sent: Sent) -> None:
    def read() -> Any:
        worker = distributed.get_worker()
        return worker.state.tasks[worker.get_current_task()].annotations

    address = next(iter(client.scheduler_info()["workers"]))
    with distributed.Client(cluster, set_as_default=False) as other:
        found = []
        for c in (other, client):
            with dask.annotate(workers=address, mine=(1, ["x"]), priority=3), distributed.span("my span"):
                found.append(c.submit(read, pure=False, priority=4, retries=1).result())
                found[-1]["span"].pop("ids")
    assert found[0] == found[1] and found[1]["mine"][0] == 1
    assert all(sent.were_short())
    with dask.annotate(priority=lambda key: 5):
        assert client.submit(read, pure=False).result()["priority"] == 5


def test_actors(client: gdask.Client) -> None:
    class Counter:
        n = 0

        def increment(self) -> int:
            self.n += 1
            return self.n

    counter = client.submit(Counter, actor=True).result()
    assert [counter.increment().result() for _ in range(3)] == [1, 2, 3]
    values = client.submit(list, (1,), actor=True).result()
    values.append(2).result()
    assert values.copy().result() == [1, 2]


def test_coroutine_functions(client: gdask.Client) -> None:
    async def sleep(x: int) -> tuple[int, bool]:
        await asyncio.sleep(0)
        return x, asyncio.get_running_loop() is distributed.get_worker().loop.asyncio_loop

    assert client.submit(sleep, 3).result() == (3, True)


def test_batches_sent_sequentially(client: gdask.Client, sent: Sent) -> None:
    assert client.gather(client.map(double, range(10), batch_size=4)) == list(range(0, 20, 2))
    assert [len(message["keys"]) for message in sent.graphs] == [4, 4, 2]


def test_large_arguments_warn(client: gdask.Client) -> None:
    with dask.config.set({"distributed.admin.large-graph-warning-threshold": "1 MB"}), pytest.warns(UserWarning, match="large graph"):
        assert client.submit(len, b"x" * 2_000_000).result() == 2_000_000


def test_map_large_keyword_sent_once(client: gdask.Client, sent: Sent) -> None:
    assert client.gather(client.map(lambda i, *, text: len(text) + i, range(20), text="x" * 200_000)) == list(range(200_000, 200_020))
    assert sum(size_of(task["run_spec"].header, task["run_spec"].frames) for task in sent.graphs[0]["gdask_tasks"]) < 300_000


def test_graph_shared_objects_sent_once(client: gdask.Client, cluster: gdask.LocalCluster, sent: Sent) -> None:
    table = numpy.zeros(10_000)

    def count(block: Any) -> Any:
        table[0] += 1  # each task has its own copy
        return block * table[0]

    blocks = dask.array.arange(40, chunks=1).map_blocks(count, meta=numpy.empty(0)) + 1
    held = client.persist(blocks)
    assert sum(size_of(task["run_spec"].header, task["run_spec"].frames) for task in sent.graphs[0]["gdask_tasks"]) < 2 * table.nbytes
    assert client.compute(held).result().tolist() == list(range(1, 41))
    assert client.recreate_task_locally(next(f for f in distributed.futures_of(held) if f.key[1] == 7)).tolist() == [8]
    with distributed.Client(cluster, set_as_default=False) as other:  # through the graph reader
        assert other.compute(blocks + 1).result().tolist() == list(range(2, 42))


def test_sweep_sends_each_large_object_once(client: gdask.Client, cluster: gdask.LocalCluster, sent: Sent) -> None:
    folds = [numpy.full(25_000, n) for n in range(3)]
    models = [{"name": str(n) * 200_000, "calls": []} for n in range(3)]

    def score(fold: Any, *, model: dict[str, Any]) -> Any:
        fold += 1  # each task has its own copies
        model["calls"].append(int(fold[0]))
        return model["name"][0], model["calls"]

    calls = [dask.delayed(score)(fold, model=model) for fold in folds for model in models]
    expected = [(str(model), [fold + 1]) for fold in range(3) for model in range(3)]
    futures = client.compute(calls)
    assert client.gather(futures) == expected
    assert sum(size_of(task["run_spec"].header, task["run_spec"].frames) for task in sent.graphs[0]["gdask_tasks"]) < 6.2 * 200_000

    with distributed.Client(cluster, set_as_default=False) as other:  # through the graph reader
        assert other.gather(other.compute([dask.delayed(score)(fold, model=model) for fold in folds for model in models])) == expected


def test_pickle_error_matches_dask(client: gdask.Client, cluster: gdask.LocalCluster) -> None:
    with distributed.Client(cluster, set_as_default=False) as other, socket.socket() as unsendable:
        errors = []
        for c in (other, client):
            with pytest.raises(Exception) as info:  # the exception type depends on the Dask release
                c.submit(double, unsendable)
            errors.append((info.type, str(info.value).split("double-")[0]))
        assert errors[0] == errors[1]


def test_error_traceback(client: gdask.Client) -> None:
    failed = client.submit(lambda: 1 // 0, pure=False)
    with pytest.raises(ZeroDivisionError) as info:
        failed.result()
    assert info.traceback[-1].name == "<lambda>"
    assert isinstance(failed.exception(), ZeroDivisionError) and failed.status == "error"
    futures = [failed, client.submit(double, 2)]
    with pytest.raises(ZeroDivisionError):
        client.gather(futures)
    assert client.gather(futures, errors="skip") == [4]


def test_gather_stops_at_first_error(client: gdask.Client) -> None:
    never = client.submit(lambda: distributed.Event("never").wait(), pure=False)
    with pytest.raises(ZeroDivisionError):
        client.gather([never, client.submit(lambda: 1 // 0, pure=False)])
    distributed.Event("never").set()


def test_cancel_wakes_waiters(client: gdask.Client) -> None:
    future = client.submit(lambda: distributed.Event("later").wait(), pure=False)
    threading.Timer(0.2, future.cancel).start()
    with pytest.raises(distributed.CancelledError if hasattr(distributed, "CancelledError") else asyncio.CancelledError):
        future.result()
    distributed.Event("later").set()


def test_wait_timeout(client: gdask.Client) -> None:
    future = client.submit(lambda: distributed.Event("timeout").wait(), pure=False)
    with pytest.raises(distributed.TimeoutError):
        future.result(timeout="50 ms")
    distributed.Event("timeout").set()
    assert future.result(timeout=60) is True


def test_submit_from_task(client: gdask.Client) -> None:
    def double(x: Any) -> Any:
        return 2 * x

    def outer(n: int) -> int:
        with distributed.worker_client() as inner:
            return sum(inner.gather(inner.map(double, range(n))))

    def outer2(n: int) -> Any:
        return distributed.get_client().submit(double, n).result()

    assert client.submit(outer, 4).result() == 12
    assert client.submit(outer2, 4.5).result() == 9


def test_wait_for_futures(client: gdask.Client) -> None:
    futures = client.map(double, range(100, 150))
    done, not_done = distributed.wait(futures)
    assert len(done) == 50 and not not_done
    assert sorted(f.result() for f in distributed.as_completed(client.map(double, range(200, 210)))) == list(range(400, 420, 2))
    called = threading.Event()
    client.submit(double, 77).add_done_callback(lambda f: called.set())
    assert called.wait(60)


def test_asynchronous_clients(cluster: gdask.LocalCluster) -> None:
    async def run() -> None:
        async with gdask.Client(cluster.scheduler_address, asynchronous=True, set_as_default=False) as client:
            assert await client.submit(double, 11) == 22
            assert await client.gather(client.map(double, range(3))) == [0, 2, 4]

    asyncio.run(run())


def test_results_freed_with_futures(client: gdask.Client) -> None:
    future = client.submit(double, 1234)
    key = future.key
    assert future.result() == 2468
    del future
    deadline = time.monotonic() + 60
    while key in client.futures:
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_scheduler_plugins_see_short_calls(client: gdask.Client) -> None:
    class Seen(distributed.SchedulerPlugin):
        def update_graph(self, scheduler: Any, *, client: str, keys: Any, tasks: Any, **more: Any) -> None:
            scheduler.log_event("seen", {"client": client, "keys": list(map(str, keys)), "tasks": list(map(str, tasks))})

    client.register_plugin(Seen(), name="seen")
    assert client.submit(double, 1, key="seen-key").result() == 2
    deadline = time.monotonic() + 60
    while not (events := client.get_events("seen")):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    assert events[0][1] == {"client": client.id, "keys": ("seen-key",), "tasks": ("seen-key",)}
    client.unregister_scheduler_plugin("seen")


def test_dask_scheduler_gets_graphs(monkeypatch: pytest.MonkeyPatch) -> None:
    dask_cluster = distributed.LocalCluster(n_workers=1, processes=False, dashboard_address=None)
    with dask_cluster, gdask.Client(dask_cluster, set_as_default=False) as client:
        sent = Sent(client, monkeypatch)
        assert client.submit(double, 4).result() == 8
        assert client.gather(client.map(double, range(3))) == [0, 2, 4]
        assert sent.were_short() == [False, False]


OTHER_RELEASE = """
import distributed

gather = distributed.Client._gather

async def other_gather(self, futures, errors="raise", direct=None, local_worker=None, more=None):
    return await gather(self, futures, errors, direct, local_worker)

distributed.Client._gather = other_gather

import gdask

if __name__ == "__main__":
    with gdask.LocalCluster(n_workers=1) as cluster, gdask.Client(cluster) as client:
        print(hasattr(client, "_takes_tasks"), client.submit(pow, 3, 2).result(), client.gather(client.map(abs, [-1, -2])))
"""


def test_untested_release_sends_graphs(tmp_path: Any) -> None:
    program = tmp_path / "program.py"
    program.write_text(OTHER_RELEASE)
    done = subprocess.run([sys.executable, str(program)], check=False, capture_output=True, text=True)
    assert done.stdout == "False 9 [1, 2]\n", done.stderr


def test_result_leaves_workers_object_alone(client: gdask.Client) -> None:
    here = {"workers": list(client.nthreads())[:1], "pure": False}
    weights = client.submit(numpy.zeros, (2, 100_000), **here)
    layer = client.submit(lambda w: w[0], weights, **here)
    for value in (1, 2):
        client.submit(numpy.ndarray.fill, weights, value, **here).result()
        assert layer.result()[0] == value


def test_span_nests_in_task(client: gdask.Client) -> None:
    def nested_name() -> Any:
        with distributed.span("inner"):
            return dask.get_annotations()["span"]["name"]

    with distributed.span("outer"):
        assert client.submit(nested_name).result() == ("outer", "inner")


def test_cluster_knows_pids(client: gdask.Client, cluster: gdask.LocalCluster) -> None:
    assert {address: worker.pid for address, worker in cluster.scheduler.workers.items()} == client.run(os.getpid)


def test_html_omits_missing_dashboards(client: gdask.Client, cluster: gdask.LocalCluster) -> None:
    with gdask.Client(cluster.scheduler_address, set_as_default=False) as by_address:
        for html in (view._repr_html_() for view in (client, by_address)):
            assert "Worker: " in html and 'href="None"' not in html


@pytest.mark.parametrize("batch", [False, 2])
def test_get_cancelled_during_confirmation(client: gdask.Client, monkeypatch: pytest.MonkeyPatch, batch: Any) -> None:
    queue = distributed.Queue(maxsize=3)
    for item in (client.submit(add, 1, 2, pure=False), "b", "c"):
        queue.put(item)
    confirm = Coordinator._confirm

    async def cancel_get() -> None:
        async def confirm_then_cancel(coordinator: Coordinator, number: Any) -> bool:
            confirmed = await confirm(coordinator, number)
            await queue.put("d")
            get.cancel()
            await asyncio.sleep(0)
            return confirmed

        with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):
            patch.setattr(Coordinator, "_confirm", confirm_then_cancel)
            get = asyncio.ensure_future(queue.get(batch=batch))
            await get

    client.sync(cancel_get)
    future, *others = queue.get(batch=True)
    assert others == ["b", "c", "d"] and future.result() == 3


def test_get_interrupted_after_response(client: gdask.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    queue = distributed.Queue()
    queue.put("a")
    queue.put("b")
    sync = distributed.utils.sync

    def interrupt_once(*args: Any, **options: Any) -> None:
        monkeypatch.undo()
        sync(*args, **options)
        raise KeyboardInterrupt

    monkeypatch.setattr(distributed.utils, "sync", interrupt_once)
    with pytest.raises(KeyboardInterrupt):
        queue.get()
    assert queue.get(batch=True) == ["a", "b"]


def test_run_in_process_returns_unpicklable() -> None:
    async def new_lock(dask_worker: Any) -> Any:
        dask_worker.lock = threading.Lock()
        return dask_worker.lock

    with gdask.Client(processes=False, n_workers=2, threads_per_worker=1, dashboard_address=None, set_as_default=False) as client:
        assert client.run(new_lock) == {worker.address: worker.lock for worker in client.cluster.workers.values()}
        assert {worker.pid for worker in client.cluster.scheduler.workers.values()} == {os.getpid()}
        with gdask.Client(client.scheduler.address, set_as_default=False) as other, pytest.raises(ZeroDivisionError):
            other.run(divmod, 1, 0)
