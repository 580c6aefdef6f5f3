"""Tests of the client that tasks get, on a scheduler without Python."""

import os
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import dask
import pytest
from distributed import fire_and_forget, get_client, worker_client

import gdask
from conftest import ROOT, START, Process, start_scheduler, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")

# By worker name: its class, the gdask package in its environment, and the module of its client.
WORKERS = {
    "same": ("python", "same", "gdask.client"),
    "other": ("subprocess", "other", "gdask_bundled.gdask.client"),
    "dask": ("dask", "none", "gdask_bundled.gdask.client"),
}


@pytest.fixture(scope="module")
def scheduler():
    process = start_scheduler("--dashboard-address", "none", GDASK_PYTHON="/no/python")
    yield process
    process.stop()


@pytest.fixture(scope="module")
def client(scheduler, tmp_path_factory):
    paths = {"same": ROOT / "sdk" / "python", "other": tmp_path_factory.mktemp("other"), "none": tmp_path_factory.mktemp("none")}
    (paths["other"] / "gdask").mkdir()
    (paths["other"] / "gdask" / "__init__.py").write_text("__version__ = 'other'")

    workers = []
    for name, (kind, package, _) in WORKERS.items():
        options = "--worker-class", kind, "--name", name, "--nthreads", "1", "--no-dashboard", "--host", "127.0.0.1"
        env = {"GDASK_PYTHON": sys.executable, "PYTHONPATH": str(paths[package])}
        workers.append(Process(name, BINARY, "worker", scheduler.address, *options, **env))

    try:
        with gdask.Client(scheduler.address, timeout=START) as c:
            c.wait_for_workers(len(WORKERS), timeout=START)
            yield c
    finally:
        for worker in workers:
            worker.stop()


@pytest.mark.parametrize("name", WORKERS)
def test_nested_graph(client, name):
    def nested():
        with worker_client() as inner, dask.annotate(workers=name):
            total = dask.delayed(sum)([inner.submit(abs, -2), 3]).compute()
            return total, type(inner).__module__, inner is get_client()

    assert client.submit(nested, workers=name).result(START) == (5, WORKERS[name][2], True)


def test_installed_package_is_not_hidden(client):
    def version():
        get_client()
        return __import__("gdask").__version__

    assert client.submit(version, workers="other").result(START) == "other"


@pytest.mark.parametrize("name", ["same", "dask"])
def test_task_waits_for_fire_and_forget(client, scheduler, tmp_path, name):
    def parent():
        inner = get_client()
        (tmp_path / "connected").touch()
        while not (tmp_path / "paused").exists():
            time.sleep(0.01)
        fire_and_forget(inner.submit(Path.touch, tmp_path / "child", workers=name))
        (tmp_path / "returned").touch()

    futures = [client.submit(parent, workers=name)]
    until((tmp_path / "connected").exists, timeout=START)
    futures.append(client.submit(Path.touch, tmp_path / "next", workers=name))  # needs the parent's thread
    until(lambda: any(futures[1].key in keys for keys in client.processing().values()), timeout=START)

    scheduler.pause()
    try:
        (tmp_path / "paused").touch()
        until((tmp_path / "returned").exists, timeout=START)
        time.sleep(0.3)
        assert not (tmp_path / "next").exists()
    finally:
        scheduler.signal(signal.SIGCONT)

    client.gather(futures)
    until((tmp_path / "child").exists, timeout=START)


def test_nested_task_follows_moved_scheduler(tmp_path):
    file = tmp_path / "scheduler.json"
    options = "--dashboard-address", "none", "--scheduler-file", file, "--state-directory", tmp_path / "state"

    def record(name):
        with open(tmp_path / "runs", "a") as runs:
            runs.write(name + " ")

    def child():
        record("child")
        (tmp_path / "started").touch()
        while not (tmp_path / "moved").exists():
            time.sleep(0.01)

    def parent():
        record("parent")
        with worker_client() as inner:
            inner.submit(child).result()

    with ExitStack() as schedulers, ExitStack() as stack:
        first = start_scheduler(*options)
        schedulers.callback(first.stop)
        worker = Process("worker", BINARY, "worker", "--scheduler-file", file, "--nthreads", "1", GDASK_PYTHON=sys.executable)
        stack.callback(worker.stop)
        client = stack.enter_context(gdask.Client(scheduler_file=str(file), timeout=START))

        future = client.submit(parent)
        until((tmp_path / "started").exists, timeout=START)
        first.stop()
        second = start_scheduler(*options)
        schedulers.callback(second.stop)

        until(client.nthreads, timeout=START)
        (tmp_path / "moved").touch()
        future.result(START)
        assert (tmp_path / "runs").read_text() == "parent child "
        assert "cancelled" not in {state for entry in client.story(future.key) for state in entry[2:4]}
