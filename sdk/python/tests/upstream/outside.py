"""A replacement for distributed's `Scheduler` class in the upstream tests.

It runs a scheduler in a subprocess and exposes only the state that any client can query. Accessing
anything else raises `InsideError`. DASK_TESTS_SCHEDULER is the path of the gdask binary, or "dask"
to use Dask's scheduler.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import weakref
from collections.abc import Mapping
from time import monotonic

import dask
import dask.config
import distributed.scheduler
from distributed.core import Status, rpc
from distributed.security import Security

from upstream import request

START = 15  # seconds to wait for a scheduler to report its address
STOP = 5  # seconds to wait for it to exit after SIGTERM

# Scheduler arguments used by some tests, mapped to the equivalent config keys.
OPTIONS = {
    "allowed_failures": "allowed-failures", "idle_timeout": "idle-timeout", "worker_ttl": "worker-ttl",
    "validate": "validate", "blocked_handlers": "blocked-handlers",
}
# Arguments that do not affect clients, such as self-check limits and dashboard settings.
IGNORED = {"transition_counter_max", "dashboard", "dashboard_address", "loop"}

# Methods of Dask's Scheduler that clients can call as operations of the same name.
REQUESTS = {
    "adaptive_target", "broadcast", "call_stack", "gather", "get_metadata", "get_story", "get_task_status",
    "get_task_stream", "get_worker_logs", "rebalance", "replicate", "restart", "restart_workers", "retire_workers",
    "scatter", "workers_to_close",
}


class InsideError(AttributeError):
    """Raised when a test accesses scheduler state that is not visible to clients."""


class Processes:
    """The schedulers started by the current test."""

    def __init__(self):
        self.running: list[subprocess.Popen] = []
        self.directory: pathlib.Path | None = None

    def end(self) -> str:
        """Kill any processes left by the test and return the schedulers' output."""
        for file in self.directory.glob("*.pid"):  # cluster() starts schedulers from child processes
            with contextlib.suppress(ProcessLookupError, ValueError):
                os.kill(int(file.read_text()), signal.SIGKILL)
        for process in self.running:
            process.kill()
            process.wait()
        self.running.clear()
        return "".join(p.read_text(errors="replace")[-10000:] for p in sorted(self.directory.glob("*.log")))


processes = Processes()


def start(options: dict, directory: pathlib.Path) -> tuple[subprocess.Popen, pathlib.Path]:
    """Start a scheduler. Return its process and the file that it will write its address to."""
    base = pathlib.Path(tempfile.mkdtemp(dir=directory))
    address, log = base / "scheduler.json", directory / (base.name + ".log")
    command = gdask_command if os.environ["DASK_TESTS_SCHEDULER"] != "dask" else dask_command
    with log.open("wb") as output:
        process = subprocess.Popen(
            [*command(options, base), "--scheduler-file", str(address)],
            stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            env=os.environ | {"GDASK_PYTHON": os.environ["DASK_TESTS_PYTHON"]},
        )
    (directory / (base.name + ".pid")).write_text(str(process.pid))
    return process, address


def gdask_command(options: dict, base: pathlib.Path) -> list[str]:
    config = base / "config.json"
    # Dask's scheduler writes state dumps to any path that a client requests.
    config.write_text(json.dumps(known_settings(options["config"]) | {"scheduler": {"dump-directory": os.environ["TMPDIR"]}}))
    host = options["host"]
    command = [
        os.environ["DASK_TESTS_SCHEDULER"], "scheduler", "--config", str(config), "--dashboard-address", "127.0.0.1:0",
        "--host", host, "--port", str(options["port"]),
    ]
    if options["protocol"]:
        command += ["--protocol", options["protocol"]]
    for name, file in options["tls"].items():
        command += [f"--tls-{name}", file]
    return command


def dask_command(options: dict, base: pathlib.Path) -> list[str]:
    file = base / "options.json"
    file.write_text(json.dumps(options, default=str))
    return [os.environ["DASK_TESTS_PYTHON"], str(pathlib.Path(__file__).with_name("daskscheduler.py")), str(file)]


