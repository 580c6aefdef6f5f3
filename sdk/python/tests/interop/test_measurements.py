"""Tests for the Dask client's time, memory, hardware and task diagnostics on a gdask scheduler."""

import time
import urllib.request

import pytest
from distributed import get_task_metadata, wait
from distributed.diagnostics import MemorySampler
from distributed.diagnostics.plugin import WorkerPlugin

import jobs
from conftest import scaled, until

LIMIT = scaled(60)  # timeout for each wait, in seconds


def functions(profile):
    """Return the names of all functions in a profile."""
    found = {profile["description"]["name"]}
    return found.union(*map(functions, profile["children"].values()))


def profiled_periods(client, n):
    """Return whether every worker has completed n profiling periods.

    Dask workers always include their first and last periods. Workers of the python class do not use
    periods.
    """
    periods = client.run(lambda dask_worker: n if hasattr(dask_worker, "process") else len(dask_worker.profile_history))
    return min(periods.values()) >= n


def test_profile_workers(client):
    until(lambda: profiled_periods(client, 1), what="a period without the task")
    began = time.time()
    wait(client.map(jobs.spin, [0.5] * 4, pure=False), timeout=LIMIT)
    until(lambda: "spin" in functions(client.profile()), what="a sample of the task")
    assert "spin" in functions(client.profile(key="spin", start=began - 1))
    assert "spin" not in functions(client.profile(key="another"))
    until(lambda: profiled_periods(client, 3), what="a period after the task")
    assert "spin" not in functions(client.profile(stop=began - 10))
    assert client.profile(start=began + 1e6)["count"] == 0
    addresses = list(client.scheduler_info()["workers"])
    separate = client.profile(merge_workers=False)
    assert set(separate) == set(addresses)
    assert sum(p["count"] for p in separate.values()) >= client.profile(workers=addresses[0])["count"] > 0
    assert client.profile(server=True)["identifier"] == "root"


def test_profile_dashboard_shows_prefix(client):
    wait([client.submit(jobs.spin, 0.3, key=f"{kind}-{i}") for i in range(2) for kind in ("polish", "grind")], timeout=LIMIT)

    def page():
        with urllib.request.urlopen(client.dashboard_link.replace("/status", "/profile"), timeout=LIMIT) as answer:
            return answer.read().decode()

    until(lambda: all(f">{name}</b>" in page() for name in ("polish", "grind")), what="both kinds in the flame graph")


def test_profile_scheduler(client, tmp_path):
    profile, _ = client.profile(scheduler=True, filename=str(tmp_path / "profile.html"))
    assert profile["identifier"] == "root"
    assert "Dask Profile" in (tmp_path / "profile.html").read_text()


@pytest.mark.parametrize("measure", ["process", "managed", "optimistic", "unmanaged_recent", "spilled"])
def test_memory_sampler(client, measure):
    sampler = MemorySampler()
    with sampler.sample("run", client=client, measure=measure, interval=0.01):
        time.sleep(0.1)
    samples = sampler.to_pandas()["run"]
    assert len(samples) >= 1  # TestMemorySampler_Interval checks the exact count
    assert samples.min() > 0 if measure == "process" else samples.min() >= 0


def test_memory_sampler_invalid_measure(client):
    with pytest.raises(AttributeError, match="unmanaged_old"):
        with MemorySampler().sample(client=client, measure="resident"):
            pass


def test_benchmark_hardware(client):
    result = client.benchmark_hardware()
    assert set(result) == {"disk", "memory", "network"}
    for bandwidths in result.values():
        assert {"100 kiB", "10 MiB"} <= set(bandwidths)
        assert all(b > 0 for b in bandwidths.values())


class Noting(WorkerPlugin):
    def setup(self, worker):
        self.worker = worker

    def transition(self, key, start, finish, **kwargs):
        if finish == "executing":
            self.worker.state.tasks[key].metadata["noted"] = [1, "two"]


def test_task_metadata(client):
    client.register_plugin(Noting(), name="noting")
    try:
        with get_task_metadata() as tasks:
            good, bad = client.submit(jobs.inc, 1, pure=False), client.submit(jobs.odd, 1, pure=False)
            wait([good, bad], timeout=LIMIT)
    finally:
        client.unregister_worker_plugin("noting")
    assert tasks.state == {good.key: "memory", bad.key: "erred"}
    assert tasks.metadata == {good.key: {"noted": (1, "two")}, bad.key: None}


def test_task_states(client):
    future = client.submit(jobs.inc, 1, key="states-1")
    wait(future, timeout=LIMIT)
    assert client.sync(client.scheduler.get_task_status, keys=["states-1", "nowhere"]) == {"states-1": "memory", "nowhere": None}
    states = client.sync(client.scheduler.get_task_prefix_states)
    assert states["states"] == {"memory": 1, "erred": 0, "released": 0, "processing": 0, "waiting": 0}
