"""Programs with windows/sitecustomize.py in every Python process. Run them with `make portable-test`."""

import os
import pathlib
import subprocess
import sys

import pytest

import gdask

TIMEOUT = 120
SITE = pathlib.Path(__file__).parent / "windows"


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Return a function that runs a script as if on Windows, and returns its standard error."""
    for name in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME"):
        monkeypatch.setenv(name, str(tmp_path))

    def run(text, *arguments, flags=()):
        script = tmp_path / "program.py"
        script.write_text(text)
        environment = os.environ | {"PYTHONPATH": f"{SITE}{os.pathsep}{os.environ['PYTHONPATH']}"}
        command = [sys.executable, "-W", "always::UserWarning", *flags, script, *arguments]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=TIMEOUT)
        assert result.returncode == 0, result.stderr
        return result.stderr

    return run


REMOTE = """
import sys
import dask.array
from gdask import *

with Client(sys.argv[1]) as client:
    assert client.gather(client.map(abs, [-1, -2])) == [1, 2]
    assert dask.array.ones(100, chunks=10).sum().compute() == 100
"""


def test_client_connects_to_running_cluster(run):
    with gdask.LocalCluster(n_workers=1, dashboard_address=None) as cluster:
        assert "on Windows" not in run(REMOTE, cluster.scheduler_address)


LOCAL = """
import asyncio
import dask.array, distributed
from gdask import *

async def with_scheduler():
    async with Scheduler(port=0, host="127.0.0.1", dashboard_address="127.0.0.1:0") as scheduler, Worker(scheduler.address):
        async with Client(scheduler.address, asynchronous=True) as client:
            assert await client.submit(abs, -1) == 1

if __name__ == "__main__":
    with Client(n_workers=1, dashboard_address="127.0.0.1:0") as client:
        assert isinstance(client.cluster, LocalCluster) and isinstance(client.cluster.scheduler, distributed.Scheduler)
        assert isinstance(client.cluster.workers[0], Nanny)
        assert client.submit(abs, -1).result() == 1
        assert dask.array.ones(100, chunks=10).sum().compute() == 100

    options = {"worker_class": "dask", "worker_config": None, "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(processes=False, protocol="tcp", host="127.0.0.1", **options) as cluster, cluster.get_client() as client:
        assert type(client) is Client
        assert client.submit(abs, -1).result() == 1

    asyncio.run(with_scheduler())
"""


def test_clusters_use_dask_with_one_warning(run):
    errors = run(LOCAL)
    assert errors.count("Warning") == errors.count("gdask starts Dask's scheduler and workers on Windows") == 1, errors


UNMODIFIED = """
from distributed import Client

with Client(processes=False, dashboard_address="127.0.0.1:0") as client:
    assert type(client).__module__ == "gdask.client"
    assert client.submit(abs, -1).result() == 1
"""


def test_unmodified_program(run):
    assert run(UNMODIFIED, flags=["-m", "gdask"]).count("gdask starts Dask's scheduler and workers on Windows") == 1


OPTIONS = """
import distributed, pytest
from gdask import *
from gdask import Cluster

class Custom(WorkerClass):
    pass

for start, options, named in [
    (Client, {"worker_class": "python"}, "worker_class='python'"),
    (LocalCluster, {"worker_class": Custom}, "Custom"),
    (LocalCluster, {"worker_config": {}, "log_file": "log"}, "log_file, worker_config"),
    (LocalCluster, {"config": "gdask.yaml"}, "config"),
    (LocalCluster, {"scheduler_kwargs": {"worker_saturation": 2}}, "worker_saturation"),
    (Scheduler, {"pid_file": "pid"}, "pid_file"),
    (SSHCluster, {"worker_class": "mycustom"}, "mycustom"),
    (SSHCluster, {"worker_options": {"plugin_dir": "."}}, "plugin_dir"),
    (SSHCluster, {"scheduler_options": {"log_level": "debug"}}, "log_level"),
    (SubprocessCluster, {}, "use gdask.LocalCluster"),
    (Cluster, {}, "gdask.Cluster needs Linux or macOS"),
]:
    with pytest.raises(NotImplementedError, match=named):
        start(**options)

def record(hosts=None, worker_class=None, worker_options=None):
    return hosts, worker_class, worker_options

distributed.SSHCluster = record
with pytest.warns(UserWarning, match="on Windows"):
    assert SSHCluster(["a"], worker_class="dask", worker_options={"nthreads": 2}) == (["a"], "distributed.Nanny", {"nthreads": 2})
"""


def test_gdask_options_are_rejected(run):
    run(OPTIONS)