def known_settings(config: dict) -> dict:
    """Return the settings that gdask supports and that differ from Dask's defaults."""

    def pick(schema: dict, values, defaults):
        if not isinstance(values, Mapping) or "properties" not in schema:
            return values
        found = {}
        for key, value in values.items():
            key = key.replace("_", "-")
            default = defaults.get(key) if isinstance(defaults, Mapping) else None
            if key in schema["properties"] and value != default and value is not None:
                found[key] = "inf" if value == float("inf") else pick(schema["properties"][key], value, default)
        return found

    schema = json.loads(pathlib.Path(os.environ["DASK_TESTS_ROOT"], "schema.json").read_text())
    defaults = dask.config.merge(*dask.config.defaults)
    return {"distributed": pick(schema["properties"]["distributed"], config.get("distributed", {}), defaults["distributed"])}


def read_options(host="127.0.0.1", port=0, protocol=None, security=None, **others) -> dict:
    """Convert Scheduler arguments to the options that gdask_command and dask_command accept."""
    config = json.loads(json.dumps(dask.config.config, default=str))
    settings = config.setdefault("distributed", {}).setdefault("scheduler", {})
    for name, value in others.items():
        if name in OPTIONS:
            settings[OPTIONS[name]] = value
        elif name not in IGNORED:
            raise InsideError(f"a scheduler with {name}={value!r}")
    if isinstance(security, Mapping):
        security = Security(**security)
    tls = {}
    if security and security.tls_ca_file:
        tls = {"ca-file": security.tls_ca_file, "cert": security.tls_scheduler_cert, "key": security.tls_scheduler_key}
        protocol = protocol or "tls"
    protocol = protocol.removesuffix("://") if protocol else None
    return {"host": host, "port": port, "protocol": protocol, "tls": {k: v for k, v in tls.items() if v}, "config": config}


async def wait_for_address(process: subprocess.Popen, file: pathlib.Path) -> str:
    deadline = monotonic() + START
    while monotonic() < deadline:
        if file.exists() and (text := file.read_text()):
            with contextlib.suppress(ValueError):
                return json.loads(text)["address"]
        if process.poll() is not None:
            log = file.parent.with_suffix(".log").read_text(errors="replace")
            raise RuntimeError(f"scheduler exited with code {process.returncode}: {log}")
        await asyncio.sleep(0.005)
    raise TimeoutError(f"scheduler did not report its address within {START} s")


class Scheduler:
    """A client-side view of a scheduler that runs in a subprocess."""

    _instances: weakref.WeakSet = weakref.WeakSet()
    validate = False  # the subprocess does its own validation
    stream_comms: dict = {}

    def __init__(self, **kwargs):
        self.__dict__.update(kwargs=kwargs, security=kwargs.get("security"), process=None, address=None, status=Status.init)
        self._instances.add(self)

    async def start(self):
        if self.process is None:
            process, file = start(read_options(**self.kwargs), processes.directory)
            processes.running.append(process)
            self.__dict__.update(process=process, address=await wait_for_address(process, file), status=Status.running)
        return self

    def __await__(self):
        return self.start().__await__()

    async def __aenter__(self):
        return await self

    async def __aexit__(self, *_):
        await self.close()

    async def finished(self):
        while self.process.poll() is None:
            await asyncio.sleep(0.01)

    async def close(self, *_, **__):
        if self.process is None:
            return
        self.process.send_signal(signal.SIGTERM)
        deadline = monotonic() + STOP
        while self.process.poll() is None and monotonic() < deadline:
            await asyncio.sleep(0.005)
        self.process.kill()
        self.process.wait()
        self.__dict__["status"] = Status.closed

    def stop(self):
        pass

    def get_events(self, topic=None):
        """Return the events that report invalid worker state. These also cause a failure in the worker."""
        if topic not in {"invalid-worker-transition", "invalid-worker-task-state", "worker-fail-hard"}:
            raise InsideError("get_events")
        return self.ask("events", topic=topic) if self.process.poll() is None else ()

    def ask(self, operation: str, **fields):
        return request.ask(self.address, self.security, operation, **fields)

    @property
    def id(self):
        return self.ask("identity")["id"]

    @property
    def workers(self) -> dict[str, Worker]:
        return {address: Worker(self, address) for address in self.ask("identity", n_workers=-1)["workers"]}

    @property
    def total_nthreads(self) -> int:
        return sum(self.ask("ncores").values())

    @property
    def tasks(self) -> Tasks:
        return Tasks(self)

    def __getattr__(self, name):
        if name not in REQUESTS:
            raise InsideError(f"Scheduler.{name}")
        method = getattr(distributed.scheduler.Scheduler, name)
        signature = inspect.signature(method)

        def fields_of(args, kwargs) -> dict:
            fields = signature.bind(self, *args, **kwargs).arguments
            return {k: v for k, v in list(fields.items())[1:] if k not in ("comm", "kwargs")} | fields.get("kwargs", {})

        async def call(*args, **kwargs):
            security = self.security
            if isinstance(security, Mapping):
                security = Security(**security)
            connection_args = security.get_connection_args("client") if security else {}
            async with rpc(self.address, connection_args=connection_args) as scheduler:
                return await getattr(scheduler, name)(**fields_of(args, kwargs))

        if not inspect.iscoroutinefunction(method):
            return lambda *args, **kwargs: self.ask(name, **fields_of(args, kwargs))
        return call

    def __setattr__(self, name, value):
        raise InsideError(f"a change of Scheduler.{name}")


