"""Tests for `gdask plugin new` and `gdask plugin test` with worker classes written in Python."""

import os
import re
import subprocess
import sys

from conftest import ROOT

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


def run(directory, *command, modules=()):
    env = {
        "GDASK_BIN": str(BINARY), "GDASK_PYTHON": sys.executable,
        "PYTHONPATH": os.pathsep.join(map(str, [ROOT / "sdk" / "python", *modules])),
    }  # fmt: skip
    done = subprocess.run(command, cwd=directory, env=os.environ | env, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_new_package_passes_tests_and_conformance(tmp_path):
    code, output = run(tmp_path, BINARY, "plugin", "new", "slow-log", "--language", "python")
    assert code == 0 and "pip install -e" in output and "gdask --worker-class=slow-log" in output, output
    package = tmp_path / "gdask-plugin-worker-slow-log"
    assert "\ndependencies = []\n" in (package / "pyproject.toml").read_text()  # pip would fetch an unrelated package named gdask
    code, output = run(package, sys.executable, "-m", "pytest", "-q")
    assert code == 0, output

    # Write the metadata that pip would, since building the package needs an index.
    group, name, target = re.search(r'entry-points\."(.*)"\]\n(.*) = "(.*)"', (package / "pyproject.toml").read_text()).groups()
    installed = package / "gdask_plugin_worker_slow_log-0.1.0.dist-info"
    installed.mkdir()
    (installed / "METADATA").write_text("Metadata-Version: 2.1\nName: gdask-plugin-worker-slow-log\nVersion: 0.1.0\n")
    (installed / "entry_points.txt").write_text(f"[{group}]\n{name} = {target}\n")
    code, output = run(tmp_path, BINARY, "plugin", "test", "slow-log", "--run", "worker/python", modules=[package])
    assert code == 0 and "all 1 cases passed" in output, output


LOSSY = """
import gdask

class Lossy(gdask.WorkerClass):
    lists: bool

    def execute(self, task):
        result = task.run()
        return list(result) if self.lists and isinstance(result, tuple) else result
"""


def test_conformance_rejects_altered_results(tmp_path):
    (tmp_path / "lossy.py").write_text(LOSSY)
    (tmp_path / "c.yaml").write_text("{worker-class: lossy.Lossy, worker-config: {lists: true}}")
    code, output = run(tmp_path, BINARY, "--config", "c.yaml", "plugin", "test", "lossy.Lossy", "--run", "worker/python")
    assert code == 1 and "is [3, 1], want (3, 1)" in output, output
