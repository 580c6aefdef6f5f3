"""Tests that a task that kills a python worker's Python process does not affect other tasks."""

import ctypes
import os
import signal
import threading

import dask
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from distributed import Client, Event, KilledWorker, Semaphore, get_worker, wait

from conftest import ROOT, START, Process, scaled

LIMIT = scaled(60)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture(scope="module")
def cluster():
    p = Process("gdask", BINARY, "--worker-class", "python", "--port", "0", "--n-workers", "2", "--threads-per-worker", "1",
                "--memory-limit", "600 MiB", "--dashboard-address", "127.0.0.1:0",
                DASK_DISTRIBUTED__SCHEDULER__ALLOWED_FAILURES="1")  # fmt: skip
    p.address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.report = p.text
    p.wait_for("Ctrl-C")
    yield p
    assert p.stop() == 0, p.text()


@pytest.fixture
def client(cluster):
    with Client(cluster.address, timeout=START) as c:
        c.wait_for_workers(2, timeout=START)
        yield c


def test_crash_fails_only_its_task(client):
    def crash_at_300(i):
        return ctypes.string_at(0) if i == 300 else i

    futures = client.map(crash_at_300, range(600))
    wait(futures, timeout=LIMIT)
    assert [i for i, f in enumerate(futures) if f.status == "error"] == [300]
    with pytest.raises(KilledWorker, match="segmentation fault"):
        futures[300].result()


def test_crash_spares_running_neighbors() -> None:
    def work(i: int) -> int:
        threading.Event().wait(0.1 if i == 0 else 0.5)
        if i == 0:
            os._exit(3)
        return i

    p = Process("gdask", BINARY, "--worker-class", "python", "--port", "0", "--n-workers", "1", "--threads-per-worker", "4",
                "--memory-limit", "0", "--dashboard-address", "127.0.0.1:0")  # fmt: skip
    try:
        with Client(p.wait_for(r"tcp://127\.0\.0\.1:\d+"), timeout=START) as c:
            futures = c.map(work, range(4))
            with pytest.raises(KilledWorker, match="exit code 3"):
                futures[0].result(timeout=LIMIT)
            assert [f.result(timeout=LIMIT) for f in futures[1:]] == [1, 2, 3]
    finally:
        assert p.stop() == 0, p.text()


def test_nanny_outlasts_crashing_tasks() -> None:
    scheduler = Process("scheduler", BINARY, "scheduler", "--host", "127.0.0.1", "--port", "0", "--dashboard-address", "127.0.0.1:0")
    address = scheduler.wait_for(r"tcp://127\.0\.0\.1:\d+")
    worker = Process("worker", BINARY, "worker", address, "--worker-class", "python", "--nthreads", "4")
    try:
        with Client(address, timeout=START) as c:
            for future in c.map(os._exit, [3, 4, 5]):
                assert isinstance(future.exception(timeout=LIMIT), KilledWorker)
            assert c.submit(abs, -1).result(timeout=LIMIT) == 1
    finally:
        worker.stop()
        scheduler.stop()


def test_worker_memory_includes_python_process(client):
    def take_memory():
        taken = np.ones(700_000_000, "u1")
        Event("never").wait()
        return taken

    with pytest.raises(KilledWorker, match="memory"):
        client.submit(take_memory).result(timeout=LIMIT)


def test_spill_failure_fails_task(client):
    class Huge:
        def __sizeof__(self):
            return 10**12

        def __reduce__(self):
            raise OSError("it has a socket")

    with pytest.raises(TypeError, match="Failed to pickle 'huge'"):
        client.submit(Huge, key="huge").result(timeout=LIMIT)


def test_shuffle_buffers_within_memory_limit(client):
    def buffers(dask_worker):
        plugin = dask_worker.plugins["shuffle"]
        return plugin.memory_limiter_comms.limit + plugin.memory_limiter_disk.limit

    assert set(client.run(buffers).values()) == {75 << 20}


def test_shuffle_restarts_after_process_crash(client, tmp_path):
    def die_once(part, partition_info, path=str(tmp_path / "died")):
        if partition_info["number"] == 7 and not os.path.exists(path):  # after this worker has received shuffle data
            open(path, "w").close()
            os.kill(os.getpid(), signal.SIGKILL)
        return part

    table = pd.DataFrame({"id": np.arange(5000) % 100, "x": np.arange(5000)})
    with dask.config.set({"dataframe.shuffle.method": "p2p"}):
        parts = dd.from_pandas(table, npartitions=10).map_partitions(die_once, meta=table[:0])
        found = client.compute(parts.shuffle("id")).result(timeout=LIMIT)
    assert (tmp_path / "died").exists() and sorted(found.x) == [*range(5000)]


def test_task_that_lost_its_lock_fails(client: Client) -> None:
    def hold_too_long() -> None:
        with dask.config.set({"distributed.scheduler.locks.lease-timeout": "10ms"}):
            lock = Semaphore(name="expiring")
            lock.refresh_leases = False
            with lock:
                while lock.get_value():  # any refresh makes the scheduler check the leases
                    lock.sync(get_worker().scheduler.semaphore_refresh_leases, name=lock.name, lease_ids=[])
                Semaphore(name="expiring").acquire()

    with pytest.raises(RuntimeError, match="presumed dead"):
        client.submit(hold_too_long).result()
