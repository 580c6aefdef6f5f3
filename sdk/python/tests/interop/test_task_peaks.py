"""Tests that a worker learns how much memory Python tasks need, and makes room for it."""

import os
import sys
import time

import pytest
from distributed import Client, wait

from conftest import ROOT, START, Process

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports peaks between samples"),
    pytest.mark.usefixtures("background_policies"),  # they free the memory that these tests measure
]


def test_headroom_freed_before_task(monkeypatch, tmp_path):
    def hog(_):
        start, spilled = time.monotonic(), len(list(tmp_path.glob("**/storage/*")))
        len(b"x" * 250_000_000)
        time.sleep(0.05)
        return start, time.monotonic(), spilled

    def value(_):
        return b"x" * 40_000_000

    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__MEMORY__MONITOR_INTERVAL", "1h")  # no periodic sample sees the peak
    p = Process("gdask", BINARY, "--worker-class", "python", "--port", "0", "--n-workers", "1", "--threads-per-worker", "2",
                "--memory-limit", "600MB", "--local-directory", str(tmp_path), "--dashboard-address", "none")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START) as client:
        client.submit(hog, 0).result(timeout=START)
        values = client.map(value, range(4))
        wait(values, timeout=START)
        first, second = sorted(future.result(timeout=START) for future in client.map(hog, [1, 2]))
    assert first[2] > 0, "nothing was spilled before the task started"
    assert first[1] <= second[0], "tasks that do not fit together ran concurrently"
    assert p.stop() == 0, p.text()
