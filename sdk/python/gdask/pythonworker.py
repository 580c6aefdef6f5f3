"""Workers of the class python, for the cluster managers of Dask."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import sys
import tempfile
import weakref
from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

from dask.system import CPU_COUNT
from distributed.core import Status, rpc
from distributed.deploy.spec import SpecCluster
from distributed.worker_memory import parse_memory_limit

from gdask import command, commandline, daskconfig, pythonoptions, security, thisprogram
from gdask.childprocess import ChildProcess
from gdask.workerclass import ProcessWorker

logger = logging.getLogger("distributed.nanny.memory")  # where Dask warns of a limit that is too high

_REPORT = 1 << 14  # bytes that are enough for a number, an address and a path


class PythonWorker(ProcessWorker):
    """A worker in Go with a Python process for its tasks, and its nanny. It has the keywords and common members of `distributed.Nanny`.

    As there, `address` is that of the nanny, and the main module of the program is imported where tasks run.
    """

    imports_main = True

    def __init__(self, scheduler: str, name: Any = None, **options: Any) -> None:
        check(options)
        super().__init__(scheduler, name, **options)
        self.scheduler_addr = scheduler
        self.nthreads: int = options.get("nthreads") or CPU_COUNT
        self.resources = options.get("resources")
        self.env = {name: str(value) for name, value in (options.get("env") or {}).items()}
        self.config = pythonoptions.config(options)
        self.security = pythonoptions.security(options)
        limit = parse_memory_limit(options.get("memory_limit", "auto"), self.nthreads, logger=logger)
        self.memory_manager = SimpleNamespace(memory_limit=limit)
        # Each new process for tasks writes there who it is before it joins, so no answer here is older than the scheduler's.
        self._report = tempfile.TemporaryFile()
        weakref.finalize(self, self._report.close).atexit = False  # clusters that close at the exit need it
        self._has_failed = False

    def __repr__(self) -> str:
        return f"<PythonWorker: {self.worker_address}, threads: {self.nthreads}>"

    def command(self) -> tuple[list[str], dict[str, str]]:
        """The arguments and variables of `gdask worker`."""
        flags = pythonoptions.flags(self.options) | {
            "worker-class": "python", "name": self.name, "nthreads": self.nthreads, "memory-limit": self.memory_manager.memory_limit or 0,
        }
        variables = self.env | security.scheduler_environment(self.security) | {
            "GDASK_PYTHON": sys.executable,
            "GDASK_PYTHON_WORKER_CHECKED": sys.executable,  # it runs this package, so it has all that the worker needs
            "GDASK_PYTHON_WORKER_NUMBERED": "1" if isinstance(self.name, int) else "",
        }
        return [command.find(), "worker", self.scheduler, *commandline.flags(flags)], variables

    def _spawn(self, on_line: Callable[[str, int], None], on_end: Callable[[int], None]) -> ChildProcess:
        arguments, variables = self.command()
        environment = daskconfig.environment(pythonoptions.config_for_command(self.config)) | variables
        with thisprogram.handed_on({"stdout": 1, "stderr": 2, "report": self._report.fileno()}) as files:
            environment |= thisprogram.variables(files, self.config, environment.get("PYTHONPATH"), self.imports_main)
            return ChildProcess(arguments, environment, on_line, on_end, files=list(files.values()))

    async def _own_address(self, worker_address: str) -> str:
        return str((await self._ask(worker_address, "identity"))["nanny"])

    def _shows(self, line: str) -> bool:
        if self._started.done():
            return super()._shows(line)
        self._has_failed |= line.startswith("Error: ")  # the rest is in the exception
        # Preloads may log. The command's own notes on the configuration and the machine would come once for each worker.
        return not (self._has_failed or line.startswith("gdask: ") or "[WARN]  gdask: " in line)

    async def _ask(self, address: str, operation: str, **arguments: Any) -> Any:
        async with rpc(address, connection_args=self.security.get_connection_args("worker")) as server:
            return await getattr(server, operation)(**arguments)

    def _reported(self, name: str) -> Any:
        """What the present process for tasks has said about itself; None when the worker has not started, or has ended."""
        if self.status == Status.running:
            with suppress(ValueError):  # it has said nothing
                return json.loads(os.pread(self._report.fileno(), _REPORT, 0).partition(b"\n")[0])[name]
        return None

    @property
    def worker_address(self) -> str | None:
        """The address of the worker, which has another one after each restart."""
        address: str | None = self._reported("address")
        if address and not self.is_alive() and (cluster := self._cluster()):  # nanny plugins can have one of Dask's workers start
            return next((a for a, worker in cluster.scheduler_info["workers"].items() if worker["nanny"] == self.address), None)
        return address

    @property
    def pid(self) -> int | None:
        """The number of the process in which tasks run."""
        pid: int | None = self._reported("pid")
        return pid

    @property
    def worker_dir(self) -> str | None:
        """The directory of the worker's files."""
        directory: str | None = self._reported("directory")
        return directory

    @property
    def local_directory(self) -> str | None:
        """The directory of the nanny, in which that of the worker is."""
        directory = self.worker_dir
        return directory and os.path.dirname(directory)

    def is_alive(self) -> bool:
        """Whether there is a process for tasks."""
        if (pid := self.pid) is not None:
            with suppress(OSError):
                os.kill(pid, 0)
                return True
        return False

    async def kill(self, timeout: float = 5, reason: str = "nanny-kill") -> None:
        """End the worker. Its nanny starts another one."""
        if self.status == Status.running:
            await self._ask(str(self.address), "kill", timeout=timeout, reason=reason)

    async def restart(self, timeout: float = 30, reason: str = "nanny-restart") -> Any:
        """End the worker, and return "OK" when the next one has joined, or "timed out"."""
        if self.status != Status.running:
            return "OK"  # as in Dask
        return await self._ask(str(self.address), "restart", timeout=timeout, reason=reason)

    async def close(self, timeout: float = 5, reason: str = "nanny-close") -> None:
        """End the worker and its nanny. As in Dask, its results are lost: a cluster that gets smaller has moved them before."""
        address, dropped_by = self.worker_address, self._cluster_that_has_dropped_it()
        if address is not None and self.is_alive():
            self.status = Status.closing
            # Else the worker would look for others that take its results, and complain when they end, too.
            leaving: asyncio.Future[Any] = asyncio.ensure_future(self._leave(address, reason))
            await asyncio.wait([self._ended, leaving], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            leaving.cancel()
        await super().close()
        if dropped_by and dropped_by.status == Status.running:
            dropped_by._correct_state()

    def _cluster_that_has_dropped_it(self) -> SpecCluster | None:
        """The cluster that has given this worker up for lost, if any.

        Dask's clusters check 15 s after a death whether the worker is back. If it has just died again, they close it and start no other.
        """
        for cluster in list(SpecCluster._instances):
            if self.status == Status.running and self in cluster._created and self.name in cluster.worker_spec.keys() - cluster.workers:
                return cluster
        return None

    async def _leave(self, address: str, reason: str) -> None:
        with suppress(Exception):  # the worker is restarting or has ended, or the program has blocked these requests
            await self._ask(str(self.address), "close_gracefully", reason=reason)
            await self._ask(address, "terminate", reason=reason)
            await asyncio.shield(self._ended)


class PythonWorkerWithoutMain(PythonWorker):
    """One for a SubprocessCluster, whose programs need no `if __name__ == "__main__"`."""

    imports_main = False


def check(options: dict[str, Any]) -> None:
    """Raise an error for keywords and settings that workers of the class python cannot follow."""
    if found := pythonoptions.only_for_dask(options):
        raise TypeError(
            f"workers of the class python cannot use {', '.join(found)}: leave that out, or give worker_class=\"dask\" for Dask's workers")
