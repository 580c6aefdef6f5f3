"""Fixtures that run a gdask scheduler with unmodified Dask workers and clients.

GDASK_BIN is the path of the gdask binary. Every wait has a timeout.
"""

from __future__ import annotations

import collections
import functools
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading

import pytest
from distributed import Client

sys.path.insert(0, str(pathlib.Path(__file__).parents[2]))  # the gdask package
sys.path.append(str(pathlib.Path(__file__).parents[3] / "helper" / "testing" / "testprofile"))
from testprofile import PATIENCE, background_policies, process_profile, scaled, until  # noqa: F401

START = PATIENCE  # seconds to wait for a process to start on a busy machine
STOP = scaled(20)  # seconds to wait for a process to exit
TEST = scaled(300)  # timeout for each test, in seconds
ROOT = pathlib.Path(__file__).parents[4]


class Process:
    """A subprocess that runs in its own process group, with its output captured."""

    def __init__(self, name: str, *command, **env: str):
        self.name = name
        self.lines: collections.deque[str] = collections.deque(maxlen=2000)
        self.changed = threading.Condition()
        self.over = False
        self.popen = subprocess.Popen(
            list(map(str, command)),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            start_new_session=True,
            env=os.environ | {"PYTHONPATH": str(pathlib.Path(__file__).parent), "PYTHONUNBUFFERED": ""} | env,
        )
        self.reader = threading.Thread(target=self.follow, daemon=True)
        self.reader.start()

    def follow(self):
        for line in self.popen.stdout:
            with self.changed:
                self.lines.append(line.rstrip("\n"))
                self.changed.notify_all()
        with self.changed:
            self.over = True
            self.changed.notify_all()

    def wait_for(self, pattern: str, timeout: float = START) -> str:
        """Wait for pattern to appear in the output, including earlier output, and return the first match."""
        found = []

        def look():
            found[:] = [m for m in (re.search(pattern, x) for x in self.lines) if m]
            return found or self.over

        with self.changed:
            self.changed.wait_for(look, timeout)
        assert found, f"{self.name} did not print {pattern!r}; it printed:\n{self.text()}"
        return found[0].group(0)

    def text(self) -> str:
        return "\n".join(self.lines)

    def signal(self, number: int):
        if self.popen.poll() is None:
            self.popen.send_signal(number)

    def pause(self):
        """Suspend the process. Its threads keep running after the signal until one of them has been scheduled to handle it."""
        self.signal(signal.SIGSTOP)
        os.waitpid(self.popen.pid, os.WUNTRACED)

    def stop(self, timeout: float = STOP) -> int | None:
        """Interrupt the process and return its exit code, or None if it had to be killed."""
        self.signal(signal.SIGINT)
        try:
            code = self.popen.wait(timeout)
        except subprocess.TimeoutExpired:
            code = None
        try:
            os.killpg(self.popen.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        self.popen.wait(timeout)
        self.reader.join(timeout)
        return code


_reservations: list[socket.socket] = []


def reserve_port() -> int:
    """Return a port that no other process gets by chance, before a server listens on it or while that restarts."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    port: int = holder.getsockname()[1]

    if sys.platform == "linux":  # elsewhere, the holder would keep the server from binding
        _reservations.append(holder)
    else:
        holder.close()
    return port


@functools.cache
def state_directory() -> tempfile.TemporaryDirectory:
    """Return this run's state directory. In the user's, a random port could match the journal of an earlier run."""
    return tempfile.TemporaryDirectory(prefix="gdask-state-")


def start_scheduler(*options: str, **env: str) -> Process:
    binary = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
    env = {"GDASK_PYTHON": os.environ.get("GDASK_PYTHON", sys.executable), "GDASK_SCHEDULER__STATE_DIRECTORY": state_directory().name} | env
    p = Process("gdask scheduler", binary, "scheduler", "--host", "127.0.0.1", "--port", "0", *options, **env)
    p.address = p.wait_for(r"(?<=Scheduler at: )(tcp|tls|wss?)://127\.0\.0\.1:\d+")
    return p


ALL_HAVE_NANNIES = bool(os.environ.get("GDASK_TESTED_CLASS"))  # true for every Python worker class
JOINED = "Registered to|Worker at: tcp.*process"  # startup messages of Dask and gdask workers


def start_worker(address: str, name: str, *options: str, **env: str) -> Process:
    """Start a Dask worker, or a gdask worker of the class named by GDASK_TESTED_CLASS."""
    if worker_class := os.environ.get("GDASK_TESTED_CLASS"):
        binary = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
        return Process(
            f"gdask worker {name}", binary, "worker", address, "--worker-class", worker_class,
            "--name", name, "--nthreads", "1", "--no-dashboard", "--host", "127.0.0.1", *(o for o in options if o != "--no-nanny"),
            **{"GDASK_PYTHON": os.environ.get("GDASK_PYTHON", sys.executable)} | env,
        )  # fmt: skip
    return Process(
        f"dask worker {name}", sys.executable, "-m", "distributed.cli.dask_worker", address,
        "--name", name, "--nthreads", "1", "--no-dashboard", "--host", "127.0.0.1", *options,
        **env,
    )


class Cluster:
    """A scheduler and two workers, one with a nanny and one without."""

    def __init__(self):
        self.scheduler = start_scheduler()
        self.address = self.scheduler.address
        self.workers = [
            start_worker(self.address, "bare", "--no-nanny"),
            start_worker(self.address, "nursed", "--nanny"),
        ]

    def client(self) -> Client:
        client = Client(self.address, timeout=START, set_as_default=True)
        client.wait_for_workers(2, timeout=START)
        return client

    def close(self) -> dict[str, int | None]:
        codes = {p.name: p.stop() for p in (*self.workers, self.scheduler)}
        return codes

    def report(self) -> str:
        return "\n".join(f"---- {p.name}\n{p.text()}" for p in (self.scheduler, *self.workers))


@pytest.fixture(scope="session")
def cluster():
    c = Cluster()
    yield c
    c.close()


@pytest.fixture
def client(cluster):
    c = cluster.client()
    yield c
    c.close(timeout=START)


@pytest.fixture(autouse=True)
def limit():
    """Fail a test that hangs, with a traceback showing where."""

    def expire(*_):
        raise TimeoutError(f"test timed out after {TEST} s")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.alarm(TEST)
    yield
    signal.alarm(0)
    signal.signal(signal.SIGALRM, previous)


def pytest_collection_modifyitems(items):
    """Run the modules that share the cluster last, because idle Dask workers use a tenth of a core each."""
    sharing = {item.module for item in items if "cluster" in item.fixturenames and not hasattr(item.module, "cluster")}
    items.sort(key=lambda item: item.module in sharing)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """Attach the output of the cluster's processes to failure reports."""
    outcome = yield
    report = outcome.get_result()
    c = item.funcargs.get("cluster")
    if report.failed and c:
        report.sections.append(("processes", c.report()[-20000:]))
