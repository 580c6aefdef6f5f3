"""Tests that the scheduler runs Python only for clients that need it."""

from __future__ import annotations

import importlib
import shlex
import sys
import warnings
from contextlib import ExitStack
from pathlib import Path

import dask
import distributed
import pytest
from distributed.versions import VersionMismatchWarning

import gdask
from conftest import WAIT
from lostschedulers import Scheduler, worker


def test_python_starts_only_for_dask_client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    python, started, installed = tmp_path / "python", tmp_path / "started", tmp_path / "installed"
    python.write_text(f'#!/bin/sh\n: > "{started}"\ntest -e "{installed}" && exec {shlex.quote(sys.executable)} "$@"\n')
    python.chmod(0o700)
    (tmp_path / "uploaded_early.py").write_text("def answer(x): return x + 40\n")
    monkeypatch.syspath_prepend(tmp_path)
    answer = importlib.import_module("uploaded_early").answer

    with ExitStack() as stack:
        scheduler = Scheduler(tmp_path, python=str(python))
        stack.callback(scheduler.end)
        stack.enter_context(worker(scheduler.address, "--no-nanny"))
        with warnings.catch_warnings(), gdask.Client(scheduler.address, timeout=WAIT) as client:
            warnings.simplefilter("error", VersionMismatchWarning)
            client.wait_for_workers(1, WAIT)
            client.upload_file(str(tmp_path / "uploaded_early.py"))
            assert client.submit(sum, client.map(answer, [1, 2])).result(WAIT) == 83
            assert dask.delayed(answer)(3).compute() == 43
            client.get_versions(check=True)
            assert client.scheduler_info()["type"] == "Scheduler"
        assert not started.exists()
        assert "Python" not in scheduler.log.read_text()

        installed.touch()
        with distributed.Client(scheduler.address, timeout=WAIT) as plain:
            assert plain.submit(answer, 4).result(WAIT) == 44
