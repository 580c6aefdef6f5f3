"""Workers of the python class for Dask's cluster managers."""

from __future__ import annotations

import asyncio
import json
import logging
import os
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

logger = logging.getLogger("distributed.nanny.memory")  # the logger Dask uses to warn about an excessive limit

_REPORT = 1 << 14  # maximum report size in bytes: enough for a PID, an address and a path
_ONLY_FOR_PYTHON = ("distributed.worker.preload-argv", "distributed.nanny.preload", "distributed.nanny.preload-argv")


class PythonWorker(ProcessWorker):
    """A Go worker with its nanny and a Python process that runs its tasks.

    It accepts the keyword arguments of `distributed.Nanny` and has its commonly used attributes. As
    in Dask, `address` is the nanny's address, and the program's main module is imported in the
    process that runs tasks.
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
        # Each new task process writes its identity to this file before the worker
        # registers, so the file is never staler than the scheduler.
        self._report = thisprogram.unnamed_file()
        weakref.finalize(self, os.close, self._report).atexit = False  # needed by clusters that close at exit

    def __repr__(self) -> str:
        return f"<PythonWorker: {self.worker_address}, threads: {self.nthreads}>"

    def command(self) -> tuple[list[str], dict[str, str]]:
        """Return the command line and environment variables for `gdask worker`."""
        flags = pythonoptions.flags(self.options) | {
            "worker-class": "python", "name": self.name, "nthreads": self.nthreads, "memory-limit": self.memory_manager.memory_limit or 0,
        }
        variables = self.env | security.scheduler_environment(self.security) | thisprogram.interpreter() | {
            "GDASK_PYTHON_WORKER_NUMBERED": "1" if isinstance(self.name, int) else "",
        }
        return [command.find(), "worker", self.scheduler, *commandline.flags(flags)], variables

    def _spawn(self, on_line: Callable[[str, int], None], on_end: Callable[[int], None]) -> ChildProcess:
        arguments, variables = self.command()
        config = daskconfig.Handover(self.config, with_python=True, emptied=_ONLY_FOR_PYTHON)
        config.warn(self._owner())
        passed = {"stdout": 1, "stderr": 2, "report": self._report}
        with thisprogram.described(config.pickled, passed, self.imports_main) as (description, files):
            return ChildProcess(arguments, config.environment() | variables | description, on_line, on_end, files)

    async def _own_address(self, worker_address: str) -> str:
        return str((await self._ask(worker_address, "identity"))["nanny"])

    def _failure(self, status: int) -> Exception:
        if script := self._read_report().get("unguarded"):
            return thisprogram.MissingGuardError(
                f'each worker imports {script}, so move the code that starts the cluster under `if __name__ == "__main__":`')
        return super()._failure(status)

    async def _ask(self, address: str, operation: str, **arguments: Any) -> Any:
        async with rpc(address, connection_args=self.security.get_connection_args("worker")) as server:
            return await getattr(server, operation)(**arguments)

    def _reported(self, name: str) -> Any:
        """Return a field from the current task process's report, or None if the worker is not running."""
        return self._read_report().get(name) if self.status == Status.running else None

    def _read_report(self) -> dict[str, Any]:
        with suppress(ValueError):  # no report yet
            return dict(json.loads(os.pread(self._report, _REPORT, 0).partition(b"\n")[0]))
        return {}

    @property
    def worker_address(self) -> str | None:
        """The worker's address, which changes on every restart."""
        address: str | None = self._reported("address")
        if address and not self.is_alive() and (cluster := self._cluster()):  # a nanny plugin can switch to a Dask worker
            return next((a for a, worker in cluster.scheduler_info["workers"].items() if worker["nanny"] == self.address), None)
        return address

    @property
    def pid(self) -> int | None:
        """The ID of the process that runs tasks."""
        pid: int | None = self._reported("pid")
        return pid

    @property
    def worker_dir(self) -> str | None:
        """The worker's scratch directory."""
        directory: str | None = self._reported("directory")
        return directory

    @property
    def local_directory(self) -> str | None:
        """The nanny's directory, which contains `worker_dir`."""
        directory = self.worker_dir
        return directory and os.path.dirname(directory)

    def is_alive(self) -> bool:
        """Return whether the task process is running."""
        if (pid := self.pid) is not None:
            with suppress(OSError):
                os.kill(pid, 0)
                return True
        return False

    async def kill(self, timeout: float = 5, reason: str = "nanny-kill") -> None:
        """Kill the worker. The nanny starts a new one."""
        if self.status == Status.running:
            await self._ask(str(self.address), "kill", timeout=timeout, reason=reason)

    async def restart(self, timeout: float = 30, reason: str = "nanny-restart") -> Any:
        """Restart the worker. Return "OK" once the new worker has registered, or "timed out"."""
        if self.status != Status.running:
            return "OK"  # as in Dask
        return await self._ask(str(self.address), "restart", timeout=timeout, reason=reason)

    async def close(self, timeout: float = 5, reason: str = "nanny-close") -> None:
        """Shut down the worker and its nanny.

        As in Dask, the worker's results are lost. A cluster that is scaling down moves them first.
        """
        if cluster := self._cluster_that_has_dropped_it():
            cluster.workers[self.name] = self  # the nanny is running, so the worker will be back
            return
        address = self.worker_address
        if address is not None and self.is_alive():
            self.status = Status.closing
            # Without this request, the worker would try to hand its results to other
            # workers, and log errors if those are shutting down too.
            leaving: asyncio.Future[Any] = asyncio.ensure_future(self._leave(address, reason))
            await asyncio.wait([self._ended, leaving], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            leaving.cancel()
        await super().close()

    def _cluster_that_has_dropped_it(self) -> SpecCluster | None:
        """Return the cluster that considers this worker lost, if any.

        Dask clusters check 15 seconds after a worker dies whether it is back. If it is starting
        slowly or has just died again, they close it without starting a replacement.
        """
        for cluster in list(SpecCluster._instances):
            running = self.status == Status.running and cluster.status == Status.running
            if running and self in cluster._created and self.name in cluster.worker_spec.keys() - cluster.workers:
                return cluster
        return None

    async def _leave(self, address: str, reason: str) -> None:
        with suppress(Exception):  # the worker is restarting or has exited, or these handlers are blocked
            await self._ask(str(self.address), "close_gracefully", reason=reason)
            await self._ask(address, "terminate", reason=reason)
            await asyncio.shield(self._ended)


class PythonWorkerWithoutMain(PythonWorker):
    """A PythonWorker for SubprocessCluster, which does not require an `if __name__ == "__main__"` guard."""

    imports_main = False


def check(options: dict[str, Any]) -> None:
    """Raise TypeError for keywords and settings that the python worker class does not support."""
    if found := pythonoptions.only_for_dask(options):
        raise TypeError(
            f"the python worker class does not support {', '.join(found)}; omit it, or pass worker_class=\"dask\" to use Dask workers")
