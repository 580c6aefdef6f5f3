"""Workers that are busy or stopped for a while are healthy: gdask must not end them."""

import ctypes
import os
import signal
import subprocess
import sys
import threading
import time

import pytest
from distributed import Client, KilledWorker, wait

from conftest import START
from test_worker_class import start

LIMIT = 100  # seconds for one wait
BUSY = 15  # seconds in which a worker answers nothing


def hold(seconds: float) -> float:
    """Keep the interpreter's lock in one call of C, as many extensions do."""
    ctypes.PyDLL(None).usleep(int(seconds * 1e6))
    return seconds


def compute(seconds: float) -> int:
    """Calls of C that need a core, and no other thread gets the lock meanwhile."""
    end, calls = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        sum(range(30_000_000))
        sorted(range(3_000_000, 0, -1))
        calls += 1
    return calls


@pytest.fixture
def starved():
    """A machine whose cores all have several processes to run."""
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


def test_busy_and_stopped_workers_keep_their_results(starved):
    p, client = begin("--n-workers", "3")
    try:
        pids = [client.submit(os.getpid, workers=[str(i)], pure=False).result(timeout=LIMIT) for i in range(3)]
        held = [client.submit(list, range(1000), workers=[str(i)], pure=False) for i in range(3)]
        wait(held, timeout=LIMIT)
        os.kill(pids[2], signal.SIGSTOP)
        # The tasks may take longer than gdask waits for a stopped process.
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


def test_worker_ttl_replaces_a_silent_worker():
    p, client = begin("--n-workers", "1", worker_class="dask",  # those of the class python are not silent
                      GDASK_DISTRIBUTED__SCHEDULER__WORKER_TTL="5s", GDASK_DISTRIBUTED__SCHEDULER__ALLOWED_FAILURES="0")
    try:
        pid = client.submit(os.getpid, pure=False).result(timeout=LIMIT)
        with pytest.raises(KilledWorker) as error:
            client.submit(hold, 1000, pure=False).result(timeout=LIMIT)
        assert any("no messages received for" in note and "worker-ttl" in note for note in error.value.__notes__)
        assert client.submit(os.getpid, pure=False).result(timeout=LIMIT) != pid
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)
    finally:
        client.close(timeout=START)
        assert p.stop(60) == 0, p.text()
