"""Tests of uploads, plugins and Client.run when several programs share a cluster."""

import os
import subprocess
import sys
import zipfile

import distributed
import pytest

import gdask
from conftest import ROOT, START, Process, start_scheduler

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture(scope="module")
def address():
    scheduler = start_scheduler()
    options = ["--nthreads", "1", "--no-dashboard", "--host", "127.0.0.1"]
    worker = Process("gdask worker", BINARY, "worker", scheduler.address, *options, GDASK_PYTHON=sys.executable)
    with gdask.Client(scheduler.address, timeout=START) as client:
        client.wait_for_workers(1, timeout=START)
    yield scheduler.address
    worker.stop()
    scheduler.stop()


def write_archive(path, value):
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("zipped/__init__.py", "from zipped.rates import RATE")
        archive.writestr("zipped/rates.py", f"RATE = {value}")
    return str(path)


def test_replacing_another_programs_file_is_refused(address, tmp_path):
    file = tmp_path / "shared_name.py"
    with gdask.Client(address) as first, gdask.Client(address) as second:

        def upload(client, value):
            file.write_text(f"X = {value}")
            client.upload_file(str(file))

        upload(first, 0)
        upload(first, 1)
        upload(second, 1)
        with pytest.raises(RuntimeError, match='send="code"'):
            upload(second, 2)
        assert first.submit(lambda: __import__("shared_name").X, pure=False).result(START) == 1


def test_changed_archive_replaces_submodules(address, tmp_path):
    with gdask.Client(address) as client:
        for value in (2, 300):
            client.upload_file(write_archive(tmp_path / "zipped.zip", value))
            assert client.submit(lambda: __import__("zipped").RATE, pure=False).result(START) == value


def test_run_raises_missing_module(address, tmp_path, monkeypatch):
    (tmp_path / "only_here.py").write_text("def f(): pass")
    monkeypatch.syspath_prepend(tmp_path)
    with gdask.Client(address) as client, pytest.raises(ModuleNotFoundError, match="only_here") as raised:
        client.run(__import__("only_here").f)
    assert "send=" in raised.value.__notes__[0]


PROGRAM = """
import sys, distributed, gdask, utils

class Mark(distributed.WorkerPlugin):
    name = "mark"

    def setup(self, worker):
        worker.marks = [*getattr(worker, "marks", []), utils.NAME]

with gdask.Client(sys.argv[1], send="code") as client:
    if sys.argv[2:]:
        client.register_plugin(Mark())
        print(*client.run(lambda dask_worker: (utils.NAME, dask_worker.marks)).values())
    print(client.submit(lambda: distributed.get_worker().marks).result())
"""


def test_functions_and_plugins_stay_in_their_environment(address, tmp_path):
    def run(name, *args):
        project = tmp_path / name
        project.mkdir(exist_ok=True)
        (project / "utils.py").write_text(f"NAME = {name!r}")
        (project / "main.py").write_text(PROGRAM)
        variables = os.environ | {"PYTHONPATH": os.path.dirname(os.path.dirname(gdask.__file__))}
        return subprocess.check_output([sys.executable, "main.py", address, *args], cwd=project, env=variables, text=True)

    class PrependPath(distributed.NannyPlugin):
        def setup(self, nanny):
            sys.path.insert(0, str(tmp_path / "other"))

    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "utils.py").write_text("NAME = 'other'")
    with gdask.Client(address) as client:
        client.register_plugin(PrependPath())

    assert run("a", "register") == "('a', ['a'])\n['a']\n"
    assert run("b", "register") == "('b', ['b'])\n['b']\n"
    assert run("a") == "['a']\n"  # the next worker of the environment gets the plugin before its first task
    with gdask.Client(address) as client:
        assert list(client.run(lambda dask_worker: hasattr(dask_worker, "marks")).values()) == [False]
