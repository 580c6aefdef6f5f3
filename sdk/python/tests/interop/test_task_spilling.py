"""Tests of how workers of the python class spill values and free their shared memory."""

import os
import sys

import numpy as np
import pandas as pd
import pytest
from distributed import Client, wait

from conftest import ROOT, START, Process

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux shares memory"),
    pytest.mark.usefixtures("background_policies"),  # they free the memory that these tests measure
]

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
N = 300_000


@pytest.mark.parametrize("compression", ["none", "lz4"])
def test_spill_without_copy(monkeypatch, tmp_path, compression):
    def shared_files():
        from gdask_program import sharedmemory

        return len(sharedmemory.pool.made)

    def is_mapped_from_disk(array):
        with open("/proc/self/maps") as maps:
            spans = [line.split()[0].split("-") for line in maps if "/storage/" in line]
        return any(int(start, 16) <= array.ctypes.data < int(end, 16) for start, end in spans)

    def forbid_copies():
        from gdask_program import sharedmemory

        sharedmemory.share_frame = lambda frame: os._exit(1)

    def spilled():
        return [file.stat().st_size for file in tmp_path.glob("**/storage/*") if not file.stat().st_mode & 0o200]

    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__MEMORY__TARGET", "0.0005")  # 1 MB
    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__MEMORY__SPILL_COMPRESSION", compression)
    p = Process("gdask", BINARY, "--worker-class", "python", "--host", "127.0.0.1", "--port", "0", "--n-workers", "1",
                "--memory-limit", "2GB", "--local-directory", str(tmp_path), "--dashboard-address", "127.0.0.1:0")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START) as client:
        client.submit(forbid_copies).result(timeout=START)
        makers = [
            lambda: np.zeros(N),
            lambda: np.zeros((N, 3))[:, ::2],
            lambda: {"odd": bytes(8 * N + 1), "empty": np.zeros(0), "list": [np.zeros(N), "text"]},
            lambda: pd.DataFrame({"n": np.zeros(N), "text": pd.array(["abc"] * N, "string[pyarrow]")}),
        ]
        futures = [client.submit(make) for make in makers]
        wait(futures, timeout=START)  # results above the target are spilled before they are reported
        sizes = spilled()
        assert len(sizes) == len(makers)
        assert all((size < 8 * N) == (compression == "lz4") for size in sizes), sizes
        assert client.submit(is_mapped_from_disk, futures[0]).result(timeout=START) == (compression == "none")
        for future, make in zip(futures[:3], makers):
            np.testing.assert_equal(future.result(timeout=START), make())
        assert client.submit(lambda df: df.equals(makers[3]()), futures[3]).result(timeout=START)
        assert client.submit(shared_files).result(timeout=START) == 0
    assert p.stop() == 0, p.text()
