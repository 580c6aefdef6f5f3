"""Several worker classes written in Python on one worker, alone and inside a class in Go."""

from __future__ import annotations

import json
import os
import pathlib
import subprocess
import sys

import dask
import pytest

import gdask
from conftest import ROOT, START, Process, start_scheduler

BINARY = pathlib.Path(os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask"))
PLUGIN = BINARY.parent / "plugins" / "gdask-plugin-worker-mycustom"
NEEDS_PLUGIN = pytest.mark.skipif(not PLUGIN.exists(), reason="make plugins builds the plugin mycustom")

OUTER = """
import json, os
import gdask

AT_IMPORT = os.environ.get("DEVICE")


def record(*event):
    with open("events", "a") as file:
        print(json.dumps(event), file=file)


class Audit(gdask.WorkerClass):
    device: str = "gpu"

    def startup_variables(self):
        return {"DEVICE": f"{self.device}-{self.worker.name}"}

    def setup(self):
        record("setup", "audit")
        os.environ["FROM_SETUP"] = "set"

    def resources(self):
        return {"slots": 1}

    def execute(self, task):
        outcome = "ok"
        try:
            return task.run({"WHO": "outer", "OUTER": "kept"})
        except RuntimeError as error:
            outcome = error.returncode if isinstance(error, gdask.CommandError) else "failed"
            raise
        except Exception as error:
            outcome = type(error).__name__
            raise
        finally:
            record(task.key, outcome, task.client, task.attempt, task.batch)

    def teardown(self):
        record("teardown", "audit")
"""

INNER = """
import contextlib, os, threading
import gdask, outer

AT_IMPORT = os.environ.get("FROM_SETUP")


class License(gdask.WorkerClass):
    slots: int = 1

    def setup(self):
        outer.record("setup", "license")
        if self.slots < 0:
            raise OSError("no license server")
        self.seen = outer.AT_IMPORT, AT_IMPORT
        self.tokens = threading.Semaphore(1)

    def resources(self):
        return {"slots": self.slots}

    def execute(self, task):
        with contextlib.ExitStack() as held:
            def take():
                held.enter_context(self.tokens)

            take()
            return task.on_secede(held.close, take).run({"WHO": "inner"})

    def teardown(self):
        outer.record("teardown", "license")
"""

CLASSES = "recorder,inner.License"
IN_ORDER = [["setup", "audit"], ["setup", "license"], ["teardown", "license"], ["teardown", "audit"]]


@pytest.fixture(scope="module")
def scheduler():
    process = start_scheduler()
    yield process
    process.stop()


@pytest.fixture
def env(tmp_path, monkeypatch):
    (tmp_path / "outer.py").write_text(OUTER)
    (tmp_path / "inner.py").write_text(INNER)
    (info := tmp_path / "outer-1.0.0.dist-info").mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: outer\nVersion: 1.0.0\n")
    (info / "entry_points.txt").write_text("[gdask.worker_classes]\nrecorder = outer:Audit\n")

    monkeypatch.chdir(tmp_path)
    return {"PYTHONPATH": f"{tmp_path}:{ROOT / 'sdk' / 'python'}", "GDASK_PYTHON": os.environ.get("GDASK_PYTHON", sys.executable)}


def events():
    with open("events") as file:
        return [json.loads(line) for line in file]


@pytest.mark.parametrize("classes", [CLASSES, pytest.param(f"mycustom,{CLASSES}", marks=NEEDS_PLUGIN)])
def test_list_wraps_each_run_once(scheduler, env, tmp_path, classes):
    def nested():
        return dask.delayed(abs)(-3, dask_key_name="child").compute()

    class Unloadable:
        def __reduce__(self):
            return __import__, ("absent_module",)

    (tmp_path / "cluster.yaml").write_text("plugins: {worker: {recorder: {config: {device: 1.10}}}}")
    options = "--worker-class", classes, "--name", "w", "--nthreads", "1", "--config", "cluster.yaml"
    worker = Process("worker", BINARY, "worker", scheduler.address, *options, **env)
    try:
        worker.wait_for("Worker at")
        with gdask.Client(scheduler.address, timeout=START) as client:
            assigned = client.submit(lambda: gdask.current_task().assigned, key="assigned").result(START)
            assert assigned == {"WHO": "inner", "OUTER": "kept"}
            seen = client.submit(lambda: gdask.get_worker_class("inner.License").seen, key="seen").result(START)
            assert seen == ("1.10-w", "set")
            assert client.submit(nested, key="parent").result(START) == 3

            assert client.submit(divmod, 1, 0, key="retried", retries=1).exception(START)
            assert isinstance(client.submit(id, Unloadable(), key="unloadable").exception(START), ModuleNotFoundError)
            error = client.submit_command(["sh", "-c", "echo $WHO $OUTER $DEVICE >&2; exit 7"], key="command").exception(START)
            assert (error.returncode, error.detail) == (7, "inner kept 1.10-w")
            me = client.id
    finally:
        worker.stop()

    recorded = events()
    assert recorded[:2] + recorded[-2:] == IN_ORDER
    assert [(key, outcome, who == me, attempt, batch) for key, outcome, who, attempt, batch in recorded[2:-2]] == [
        ("assigned", "ok", True, 1, None),
        ("seen", "ok", True, 1, None),
        ("child", "ok", True, 1, None),
        ("parent", "ok", True, 1, None),
        ("retried", "ZeroDivisionError", True, 1, None),
        ("retried", "ZeroDivisionError", True, 2, None),
        ("unloadable", "ModuleNotFoundError", True, 1, None),
        ("command", 7, True, 1, None),
    ]


@pytest.mark.parametrize(("slots", "message", "expected"), [
    (-1, "class inner.License: setup failed: OSError: no license server", IN_ORDER[:2] + IN_ORDER[3:]),
    (2, "but class inner.License provides 2", IN_ORDER),
])  # fmt: skip
def test_failed_start_tears_down_in_reverse(scheduler, env, slots, message, expected):
    env["GDASK_PYTHON_CLASS_CONFIGS"] = json.dumps({"inner.License": {"slots": slots}})
    arguments = [BINARY, "worker", scheduler.address, "--worker-class", CLASSES]
    done = subprocess.run(arguments, env=os.environ | env, capture_output=True, text=True, timeout=START, check=False)

    assert done.returncode and message in done.stderr, done.stderr
    assert events() == expected
