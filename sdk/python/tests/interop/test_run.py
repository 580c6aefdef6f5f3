"""Tests for Python programs started by `gdask run`."""

import os
import sys

from conftest import ROOT, START, Process

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")

PROGRAM = """
import os, subprocess, sys
from distributed import Client

client = Client()  # finds the cluster by the environment
assert client.cluster is None
command = [sys.executable, "-m", "distributed.cli.dask_worker", client.scheduler.address]
worker = subprocess.Popen([*command, "--no-nanny", "--no-dashboard", "--name", "python"])
client.wait_for_workers(2)
print("sum", client.submit(sum, [1, 2, 3], workers="python").result())
client.close()
worker.terminate()
worker.wait()
sys.exit(9)
"""


def test_run_python_program_finds_cluster():
    p = Process(
        "gdask run", BINARY, "run", "--no-processes", "--n-workers", "1", "--dashboard-address", "none",
        "--", sys.executable, "-c", PROGRAM,
        GDASK_PYTHON=os.environ.get("GDASK_PYTHON", sys.executable),
    )
    p.wait_for("^sum 6$")
    assert p.popen.wait(START) == 9, p.text()
