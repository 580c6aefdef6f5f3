"""Tests for how a program host exits after its worker was killed."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

import gdask_program
from gdask_program import orphans

HOST = """
import subprocess, sys
from gdask_program import orphans
orphans.kill_at_exit()
subprocess.Popen(["sleep", "600"], env={})
subprocess.Popen(["sleep", "600"], start_new_session=True)
print("started", flush=True)
sys.stdin.read()
"""


@pytest.mark.skipif(sys.platform != "linux", reason="processes are found in /proc")
def test_subprocesses_exit_with_killed_worker() -> None:
    worker, lifeline = socket.socketpair()
    environment = os.environ | {
        "GDASK_LIFELINE": str(lifeline.fileno()), "GDASK_DESCENDANT_OF": f"test-{os.getpid()}",
        "PYTHONPATH": str(Path(gdask_program.__file__).parent.parent),
    }
    with lifeline, subprocess.Popen(
        [sys.executable, "-c", HOST], env=environment, pass_fds=[lifeline.fileno()], start_new_session=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
    ) as host:
        worker.close()
        assert host.communicate(timeout=120)[0] == b"started\n"  # the subprocesses hold the pipe open while they run


@pytest.mark.skipif(sys.platform != "linux", reason="processes are found in /proc")
@pytest.mark.parametrize(("memory", "environment_end", "again"), [(4096, 0, True), (4096, 1, False), (0, 0, False)])
def test_search_repeats_for_process_in_exec(monkeypatch, memory, environment_end, again) -> None:
    fields = [1] * 50
    fields[20] = memory
    fields[48] = environment_end
    files = {"environ": b"", "stat": b"1 (a) b) " + " ".join(map(str, fields)).encode()}

    monkeypatch.setattr(orphans, "_read", lambda pid, name: files[name])
    assert orphans._kill_marked(b"MARK=1") == again


@pytest.mark.parametrize("is_orphan", [False, True])
def test_failed_start_is_reported_unless_worker_is_gone(is_orphan):
    worker, lifeline = socket.socketpair()
    environment = os.environ | {
        "GDASK_LIFELINE": str(lifeline.fileno()), "GDASK_PROGRAM_SOCKET": "", "GDASK_PROGRAM_TOKEN": "",
        "PYTHONPATH": str(Path(gdask_program.__file__).parent.parent),
    }
    start = "import sys, gdask_tasks; sys.modules['gdask_tasks.memory'] = None; gdask_tasks.main()"
    with worker, lifeline:
        if is_orphan:
            worker.close()
        host = subprocess.run(
            [sys.executable, "-c", start], env=environment, pass_fds=[lifeline.fileno()], capture_output=True, timeout=120, check=False)

    assert host.returncode == 1
    assert host.stderr == b"" if is_orphan else b"gdask_tasks.memory" in host.stderr
