"""Tests for Dask cluster managers, which start workers and ask the gdask scheduler which to retire."""

import asyncio
import logging

import pytest
from distributed import Client, Nanny, SpecCluster, Worker
from distributed.core import Status
from distributed.deploy.spec import ProcessInterface

import jobs
from conftest import START, scaled, start_scheduler, until

pytestmark = pytest.mark.usefixtures("background_policies")  # new workers steal tasks

LIMIT = scaled(60)  # timeout for each wait, in seconds


class GdaskScheduler(ProcessInterface):
    """Runs `gdask scheduler` for a SpecCluster."""

    async def start(self):
        self.process = await asyncio.to_thread(start_scheduler)
        self.address = self.process.address
        await super().start()

    async def close(self):
        if self.status != Status.closed:
            assert await asyncio.to_thread(self.process.stop) == 0, self.process.text()
        await super().close()


# Dask logs these on a busy machine, whatever the scheduler does.
SLOW_MACHINE_WARNINGS = (
    "Worker process still alive after",
    "full garbage collections took",
    "Failed to communicate with scheduler during heartbeat",  # a closing worker ends its own request
)


@pytest.fixture(params=[Worker, Nanny], ids=["workers", "nannies"])
def managed(request, caplog):
    """Start a Dask cluster with three workers and check that it never logs a warning."""
    caplog.set_level(logging.WARNING, "distributed")
    worker = {"cls": request.param, "options": {"nthreads": 1, "host": "127.0.0.1", "dashboard_address": None}}
    workers = dict.fromkeys(range(3), worker)
    with SpecCluster(workers=workers, worker=worker, scheduler={"cls": GdaskScheduler}, silence_logs=False, name="mixed") as c:
        yield c

    warnings = [r.getMessage() for r in caplog.records if r.levelno >= logging.WARNING]
    assert not [text for text in warnings if not text.startswith(SLOW_MACHINE_WARNINGS)]
    assert "Traceback" not in c.scheduler.process.text()


def results(client):
    """Create 30 results across all workers, and 9 scattered values that cannot be recomputed."""
    computed = client.map(jobs.inc, range(30))
    scattered = client.scatter(list(range(100, 109)))
    client.gather(computed)
    return computed, scattered


def unharmed(client, computed, scattered):
    """Check that all data survived, and return whether each task ran only once."""
    assert client.gather(scattered) == list(range(100, 109))
    assert client.gather(computed) == [i + 1 for i in range(30)]
    return all(sum(row[3] == "memory" for row in client.story(f.key) if row[0] == "scheduler") == 1 for f in computed)


def test_scale_down_keeps_results(managed):
    with Client(managed, timeout=START) as client:
        client.wait_for_workers(3, timeout=START)
        data = results(client)
        managed.scale(1)
        until(lambda: len(client.scheduler_info()["workers"]) == 1, what="a single worker")
        assert unharmed(client, *data)
        managed.scale(2)
        client.wait_for_workers(2, timeout=START)


def test_adaptive_scaling(managed, tmp_path):
    with Client(managed, timeout=START) as client:
        client.wait_for_workers(3, timeout=START)
        data = results(client)
        managed.adapt(minimum=1, maximum=3, interval="100ms", wait_count=2, target_duration="1s")
        until(lambda: len(managed.plan) == 1 and len(client.scheduler_info()["workers"]) == 1, what="a single worker")
        assert unharmed(client, *data)
        slow = client.map(jobs.gated_inc, range(1000, 1012), gate=tmp_path / "go")
        until(lambda: len(client.scheduler_info()["workers"]) == 3, what="more workers for more work")
        (tmp_path / "go").touch()
        assert client.gather(slow) == list(range(1001, 1013))
        until(lambda: len(managed.plan) == 1 and len(client.scheduler_info()["workers"]) == 1, what="a single worker again")


def test_cluster_info(managed):
    with Client(managed, timeout=START) as client:
        until(lambda: client.get_metadata(["cluster-manager-info"], {}).get("name") == "mixed", what="the cluster's name")
        logs = managed.get_logs()
        assert {"Cluster", "Scheduler"} < set(logs)
