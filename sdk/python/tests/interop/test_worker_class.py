"""Tests for the Python workers that gdask starts and supervises: the python and dask worker classes."""

import os
import signal

import pytest
from distributed import Client, get_worker

import jobs
from conftest import ROOT, START, Process, reserve_port, scaled, start_scheduler, until

LIMIT = scaled(60)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


def start(*arguments, worker_class="python", **env) -> Process:
    return Process("gdask", BINARY, *arguments, "--worker-class", worker_class, **env)


def info(client):
    return client.scheduler_info(n_workers=-1)["workers"]


PRELOAD = """
def dask_setup(worker):
    worker.state.total_resources["PRELOADED"] = 1
    worker.metrics["temperature"] = lambda worker: 60
    worker.startup_information["rack"] = lambda worker: "r7"
"""


@pytest.fixture(scope="module", params=["python", "dask"])
def cluster_of_class(tmp_path_factory, request):
    directory = tmp_path_factory.mktemp("scratch")
    preload = tmp_path_factory.mktemp("preload") / "prepare.py"
    preload.write_text(PRELOAD)
    p = start("--port", "0", "--n-workers", "2", "--memory-limit", "1 GiB", "--resources", "LICENSE=2",
              "--local-directory", str(directory), "--dashboard-address", "127.0.0.1:0", "--preload", preload,
              worker_class=request.param)  # fmt: skip
    p.worker_class = request.param
    p.address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.directory = directory
    p.wait_for("Ctrl-C")
    client = Client(p.address, timeout=START, set_as_default=False)
    yield p, client
    client.close(timeout=START)
    assert p.stop() == 0, p.text()
    assert not list(directory.iterdir())


def test_worker_options_applied(cluster_of_class):
    p, client = cluster_of_class
    assert "dask worker" not in p.text() and "--worker-class" not in p.text()  # no hint to start more workers
    workers = info(client).values()
    assert [(w["name"], w["nthreads"], w["memory_limit"], w["resources"]) for w in sorted(workers, key=lambda w: w["name"])] == [
        (name, 1, 1 << 30, {"LICENSE": 2, "PRELOADED": 1}) for name in ("0", "1")
    ]
    assert all(w["local_directory"].startswith(str(p.directory)) and w["nanny"] for w in workers)


def test_worker_class_selects_implementation(cluster_of_class):
    p, client = cluster_of_class
    modules = client.run(lambda dask_worker: type(dask_worker).__module__.partition(".")[0])
    assert set(modules.values()) == {"gdask_tasks" if p.worker_class == "python" else "gdask_worker"}


def test_preloads_run_before_registration(cluster_of_class):
    _, client = cluster_of_class
    assert [w["rack"] for w in info(client).values()] == ["r7", "r7"]
    until(lambda: [w["metrics"].get("temperature") for w in info(client).values()] == [60, 60], what="the preload's metric")


def test_output_prefixed_with_worker_name(cluster_of_class):
    p, client = cluster_of_class
    assert client.submit(jobs.inc, 1, resources={"LICENSE": 1}).result(timeout=LIMIT) == 2
    client.submit(print, "a line of a task", pure=False, workers=["1"]).result(timeout=LIMIT)
    p.wait_for("^worker 1: a line of a task$")


def test_worker_replaced_after_kill(cluster_of_class):
    _, client = cluster_of_class
    before = info(client)
    pid = client.submit(os.getpid, workers=["0"], pure=False).result(timeout=LIMIT)
    os.kill(pid, signal.SIGKILL)
    until(lambda: len(info(client)) == 2 and set(info(client)) != set(before), what="another worker 0")
    assert client.submit(os.getpid, workers=["0"], pure=False).result(timeout=LIMIT) != pid


def test_restart_and_retirement(cluster_of_class):
    _, client = cluster_of_class
    client.restart(timeout=LIMIT)
    future = client.scatter(5, workers=["1"])
    retired = client.retire_workers(names=["1"])
    assert len(retired) == 1 and future.result(timeout=LIMIT) == 5  # the result is on worker 0
    until(lambda: [w["name"] for w in info(client).values()] == ["0"], what="the end of worker 1")


def test_worker_reconnects_after_scheduler_restart(tmp_path):
    options = "--port", reserve_port(), "--state-directory", tmp_path / "state"
    scheduler = start_scheduler(*options)
    workers = start("worker", scheduler.address, "--name", "again", GDASK_PLUGINS__WORKER__PYTHON__CONFIG='{"class": "workerclass.Worker"}')
    try:
        with Client(scheduler.address, timeout=START, set_as_default=False) as client:
            client.wait_for_workers(1, timeout=START)
            assert client.submit(lambda: get_worker().greeting).result(timeout=LIMIT) == "hello"
        os.kill(scheduler.popen.pid, signal.SIGKILL)
        scheduler.stop()
        scheduler = start_scheduler(*options)
        with Client(scheduler.address, timeout=START, set_as_default=False) as client:
            client.wait_for_workers(1, timeout=START)
            assert client.submit(jobs.inc, 1).result(timeout=LIMIT) == 2
    finally:
        code = workers.stop()
        scheduler.stop()
    assert code == 0, workers.text()
