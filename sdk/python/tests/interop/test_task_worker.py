"""Tests for how the python worker class appears to Dask tasks and clients."""

import logging
import multiprocessing
import os
import threading
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from itertools import chain

import dask
import dask.array as da
import dask.dataframe as dd
import distributed
import numpy as np
import pandas as pd
import pytest
from distributed import Client, get_client, get_worker, rejoin, secede, worker_client
from distributed.diagnostics.plugin import WorkerPlugin

from conftest import ROOT, START, Process, scaled, until

LIMIT = scaled(60)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
CLASS = os.environ.get("GDASK_TESTED_CLASS", "python")  # these tests also pass with the dask class


@pytest.fixture(scope="module")
def client():
    p = Process("gdask", BINARY, "--worker-class", CLASS, "--port", "0", "--n-workers", "2", "--threads-per-worker", "1",
                "--dashboard-address", "127.0.0.1:0")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START, set_as_default=False) as c:
        yield c
    assert p.stop() == 0, p.text()


def count(n, how):
    """Sum a tree of tasks that wait for their children. Its depth exceeds the number of threads."""
    if n == 0:
        return 1
    if how == "worker_client":
        with worker_client() as c:
            return sum(c.gather(c.map(count, [n - 1] * 2, how=how, pure=False)))
    if how == "secede":
        futures = get_client().map(count, [n - 1] * 2, how=how, pure=False)
        secede()
        result = sum(get_client().gather(futures))
        rejoin()
        return result
    return sum(dask.compute(*[dask.delayed(count)(n - 1, how) for _ in range(2)]))


@pytest.mark.parametrize("how", ["worker_client", "secede", "compute"])
def test_nested_tasks(client, how):
    assert client.submit(count, 3, how, pure=False).result(timeout=LIMIT) == 8


def test_get_worker_in_tasks_and_run(client):
    def task(x):
        w = get_worker()
        ts = w.state.tasks[w.get_current_task()]
        return w.address, str(w.name), w.local_directory, list(w.data.values()), ts.annotations["color"], ts.state

    async def function(dask_worker):
        return dask_worker.address, str(dask_worker.name), dask_worker.local_directory

    workers = client.scheduler_info(n_workers=-1)["workers"]
    expected = {a: (a, str(w["name"]), w["local_directory"]) for a, w in workers.items()}
    assert client.run(function) == expected
    for address in workers:
        x = client.submit(list, "ab", workers=[address], pure=False)
        with dask.annotate(color="red"):
            found = client.submit(task, x, workers=[address], pure=False).result(timeout=LIMIT)
        assert found[:3] == expected[address] and ["a", "b"] in found[3] and found[4:] == ("red", "executing")
    y = client.scatter({"scattered": [3]}, workers=[next(iter(workers))])
    found = client.run(lambda dask_worker: dask_worker.data.get("scattered"))
    assert sorted(found.values(), key=bool) == [None, [3]], y
    with pytest.raises(ZeroDivisionError):
        client.run(lambda: 1 / 0)
    client.get_versions(check=True)


def test_long_list_of_keys(client):
    address = next(iter(client.scheduler_info()["workers"]))
    futures = client.map(abs, range(600), key=[("k" * 500, i) for i in range(600)], workers=[address])
    client.gather(futures)
    found = client.run(lambda dask_worker: list(dask_worker.data), workers=[address])
    assert {future.key for future in futures} <= set(found[address])


def test_plugins_and_uploaded_files(client, tmp_path):
    class Watcher(WorkerPlugin):
        def setup(self, worker):
            self.seen = []
            worker.watcher = self

        def transition(self, key, start, finish, **kwargs):
            self.seen.append((key, finish))

    (tmp_path / "uploaded.py").write_text("answer = 42")
    client.register_plugin(Watcher(), name="watcher")
    client.upload_file(str(tmp_path / "uploaded.py"))

    def task():
        import uploaded

        return uploaded.answer

    future = client.submit(task, key="watched")
    assert future.result(timeout=LIMIT) == 42
    until(lambda: ("watched", "memory") in chain(*client.run(lambda dask_worker: dask_worker.watcher.seen).values()), LIMIT)
    client.unregister_worker_plugin("watcher")


