"""Tests that Python tasks keep running while their scheduler is killed and restarted."""

import os
import signal
import sys
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import cloudpickle
import dask
import dask.array as da
import numpy as np
import pytest
from distributed import Queue, fire_and_forget, get_client, worker_client

import gdask
from conftest import ROOT, START, Process, reserve_port, until

pytestmark = pytest.mark.usefixtures("background_policies")  # stealing must not repeat a task either

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture(scope="module", autouse=True)
def by_value():
    """Registering at import would change how the tasks of all other tests are pickled."""
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    yield
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])


class Gates:
    """Counts executions in files, and holds each one until its gate is open."""

    def __init__(self, directory: Path):
        self.directory = directory

    def pass_through(self, value, name, gate):
        with open(self.directory / "runs", "a") as runs:
            runs.write(name + "\n")
        while gate and not (self.directory / gate).exists():
            time.sleep(0.02)
        return value

    def open(self, gate):
        (self.directory / gate).touch()

    def runs(self):
        path = self.directory / "runs"
        return Counter(path.read_text().split() if path.exists() else ())


class Cluster:
    def __init__(self, directory: Path):
        self.port = reserve_port()
        self.address, self.config = f"tcp://127.0.0.1:{self.port}", directory / "config.yaml"
        self.config.write_text(f"scheduler:\n  state-directory: {directory / 'state'}\n")
        self.start()

    def start(self):
        options = "--dashboard-address", "none", "--host", "127.0.0.1", "--port", self.port, "--config", self.config
        self.scheduler = Process("scheduler", BINARY, "scheduler", *options, GDASK_PYTHON=sys.executable)
        self.scheduler.wait_for("Scheduler at:")

    def kill(self):
        self.client.set_metadata("synced", True)  # the response waits for the journal
        self.scheduler.signal(signal.SIGKILL)
        self.stop()

    def stop(self):
        self.scheduler.stop()


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    with ExitStack() as stack, dask.config.set({"array.rechunk.method": "p2p"}):
        cluster = Cluster(tmp_path_factory.mktemp("kills"))
        stack.callback(cluster.stop)
        options = "--worker-class", "python", "--nworkers", "2", "--nthreads", "2"
        stack.callback(Process("workers", BINARY, "worker", cluster.address, *options, GDASK_PYTHON=sys.executable).stop)
        cluster.client = stack.enter_context(gdask.Client(cluster.address, timeout=START))
        yield cluster


@pytest.fixture
def killed(shared_cluster):
    """A test can end while one of the workers is still reconnecting."""
    shared_cluster.client.wait_for_workers(2, timeout=START)
    return shared_cluster


def test_scheduler_kill_reruns_no_task(killed, tmp_path):
    gates, client = Gates(tmp_path), killed.client

    def fail():
        raise OSError(gates.pass_through("ordinary", "fail", "outage"))

    def nested():
        gates.pass_through(None, "nested", None)
        with worker_client() as inner:
            child = inner.submit(gates.pass_through, 2, "child", "after")
            return inner.gather([child], errors="skip")

    def gathered():
        future = get_client().submit(abs, -3)
        return gates.pass_through(future.result(), "gathered", "after")

    first = client.submit(gathered)
    until(lambda: gates.runs()["gathered"], timeout=START)
    futures = [first, client.submit(gates.pass_through, 1, "plain", "after"), client.submit(nested)]
    failing = client.submit(fail)
    until(lambda: len(gates.runs()) == 5, timeout=START)
    killed.kill()
    gates.open("outage")
    killed.start()
    with pytest.raises(OSError, match="ordinary"):
        failing.result(START)
    gates.open("after")
    assert [f.result(START) for f in futures] == [3, 1, [2]]
    assert set(gates.runs().values()) == {1}


def test_fire_and_forget_survives_kill(killed, tmp_path):
    gates, client = Gates(tmp_path), killed.client

    def parent():
        inner = get_client()
        gates.pass_through(None, "parent", "paused")
        fire_and_forget(inner.submit(gates.pass_through, None, "child", None))
        gates.pass_through(None, "returned", None)

    future = client.submit(parent)
    until(lambda: gates.runs()["parent"], timeout=START)
    client.set_metadata("synced", True)
    killed.scheduler.pause()  # it never reads the submission
    gates.open("paused")
    until(lambda: gates.runs()["returned"], timeout=START)
    killed.scheduler.signal(signal.SIGKILL)
    killed.stop()
    killed.start()

    future.result(START)
    until(lambda: gates.runs()["child"], timeout=START)
    assert set(gates.runs().values()) == {1}


def test_objects_in_task_survive_kill(killed, tmp_path):
    gates, client = Gates(tmp_path), killed.client

    class Counter:
        count = 0

        def add(self, name, gate):
            self.count += gates.pass_through(1, name, gate)
            return self.count

    def use(actor, queue):
        future = queue.get()
        first = actor.add("first", "after").result()
        return first, actor.add("second", None).result(), future.result()

    home, other = client.nthreads()
    actor = client.submit(Counter, actor=True, workers=home).result(START)
    queue = Queue(client=client)
    queue.put(client.submit(gates.pass_through, "value", "queued", "after"))
    future = client.submit(use, actor, queue, workers=other)
    until(lambda: len(gates.runs()) == 2, timeout=START)
    killed.kill()
    killed.start()
    gates.open("after")

    assert future.result(START) == (1, 2, "value")
    assert set(gates.runs().values()) == {1}


def test_actor_call_survives_planned_restart(killed, tmp_path):
    gates = Gates(tmp_path)
    actor = killed.client.submit(Gates, tmp_path, actor=True).result(START)
    call = actor.pass_through(7, "call", "after")
    until(gates.runs, timeout=START)
    killed.scheduler.signal(signal.SIGTERM)
    killed.stop()
    killed.start()
    gates.open("after")

    assert call.result(START) == 7
    assert gates.runs() == {"call": 1}


@pytest.mark.parametrize("disk", [True, False])
def test_rechunk_survives_kills_in_both_phases(killed, tmp_path, disk):
    gates, values = Gates(tmp_path), np.arange(36).reshape(6, 6)

    def stage(name, axis):
        def call(block, block_id=None):
            return gates.pass_through(block, f"{name}{block_id[axis]}", name if block_id[axis] == 4 else "")

        return call

    with dask.config.set({"distributed.p2p.storage.disk": disk}):
        rows = da.from_array(values, chunks=(1, 6)).map_blocks(stage("in", 0), meta=values[:0])
        result = killed.client.compute(rows.rechunk((6, 1)).map_blocks(stage("out", 1), meta=values[:0]))
    for phase in "in", "out":
        until(lambda phase=phase: sum(name.startswith(phase) for name in gates.runs()) == 6, timeout=START)
        killed.kill()
        gates.open(phase)
        killed.start()
    np.testing.assert_array_equal(result.result(START), values)
    if disk:
        assert set(gates.runs().values()) == {1}
