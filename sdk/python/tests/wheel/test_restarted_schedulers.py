"""Tests for a scheduler that restarts at the same address while a client and a Dask worker wait for it."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import dask
import distributed
import numpy
import pytest
from distributed import Variable, wait
from distributed.client import FutureCancelledError

import gdask
from conftest import WAIT, until
from lostschedulers import Gate, Scheduler, worker


@pytest.fixture
def scheduler(tmp_path: Path) -> Iterator[Scheduler]:
    s = Scheduler(tmp_path)
    yield s
    s.end(signal.SIGKILL)


@pytest.fixture
def client(scheduler: Scheduler) -> Iterator[gdask.Client]:
    with worker(scheduler.address), gdask.Client(scheduler.address, timeout=WAIT) as c:
        c.wait_for_workers(1, WAIT)
        until(lambda: "running" in c.run(lambda dask_worker: dask_worker.status.name, nanny=True).values(), what="the nanny's start")
        yield c


@pytest.fixture
def gate(tmp_path: Path) -> Iterator[Gate]:
    g = Gate(tmp_path)
    yield g
    g.open()


def outbox_of(client):
    return client._gdask.session.link.outbox


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_restart_preserves_state(
    client: gdask.Client, scheduler: Scheduler, gate: Gate, tmp_path: Path, how: signal.Signals
) -> None:
    done = Gate(tmp_path / "done")
    done.open()
    results = client.map(done.task(), range(3), pure=False)
    (data,) = client.scatter([numpy.arange(10)])
    Variable("shared", client=client).set(results[2])
    wait(results, WAIT)
    waiting = client.submit(gate.task(), 5)
    total = client.submit(sum, [*results, waiting])
    until(gate.run, what="the start of the task")
    scheduler.end(how)
    until(lambda: client.status == "connecting", what="the loss of the connection")
    late = client.submit(numpy.sum, data)
    scheduler.start()
    gate.open()
    assert total.result(WAIT) == 0 + 2 + 4 + 10
    assert late.result(WAIT) == 45
    assert client.gather(results) == [0, 2, 4]
    assert Variable("shared", client=client).get(WAIT).result(WAIT) == 4
    assert done.run() == [0, 1, 2]  # the worker kept the results


def test_restart_without_journal_recomputes(client: gdask.Client, scheduler: Scheduler, gate: Gate) -> None:
    first = client.submit(gate.task(), 1)
    second = client.submit(gate.task(), first)
    third = client.submit(gate.task(), second)
    fails = client.submit(gate.task(), -1)
    (data,) = client.scatter([numpy.arange(10)])
    until(lambda: len(gate.run()) == 2, what="the start of the tasks")
    key = first.key
    del first, second  # third still depends on them
    scheduler.lose_state()
    until(lambda: client.status == "connecting", what="the loss of the connection")
    scheduler.start()
    gate.open()
    assert third.result(WAIT) == 8
    with pytest.raises(ValueError, match="-1 is negative"):
        fails.result(WAIT)
    with pytest.raises(FutureCancelledError, match="(?s)lost-data.*restarted without its predecessor's journal"):
        data.result(WAIT)
    del third
    until(lambda: key not in client.run_on_scheduler(lambda dask_scheduler: list(dask_scheduler.tasks)), what="the release of a key")


def keeps_graphs_of(client: gdask.Client) -> int:
    """Return the number of tasks the client could recompute. It periodically checks which are no longer needed."""
    client.loop.add_callback(client._heartbeat)
    return sum(len(graph.keys) for graph in list(outbox_of(client).graphs))


def test_restart_skips_released_results(client: gdask.Client, scheduler: Scheduler, gate: Gate) -> None:
    gate.open()
    futures = client.map(gate.task(), range(10), pure=False)
    wait(futures, WAIT)
    del futures[1:]
    until(lambda: keeps_graphs_of(client) == 1, what="the end of what the client keeps for released futures")
    scheduler.lose_state()
    scheduler.start()
    assert client.submit(sum, futures).result(WAIT) == 0
    assert gate.run() in ([*range(10)], [0, *range(10)])  # the worker's copy of the first is used if the client reconnects first


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_restart_repeatedly(
    client: gdask.Client, scheduler: Scheduler, how: signal.Signals
) -> None:
    finished = threading.Event()

    def restart() -> None:
        for _ in range(4):
            finished.wait(1)
            scheduler.end(how)
            scheduler.start()

    breaker = threading.Thread(target=restart)
    breaker.start()
    try:
        last, total, rounds = client.submit(int, 0), 0, 0
        while breaker.is_alive():
            numbers = client.map(lambda n: n + 1, range(100 * rounds, 100 * rounds + 20), pure=False)
            last = client.submit(
                lambda before, new: before + sum(new), last, numbers, pure=False
            )  # these futures are released in the next round
            total += sum(range(100 * rounds + 1, 100 * rounds + 21))
            rounds += 1
            if rounds % 5 == 0:
                assert last.result(WAIT) == total
        assert last.result(WAIT) == total
    finally:
        finished.set()
        breaker.join()


FIRE_AND_FORGET = """
import pathlib, sys, time, distributed, gdask
client = gdask.Client(scheduler_file=sys.argv[1], timeout=int(sys.argv[3]))
print("connected", flush=True)
while client.status == "running":
    time.sleep(0.01)
