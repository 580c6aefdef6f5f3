"""Tests for what the processes of a cluster receive from the program, and for how the package finds them."""

from __future__ import annotations

import logging
import os
import pickle
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import dask.config
import distributed
import numpy as np
import pytest

import gdask
from conftest import TEST, until
from gdask import command
from gdask._clusters import daskconfig, programinfo, scheduleroptions, subprocessworker

PROGRAM = """
import gc, os, pathlib, sys, warnings
import dask, distributed, gdask

def seen(dask_scheduler=None):
    return sys.flags.isolated, sys.warnoptions, len(sys.path) > 3000, dask.config.get("mine")

def of_scheduler(dask_scheduler):
    import beside
    print("from the scheduler")
    return seen(), dask_scheduler.worker_ttl, beside.NAME

def of_task():
    variables = [os.getenv(name) for name in ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "FLAG")]
    return seen(), len(sys.argv), variables, distributed.get_worker().local_directory, isinstance(gdask.get_client(), gdask.Client)

if __name__ == "__main__":
    here = pathlib.Path(__file__).parent
    sys.path[:0] = [str(here)]
    sys.path += [f"/no/such/directory/with/a/rather/long/name/{i}" for i in range(3000)]
    sys.argv += ["x" * 100] * 3000
    dask.config.set({
        "mine": {"files": [f"file-{i:060}" for i in range(9000)], 1: (2, 3), "path": here, "nothing": None},
        "temporary_directory": here / "scratch", "distributed.scheduler.worker-ttl": None,
        "distributed.nanny.pre-spawn-environ": {"OMP_NUM_THREADS": None, "OPENBLAS_NUM_THREADS": 1},
        "distributed.nanny.environ": {"FLAG": True, "OPENBLAS_NUM_THREADS": 3},
    })
    keywords = {"dashboard_address": False, "worker_dashboard_address": False, "blocked_handlers": ["feed", "nothing"]}
    with gdask.LocalCluster(n_workers=1, threads_per_worker=0, **keywords) as cluster, distributed.Client(cluster) as client:
        assert cluster.new_spec["cls"].__name__ == "PythonWorker" and not cluster.dashboard_link
        there, ttl, name = client.run_on_scheduler(of_scheduler)
        assert there == seen() and not ttl and name == "beside"
        there, arguments, variables, directory, is_client = client.submit(of_task).result()
        assert there == seen() and arguments == len(sys.argv) and is_client
        assert variables == [None, None, "3", "True"], variables
        assert directory.startswith(str(here / "scratch"))
    del cluster, client
    gc.collect()
"""


def test_processes_inherit_interpreter_path_and_config(tmp_path: Path) -> None:
    root = str(Path(gdask.__file__).parent.parent)
    (tmp_path / "program.py").write_text(f"import sys\nif {root!r} not in sys.path:\n    sys.path.append({root!r})" + PROGRAM)
    (tmp_path / "beside.py").write_text("NAME = 'beside'")
    (tmp_path / "grpc.py").write_text("raise SystemExit('not the real grpc')")
    environment = {name: value for name, value in os.environ.items() if not name.endswith("_NUM_THREADS") and name != "GDASK_PYTHON"}
    words = [sys.executable, "-I", "-Werror::ResourceWarning", str(tmp_path / "program.py")]
    done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False, timeout=TEST)
    assert (done.returncode, done.stdout) == (0, "from the scheduler\n"), done.stderr
    assert 'cannot block "nothing"' in done.stderr and "ResourceWarning" not in done.stderr


def handover(values: dict[str, Any], with_python: bool = True) -> tuple[daskconfig.Handover, Any]:
    with dask.config.set(values):
        made = daskconfig.Handover(daskconfig.current(), with_python)
    return made, dask.config.deserialize(made.variable)


@pytest.mark.parametrize(("value", "written"), [
    (np.int64(7), 7), (np.float32(0.5), 0.5), (np.bool_(True), True), (float("inf"), "inf"), (None, None), (Path("/a"), "/a"),
    (("a", Path("b")), ["a", "b"]),
])
def test_config_encoded_for_command(value: Any, written: Any) -> None:
    made, sent = handover({"distributed.scheduler.allowed-failures": value})
    assert sent["distributed"]["scheduler"]["allowed-failures"] == written and not made.lost


