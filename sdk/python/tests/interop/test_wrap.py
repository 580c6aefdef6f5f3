"""The built-in worker class that runs tasks behind a command line."""

from __future__ import annotations

import os
import pathlib
import re
import sys

import dask
import distributed
import pytest

import gdask

BUBBLEWRAP = ["bwrap", "--ro-bind", "/", "/", "--dev", "/dev", "--bind", "/dev/shm", "/dev/shm", "--bind", "/tmp", "/tmp", "--"]
OPTIONS = {"threads_per_worker": 1, "dashboard_address": None}

REPORT = """
import gdask

class Report(gdask.WorkerClass):
    def execute(self, task):
        return task.run(), task.resources, task.threads, task.memory
"""


@pytest.fixture
def modules(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> pathlib.Path:
    (tmp_path / "report.py").write_text(REPORT)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    return tmp_path


@pytest.mark.skipif(sys.platform != "linux", reason="bubblewrap needs Linux")
def test_bubblewrap() -> None:
    def nested() -> int:
        with distributed.worker_client() as inner:
            return inner.submit(abs, -1).result()

    cluster = gdask.LocalCluster(n_workers=2, worker_class="wrap", worker_config={"prefix": BUBBLEWRAP}, **OPTIONS)
    with cluster, gdask.Client(cluster) as client:
        assert os.access("/var/tmp", os.W_OK)
        assert not client.submit(os.access, "/var/tmp", os.W_OK).result()
        assert not any(client.run(os.access, "/var/tmp", os.W_OK).values())

        assert client.submit(nested).result() == 1
        assert len(client.submit(os.urandom, 20_000_000).result()) == 20_000_000
        assert len(dask.datasets.timeseries(freq="1h").shuffle("id").compute()) == 720


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux identifies the process behind a prefix")
def test_stack_of_task_in_pid_namespace() -> None:
    def hold_the_gil() -> None:
        re.match(r"(a+)+$", "a" * 60 + "b")

    config = {"prefix": [*BUBBLEWRAP[:-1], "--unshare-pid", "--proc", "/proc", "--"]}
    with gdask.LocalCluster(n_workers=1, worker_class="wrap", worker_config=config, **OPTIONS) as cluster, gdask.Client(cluster) as client:
        client.submit(lambda: None).result()  # imports count toward the timeout
        assert "hold_the_gil" in client.submit(gdask.with_options(hold_the_gil, timeout=1)).exception().stack


def test_python_class_runs_inside_and_reads_resources(modules: pathlib.Path) -> None:
    config = {"wrap": {"prefix": ["env", "WRAPPED=yes"]}}
    cluster = gdask.LocalCluster(n_workers=1, worker_class=["wrap", "report.Report"], worker_config=config, resources={"db": 2}, **OPTIONS)
    with cluster, gdask.Client(cluster) as client:
        assert client.submit(os.getenv, "WRAPPED", resources={"db": 2}).result() == ("yes", {"db": 2}, 1, 0)


def test_entry_point_takes_precedence(modules: pathlib.Path) -> None:
    info = modules / "report-1.0.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Name: report\nVersion: 1.0.0\n")
    (info / "entry_points.txt").write_text("[gdask.worker_classes]\nwrap = report:Report\n")

    with gdask.LocalCluster(n_workers=1, worker_class="wrap", **OPTIONS) as cluster, gdask.Client(cluster) as client:
        assert client.submit(abs, -1).result() == (1, {}, 1, 0)
