"""Pins sdk/python/CONTRACT.md."""

import base64
import json
import os
import pickle
import pickletools
import sys

import pytest
from dask._task_spec import Task

import gdask_program
from gdask._clusters import programinfo
from gdask._clusters.pythonworker import PythonWorker
from gdask_plugin import parentprogram
from test_runspecs import Encoded

VARIABLE = "GDASK_PYTHON_WORKER_PROGRAM"
SECTION = pickle.dumps({"team": {"shape": (2, 3)}})
INLINE = {"files": {}, "path": ["/project"], "main": None, "config": [base64.b64encode(SECTION).decode()]}


def read(file):
    number, device, inode = file
    found = os.fstat(number)
    assert (found.st_dev, found.st_ino) == (device, inode)
    return pickle.loads(os.pread(number, found.st_size, 0))


def test_worker_environment_has_description(monkeypatch):
    monkeypatch.setattr("gdask.command.find", lambda: "gdask")
    monkeypatch.setattr("gdask._clusters.pythonworker.ChildProcess", lambda arguments, environment, *_: environment)
    environment = PythonWorker("tcp://127.0.0.1:1", name=0)._spawn(None, None)

    assert environment["GDASK_PYTHON"] == environment["GDASK_PYTHON_WORKER_CHECKED"] == sys.executable
    assert json.loads(environment["GDASK_PYTHON_WORKER_COMMAND"])[0] == sys.executable
    assert environment["GDASK_PYTHON_WORKER_NUMBERED"] == "1"
    assert "DASK_INTERNAL_INHERIT_CONFIG" in environment

    passed = json.loads(environment[VARIABLE])
    assert passed.keys() == INLINE.keys()
    assert passed["files"].keys() == {"description", "stdout", "stderr", "report"}
    assert passed["main"]["sys_argv"] == sys.argv and sys.path[-1] in passed["path"]
    assert any("distributed" in pickle.loads(base64.b64decode(section)) for section in passed["config"])


def test_large_description_is_only_a_file():
    config = [("large", pickle.dumps({"large": "x" * 100_000}))]
    with programinfo.described(config, {}, for_worker=True) as (variables, _):
        passed = json.loads(variables[VARIABLE])
        assert passed.keys() == {"files"}
        description = read(passed["files"]["description"])
    assert description.keys() == {"path", "main", "config"} and description["config"] == config


@pytest.mark.parametrize("is_inherited", [True, False])
def test_host_reads_file_or_else_variable(is_inherited, monkeypatch):
    number = programinfo.unnamed_file()
    os.write(number, pickle.dumps({"path": ["/project"], "main": None, "config": [("team", SECTION)]}))
    passed = {"files": {"description": [number, os.fstat(number).st_dev, os.fstat(number).st_ino]}}
    if not is_inherited:
        os.close(number)
        passed = INLINE | passed
    monkeypatch.setenv(VARIABLE, json.dumps(passed))
    monkeypatch.setattr("dask.config.config", config := {})

    program = parentprogram.find.__wrapped__()
    program.take_config()
    assert (program.described["path"], config) == (["/project"], {"team": {"shape": (2, 3)}})


@pytest.mark.parametrize(("count", "length"), [(1, 1000), (100, 1000), (3, 200_000)])
def test_run_specs_reference_no_gdask_module(count, length):
    shared = "x" * length
    nodes = {("t", i): Task(("t", i), lambda i, text: i + len(text), i, shared) for i in range(count)}
    for key, (data, frames) in zip(nodes, Encoded.of(list(nodes.values())).pickles, strict=True):
        texts = [value for _, value, _ in pickletools.genops(data) if isinstance(value, str)]
        assert not [text for text in texts if text.startswith(("gdask.", "gdask_"))]
        assert pickle.loads(data, buffers=frames)() == key[1] + length


def test_current_task_fields():
    assert gdask_program.Task._fields == ("key", "priority", "annotations", "assigned")


@pytest.mark.parametrize(("source", "imported"), [("start()", False), ("if __name__ == '__main__': start()", True)])
def test_plugin_imports_only_guarded_script(source, imported, tmp_path, monkeypatch):
    from gdask._clusters import workerchoice

    script = tmp_path / "script.py"
    script.write_text(source)
    monkeypatch.setattr(sys.modules["__main__"], "__file__", str(script), raising=False)
    assert workerchoice._worker_of(PythonWorker, "plugin", ("go", "python")).imports_main == imported
