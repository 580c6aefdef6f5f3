"""Tests for how a Python plugin process exits."""

import os
import subprocess
import sys

import pytest

from gdask_plugin import server


@pytest.mark.skipif(sys.platform != "linux", reason="processes are found in /proc")
def test_daemons_end_with_the_process_that_has_started_them(monkeypatch):
    monkeypatch.setenv("GDASK_DESCENDANT_OF", f"test-{os.getpid()}")
    mine = subprocess.Popen(["sleep", "100"], start_new_session=True)
    monkeypatch.setenv("GDASK_DESCENDANT_OF", "another")
    other = subprocess.Popen(["sleep", "100"], start_new_session=True)
    monkeypatch.setenv("GDASK_DESCENDANT_OF", f"test-{os.getpid()}")
    try:
        server.kill_daemons()
        assert mine.wait(60) == -9 and other.poll() is None
    finally:
        other.kill()
        other.wait()
