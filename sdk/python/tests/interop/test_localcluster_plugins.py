"""Tests for LocalCluster with a worker class that is an external plugin."""

import json
import os
import pathlib
import shutil
import subprocess
import sys
import sysconfig
import venv

import pytest

from conftest import ROOT

BINARY = pathlib.Path(os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask"))
PLUGIN = BINARY.parent / "plugins" / "gdask-plugin-worker-mycustom"

pytestmark = pytest.mark.skipif(not PLUGIN.exists(), reason="make plugins builds the plugin mycustom")

OPTIONS = "n_workers=1, threads_per_worker=1, dashboard_address=None"


def run(directory: pathlib.Path, script: str) -> str:
    (directory / "main.py").write_text(script)
    env = os.environ | {"GDASK_BIN": str(BINARY), "PYTHONPATH": str(ROOT / "sdk" / "python"), "AWS_PROFILE": "mine"}
    done = subprocess.run([sys.executable, directory / "main.py"], env=env, capture_output=True, text=True, timeout=110, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_plugin_class_inherits_program_environment(tmp_path):
    (tmp_path / "beside.py").write_text("def one(): return 1")
    assert "printed by a task" in run(tmp_path, f"""
import os, sys
import dask, beside
from gdask import Client, LocalCluster

sys.imported_main = True

def seen():
    print("printed by a task", flush=True)
    return os.environ["MINE"], os.environ["AWS_PROFILE"], dask.config.get("mine"), sys.imported_main, os.getpid()

if __name__ == "__main__":
    dask.config.set({{"mine.set": 1}})
    with LocalCluster(worker_class="mycustom", env={{"MINE": 1}}, config={{"mine.given": 2}}, {OPTIONS}) as cluster:
        client, worker = Client(cluster), cluster.workers[0]
        assert client.submit(seen, workers=[0]).result() == ("1", "mine", {{"set": 1, "given": 2}}, True, worker.pid)
        assert client.submit(beside.one).result() == 1
        info = client.scheduler_info()["workers"][worker.worker_address]
        assert (info["gdask_class"], info["nanny"]) == ("mycustom", worker.address)
        client.close()
""")


def test_restart_gives_new_variables_only_to_tasks(tmp_path):
    run(tmp_path, f"""
import os, psutil
from gdask import Client

if __name__ == "__main__":
    with Client(worker_class="mycustom", {OPTIONS}) as client:
        changed = {{"AWS_PROFILE": "other", "ADDED": "secret", "LC_PAPER": "C"}}
        os.environ |= changed
        client.restart()
        assert client.submit(lambda: {{name: os.getenv(name) for name in changed}}).result() == changed

        [info] = client.scheduler_info()["workers"].values()
        assert changed.keys() & psutil.Process(info["gdask_pid"]).environ().keys() == {{"LC_PAPER"}}
""")


def test_plugin_config_survives_closed_descriptors(tmp_path):
    wrapper = tmp_path / "wrapper"
    wrapper.write_text(f"#!{sys.executable}\nimport os\nos.closerange(50, 500)\nos.execv({str(PLUGIN)!r}, ['plugin'])\n")
    wrapper.chmod(0o700)
    (tmp_path / "gdask.yaml").write_text(json.dumps({"plugins": {"worker": {"my-wrapped": {"cmd": str(wrapper)}}}}))
    run(tmp_path, f"""
import pytest
from gdask import Client, LocalCluster

if __name__ == "__main__":
    options = dict(worker_class="my-wrapped", config={str(tmp_path / "gdask.yaml")!r}, {OPTIONS})
    with pytest.raises(RuntimeError, match="worker_config.*unknown key"):
        LocalCluster(worker_config={{"colour": "red \\U0001F3A8"}}, **options)
    with LocalCluster(**options) as cluster, Client(cluster) as client:
        assert client.submit(pow, 3, 2).result() == 9
        assert cluster.workers[0].is_alive() and [cluster.workers[0].worker_address] == list(client.nthreads())
""")


def test_plugin_without_python_fails_tasks(tmp_path):
    command = tmp_path / "gdask"  # makes the plugin look like one from an earlier SDK
    command.write_text(f"""#!{sys.executable}
import json, os, sys
if sys.argv[1] == "plugin":
    print(json.dumps([dict(kind="worker", name="mycustom", builtin=False, problem="", runtimes=["go"])]))
else:
    os.execv({str(BINARY)!r}, sys.argv + ["--runtimes=go"] * (sys.argv[1] in ("worker", "python-cluster")))
""")
    command.chmod(0o700)
    run(tmp_path, f"""
import os, pytest
from gdask import Client, LocalCluster

os.environ["GDASK_BIN"] = {str(command)!r}
os.environ["GDASK_SCHEDULER__UNSUPPORTED_TASKS"] = "fail"
with pytest.warns(UserWarning, match="mycustom runs only Go functions"):
    cluster = LocalCluster(worker_class="mycustom", {OPTIONS})
with cluster, Client(cluster) as client:
    assert list(cluster.workers) == ["0"]
    assert "python" in str(client.submit(pow, 3, 2).exception(timeout=60)).lower()
""")


def test_plugin_class_finds_environment_of_command(tmp_path):
    venv.create(tmp_path, symlinks=True)
    (site,) = tmp_path.glob("lib/python*/site-packages")
    (site / "packages.pth").write_text(sysconfig.get_path("purelib"))
    command = shutil.copy(BINARY, tmp_path / "bin")

    # Without the variable, the program does not report its Python.
    client = "import gdask, sys; print(gdask.Client().submit(lambda: sys.prefix).result())"
    program = ["/bin/sh", "-c", f"GDASK_PYTHON_WORKER_RUN= exec {sys.executable} -c '{client}'"]
    env = {"PATH": "/nonexistent", "HOME": str(tmp_path), "PYTHONPATH": str(ROOT / "sdk" / "python")}
    options = ["--n-workers=1", "--no-dashboard", "--worker-class=mycustom", f"--plugin-dir={PLUGIN.parent}"]
    done = subprocess.run([command, "run", *options, "--", *program], env=env, capture_output=True, text=True, timeout=110, check=False)
    assert done.stdout.strip() == str(tmp_path), done.stderr