def test_p2p_shuffles_and_rechunks(client):
    numbers = pd.DataFrame({"id": np.arange(5000) % 100, "x": np.arange(5000.0)})
    names = pd.DataFrame({"id": np.arange(100), "name": [str(i) for i in range(100)]})
    x = np.arange(10_000.0).reshape(100, 100)
    with client.as_current(), dask.config.set({"dataframe.shuffle.method": "p2p"}):
        joined = dd.from_pandas(numbers, npartitions=6).merge(dd.from_pandas(names, npartitions=3), on="id")
        for _ in range(2):  # recomputing the graph starts a new run of the same shuffle
            found = joined.compute()
        y = da.from_array(x, chunks=(10, 100)).rechunk((100, 10), method="p2p").compute()
    expected = numbers.merge(names, on="id")
    pd.testing.assert_frame_equal(*(f.sort_values("x").reset_index(drop=True) for f in (found, expected)), check_dtype=False)
    assert np.array_equal(x, y)


def test_prints_warnings_and_logs_reach_clients(client, capsys, caplog):
    def task():
        logging.getLogger("mine").error("an error of a task")
        distributed.print("from a", "task")
        distributed.warn("a warning of a task")
        get_worker().log_event("mine", {"n": 1})

    client.forward_logging(level=logging.ERROR)
    with pytest.warns(UserWarning, match="a warning of a task"):
        client.submit(task, pure=False).result(timeout=LIMIT)
        until(lambda: client.get_events("mine"), LIMIT)
        printed = until(lambda: capsys.readouterr().out, LIMIT)
    assert printed == "from a task\n"
    until(lambda: "an error of a task" in caplog.text, LIMIT)
    client.unforward_logging()
    assert [r.name for r in caplog.records if "an error of a task" in r.getMessage()] == ["mine"]


def test_stacks_and_profiles(client):
    def wait_for_event():
        distributed.Event("go-on").wait()

    future = client.submit(wait_for_event, key="waiting")
    until(lambda: any(client.processing().values()), LIMIT)
    until(lambda: "wait_for_event" in str(client.call_stack(future)), LIMIT)
    until(lambda: "wait_for_event" in str(client.profile(key="waiting")), LIMIT)
    distributed.Event("go-on", client=client).set()
    future.result(timeout=LIMIT)


def test_actors(client):
    class Counter:
        n = 0

        def add(self, by):
            self.n += by
            return self.n

    with client.as_current():
        counter = client.submit(Counter, actor=True).result(timeout=LIMIT)
        assert counter.add(2).result(timeout=LIMIT) == 2
        for address in client.nthreads():
            client.submit(lambda c: c.add(1).result(timeout=LIMIT), counter, workers=[address], pure=False).result(timeout=LIMIT)
        assert counter.n == 4


def test_actor_methods_in_stacks_and_profiles(client):
    class Waiter:
        def wait_for_event(self):
            distributed.Event("actor-goes-on").wait()

    with client.as_current():
        waiter = client.submit(Waiter, actor=True, key="waiter").result(timeout=LIMIT)
        call = waiter.wait_for_event()
        until(lambda: "wait_for_event" in str(client.profile(key="waiter.wait_for_event")), LIMIT)
        stacks = client.sync(client.scheduler.broadcast, msg={"op": "call_stack"})
        distributed.Event("actor-goes-on").set()
        call.result(timeout=LIMIT)
    assert "waiter.wait_for_event" in str(stacks)


