"""Tests that a task fails for lack of memory only if it does not fit in a worker on its own."""

import os
import time
from collections.abc import Iterator

import numpy as np
import pytest
from distributed import Client, KilledWorker

from conftest import ROOT, START, Process, scaled

pytestmark = pytest.mark.usefixtures("background_policies")  # they affect memory use

LIMIT = scaled(180)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    p = Process("gdask", BINARY, "--worker-class", "python", "--port", "0", "--n-workers", "1", "--threads-per-worker", "3",
                "--memory-limit", "600 MiB", "--dashboard-address", "127.0.0.1:0",
                DASK_DISTRIBUTED__SCHEDULER__ALLOWED_FAILURES="0")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START) as c:
        yield c
    assert p.stop() == 0, p.text()


def test_oom_fails_only_oversized_tasks(client: Client) -> None:
    def hold(i: int, mebibytes: int, seconds: float) -> int:
        time.sleep(0.5)  # so that the worker cannot foresee the need
        taken = np.ones(mebibytes << 20, "u1")
        time.sleep(seconds)
        return i * int(taken[0])

    futures = client.map(hold, range(3), mebibytes=360, seconds=0.5)
    assert [f.result(timeout=LIMIT) for f in futures] == [0, 1, 2]
    del futures

    with pytest.raises(KilledWorker) as error:
        client.submit(hold, 0, 900, 3600).result(timeout=LIMIT)
    need = error.value.__notes__[-1]
    assert "The task needs at least" in need and "the memory limit is 600.00 MiB" in need and 'chunks="64MiB"' in need
