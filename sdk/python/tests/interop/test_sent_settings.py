"""Tests of what a worker does with a sent environment: its subprocesses, working directory, variables and bytecode."""

import json
import os
import socket
import subprocess
import sys
import warnings
from pathlib import Path

import pytest

import gdask
from conftest import ROOT, START, Process, reserve_port, start_scheduler, until
from gdask import environment
from gdask._code import projectcode

BINARY = os.environ.get("GDASK_BIN", str(ROOT / "bin" / "gdask"))
VALUE = "it's a $hidden\nvalue"
SETTINGS = {"directory": "0/jobs", "variables": {"MODE": VALUE, "OF_WORKER": None, "PYTHONHASHSEED": "0"}}
FILES = {
    "0/params.txt": "7",
    "0/rates.py": "RATE = 30\ndef main():\n    print(RATE)",
    "0/late.py": "",
    "editable/rates-1.dist-info/entry_points.txt": "[console_scripts]\nshow-rate = rates:main",
}


def spec_in(directory, files, /, **settings):
    layers = []
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content)
        layers.append({"name": name, "role": "code", "files": [[name, str(directory / name)]]})

    python = {"version": "{}.{}".format(*sys.version_info)}
    return {"send": "code", "name": "project", "python": python, "path": ["0", "editable"], "layers": layers, **settings}


def run(client, statements):
    """Run statements in a task, and return the variable `result`."""

    def task():
        names = {"os": os, "sys": sys, "subprocess": subprocess}
        exec(statements, names)
        return names.get("result")

    return client.submit(task, pure=False).result(START)


def warning_with(warned, text):
    until(lambda: any(text in str(warning.message) for warning in warned))
    return next(str(warning.message) for warning in warned if text in str(warning.message))


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    """The working directory of the workers, which has other versions of the sent files."""
    directory = tmp_path_factory.mktemp("host")
    (directory / "deployed").mkdir()
    for name in "rates.py", "deployed/late.py":
        (directory / name).write_text("RATE = 2")
    (directory / "preload.py").write_text("assert open('rates.py').read() == 'RATE = 2'")

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(directory / "cache"))
        patch.chdir(directory)
        yield directory


def worker_variables(host):
    return {"GDASK_PYTHON": sys.executable, "PYTHONPATH": str(host), "OF_WORKER": "1", "PYTHONDONTWRITEBYTECODE": "1"}


@pytest.fixture(scope="module")
def address(host):
    scheduler = start_scheduler("--dashboard-address", "none")
    options = "--nthreads=1", "--no-dashboard", "--host=127.0.0.1", "--local-directory=scratch", "--preload=preload.py"
    worker = Process("worker", BINARY, "worker", scheduler.address, *options, **worker_variables(host))
    yield scheduler.address

    worker.stop()
    scheduler.stop()
    print(scheduler.text(), worker.text(), sep="\n")
    assert "hidden" not in scheduler.text() + worker.text()


@pytest.fixture
def connect(address, tmp_path, monkeypatch):
    def connect(files=FILES, **settings):
        spec = spec_in(tmp_path, files, **settings)
        monkeypatch.setattr(environment, "describe_quietly", lambda send: (spec, projectcode.Code()))
        for name, value in settings.get("variables", {}).items():
            if value is not None:
                monkeypatch.setenv(name, value)
        return gdask.Client(address, send="code", timeout=START, set_as_default=False)

    return connect


@pytest.fixture
def warned():
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        yield warned


def check_subprocesses(client):
    commands = [sys.executable, "-c", "import rates; rates.main()"], ["show-rate"]
    assert run(client, f"result = [int(subprocess.check_output(command)) for command in {commands}]") == [30, 30]


def check_settings(client, warned):
    assert run(client, "result = os.getenv('MODE'), os.getenv('OF_WORKER'), sys.flags.hash_randomization") == (VALUE, None, 0)
    assert run(client, "result = open('../params.txt').read()") == "7"
    assert run(client, "from distributed import get_client; result = bool(get_client().nthreads())")
    assert not [warning for warning in warned if "has written" in str(warning.message)]

    path = run(client, "result = os.path.abspath('../params.txt'); open(result, 'w').write('8')")
    assert socket.gethostname() in warning_with(warned, path)
    assert run(client, "import rates; result = open(os.path.dirname(rates.__file__) + '/params.txt').read()") == "7"
    return Path(path)


def test_without_settings(connect, host, warned):
    with connect() as client:
        check_subprocesses(client)
        assert run(client, "result = os.getcwd()") == str(host)

        for path, note in ("'params.txt'", "`chdir = true`"), ("os.path.dirname(rates.__file__) + '/fees.csv'", "`include`"):
            with pytest.raises(FileNotFoundError) as caught:
                run(client, f"import rates; open({path})")
            assert note in caught.value.__notes__[0]

        with pytest.raises(FileNotFoundError) as caught:
            run(client, "open('/no/such/file')")
        assert not hasattr(caught.value, "__notes__")

        path = run(client, "import rates; result = rates.__file__ + '.out'; open(result, 'w').close()")
        assert "cache" in warning_with(warned, path)

        run(client, f"sys.path.insert(0, {str(host / 'deployed')!r}); import late")
        warning_with(warned, f"late from {host / 'deployed' / 'late.py'}")


def test_settings_stay_in_their_environment(connect, address, warned):
    with connect(FILES | {"0/other.py": ""}, **SETTINGS) as client:
        written = check_settings(client, warned)

    with gdask.Client(address, timeout=START, set_as_default=False) as plain:
        assert run(plain, "result = os.getenv('MODE'), os.getenv('OF_WORKER')") == (None, "1")
    assert written.read_text() == "8"


def test_edit_keeps_the_bytecode_of_other_files(connect):
    statements = """
import importlib.util
code = next(entry for entry in sys.path if entry.endswith("/files/0"))
result = [os.path.exists(importlib.util.cache_from_source(f"{code}/{name}.py")) for name in ("same", "edited")]
import same, edited
result.append(edited.RATE)
"""
    for rate, expected in (2, [False, False, 2]), (3, [True, False, 3]):
        with connect({"0/same.py": "SAME = 1", "0/edited.py": f"RATE = {rate}"}) as client:
            assert run(client, statements) == expected


@pytest.mark.parametrize(("worker_class", "settings"), [("subprocess", SETTINGS), ("threadpool", SETTINGS), ("dask", {})])
def test_cluster_that_sends(host, tmp_path, warned, worker_class, settings):
    spec = tmp_path / "spec.json"
    spec.write_text(json.dumps(spec_in(tmp_path, FILES | {f"0/{worker_class}.txt": ""}, **settings)))
    port = reserve_port()
    options = f"--port={port}", "--send=code", "--n-workers=1", f"--worker-class={worker_class}", "--dashboard-address=none"
    cluster = Process("cluster", BINARY, *options, GDASK_PYTHON_WORKER_SPEC=str(spec), **worker_variables(host))

    try:
        cluster.wait_for("Interrupt")
        with gdask.Client(f"tcp://127.0.0.1:{port}", timeout=START, set_as_default=False) as client:
            check_subprocesses(client)
            if settings:
                check_settings(client, warned)
                assert b"hidden" not in run(client, "import psutil; result = repr(psutil.Process().parent().environ()).encode()")
    finally:
        cluster.stop()
        print(cluster.text())
