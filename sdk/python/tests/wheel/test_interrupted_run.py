"""Tests for a function that is running on the workers when the scheduler restarts."""

from __future__ import annotations

import pathlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from distributed.comm import CommClosedError

import gdask
from conftest import WAIT, until
from lostschedulers import Scheduler, worker


def test_run_is_not_repeated(tmp_path: pathlib.Path) -> None:
    def block() -> None:
        (tmp_path / "started").touch(exist_ok=False)
        while not (tmp_path / "restarted").exists():
            time.sleep(0.01)

    scheduler = Scheduler(tmp_path)
    try:
        with ThreadPoolExecutor() as threads, worker(scheduler.address), gdask.Client(scheduler.address, timeout=WAIT) as client:
            client.wait_for_workers(1, timeout=WAIT)
            call = threads.submit(client.run, block)
            until((tmp_path / "started").exists, what="the start of the function")

            scheduler.end()
            scheduler.start()
            (tmp_path / "restarted").touch()
            with pytest.raises(CommClosedError):
                call.result(WAIT)
    finally:
        scheduler.end(signal.SIGKILL)
