"""Worker classes written in Python, selected by dotted name and by entry point."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest
from distributed import Client, get_worker

from conftest import ROOT, START, Process, start_scheduler

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")

CLASSES = '''
import os, pathlib
from concurrent.futures import ThreadPoolExecutor
import distributed, gdask

print("modules may print")


class Tagged(gdask.WorkerClass):
    tag: str
    slots: int = 1

    def setup(self):
        if self.tag == "broken":
            raise OSError("no device")
        self.worker.logger.warning("set up %s with %d threads", self.worker.name, self.worker.threads)

    def resources(self):
        return {"slots": self.slots, "GPU": 1}

    def execute(self, task):
        if task.prefix == "forgotten":
            task.run()
            return None
        if task.prefix == "elsewhere":
            with ThreadPoolExecutor(1) as pool:
                return pool.submit(task.run, {"tag": "moved"}).result()
        return task.run({"tag": self.tag})

    def teardown(self):
        pathlib.Path("torn-down").touch()


class Greeter(distributed.Worker):
    def __init__(self, *args, greeting="hello", **kwargs):
        super().__init__(*args, **kwargs)
        self.greeting = greeting
'''


@pytest.fixture
def env(tmp_path, monkeypatch):
    """Install the package acme, put the module local in the working directory, and return the environment."""
    site = tmp_path / "site"
    (info := site / "acme-1.2.0.dist-info").mkdir(parents=True)
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: acme\nVersion: 1.2.0\n")
    (info / "entry_points.txt").write_text("[gdask.worker_classes]\ntagged = acme:Tagged\ngone = acme.gone:Class\n")
    (site / "acme.py").write_text(CLASSES)
    (tmp_path / "local.py").write_text(CLASSES)
    monkeypatch.chdir(tmp_path)
    return {"PYTHONPATH": f"{site}:{ROOT / 'sdk' / 'python'}", "GDASK_PYTHON": os.environ.get("GDASK_PYTHON", sys.executable)}


@pytest.fixture(scope="module")
def scheduler():
    process = start_scheduler()
    yield process
    process.stop()


def command(env, *args):
    return subprocess.run([BINARY, *args], env=os.environ | env, capture_output=True, text=True, timeout=START, check=False)


def start(scheduler, env, name, *options):
    return Process(name, BINARY, "worker", scheduler.address, "--worker-class", name, "--name", "w", "--nthreads", "2", *options, **env)


def configure(tmp_path, text):
    (tmp_path / "cluster.yaml").write_text(text)
    return "--config", "cluster.yaml"


def test_entry_point_wraps_tasks(scheduler, env, tmp_path):
    def tag():
        import gdask

        return gdask.current_task().assigned["tag"], get_worker().name

    async def in_coroutine():
        return tag()

    class Actor:
        tag = None

        def __init__(self):
            self.tag = tag()

    config = configure(tmp_path, "plugins: {worker: {tagged: {config: {tag: 1.10, slots: 3}}}}")
    worker = start(scheduler, env, "tagged", *config, "--resources", "GPU=2")
    try:
        worker.wait_for("Worker at")
        worker.wait_for("set up w with 2 threads")
        with Client(scheduler.address, timeout=START) as client:
            assert client.submit(tag, resources={"slots": 3, "GPU": 2}).result() == ("1.10", "w")
            assert client.submit(in_coroutine).result() == ("1.10", "w")
            assert client.submit(Actor, actor=True).result().tag == ("1.10", "w")
            assert client.submit(tag, key="elsewhere").result() == ("moved", "w")
            with pytest.raises(ZeroDivisionError):
                client.submit(divmod, 1, 0).result()
            with pytest.raises(TypeError, match="return the result of task.run"):
                client.submit(abs, 1, key="forgotten").result()
            [info] = client.scheduler_info()["workers"].values()
            assert (info["gdask_class"], info["gdask_class_version"]) == ("tagged", "1.2.0")
    finally:
        code = worker.stop()
    assert code == 0 and (tmp_path / "torn-down").exists(), worker.text()


def test_class_config_from_environment(scheduler, env):
    worker = start(scheduler, env | {"GDASK_PYTHON_CLASS_CONFIG": '{"tag": "given"}'}, "local.Tagged")
    try:
        worker.wait_for("Worker at")
        with Client(scheduler.address, timeout=START) as client:
            assert client.submit(lambda: sys.modules["gdask_program"].current_task().assigned).result() == {"tag": "given"}
            assert client.submit(lambda: [name for name in os.environ if "_CLASS" in name and "PYTHON" in name]).result() == []
    finally:
        worker.stop()


def test_setup_failure_stops_worker(scheduler, env):
    done = command(env | {"GDASK_PLUGINS__WORKER__TAGGED__CONFIG__TAG": "broken"}, "worker", scheduler.address, "--worker-class=tagged")
    assert done.returncode and "OSError: no device" in done.stderr and 'acme.py", line 15, in setup' in done.stderr, done.stderr


def test_dask_subclass_in_working_directory(scheduler, env):
    worker = start(scheduler, env, "local.Greeter")
    try:
        worker.wait_for("Worker at")
        with Client(scheduler.address, timeout=START) as client:
            assert client.submit(lambda: get_worker().greeting).result() == "hello"
    finally:
        worker.stop()


def test_plugin_list_shows_entry_points(env):
    listed = {p["name"]: p for p in json.loads(command(env, "plugin", "list", "--json").stdout) if p["kind"] == "worker"}
    wanted = {"class": "acme:Tagged", "version": "1.2.0", "runtimes": ["go", "python", "command"], "builtin": False, "problem": ""}
    assert wanted.items() <= listed["tagged"].items()
    assert "no module named 'acme.gone'" in listed["gone"]["problem"]


def test_config_check_reports_all_errors(env, tmp_path):
    config = """worker-class: missing.Class
plugins:
  worker:
    tagged:
      config:
        tag: a
        slot: 2
    dask:
      config: {class: acme.Absent}
    taged: {}
"""
    report = command(env, "config", "check", *configure(tmp_path, config)).stderr
    for line in [
        f"cluster.yaml:1: worker-class: worker class missing.Class cannot be loaded by {env['GDASK_PYTHON']}",
        "cluster.yaml:7: plugins.worker.tagged.config.slot: unknown field, did you mean 'slots'?",
        "cluster.yaml:9: plugins.worker.dask.config.class: acme.Absent cannot be loaded",
        'no worker plugin "taged", did you mean "tagged"?',
    ]:
        assert line in report, report