class Worker:
    """The scheduler's view of a worker."""

    def __init__(self, scheduler: Scheduler, address: str):
        self.scheduler, self.address = scheduler, address

    def __getattr__(self, name):
        if name in ("has_what", "processing"):
            keys = self.scheduler.ask(name, workers=[self.address])[self.address]
            return {Task(self.scheduler, key): None for key in keys}
        workers = self.scheduler.ask("identity", n_workers=-1)["workers"]
        if name == "status":
            return Status.lookup[workers[self.address]["status"] if self.address in workers else "closed"]
        if name in workers.get(self.address, {}):
            return workers[self.address][name]
        raise InsideError(f"WorkerState.{name}")

    def __eq__(self, other):
        return isinstance(other, Worker) and self.address == other.address

    def __hash__(self):
        return hash(self.address)


class Tasks:
    """A scheduler's tasks, which can be looked up by key but not listed."""

    def __init__(self, scheduler: Scheduler):
        self.scheduler = scheduler

    def state(self, key):
        return self.scheduler.ask("get_task_status", keys=[key])[key]

    def __contains__(self, key):
        return self.state(key) is not None

    def __getitem__(self, key):
        if self.state(key) is None:
            raise KeyError(key)
        return Task(self.scheduler, key)

    def __getattr__(self, name):
        raise InsideError(f"Scheduler.tasks.{name}")

    def __len__(self):
        raise InsideError("the number of tasks")

    def __iter__(self):
        raise InsideError("a list of tasks")


class Task:
    def __init__(self, scheduler: Scheduler, key):
        self.scheduler, self.key = scheduler, key

    @property
    def state(self) -> str:
        return self.scheduler.tasks.state(self.key) or "forgotten"

    @property
    def who_has(self) -> set[Worker]:
        return {Worker(self.scheduler, a) for a in self.scheduler.ask("who_has", keys=[self.key])[self.key]}

    def __getattr__(self, name):
        raise InsideError(f"TaskState.{name}")

    def __eq__(self, other):
        return isinstance(other, Task) and self.key == other.key

    def __hash__(self):
        return hash(self.key)


def run_scheduler(directory: pathlib.Path, q, nputs, config, port=0, **kwargs):
    """Replacement for distributed.utils_test.run_scheduler. Runs in a child process of the test."""
    from distributed.utils_test import _run_and_close_tornado, config_for_cluster_tests

    with config_for_cluster_tests(**config):
        try:
            process, file = start(read_options(port=port, **kwargs), directory)
            answer = _run_and_close_tornado(wait_for_address, process, file)
        except Exception as e:
            answer = e
        for _ in range(nputs):
            q.put(answer)
        if isinstance(answer, str):
            sys.exit(process.wait())
