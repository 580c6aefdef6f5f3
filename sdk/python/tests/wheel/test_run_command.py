"""Tests for the Python that the workers of `gdask run` use, and for `--send`."""

import getpass
import json
import os
import subprocess
import sysconfig
import venv

import pytest

import sshserver
from conftest import TEST

TIMED = """
import gdask
class Timed(gdask.WorkerClass):
    def execute(self, task):
        return task.run({"by": "Timed"})
"""


def make_venv(directory):
    """Return the interpreter of a virtual environment that has this one's packages."""
    venv.create(directory, symlinks=True)
    (site,) = directory.glob("lib/python*/site-packages")
    (site / "packages.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})")  # with its own .pth files
    return directory / "bin" / "python"


@pytest.fixture
def run(gdask_command, tmp_path):
    """Return a function that runs `gdask run` in a project with an inactive virtual environment, and returns its output."""
    make_venv(tmp_path / ".venv")
    (tmp_path / "src").mkdir()
    (tmp_path / "src" / "helpers.py").write_text("import sys\ndef where(): return sys.prefix\n")

    def run(main, *arguments, **variables):
        (tmp_path / "src" / "main.py").write_text(main)
        environment = {name: value for name, value in os.environ.items() if name not in ("GDASK_PYTHON", "VIRTUAL_ENV")}
        result = subprocess.run(
            [gdask_command, "run", "--n-workers=1", "--no-dashboard", *arguments],
            cwd=tmp_path, env=environment | {"PATH": "/usr/bin:/bin"} | variables,
            capture_output=True, text=True, timeout=TEST, check=False)
        assert result.returncode == 0, result.stderr
        return result.stdout.split()

    return run


def test_dask_client_gets_python_from_command_line(run, tmp_path):
    main = "import distributed, helpers\nwith distributed.Client() as c: print(c.submit(helpers.where).result())"
    assert run(main, "--", ".venv/bin/python", "src/main.py") == [str(tmp_path / ".venv")]


@pytest.mark.parametrize("worker_class", ["subprocess", "threadpool", "timed.Timed"])
def test_program_reports_python(run, tmp_path, worker_class):
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib" / "timed.py").write_text(TIMED)
    (tmp_path / "lib" / "late.py").write_text("from helpers import where\ndef both(): return where()")
    main = """
import sys, gdask
sys.path.append("lib")
import late
with gdask.Client() as c:
    print(*(w["name"] for w in c.scheduler_info()["workers"].values()), c.submit(late.both).result())
"""
    output = run(main, "--worker-class", worker_class, "--", "sh", "-c", ".venv/bin/python src/main.py")
    assert output == ["0", str(tmp_path / ".venv")]


def test_selected_python_wins(run, tmp_path):
    main = "import gdask, helpers\nwith gdask.Client() as c: print(c.submit(helpers.where).result())"
    other = make_venv(tmp_path / "other")
    assert run(main, "--", ".venv/bin/python", "src/main.py", GDASK_PYTHON=str(other)) == [str(tmp_path / "other")]


def test_send_gives_every_pool_a_snapshot(run, tmp_path, gdask_command):
    (tmp_path / "src" / "timed.py").write_text(TIMED)
    (tmp_path / "src" / "rates.py").write_text("RATE = 2")
    main = """
import pathlib, subprocess, sys, gdask
def rate():
    import rates
    return rates.RATE, gdask.current_task().assigned["by"]
with gdask.Client() as c:
    pathlib.Path("src/rates.py").write_text("RATE = 30")
    subprocess.run([sys.argv[1], "scale", "--wait", "far=1"], check=True, stdout=sys.stderr)
    for name in "near-0", "far-0":
        print(*c.submit(rate, workers=[name], pure=False).result())
"""
    (tmp_path / ".ssh").mkdir()
    with sshserver.start(tmp_path / ".ssh") as login:
        options = {"IdentityFile": login["client_keys"][0], "UserKnownHostsFile": login["known_hosts"], "IdentityAgent": "none"}
        ssh = {"hosts": [f"{getpass.getuser()}@127.0.0.1:{login['port']}"], "connect-options": options}
        config = {
            "cluster": {"send": "code", "threads-per-worker": 1},
            "worker-class": "timed.Timed",
            "pools": {"near": {}, "far": {"manager": "ssh", "n-workers": 0}},
            "plugins": {"cluster": {"ssh": {"config": ssh}}, "worker": {"python": {"cmd": str(tmp_path / ".venv" / "bin" / "python")}}},
        }
        (tmp_path / "gdask.json").write_text(json.dumps(config))

        assert run(main, "--config=gdask.json", "--", ".venv/bin/python", "src/main.py", gdask_command) == ["2", "Timed"] * 2
