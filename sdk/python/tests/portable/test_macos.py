"""Clusters of bin/portable/gdask, with site/sitecustomize.py in every Python process. Run them with `make portable-test`."""

import os
import pathlib
import resource
import select
import socket
import time

import dask
import dask.array as da
import dask.dataframe as dd
import distributed  # noqa: F401  # its defaults would be lost if it were first imported inside dask.config.set
import numpy as np
import pandas as pd
import psutil
import pytest

import gdask

TIMEOUT = 120


@pytest.fixture(scope="module", autouse=True)
def _private_directories(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        for name in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME"):
            patch.setenv(name, str(tmp_path_factory.mktemp("home")))
        patch.delenv("XDG_RUNTIME_DIR", raising=False)  # macOS has none
        yield


@pytest.fixture(scope="module")
def spill_directory(tmp_path_factory):
    return tmp_path_factory.mktemp("spill")


@pytest.fixture(scope="module")
def client(spill_directory):
    options = {"n_workers": 2, "threads_per_worker": 1, "memory_limit": "2GB", "local_directory": str(spill_directory)}
    spill_early = dask.config.set({"distributed.worker.memory.target": 0.03})
    with spill_early, gdask.LocalCluster(dashboard_address=None, **options) as cluster, gdask.Client(cluster) as client:
        yield client
        started = psutil.Process().children(recursive=True)
    assert not psutil.wait_procs(started, TIMEOUT)[1], "processes outlive the cluster"


def linux_features():
    """Return the memory files and abstract sockets of the cluster's processes."""
    found = []
    for process in psutil.Process().children(recursive=True):
        found += [line for line in pathlib.Path(f"/proc/{process.pid}/maps").read_text().splitlines() if "memfd:" in line]
        found += [c.laddr for c in process.net_connections("unix") if c.laddr.startswith("@")]
    return found


def test_command_is_portable_build():
    program = pathlib.Path(os.environ["GDASK_BIN"]).read_bytes()  # it contains the names of its source files
    assert b"/sharedmemory_other.go" in program and b"/segment_linux.go" not in program


def test_workers_see_macos(client):
    def facts():
        from gdask_program import allocators, pages, sharedmemory

        connections = [socket.socket(fileno=os.dup(c.fd)) for c in psutil.Process().net_connections("unix")]
        return {
            "linux": [sharedmemory.AVAILABLE, hasattr(select, "epoll"), allocators.glibc(), pages._is_unwritten(4096, 1)],
            "buffer": min(c.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) for c in connections if c.getpeername()),
            "files": resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        }

    seen = client.submit(facts).result(TIMEOUT)
    assert not any(seen["linux"]), seen
    assert seen["buffer"] > 128 << 10
    assert (resource.getrlimit(resource.RLIMIT_NOFILE)[0], seen["files"]) == (256, 1024)


def test_large_values_transfer_and_spill(client, spill_directory):
    first, second = client.nthreads()
    values = client.map(lambda i: np.arange(i, i + 3_000_000), range(6), workers=[first])
    sums = client.map(np.sum, values, workers=[second])
    assert client.gather(sums) == [np.arange(i, i + 3_000_000).sum() for i in range(6)]
    deadline = time.monotonic() + TIMEOUT
    while not list(spill_directory.glob("**/storage/*")):
        assert time.monotonic() < deadline, "nothing was spilled"
        time.sleep(0.05)
    for i, value in enumerate(values):
        np.testing.assert_array_equal(value.result(TIMEOUT), np.arange(i, i + 3_000_000))
    assert not linux_features()


def test_arrays(client):
    source = np.random.default_rng(0).random((1000, 1000))
    x = da.from_array(source, chunks=(250, 1000))
    np.testing.assert_allclose((x + x.T).sum(axis=0).compute(), (source + source.T).sum(axis=0))
    np.testing.assert_array_equal(x.rechunk((1000, 250), method="p2p").compute(), source)


def test_shuffle(client):
    source = pd.DataFrame({"key": np.arange(400_000) % 1000, "value": np.arange(400_000)})
    with dask.config.set({"dataframe.shuffle.method": "p2p"}):
        shuffled = dd.from_pandas(source, npartitions=4).shuffle("key")
        sums = shuffled.map_partitions(lambda part: part.groupby("key").sum()).compute()
    pd.testing.assert_frame_equal(sums.sort_index(), source.groupby("key").sum())


def test_task_process_replaced_after_crash(client, tmp_path):
    def crash_once(mark):
        if not mark.exists():
            mark.touch()
            os._exit(1)
        return "recovered"

    assert client.submit(crash_once, tmp_path / "crashed").result(TIMEOUT) == "recovered"


def test_restart(client):
    client.wait_for_workers(2, TIMEOUT)
    before = set(client.run(os.getpid).values())
    client.restart(TIMEOUT)
    after = set(client.run(os.getpid).values())
    assert len(after) == 2 and not before & after


def test_plugin_worker_class():
    with gdask.LocalCluster(worker_class="mycustom", n_workers=1, dashboard_address=None) as cluster, gdask.Client(cluster) as client:
        def worker_executable():
            return psutil.Process().parent().exe()

        assert client.submit(worker_executable).result(TIMEOUT).endswith("gdask-plugin-worker-mycustom")
        assert client.submit(np.sum, client.submit(np.ones, 1_000_000)).result(TIMEOUT) == 1_000_000
        assert not linux_features()
