"""Tests for the `make dask-tests` harness. They do not run distributed's tests."""

import json
import pathlib
import subprocess
import tempfile

import pytest

from upstream import fastpython, table
from upstream import run as harness


@pytest.fixture(scope="module")
def python():
    with tempfile.TemporaryDirectory() as directory:  # on macOS, pytest's paths are too long for a socket
        server = fastpython.Server(pathlib.Path(directory))
        yield server.python
        server.close()


def run(python, *arguments):
    return subprocess.run([python, *arguments], capture_output=True, text=True, timeout=60, check=False)


def test_fast_python_matches_interpreter(python, tmp_path):
    script = tmp_path / "script.py"
    script.write_text("import sys, beside\nprint(sys.argv[1:], sys.executable, beside.name)")
    (tmp_path / "beside.py").write_text("name = __name__")
    ended = run(python, script, "a", "b")
    assert (ended.returncode, ended.stdout) == (0, f"['a', 'b'] {python} beside\n"), ended.stderr
    assert run(python, "-c", "import sys; sys.exit(7)").returncode == 7
    ended = run(python, "-c", "1 / 0")
    assert ended.returncode == 1 and "ZeroDivisionError" in ended.stderr


def test_fast_python_exits_with_parent(python):
    program = subprocess.Popen([python, "-c", "print(1, flush=True)\nwhile True: pass"], stdout=subprocess.PIPE)
    assert program.stdout.readline() == b"1\n"
    program.kill()
    assert program.stdout.read() == b""  # the fork, which also held the pipe, has exited too
    program.wait(60)


def test_table_keeps_failure_causes(tmp_path):
    file = tmp_path / "results.txt"
    failed = table.Result("failed", "KeyError: 'x'")
    table.write(file, table.HEAD, "1.2", {"a.py::one": failed, "a.py::two": failed, "b.py::three": table.Result()})
    text = file.read_text().replace("two | KeyError: 'x'", "two | KeyError: 'x' | it has no x")
    file.write_text(text.replace("one | KeyError: 'x'", "one | KeyError: 'x' | forgotten"))
    table.write(file, table.HEAD, "1.2", table.read(file) | {"a.py::one": table.Result(), "a.py::two": table.Result("failed", "new")})
    assert table.read(file) == {
        "a.py::one": table.Result(), "a.py::two": table.Result("failed", "new", "it has no x"), "b.py::three": table.Result(),
    }
    assert "2 of 3 tests pass, 66.7 %" in file.read_text()


@pytest.mark.parametrize(("recorded", "status"), [("passed", 1), ("unstable", 0)])
def test_failure_is_not_retried(recorded, status, tmp_path, monkeypatch):
    file = tmp_path / "results.txt"
    file.write_text(f"{recorded} a.py::one\n")
    runs = []
    monkeypatch.setattr(harness.Runner, "run", lambda _, tests: runs.append(tests) or {"a.py::one": table.Result("failed", "x")})

    def main(action):
        monkeypatch.setattr("sys.argv", ["run", action, "--gdask=gdask", f"--checkout={tmp_path}", f"--table={file}", "--suite=scheduler"])
        return harness.main()

    assert main("check") == status and runs == [["a.py::one"]]
    main("update")
    assert table.read(file)["a.py::one"].outcome == recorded.replace("passed", "failed")


@pytest.mark.parametrize("substituted", [True, False])
def test_client_suite_requires_gdask_client(substituted, tmp_path, monkeypatch):
    file = tmp_path / "results.txt"
    file.write_text("passed a.py::one\n")
    monkeypatch.setattr(harness.Runner, "run", lambda *_: {"a.py::one": table.Result(gdask_client=substituted)})
    monkeypatch.setattr(harness, "reset_signals_in_children", lambda: None)
    monkeypatch.setattr("sys.argv", ["run", "check", "--suite=client", "--gdask=gdask", "--checkout=.", f"--table={file}"])
    assert harness.main() == (0 if substituted else 1)


def test_results_use_last_run(tmp_path):
    reports = [
        {"test": "t", "when": "setup", "outcome": "passed"},
        {"test": "t", "when": "call", "outcome": "failed", "error": "TimeoutError: 0x7f00aa11bb22 after 30.1s\nmore"},
        {"test": "t", "when": "teardown", "outcome": "passed"},
        {"test": "u", "when": "setup", "outcome": "passed", "scheduler": True},
        {"test": "u", "when": "call", "outcome": "failed", "error": "once"},
        {"test": "u", "when": "setup", "outcome": "passed", "scheduler": True},
        {"test": "u", "when": "teardown", "outcome": "passed"},
        {"test": "v", "when": "setup", "outcome": "passed"},
    ]
    file = tmp_path / "results.jsonl"
    file.write_text("\n".join(map(json.dumps, reports)))
    assert table.read_results(file) == {
        "t": table.Result("failed", "TimeoutError: … more"), "u": table.Result(scheduler=True),
        "v": table.Result("failed", "the process of the test died"),
    }


