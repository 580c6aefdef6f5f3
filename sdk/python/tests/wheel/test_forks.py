"""Tests that a forked child neither uses nor disturbs the client of its parent."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import faulthandler, gc, os, sys, threading, warnings

import dask
import distributed
import gdask


def refused(client, future):
    calls = [
        future.result, future.exception, future.cancel, client.nthreads, client.shutdown, dask.delayed(abs)(-3).compute,
        lambda: client.submit(abs, -4), lambda: client.map(abs, [-5]), lambda: client.gather([future]),
        lambda: distributed.wait(future), lambda: list(distributed.as_completed([future])),
    ]
    for number, call in enumerate(calls):
        try:
            call()
        except RuntimeError as error:
            assert "create a new Client in the child" in str(error), error
        else:
            raise AssertionError(f"call {number} did not raise")


def main(protocol):
    # The cluster is left open, because the child would wait for it at the end of a with block, as it does with Dask.
    cluster = gdask.LocalCluster(n_workers=0, protocol=protocol, security=protocol == "tls" or None, dashboard_address=None)
    cluster.shutdown_on_close = False
    with gdask.Client(cluster) as client:
        future, kept = client.submit(abs, -1), client.submit(abs, -2)  # pending until there is a worker
        connection = client.scheduler_comm
        threading.Thread(target=future.result, daemon=True).start()
        if not (child := os.fork()):
            faulthandler.dump_traceback_later(120, exit=True)
            refused(client, future)
            kept.release()
            del future, kept, connection
            gc.collect()
            with gdask.Client(cluster.scheduler_address, security=cluster.security) as own:
                distributed.Variable("child", own).set("connected")
                assert own.submit(abs, -6).status == "pending"
            sys.exit(0)
        print(os.waitpid(child, 0)[1], distributed.Variable("child").get(60), flush=True)

        async def work():
            return await distributed.Worker(cluster.scheduler_address, security=cluster.security, dashboard_address=None)

        worker = client.sync(work)
        print(future.result(60), kept.result(60), client.scheduler_comm is connection)
        client.sync(worker.close)
    cluster.close()


warnings.filterwarnings("ignore", ".*fork", DeprecationWarning)
main(sys.argv[1])
"""


@pytest.mark.parametrize("protocol", ["tcp", "tls", "ws"])
def test_fork_child_needs_own_client(protocol: str, tmp_path: Path) -> None:
    if protocol == "tls":
        pytest.importorskip("cryptography")
    (tmp_path / "program.py").write_text(PROGRAM)
    done = subprocess.run([sys.executable, str(tmp_path / "program.py"), protocol], check=False, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "0 connected\n1 2 True\n"), done.stderr
    assert "Exception ignored" not in done.stderr
