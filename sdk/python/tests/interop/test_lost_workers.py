"""Tests that nothing waits for a worker that is gone."""

import os
import signal
import sys

from distributed import Client, Event, Lock, MultiLock

from conftest import JOINED, ROOT, START, Process, start_scheduler, start_worker


def start_python_worker(address: str, name: str) -> Process:
    binary = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
    options = ["--worker-class", "python", "--name", name, "--nthreads", "1", "--no-dashboard", "--host", "127.0.0.1"]
    return Process(f"gdask worker {name}", binary, "worker", address, *options, GDASK_PYTHON=os.environ.get("GDASK_PYTHON", sys.executable))


def test_frozen_worker_loses_only_its_own_locks():
    def hold(name):
        with Lock(name), MultiLock([name]):
            Event(f"{name} holds").set()
            Event("never").wait()

    scheduler = start_scheduler(GDASK_DISTRIBUTED__SCHEDULER__WORKER_TTL="10s")
    workers = {name: start_python_worker(scheduler.address, name) for name in ("frozen", "healthy")}
    try:
        with Client(scheduler.address, timeout=START) as client:
            tasks = [client.submit(hold, name, workers=[name]) for name in workers]
            assert all(Event(f"{name} holds").wait(START) for name in workers)

            # Its connections stay open, and the other worker and the program have the same IP address.
            by_name = dict(client.run(lambda dask_worker: (dask_worker.name, (os.getpid(), os.getppid()))).values())
            pids = {workers["frozen"].popen.pid, *by_name["frozen"]}  # including its nanny, which would kill it
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)

            try:
                scheduler.wait_for("worker lost")
                assert MultiLock(["frozen"]).acquire(timeout=START)
                assert Lock("frozen").acquire(blocking=False)
                assert not MultiLock(["healthy"]).acquire(blocking=False)
                assert not Lock("healthy").acquire(blocking=False)
                assert tasks[1].status == "pending"
            finally:
                for pid in pids:
                    os.kill(pid, signal.SIGKILL)
    finally:
        for process in (*workers.values(), scheduler):
            process.stop(1)


def test_dask_worker_proves_that_its_name_is_taken():
    scheduler = start_scheduler()
    processes = [start_worker(scheduler.address, "taken", "--no-nanny"), scheduler]
    try:
        processes[0].wait_for(JOINED)
        newcomer = start_python_worker(scheduler.address, "taken")
        processes.append(newcomer)

        newcomer.wait_for("registration rejected: name taken")
        assert "has been silent" not in newcomer.text()
    finally:
        for process in processes:
            process.stop(1)