def test_plugin_reads_task_exception(client):
    class ErrorLogger(WorkerPlugin):
        def setup(self, worker):
            self.worker, worker.errors = worker, []

        def transition(self, key, start, finish, **kwargs):
            if finish == "error":
                self.worker.errors.append((key, self.worker.state.tasks[key].exception_text))

    client.register_plugin(ErrorLogger(), name="errors")
    assert client.submit(int, "x", key="wrong").exception(timeout=LIMIT)
    [(key, text)] = until(lambda: list(chain(*client.run(lambda dask_worker: dask_worker.errors).values())), LIMIT)
    client.unregister_worker_plugin("errors")
    assert key == "wrong" and text.startswith("ValueError(")


def test_executor_annotation(client):
    client.run(lambda dask_worker: dask_worker.executors.update(gpu=ThreadPoolExecutor(1, "of-the-gpu")))
    with dask.annotate(executor="gpu"):
        found = client.submit(lambda: (threading.current_thread().name, get_worker().address), pure=False)
    with dask.annotate(executor="absent"):
        wrong = client.submit(int, pure=False)
    thread, address = found.result(timeout=LIMIT)
    assert thread.startswith("of-the-gpu") and address in client.nthreads()
    with pytest.raises(ValueError, match="Invalid executor 'absent'"):
        wrong.result(timeout=LIMIT)


def test_set_resources(client):
    async def add(dask_worker):
        await dask_worker.set_resources(ADDED=1)

    waiting = client.submit(int, "5", resources={"ADDED": 1})
    client.run(add)
    assert waiting.result(timeout=LIMIT) == 5


def test_scatter_from_task(client):
    def task(other):
        with worker_client() as c:
            numbers = [1, 2, 3]
            [scattered] = c.scatter([numbers])
            return get_worker().data[scattered.key] is numbers, c.submit(sum, scattered, workers=[other]).result()

    here, there = client.nthreads()
    assert client.submit(task, there, workers=[here]).result(timeout=LIMIT) == (True, 6)


def test_tasks_spawn_processes(client):
    def in_another_process():
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
            return pool.submit(os.getppid).result() == os.getpid()

    assert client.submit(in_another_process).result(timeout=LIMIT)


def test_transfer_empty_arrays_and_tables(client):
    here, there = client.nthreads()
    empty = client.submit(lambda: (np.zeros((0, 3)), pd.DataFrame({"x": np.zeros(0), "y": np.zeros(0)})), workers=[here])
    assert client.submit(lambda both: [v.shape for v in both], empty, workers=[there]).result(timeout=LIMIT) == [(0, 3), (0, 2)]


@pytest.mark.parametrize("shape", ["whole", "element"])
def test_placement_follows_unpicklable_input(client, shape):
    def make(*_):
        return [np.ones(3) if shape == "element" else 1, threading.Lock()]  # a list with an array is serialized by element

    here, there = client.nthreads()
    made, other = (client.submit(make, workers=[w], pure=False) for w in (here, there))
    prefer = {"workers": [there], "allow_other_workers": True, "pure": False}
    chained = client.submit(make, made, **prefer)
    assert client.submit(lambda _: get_worker().address, chained, **prefer).result(LIMIT) == here

    error = client.submit(len, made, workers=[there]).exception(LIMIT)
    assert isinstance(error, TypeError) and "Could not serialize object" in str(error) and "_thread.lock" in str(error)
    assert "its restrictions exclude that worker" in error.__notes__[0]
    assert "it also needs" in client.submit(max, made, other).exception(LIMIT).__notes__[0]

    client.replicate([made])
    assert not client.retire_workers([here], close_workers=False)
    assert list(client.who_has([made])[made.key]) == [here] and client.submit(len, made).result(LIMIT) == 2


def test_placement_follows_unloadable_input(client):
    class Broken:
        def __reduce__(self):
            return int, ("no unpickling here",)

    here, there = client.nthreads()
    made = client.submit(Broken, workers=[here], key=("broken", 0))
    assert client.submit(lambda _: get_worker().address, made, workers=[there], allow_other_workers=True).result(LIMIT) == here
    error = client.submit(id, made, workers=[there]).exception(LIMIT)
    assert "no unpickling here" in str(error) and "its restrictions exclude that worker" in error.__notes__[0]
    assert list(client.who_has([made])[made.key]) == [here]
