"""Tests for behavior of Dask's scheduler that programs rely on."""

import asyncio
import ctypes
import time

import dask
import pytest
from distributed import CancelledError, Client, Lock, get_client, get_worker

import jobs
from conftest import START, start_scheduler, start_worker, until


def test_retry_finished_task(client):
    f = client.submit(jobs.now, pure=False)
    before = f.result(START)
    f.retry()
    assert f.result(START) > before
    data = client.scatter("data")
    data.retry()
    assert data.result(START) == "data"


def test_retry_reports_outcome_to_dask_client(client, monkeypatch):
    f = client.submit(jobs.now, pure=False)
    before = f.result(START)
    retry = client.scheduler.retry

    async def read_late(**fields):
        response = await retry(**fields)
        await asyncio.sleep(0.3)
        return response

    monkeypatch.setattr(client.scheduler, "retry", read_late, raising=False)
    f.retry()
    assert f.result(START) > before


def test_retry_reports_outcome_to_gdask_client(client, monkeypatch):
    import gdask  # not at the top, because Dask workers without the package import this module

    with gdask.Client(client.scheduler.address, set_as_default=False) as own:
        f = own.submit(jobs.now, pure=False)
        before = f.result(START)
        retry = own.scheduler.retry
        handle_outcome = own._stream_handlers["key-in-memory"]
        finished = asyncio.Event()

        def note_outcome(**fields):
            handle_outcome(**fields)
            own.loop.add_callback(finished.set)

        async def read_after_outcome(**fields):
            response = await retry(**fields)
            await asyncio.wait_for(finished.wait(), START)
            return response

        monkeypatch.setitem(own._stream_handlers, "key-in-memory", note_outcome)
        monkeypatch.setattr(own.scheduler, "retry", read_after_outcome, raising=False)
        f.retry()
        assert f.result(START) > before


def test_has_what_unknown_worker(client):
    assert client.has_what(["tcp://127.0.0.1:1"]) == {"tcp://127.0.0.1:1": ()}


def hold(seconds):
    """Hold a Lock and the GIL, so that the lease cannot be refreshed."""
    with Lock("busy"):
        get_client().set_metadata("held", True)
        started = time.time()
        ctypes.PyDLL(None).usleep(int(seconds * 1e6))
        return started, time.time()


def take():
    with Lock("busy"):
        return time.time()


@pytest.mark.parametrize("worker_class", ["", "python"], ids=["of Dask", "python"])
def test_lock_kept_by_busy_holder(worker_class, monkeypatch):
    monkeypatch.setenv("GDASK_TESTED_CLASS", worker_class)
    timeouts = {
        "DASK_DISTRIBUTED__SCHEDULER__LOCKS__LEASE_TIMEOUT": "4s",
        "DASK_DISTRIBUTED__SCHEDULER__LOCKS__LEASE_VALIDATION_INTERVAL": "500ms",
    }
    scheduler = start_scheduler(**timeouts)
    workers = [start_worker(scheduler.address, n, "--no-nanny", **timeouts) for n in "ab"]
    try:
        with Client(scheduler.address, timeout=START) as client:
            client.wait_for_workers(2, timeout=START)
            holder = client.submit(hold, 9, workers="a")
            until(lambda: client.get_metadata("held", False), what="the lock")
            other = client.submit(take, workers="b")
            started, ended = holder.result(START)
            assert ended - started >= 9
            assert other.result(START) >= ended
    finally:
        for p in (*workers, scheduler):
            p.stop()


def test_scheduler_exit_cancels_futures(caplog):
    scheduler = start_scheduler()
    with Client(scheduler.address, timeout=START, set_as_default=False) as client:
        waits = client.submit(jobs.inc, 1)
        until(lambda: client.who_has() is not None, what="an answer")
        client._timeout = 2  # limits the attempts to reconnect
        scheduler.stop()
        with pytest.raises((CancelledError, TimeoutError)):
            waits.result(START)
    assert "close-stream" not in caplog.text  # clients do not recognize this message and log a traceback


def test_tasks_wait_for_late_workers(client, cluster):
    f = client.submit(jobs.inc, 1, resources={"LATE": 1}, key="waits-for-its-worker")
    worker = start_worker(cluster.address, "late", "--no-nanny", "--resources", "LATE=1")
    try:
        assert f.result(START) == 2
    finally:
        worker.stop()


def test_metadata_removed_with_task(client):
    f = client.submit(jobs.inc, 1, key="has-metadata")
    f.result(START)
    client.set_metadata(f.key, 123)
    assert client.get_metadata(f.key) == 123
    del f
    until(lambda: client.get_metadata("has-metadata", None) is None, what="the end of the metadata")


def test_run_on_scheduler_without_pickle(cluster, client):
    with Client(cluster.address, serializers=["dask", "msgpack"], set_as_default=False, timeout=START) as plain:
        assert plain.run_on_scheduler(lambda: 1) == 1
        with pytest.raises(TypeError):
            plain.run_on_scheduler(lambda: jobs.inc)


def test_computations_record_client_code(client):
    with dask.config.set({"distributed.diagnostics.computations.nframes": 1}), dask.annotate(job="important"):
        assert client.submit(jobs.inc, 1, key="computed-1").result(START) == 2

    def describe(dask_scheduler):
        c = dask_scheduler.computations[-1]
        return c.code[-1][0].code, c.annotations, {g.name for g in c.groups}, c.id == dask_scheduler.computations[-1].id

    code, annotations, groups, same = client.run_on_scheduler(describe)
    assert "nframes" in code and annotations["job"] == "important" and "computed" in groups and same


def log_event():
    get_worker().log_event("by-worker", {"text": "hello"})
    return get_worker().address


def test_events_include_worker(client):
    address = client.submit(log_event, pure=False).result(START)
    until(lambda: client.get_events("by-worker"), what="the event")
    assert client.get_events("by-worker")[-1][1] == {"text": "hello", "worker": address}
