"""Tests that a Go worker keeps no memory for the data that it has passed from the network to Python."""

import contextlib
import os
import sys

import numpy as np
import pytest
from distributed import Client
from distributed.protocol import to_serialize

from conftest import ROOT, START, Process, until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shares memory")

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture(scope="module")
def client():
    """Dask's client sends values through the socket, like a worker on another host."""
    p = Process("gdask", BINARY, "--worker-class", "python", "--host", "127.0.0.1", "--port", "0", "--n-workers", "1",
                "--threads-per-worker", "1", "--dashboard-address", "none")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START) as c:
        yield c
    assert p.stop() == 0, p.text()


@pytest.fixture(scope="module")
def segments(client):
    """Return a function that counts the Go worker's shared memory files of a given size."""
    pid = client.submit(os.getppid).result(timeout=START)

    def count(size):
        found = set()
        for entry in os.scandir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):  # closed in the meantime
                status = os.stat(entry.path)
                if os.readlink(entry.path).startswith("/memfd:gdask") and status.st_size == size:
                    found.add(status.st_ino)
        return len(found)

    return count


def test_medium_value_received_into_shared_memory(client, segments):
    size = 384 << 10
    value = client.scatter(np.ones(size, "u1"), direct=True)
    assert segments(size) == 1
    assert client.submit(np.sum, value).result(timeout=START) == size

    del value
    until(lambda: segments(size) == 0, what="the memory to be returned")


def test_shards_freed_once_python_drops_them(client, segments):
    size = 512 << 10
    messages = 30

    def replace_handler(dask_worker):
        kept = []

        def receive(data):
            if len(kept) < 2:
                kept.append(data)
            return {"status": "OK", "kept": [int(shard.max()) for shard in kept]}

        dask_worker.handlers["shuffle_receive"] = receive

    [address] = client.run(replace_handler)
    for i in range(messages):
        reply = client.sync(client.rpc(address).shuffle_receive, data=to_serialize(np.full(size, i, "u1")))
        assert list(reply["kept"]) == [0, 1][: i + 1]
        assert segments(size) < messages / 3
