"""Tests for what a script with a cluster prints, and what it leaves behind when it exits."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from conftest import WAIT, until, without_timing_output

TALKS = """
import logging, os, sys
import gdask
import accessor

def talk():
    print("out", end="")
    print("err", file=sys.stderr)
    logging.getLogger("mine").warning("logged")
    os.system("echo put")
    return getattr(os, "accessor", None)

if __name__ == "__main__":
    client = gdask.Client(n_workers=1, dashboard_address=":0", worker_class=sys.argv[1])
    print(client.submit(lambda: (talk(), sys.stdout.flush())).result()[0])
"""

WAITS = """
import sys, time
import gdask

def wait():
    print("waits", flush=True)
    time.sleep(600)

if __name__ == "__main__":
    client = gdask.Client(n_workers=2, threads_per_worker=1, dashboard_address=":0", local_directory=sys.argv[1])
    kept = client.scatter([1, 2, 3])
    try:
        client.submit(wait).result()
    except KeyboardInterrupt:
        pass
"""


def run(folder: Path, text: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    (folder / "program.py").write_text(text)
    return subprocess.run([sys.executable, folder / "program.py", *arguments], check=False, capture_output=True, text=True)


@pytest.mark.parametrize("worker_class", ["python", "dask"])
def test_tasks_inherit_imports_and_output(tmp_path: Path, worker_class: str) -> None:
    (tmp_path / "accessor.py").write_text("import os\nos.accessor = 'registered'\n")
    done = run(tmp_path, TALKS, worker_class)
    assert sorted(done.stdout.replace("out", "out\n").split()) == ["out", "put", "registered"]
    assert without_timing_output(done.stderr).splitlines() == ["err", "logged"]


def test_script_missing_main_guard(tmp_path: Path) -> None:
    done = run(tmp_path, "import gdask\ngdask.Client(n_workers=2, dashboard_address=None)\n")
    *traceback, sentence = done.stderr.splitlines()
    assert done.returncode == 1 and len(traceback) < 10, done.stderr
    assert f"each worker imports {tmp_path}" in sentence and 'if __name__ == "__main__":' in sentence


def runs(process: psutil.Process) -> bool:
    with suppress(psutil.NoSuchProcess):
        return bool(process.status() != psutil.STATUS_ZOMBIE)
    return False


@pytest.mark.parametrize("end", [signal.SIGINT, signal.SIGKILL], ids=["interrupted", "killed"])
def test_script_killed_cleans_up(tmp_path: Path, end: int) -> None:
    (tmp_path / "program.py").write_text(WAITS)
    arguments = [sys.executable, tmp_path / "program.py", tmp_path / "files"]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True) as program:
        try:
            assert program.stdout and program.stdout.readline() == "waits\n"
            started = psutil.Process(program.pid).children(recursive=True)
            os.killpg(program.pid, end)  # as a terminal does
            printed, errors = program.communicate(timeout=WAIT)
            assert set(printed.split()) <= {"waits"}  # the task may restart on the last worker to exit
            messages = [line.partition(". ")[0] for line in without_timing_output(errors).splitlines()]
            cut_off = "gdask:0: UserWarning: 1 task was still running when the cluster closed (wait)"
            assert messages == ([cut_off] if end == signal.SIGINT else [])
        finally:
            program.kill()
    until(lambda: not any(map(runs, started)), what="the end of all processes")
    if end == signal.SIGINT:
        assert not list((tmp_path / "files").rglob("worker-*"))


STARTS = """
import os, sys
from gdask import Client

def compiled_again():
    names = ("gdask_compat", "gdask_program.host", "gdask_tasks.host", "gdask_token", "gdask_worker.changes")
    return [name for name in names if os.path.exists(sys.modules[name].__spec__.cached)]

if __name__ == "__main__":
    with Client(n_workers=2, dashboard_address=None) as client:
        large = client.submit(bytes, 2 << 20, workers=[0])
        assert client.submit(len, large, workers=[1]).result() == 2 << 20
        print(client.submit(compiled_again).result())
"""


def test_start_neither_compiles_nor_hashes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    done = run(tmp_path, STARTS)
    assert done.stdout == "[]\n", done.stderr
    assert not (tmp_path / "gdask" / "hashes").exists()


FAILS_UNREAD = """
import gdask

class QuotaError(Exception):
    pass

def save():
    raise OSError("the disk is full")

def bill():
    raise QuotaError("over the quota")

if __name__ == "__main__":
    with gdask.Client(n_workers=1, threads_per_worker=1, dashboard_address=None) as client:
        gdask.wait([client.submit(save), client.submit(bill)])
"""


def test_failures_that_nobody_reads_are_printed(tmp_path: Path) -> None:
    done = run(tmp_path, FAILS_UNREAD)
    assert "the disk is full" in done.stderr
    assert "over the quota" in done.stderr