distributed.fire_and_forget(client.submit(pathlib.Path(sys.argv[2]).touch))
print("exiting", flush=True)
"""


def test_exit_waits_for_fire_and_forget(tmp_path: Path) -> None:
    file, ran = tmp_path / "scheduler.json", tmp_path / "ran"
    scheduler = Scheduler(tmp_path, f"--scheduler-file={file}")
    program = subprocess.Popen([sys.executable, "-c", FIRE_AND_FORGET, file, ran, str(int(WAIT))], stdout=subprocess.PIPE, text=True)
    try:
        assert program.stdout and program.stdout.readline() == "connected\n"
        scheduler.end(signal.SIGKILL)
        assert program.stdout.readline() == "exiting\n"
        scheduler = Scheduler(tmp_path, f"--scheduler-file={file}")  # at another port
        assert program.wait(WAIT) == 0
        scheduler.end(signal.SIGKILL)
        scheduler.start()
        with worker(scheduler.address):
            until(ran.exists, what="the task")
    finally:
        program.kill()
        program.communicate()
        scheduler.end(signal.SIGKILL)


def test_local_scheduler_death_fails_fast() -> None:
    with gdask.LocalCluster(n_workers=1, dashboard_address=None) as cluster, gdask.Client(cluster, timeout=10 * WAIT) as client:
        future = client.submit(time.sleep, 10 * WAIT)
        os.kill(cluster.scheduler.process.pid, signal.SIGKILL)
        with pytest.raises(FutureCancelledError, match="(?i)the scheduler .* exited"):
            future.result(WAIT)


def test_actor_not_silently_recreated(client: gdask.Client, scheduler: Scheduler) -> None:
    class Counter:
        """An actor."""

        def __init__(self) -> None:
            self.n = 0

        def increment(self) -> int:
            self.n += 1
            return self.n

    future = client.submit(Counter, actor=True)
    counter = future.result(WAIT)
    assert counter.increment().result(WAIT) == 1
    scheduler.end()
    until(lambda: client.status == "connecting", what="the loss of the connection")
    scheduler.start()
    until(lambda: client.status == "running", what="the next connection")
    client.wait_for_workers(1, WAIT)
    assert future.result(WAIT).increment().result(WAIT) == 2  # the worker kept the actor
    scheduler.lose_state()
    scheduler.start()
    with pytest.raises(FutureCancelledError, match="lost-data"):
        until(lambda: future.result(WAIT) and False, what="the loss of the actor")
    client.futures[future.key].reset()  # like a gather that reached the new scheduler
    client._send_to_scheduler({"op": "report-key", "key": future.key})
    assert client.submit(abs, -1).result(WAIT) == 1
    with pytest.raises(FutureCancelledError, match="lost-data"):
        future.result(WAIT)


def test_unconfirmed_actor_not_recreated(client: gdask.Client, scheduler: Scheduler) -> None:
    client.sync(_stop_heartbeats, client)  # which would confirm the graph
    future = client.submit(list, actor=True)
    future.result(WAIT).append(1).result(WAIT)

    scheduler.lose_state()
    scheduler.start()
    with pytest.raises(FutureCancelledError, match="lost-data"):
        until(lambda: future.result(WAIT) is None, what="the loss of the actor")


async def _stop_heartbeats(client: gdask.Client) -> None:
    client._periodic_callbacks["heartbeat"].stop()


def test_large_arguments_released(client: gdask.Client, scheduler: Scheduler, monkeypatch: pytest.MonkeyPatch) -> None:
    assert outbox_of(client)
    monkeypatch.setattr(outbox_of(client), "limit", 1_000_000)
    changing = numpy.ones(10_000)
    small = client.submit(numpy.sum, changing)
    large = client.submit(numpy.sum, numpy.ones(1_000_000))
    assert client.gather([small, large]) == [10_000, 1_000_000]
    changing[:] = 2  # must not affect the value that was sent
    keeps_graphs_of(client)
    until(lambda: outbox_of(client) and not outbox_of(client).unconfirmed, what="the answer that all has arrived")
    scheduler.lose_state()
    scheduler.start()
    assert client.submit(int, small).result(WAIT) == 10_000
    with pytest.raises(FutureCancelledError, match="lost-data"):
        large.result(WAIT)


@pytest.mark.parametrize("keeps_journal", [True, False])
def test_sweep_survives_restart(client: gdask.Client, scheduler: Scheduler, gate: Gate, keeps_journal: bool) -> None:
    folds = [numpy.full(100_000, n) for n in range(2)]
    tables = [{"text": str(n) * 200_000} for n in range(2)]
    score = dask.delayed(lambda fold, table, offset: (fold[0] + offset, table["text"][0]))
    offset = dask.delayed(gate.task())(5)

    with ThreadPoolExecutor(1) as pool:
        scores = pool.submit(dask.compute, *[score(fold, table, offset) for fold in folds for table in tables], scheduler=client)
        try:
            until(gate.run, what="the start of the first task")
            [graph] = outbox_of(client).graphs
            frames = [frame for task in graph.message["gdask_tasks"] for frame in task["run_spec"].frames]
            lent = sum(numpy.shares_memory(numpy.frombuffer(frame, "u1"), fold) for frame in frames for fold in folds)
            assert lent == (2 if dask.config.get("gdask.speedups", True) else 0)

            if keeps_journal:
                scheduler.end()
            else:
                scheduler.lose_state()
            scheduler.start()
        finally:
            gate.open()
        assert scores.result(WAIT) == ((10, "0"), (10, "1"), (11, "0"), (11, "1"))
    if lent:
        assert not graph.keys  # the program may modify the arrays now


def test_computed_graph_copied_if_still_needed(client: gdask.Client) -> None:
    changing = numpy.ones(200_000)
    total = dask.delayed(numpy.sum)(changing)
    future = client.compute(total)
    assert dask.compute(total, dask.delayed(abs)(-1), scheduler=client) == (200_000, 1)

    changing[:] = 2
    graphs = [graph for graph in outbox_of(client).graphs if future.key in graph.keys]
    resent = [task["run_spec"].frames for graph in graphs for task in graph.message["gdask_tasks"]]
    assert {numpy.frombuffer(frames[0])[0] for frames in resent if frames} == {1}


def test_dask_scheduler_disables_resume() -> None:
    with distributed.LocalCluster(n_workers=1, processes=False, dashboard_address=None) as cluster:
        with gdask.Client(cluster.scheduler_address, timeout=WAIT) as client:
            future = client.submit(time.sleep, 0.01)
            assert future.result(WAIT) is None
            assert outbox_of(client) is None
            client.scheduler_comm.abort()
            until(future.cancelled, what="the end of the future")
            until(lambda: client.status == "running", what="the next connection")
            assert client.submit(sum, [1, 2]).result(WAIT) == 3