def test_config_overrides_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "site.yaml").write_text("distributed: {scheduler: {worker_ttl: null}, worker: {resources: {GPU: 1}}}")
    monkeypatch.setattr(dask.config, "paths", [str(tmp_path)])
    _, sent = handover({"distributed.worker.resources": {}})
    assert sent["distributed"]["scheduler"]["worker-ttl"] == dask.config.get("distributed.scheduler.worker-ttl")
    assert sent["distributed"]["worker"]["resources"] == {"GPU": None}


def test_config_unserializable_warns_once() -> None:
    values = {"mine": {"lock": threading.Lock(), "kept": 1, "large": "x" * 200_000}, "distributed.scheduler.preload": ["y" * 200_000]}
    made, _ = handover(values)
    assert pickle.loads(dict(made.pickled)["mine"])["mine"].keys() == {"kept", "large"}
    cluster, warned = threading.Event(), list[str]()
    made.warn(cluster, warned.append)
    made.warn(cluster, warned.append)
    assert len(warned) == 1 and "mine.lock" in warned[0] and "distributed.scheduler.preload" in warned[0] and "large" not in warned[0]
    made, sent = handover(values, with_python=False)
    assert made.lost.keys() == {"mine.lock", "mine.large", "distributed.scheduler.preload"} and sent["mine"] == {"kept": 1}


@pytest.mark.parametrize("record", ["../../bin/gdask", "../tools/gdask"])
def test_find_bundled_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, record: str) -> None:
    root = tmp_path / "lib" / "packages"
    (root / "gdask-1.dist-info").mkdir(parents=True)
    (root / "gdask-1.dist-info" / "RECORD").write_text(f"{record},,\n")
    monkeypatch.setattr(command, "_ROOT", str(root))
    monkeypatch.delenv("GDASK_BIN", raising=False)
    for path in ((root / record).resolve(), root / "bin" / "gdask"):  # pip install --target uses the second, whatever it records
        path.parent.mkdir()
        path.touch(0o700)
        assert command.find() == str(path)


def test_frozen_program_uses_dask_workers_or_raises(monkeypatch: pytest.MonkeyPatch) -> None:
    from gdask._clusters import workerchoice

    monkeypatch.setattr(sys, "frozen", True, raising=False)
    assert workerchoice.choose(None, {}) is gdask.Nanny and not programinfo.interpreter()
    with pytest.raises(RuntimeError, match="frozen program"):
        programinfo.python()


def test_dashboard_port_zero() -> None:
    assert "--dashboard-address=:0" in scheduleroptions.arguments({"dashboard_address": 0})


def test_preload_output_always_shown(capfd: pytest.CaptureFixture[str]) -> None:
    worker: Any = subprocessworker.ProcessWorker.__new__(subprocessworker.ProcessWorker)
    worker.__dict__.update(_reading=threading.Lock(), _has_joined=False, _in_note=False, _held=[], _in_loop=lambda _: joined.append)
    joined: list[str] = []
    lines = ["Worker at: home", "gdask: a note", "[WARN]  gdask: careful", "Error: not fatal", "still running"]
    for line in lines:
        worker._read(line, 1)
        worker._read(line, 2)
    worker._read("unfinishedWorker at: tcp://127.0.0.1:1 (process 2)", 1)
    out, err = capfd.readouterr()
    assert (out.splitlines(), err.splitlines(), joined) == ([*lines, "unfinished"], lines, ["tcp://127.0.0.1:1"])


def test_scheduler_plugin_exception_is_logged(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    class Provenance(distributed.SchedulerPlugin):
        def update_graph(self, scheduler: Any, *, keys: Any, **_: Any) -> None:
            self.arguments = [scheduler.tasks[key].run_spec.args for key in keys if scheduler.tasks[key].run_spec]

    with gdask.Client(n_workers=0, dashboard_address=None) as client:
        monkeypatch.setattr(logging.getLogger("distributed.scheduler"), "handlers", [caplog.handler])
        client.register_plugin(Provenance())
        future = client.submit(abs, 1)
        until(lambda: "AttributeError: cannot read TaskState.run_spec.args" in caplog.text, what="the plugin's exception")
        future.release()
