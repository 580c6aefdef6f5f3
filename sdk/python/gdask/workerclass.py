"""Subprocess workers for Dask's cluster managers: gdask worker classes, plugins and Dask workers."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from typing import Any, ClassVar

import distributed
from distributed.core import Status
from distributed.deploy.spec import SpecCluster
from distributed.utils import import_term

from gdask import command, commandline, daskconfig, security, workerprocess
from gdask.childprocess import ChildProcess
from gdask.serverprocess import ServerProcess

LIST_TIMEOUT = 60  # seconds to wait for `gdask plugin list`

# Maps the keyword arguments of Dask workers to the flags of `gdask worker`.
_FLAGS = {
    name: name.replace("_", "-")
    for name in (
        "contact_address", "death_timeout", "host", "interface", "lifetime", "lifetime_restart", "lifetime_stagger", "local_directory",
        "memory_limit", "name", "nthreads", "preload", "preload_argv", "preload_nanny",
        # gdask only
        "config", "listen_address", "log_file", "log_level", "nanny_port", "plugin_dir", "worker_port")
}

# Keywords that LocalCluster passes to every worker, and that are either translated
# separately or ignored.
_OTHERS = {"dashboard", "dashboard_address", "env", "protocol", "resources", "security", "services", "silence_logs"}


class ProcessWorker(ServerProcess):
    """A worker that runs in a separate process and is replaced if it dies."""

    def __init__(self, scheduler: str, name: Any = None, **options: Any) -> None:
        self.scheduler, self.name, self.options = scheduler, name, options
        super().__init__()

    def command(self) -> tuple[list[str], dict[str, str]]:
        """Return the command line, and the environment variables to add to the inherited ones."""
        raise NotImplementedError

    async def start(self) -> None:
        """Start the process and wait until the worker has registered with the scheduler."""
        self._loop = asyncio.get_running_loop()
        self._started: asyncio.Future[str] = self._loop.create_future()
        self._ended = self._loop.create_future()
        join = self._in_loop(self._join)

        def read(line: str, stream: int) -> None:
            if line.startswith("Worker at:") and not self._started.done():
                join(line.split()[2])
            elif self._shows(line):
                os.write(stream, f"{line}\n".encode())

        self.process = self._spawn(read, self._in_loop(self._end))
        try:
            self.address = await self._own_address(await self._started)
        except BaseException:
            self.process.end()
            self.status = Status.failed
            raise
        await super().start()

    def _spawn(self, on_line: Callable[[str, int], None], on_end: Callable[[int], None]) -> ChildProcess:
        arguments, variables = self.command()
        return ChildProcess(arguments, daskconfig.environment() | variables, on_line, on_end)

    async def _own_address(self, worker_address: str) -> str:
        """Return the value for `address` once the worker has registered."""
        return worker_address

    def _shows(self, line: str) -> bool:
        """Return whether to show a line of the process's output to the user."""
        return self._started.done() and (self._is_wanted() or "[WARN]" not in line)  # a stopping worker warns about its scheduler

    def _join(self, address: str) -> None:
        if not self._started.done():
            self._started.set_result(address)

    def _end(self, status: int) -> None:
        self._ended.set_result(status)
        if not self._started.done():
            assert self.process
            said = "\n".join(list(self.process.lines)[-20:]).removeprefix("Error: ")
            self._started.set_exception(RuntimeError(f"worker {self.name} failed to start: {said or f'exit code {status}'}"))
        elif self.status == Status.running:
            self.status = Status.failed if status else Status.closed
            if status:
                self._replace()

    def _cluster(self) -> SpecCluster | None:
        """Return the cluster that owns this worker."""
        return next((c for c in list(SpecCluster._instances) if c.workers.get(self.name) is self), None)

    def _is_wanted(self) -> bool:
        """Return whether the cluster still wants this worker to run."""
        cluster = self._cluster()
        return cluster is not None and self.name in cluster.worker_spec

    def _replace(self) -> None:
        """Make the cluster start a replacement for this worker."""
        cluster = self._cluster()
        if cluster and cluster.status == Status.running and cluster.scheduler is not None and cluster.scheduler.status == Status.running:
            del cluster.workers[self.name]
            cluster._correct_state()


class GdaskWorker(ProcessWorker):
    """A worker of a built-in or plugin worker class, run by `gdask worker`."""

    worker_class: ClassVar[str]

    def command(self) -> tuple[list[str], dict[str, str]]:
        """Return the command line and environment variables for `gdask worker`."""
        options = self.options
        for name in options:
            commandline.check_keyword(f"worker class {self.worker_class}", name, [*_FLAGS, *_OTHERS])
        flags = {flag: options.get(name) for name, flag in _FLAGS.items()} | {
            "worker-class": self.worker_class, "name": self.name, "worker-dashboard-address": options.get("dashboard_address"),
            "protocol": (options.get("protocol") or "").removesuffix("://"), "memory-limit": options.get("memory_limit") or 0,
            "resources": " ".join(f"{name}={amount}" for name, amount in (options.get("resources") or {}).items()),
        }
        variables = {name: str(value) for name, value in (options.get("env") or {}).items()}
        if options.get("security"):
            variables |= security.scheduler_environment(options["security"])  # includes the certificates for all roles
        return [command.find(), "worker", self.scheduler, *commandline.flags(flags)], {"GDASK_PYTHON": sys.executable} | variables


class DaskWorker(ProcessWorker):
    """A Dask worker in a subprocess, including its nanny if any. `worker_class` is a class or an import path."""

    def __init__(
        self, scheduler: str, worker_class: str | type = "distributed.Nanny", name: Any = None, worker_kwargs: dict[str, Any] | None = None
    ) -> None:
        super().__init__(scheduler, name, **(worker_kwargs or {}))
        self.worker_class = worker_class

    def command(self) -> tuple[list[str], dict[str, str]]:
        """Return the command line and environment variables for `python -m gdask.workerprocess`."""
        options = {"name": self.name} | self.options
        return [sys.executable, "-m", "gdask.workerprocess"], workerprocess.encode(self.worker_class, self.scheduler, **options)


def is_plugin(name: str, options: dict[str, Any]) -> bool:
    """Return whether a worker started with these options would find an installed plugin called `name`."""
    file = None if isinstance(options.get("config"), Mapping) else options.get("config")  # a mapping is Dask configuration
    where = commandline.flags({"plugin-dir": options.get("plugin_dir"), "config": file})
    listed = subprocess.run([command.find(), "plugin", "list", "--json", *where], capture_output=True, check=False, timeout=LIST_TIMEOUT)
    classes = json.loads(listed.stdout or "[]")
    return any(one["kind"] == "worker" and one["name"] == name and not one["builtin"] for one in classes)


def find(name: str, options: dict[str, Any]) -> type:
    """Resolve a worker class name: the import path of a Dask class, or a gdask worker class or plugin."""
    if name == "Nanny" or name == "dask" and not is_plugin(name, options):
        return distributed.Nanny
    if name == "Worker":
        return distributed.Worker
    if "." in name:
        found: type = import_term(name)
        return found
    return type("GdaskWorker", (GdaskWorker,), {"worker_class": name, "__module__": __name__})
