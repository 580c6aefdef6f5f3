"""Tests for default workers on machines without Python."""

import contextlib
import logging
import os
import sys

import dask.array as da
import pytest
from distributed import Client

from conftest import ROOT, START, Process, start_scheduler, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
MISSING = "/nonexistent/python"


def test_placement_avoids_workers_without_python(caplog):
    with contextlib.ExitStack() as stack:
        scheduler = start_scheduler("--dashboard-address=none", GDASK_SCHEDULER__UNSUPPORTED_TASKS="fail")
        stack.callback(scheduler.stop)
        client = stack.enter_context(Client(scheduler.address, timeout=START, set_as_default=False))

        def join(name, python):
            count = len(client.nthreads())
            options = ["--host=127.0.0.1", "--nthreads=1", "--name", name]
            worker = Process(name, BINARY, "worker", scheduler.address, *options, GDASK_PYTHON=python)
            stack.callback(worker.stop)
            client.wait_for_workers(count + 1, timeout=START)

        join("first", MISSING)
        with pytest.raises(RuntimeError, match=f"(?s){MISSING}.*runtime python.*gdask restart"):
            client.submit(abs, -1).result(timeout=START)
        with pytest.raises(RuntimeError, match=f"(?s)no worker runs Python.*{MISSING}"):
            client.run(os.getpid)

        client.forward_logging("late")  # installed only once Python has started
        join("able", os.environ.get("GDASK_PYTHON", sys.executable))
        client.submit(lambda: logging.getLogger("late").error("from the first task")).result(timeout=START)
        until(lambda: "from the first task" in caplog.text, what="the forwarded record")

        join("second", MISSING)
        assert len(client.run(os.getpid)) == 1

        join("third", MISSING)
        rechunked = da.ones((8, 8), chunks=(8, 2)).rechunk((1, 8), method="p2p")
        assert client.compute(rechunked.sum()).result(timeout=START) == 64
        with pytest.raises(RuntimeError, match="worker third could not start it"):
            client.submit(abs, -2, workers=["third"]).result(timeout=START)
