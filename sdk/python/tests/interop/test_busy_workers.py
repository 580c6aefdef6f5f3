"""Tests that gdask does not kill healthy workers that are temporarily busy or suspended."""

import ctypes
import os
import signal
import subprocess
import sys
import threading
import time

import pytest
from distributed import Client, KilledWorker, wait

from conftest import START, scaled
from test_worker_class import start

LIMIT = scaled(100)  # timeout for each wait, in seconds
BUSY = 15  # seconds for which a worker is unresponsive


def hold(seconds: float) -> float:
    """Hold the GIL during a single C call, as many extensions do."""
    ctypes.PyDLL(None).usleep(int(seconds * 1e6))
    return seconds


def compute(seconds: float) -> int:
    """Make CPU-bound C calls that hold the GIL."""
    end, calls = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        sum(range(30_000_000))
        sorted(range(3_000_000, 0, -1))
        calls += 1
    return calls


@pytest.fixture
def starved():
    """Overload the machine with several runnable processes per core."""
    busy = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(5 * os.cpu_count())]
    yield
    for p in busy:
        p.kill()
        p.wait()


def begin(*options, **env):
    p = start("--port", "0", "--threads-per-worker", "1", "--dashboard-address", "none", *options, **env)
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    return p, Client(address, timeout=START)


def test_unresponsive_worker_keeps_results(starved):
    p, client = begin("--n-workers", "3")
    try:
        pids = [client.submit(os.getpid, workers=[str(i)], pure=False).result(timeout=LIMIT) for i in range(3)]
        held = [client.submit(list, range(1000), workers=[str(i)], pure=False) for i in range(3)]
        wait(held, timeout=LIMIT)
        os.kill(pids[2], signal.SIGSTOP)
        # The tasks may run longer than gdask's timeout for a suspended process.
        go_on = threading.Timer(BUSY, os.kill, (pids[2], signal.SIGCONT))
        go_on.start()
        tasks = [client.submit(f, BUSY, workers=[str(i)], pure=False) for i, f in enumerate((hold, compute))]
        wait(tasks, timeout=LIMIT)
        go_on.join()
        assert tasks[0].result() == BUSY and tasks[1].result() > 0
        assert [client.submit(os.getpid, workers=[str(i)], pure=False).result(timeout=LIMIT) for i in range(3)] == pids
        assert [len(f.result(timeout=LIMIT)) for f in held] == [1000] * 3
        assert "exited unexpectedly" not in p.text() and "worker lost" not in p.text()
    finally:
        client.close(timeout=START)
        assert p.stop(60) == 0, p.text()


def test_worker_ttl_replaces_unresponsive_worker():
    p, client = begin("--n-workers", "1", worker_class="dask",  # python workers would stay responsive
                      GDASK_DISTRIBUTED__SCHEDULER__WORKER_TTL="10s", GDASK_DISTRIBUTED__SCHEDULER__ALLOWED_FAILURES="0")
    try:
        pid = client.submit(os.getpid, pure=False).result(timeout=LIMIT)
        with pytest.raises(KilledWorker) as error:
            client.submit(hold, 1000, pure=False).result(timeout=LIMIT)
        assert any("no messages were received for" in note and "worker-ttl" in note for note in error.value.__notes__)
        assert client.submit(os.getpid, pure=False).result(timeout=LIMIT) != pid
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)
    finally:
        client.close(timeout=START)
        assert p.stop(60) == 0, p.text()
