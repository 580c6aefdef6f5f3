"""Tests that a task holding the GIL on a python worker does not block tasks that have not started."""

import ctypes
import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest
from distributed import Client, wait

from conftest import ROOT, START, Process, scaled, until

pytestmark = pytest.mark.usefixtures("background_policies")  # idle workers steal from the blocked one

LIMIT = scaled(60)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
SCHEDULERS = {
    "gdask": [BINARY, "scheduler", "--dashboard-address", "127.0.0.1:0"],
    "dask": [sys.executable, "-m", "distributed.cli.dask_scheduler", "--no-dashboard"],
}


@contextmanager
def cluster(scheduler, threads):
    with ExitStack() as stack:
        process = Process("scheduler", *SCHEDULERS[scheduler], "--host", "127.0.0.1", "--port", "0")
        stack.callback(process.stop)
        address = process.wait_for(r"tcp://127\.0\.0\.1:\d+")
        for name in "ab":
            worker = Process(name, BINARY, "worker", address, "--worker-class", "python", "--name", name, "--nthreads", str(threads))
            stack.callback(worker.stop)
        client = stack.enter_context(Client(address, timeout=START))
        client.wait_for_workers(2, timeout=START)
        yield client


@contextmanager
def holding(tmp_path):
    """Yield a function that records its calls. Given a negative number, it holds the GIL until the block exits."""
    pipe, calls = tmp_path / "pipe", str(tmp_path / "calls")
    os.mkfifo(pipe)

    def call(number, path=bytes(pipe)):
        libc = ctypes.PyDLL(None)  # PyDLL calls do not release the GIL
        file, line = libc.open(calls.encode(), os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), b"%d\n" % number
        libc.write(file, line, len(line))
        libc.close(file)
        if number < 0:
            libc.close(libc.open(path, os.O_RDONLY))
        return number

    try:
        yield call
    finally:
        open(pipe, "w").close()


def calls(tmp_path):
    return sorted(map(int, (tmp_path / "calls").read_text().split())) if (tmp_path / "calls").exists() else []


@pytest.mark.parametrize("scheduler", SCHEDULERS)
def test_gil_held_queued_tasks_move_and_run_once(scheduler, tmp_path):
    with cluster(scheduler, threads=2) as client:
        with holding(tmp_path) as call:
            holder = client.submit(call, -1, workers="a")
            until(lambda: calls(tmp_path) == [-1], what="the task that holds the lock")
            short = client.map(call, range(400))
            until(lambda: all(f.done() for f in short), what="the end of the short tasks")
            assert client.gather(short) == [*range(400)] and not holder.done()
            if scheduler == "gdask":
                command = [BINARY, "status", client.scheduler.address]
                said = "worker a is paused because a task has held the GIL"
                until(lambda: said in subprocess.run(command, capture_output=True, text=True, check=False).stdout, what="the reason")
        assert holder.result(timeout=LIMIT) == -1
        assert client.gather(client.map(call, range(400, 410), workers="a")) == [*range(400, 410)]
        assert calls(tmp_path) == [*range(-1, 410)]


def test_gil_held_dependents_do_not_block_others(tmp_path):
    with cluster("gdask", threads=2) as client:
        with holding(tmp_path) as call:
            kept = client.map(lambda n: [n] * 1000, range(6), workers="a")
            wait(kept)
            holder = client.submit(call, -1, workers="a")
            until(lambda: calls(tmp_path) == [-1], what="the task that holds the lock")
            sums = client.map(sum, kept, workers="b")
            until(lambda: any(w["metrics"]["transfer"]["outgoing_count"] for w in client.scheduler_info()["workers"].values()))
            short = client.map(call, range(400))
            until(lambda: all(f.done() for f in short), what="the end of the short tasks")
        assert client.gather([holder, *sums]) == [-1, *range(0, 6000, 1000)]


def test_gil_held_same_prefix_not_delayed(tmp_path):
    with cluster("gdask", threads=1) as client:
        with holding(tmp_path) as call:
            client.gather(client.map(call, range(2000)))  # from now on, these calls are sent in batches
            futures = client.map(call, [*range(2000, 2200), -1, *range(2200, 2400)])
            holder = futures.pop(200)
            until(lambda: all(f.done() for f in futures), what="the end of the short tasks")
            assert client.gather(futures) == [*range(2000, 2400)] and not holder.done()
        assert holder.result(timeout=LIMIT) == -1
        assert calls(tmp_path) == [*range(-1, 2400)]
