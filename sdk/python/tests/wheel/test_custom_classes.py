"""Tests for cluster managers with a worker class that is written in Python."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from conftest import TEST
from gdask import LocalCluster, SubprocessCluster, WorkerClass

SCRIPT = """
import pathlib, psutil
import gdask

class Prefix(gdask.WorkerClass):
    text: str
    where: pathlib.Path

    def execute(self, task):
        return f"{self.text} {self.where.name} {self.worker.index} {task.run()}"

if __name__ == "__main__":
    config = {"text": "hidden", "where": pathlib.Path("/a/b")}
    for start, cls in (gdask.LocalCluster, Prefix), (gdask.SubprocessCluster, "__main__.Prefix"):
        with start(n_workers=1, dashboard_address=None, worker_class=cls, worker_config=config) as cluster, gdask.Client(cluster) as client:
            print(client.submit(pow, 3, 2).result())
            assert "hidden" not in str([psutil.Process(each.process.pid).cmdline() for each in (cluster.scheduler, cluster.workers[0])])
"""

EARLY = """
import asyncio, os
import dask, gdask, devices

AT_IMPORT = os.environ.get("DEVICE")
dask.config.set(team="script")
asyncio.run(asyncio.sleep(0))

class Model(gdask.WorkerClass):
    def startup_variables(self):
        return {"DEVICE": f"hook-{self.worker.index}"}

    def setup(self):
        self.device = AT_IMPORT

def look(cls):
    return gdask.get_worker_class(cls).device, __import__("__main__").AT_IMPORT, dask.config.get("team")

if __name__ == "__main__":
    dask.config.set(team="program")
    for cls in devices.Device, Model:
        with gdask.Client(n_workers=1, dashboard_address=None, worker_class=cls) as client:
            print(*client.submit(look, cls).result())
"""

DEVICES = """
import os, gdask

class Device(gdask.WorkerClass):
    def setup(self):
        self.device = os.environ["DEVICE"] = "setup"
"""


class Sized(WorkerClass):
    size: int = 1


def test_class_in_script_wraps_tasks(tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text(SCRIPT)
    done = subprocess.run([sys.executable, tmp_path / "main.py"], capture_output=True, text=True, timeout=TEST, check=False)
    assert (done.returncode, done.stdout) == (0, "hidden b 0 9\n" * 2), done.stderr


def test_class_sets_variables_before_script(tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text(EARLY)
    (tmp_path / "devices.py").write_text(DEVICES)
    done = subprocess.run([sys.executable, tmp_path / "main.py"], capture_output=True, text=True, timeout=TEST, check=False)
    assert (done.returncode, done.stdout) == (0, "setup setup program\nhook-0 hook-0 program\n"), done.stderr


@pytest.mark.parametrize("start", [LocalCluster, SubprocessCluster])
def test_class_errors_raised_before_start(start: Any) -> None:
    class Local(WorkerClass):
        pass

    mistakes: list[tuple[Any, Any, str]] = [
        (Sized, {"sise": 1}, "sise"), (f"{__name__}.Sized", {"size": "big"}, "size"), (Sized, {"size": object()}, "JSON"),
        (Sized, ["size"], "must be a dict"), (Local, None, "top level"), (None, {"size": 1}, "requires a custom worker class"),
    ]
    for worker_class, config, message in mistakes:
        with pytest.raises(TypeError, match=message):
            start(n_workers=1, worker_class=worker_class, worker_config=config)


def test_list_of_classes_in_script(tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text("""
import gdask, pytest

class Multiply(gdask.WorkerClass):
    factor: int
    def execute(self, task):
        return task.run() * self.factor

class Add(gdask.WorkerClass):
    amount: int
    def execute(self, task):
        return task.run() + self.amount

if __name__ == "__main__":
    options = dict(n_workers=1, dashboard_address=None, worker_class=[Multiply, Add])
    with pytest.raises(TypeError, match="keys of worker_config must be among"):
        gdask.LocalCluster(worker_config={"factor": 10}, **options)
    with gdask.Client(worker_config={Multiply: {"factor": 10}, "__main__.Add": {"amount": 1}}, **options) as client:
        assert client.submit(pow, 3, 2).result() == 100
""")
    subprocess.run([sys.executable, tmp_path / "main.py"], check=True, timeout=TEST)
