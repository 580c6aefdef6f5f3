"""Tests for how the scheduler process is configured and how it exits."""

from __future__ import annotations

import asyncio
import json
import os
import pathlib
import signal
import subprocess
import sys
from concurrent.futures import CancelledError
from contextlib import suppress

import dask.config
import distributed
import psutil
import pytest
from distributed import SpecCluster
from distributed.core import Status
from distributed.diagnostics.plugin import SchedulerPlugin

from conftest import WAIT, until
from gdask import Client, LocalCluster, Scheduler
from gdask._clusters import childprocess, scheduleroptions

EMPTY = {"n_workers": 0, "dashboard_address": ":0"}

# A program that prints its scheduler's PID and then executes its argument.
PROGRAM = """
import os, signal, sys, threading, time
from gdask import LocalCluster
cluster = LocalCluster(n_workers=0, dashboard_address=":0")
print(cluster.scheduler.process.pid, flush=True)
exec(sys.argv[1])
"""


def run(last_words: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-c", PROGRAM, last_words]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)


@pytest.mark.parametrize("last_words", [
    "", "os._exit(3)", "os.kill(os.getpid(), signal.SIGKILL)", "raise SystemExit(1)",
    "os.fork() or time.sleep(60); os._exit(0)",  # the forked child keeps running
])  # fmt: skip
def test_scheduler_exits_with_program(last_words: str) -> None:
    with run(last_words) as program:
        assert program.stdout
        pid = int(program.stdout.readline())
        until(lambda: not psutil.pid_exists(pid), what="the end of the scheduler")
        with suppress(ProcessLookupError):
            os.killpg(program.pid, signal.SIGKILL)  # the forked child


def test_scheduler_runs_until_shutdown() -> None:
    async def program() -> None:  # as dask-mpi does
        async with Scheduler(dashboard=False) as scheduler:
            async with Client(scheduler.address, asynchronous=True) as client:
                await client.shutdown()
            await asyncio.wait_for(scheduler.finished(), WAIT)

    asyncio.run(program())


def test_scheduler_ignores_terminal_interrupt() -> None:
    # Python runs no handler for a signal that arrives just before a blocking read, so the program polls.
    code = """
import select
signal.signal(signal.SIGINT, lambda *_: os.write(1, b"interrupted\\n"))
print("ready", flush=True)
while not select.select([sys.stdin], [], [], 0.05)[0]:
    pass
"""
    with run(code) as program:
        assert program.stdout and program.stdin
        pid = int(program.stdout.readline())
        assert program.stdout.readline() == "ready\n"
        os.killpg(program.pid, signal.SIGINT)  # as a terminal does
        assert program.stdout.readline() == "interrupted\n"
        assert os.getsid(pid) != program.pid and psutil.Process(pid).is_running()
        program.stdin.close()


def test_scheduler_death_detected() -> None:
    with LocalCluster(**EMPTY) as cluster:
        os.kill(cluster.scheduler.process.pid, signal.SIGKILL)
        until(lambda: cluster.status == Status.failed, what="the cluster's failure")
        assert cluster.scheduler.status == Status.failed
        assert "Scheduler at" in cluster.get_logs()["Scheduler"]
    assert cluster.status == Status.closed


def test_scheduler_death_notifies_clients() -> None:
    with LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=":0") as cluster, Client(cluster, timeout=3600) as client:
        never = client.submit(lambda: distributed.Event("never").wait())
        until(lambda: any(client.processing().values()), what="the start of the task")
        os.kill(cluster.scheduler.process.pid, signal.SIGKILL)
        with pytest.raises(CancelledError, match="signal 9"):
            never.result()


def test_idle_timeout_closes_cluster() -> None:
    cluster = LocalCluster(**EMPTY, scheduler_kwargs={"idle_timeout": "10s"})  # includes the cluster's startup
    until(lambda: cluster.status == Status.closed, what="the end of the cluster")
    cluster.close()


def test_output_never_blocks() -> None:
    ended: list[int] = []
    code = "import sys; [print('x' * 1000, file=stream) for _ in range(1000) for stream in (sys.stdout, sys.stderr)]; sys.exit(4)"
    process = childprocess.ChildProcess([sys.executable, "-c", code], os.environ, on_line=lambda *_: None, on_exit=ended.append)
    until(lambda: ended == [4], what="the end of the process")
    assert len(process.lines) == 2000


def test_config_reaches_scheduler() -> None:
    with dask.config.set({"distributed.scheduler.blocked-handlers": ["run_function"]}):
        with LocalCluster(**EMPTY) as cluster, Client(cluster) as client:
            with pytest.raises(ValueError, match="run_function"):
                client.run_on_scheduler(os.getpid)


def test_scheduler_file(tmp_path: pathlib.Path) -> None:
    file = tmp_path / "scheduler.json"
    with LocalCluster(**EMPTY, scheduler_kwargs={"scheduler_file": file}) as cluster:
        assert json.loads(file.read_text())["address"] == cluster.scheduler_address
        with Client(scheduler_file=str(file)) as client:
            assert client.scheduler.address == cluster.scheduler_address


def test_plugins_keyword() -> None:
    class Named(SchedulerPlugin):
        name = "named"

    scheduler = {"cls": Scheduler, "options": {"dashboard_address": ":0", "plugins": [Named()]}}
    with SpecCluster(scheduler=scheduler) as cluster:
        with Client(cluster) as client:
            assert "named" in client.run_on_scheduler(lambda dask_scheduler: list(dask_scheduler.plugins))


def test_options_become_flags_and_variables() -> None:
    options = {
        "host": "tcp://127.0.0.1", "port": 8786, "dashboard_address": "8787,8788", "http_prefix": "/a", "preload": ["a", "b"],
        "idle_timeout": 3, "worker_saturation": float("inf"), "allowed_failures": 0, "security": None,
    }  # fmt: skip
    with pytest.warns(UserWarning, match="using the first of"):
        assert scheduleroptions.arguments(options) == [
            "--host=127.0.0.1", "--protocol=tcp", "--port=8786", "--dashboard-address=127.0.0.1:8787", "--dashboard-prefix=/a",
            "--idle-timeout=3", "--preload=a", "--preload=b", "--worker-saturation=inf",
        ]  # fmt: skip


def test_unsupported_options() -> None:
    with pytest.warns(UserWarning, match="jupyter=True"):
        Scheduler(jupyter=True)
    with pytest.raises(TypeError, match="did you mean 'preload'"):
        Scheduler(preloads="a")


def test_command_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GDASK_BIN", "/nowhere/gdask")
    with pytest.raises(RuntimeError, match="/nowhere/gdask"):
        LocalCluster(**EMPTY)


def test_invalid_setting_fails_start() -> None:
    with pytest.raises(RuntimeError, match="worker-saturation"):
        LocalCluster(**EMPTY, scheduler_kwargs={"worker_saturation": "much"})


@pytest.mark.parametrize("address", [None, "None"])
def test_start_does_not_wait_for_absent_dashboard(address) -> None:
    with LocalCluster(n_workers=0, dashboard_address=address) as cluster:
        assert cluster.status == Status.running
        assert not cluster.dashboard_link
