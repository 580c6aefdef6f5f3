"""The nanny of a worker as Dask's clients know it: their nanny plugins and functions run here.

gdask starts and supervises the worker. This process runs beside it, changes what the worker's next process
gets, and asks gdask for restarts.
"""

from __future__ import annotations

import copy
import glob
import os
import sys
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

import distributed
import psutil
from distributed.core import Status, error_message
from distributed.protocol.core import dumps, loads

from gdask_worker.changes import Changes
from gdask_worker.options import StartRequest

UNCOMPRESSED = {"compression": None}  # messages stay on this machine

# Whether the present code runs because a process of the worker is about to start: there is nothing to restart then.
STARTING: ContextVar[bool] = ContextVar("STARTING", default=False)

FIXED_CLASS = "GDASK_NANNY_FIXED_CLASS"  # names the worker class if Dask's worker must not replace it

ARGUMENTS = ("nthreads", "resources", "preload", "preload_argv")  # of workers, which are also attributes of nannies


@dataclass
class WorkerProcess:
    """Nanny.process: what gdask last said of the worker's process."""

    directory: str  # the nanny's
    worker_address: str | None = None
    pid: int | None = None
    status: Status = Status.running

    @property
    def worker_dir(self) -> str | None:
        """The worker's local directory, which is below that of the nanny."""
        own = os.path.join(glob.escape(self.directory), "worker-*")
        found = glob.glob(os.path.join(own, "worker-*", "")) or glob.glob(os.path.join(own, ""))  # of Dask's workers, or of those in Go
        return max(found, key=os.path.getmtime).rstrip(os.sep) if found else None

    def is_alive(self) -> bool:
        if not self.pid:
            return False
        try:
            os.kill(self.pid, 0)
        except OSError:
            return False
        return True


class Nanny(distributed.Nanny):
    """A nanny of Dask whose worker is started, watched and ended by gdask."""

    def __init__(self, request: StartRequest) -> None:
        self.fixed_class = os.environ.pop(FIXED_CLASS, "")
        arguments = request.arguments()
        names = ("name", "nthreads", "resources", "host", "protocol", "security", "preload", "preload_argv", "memory_limit")
        super().__init__(
            request.scheduler, local_directory=request.local_directory, preload_nanny=[], **{name: arguments[name] for name in names}
        )
        self._address = request.nanny  # gdask listens there
        self.status = Status.running
        self.first_path = list(sys.path)
        self.first_config = copy.deepcopy(self.config)
        self.first_arguments = copy.deepcopy(self.arguments())
        self.first_worker = self.Worker
        self.first_environ = self.environ()

    def arguments(self) -> dict[str, Any]:
        """The arguments of the worker that plugins may change."""
        return {name: getattr(self, name) for name in ARGUMENTS} | self.worker_kwargs

    def environ(self) -> dict[str, str]:
        """The environment of the worker's next process."""
        return dict(os.environ) | {name: str(value) for name, value in self.env.copy().items()}

    def changes(self) -> Changes:
        """What plugins have changed for the worker's next process, beside its environment."""
        arguments = {name: value for name, value in self.arguments().items() if differs(self.first_arguments, name, value)}
        config = {name: value for name, value in self.config.items() if differs(self.first_config, name, value)}
        path = [directory for directory in sys.path if directory not in self.first_path]
        return Changes(path, config, arguments, None if self.Worker is self.first_worker else self.Worker)

    def reject_worker_changes(self) -> None:
        """Undo the changes that only Dask's worker can follow, and raise an error, unless it may replace this worker."""
        if not self.fixed_class:
            return
        changes = self.changes()
        if not (names := [*changes.arguments, *(["Worker"] if changes.worker else [])]):
            return
        self.Worker, self.worker_kwargs = self.first_worker, copy.deepcopy(self.first_arguments)
        for name in ARGUMENTS:
            setattr(self, name, self.worker_kwargs.pop(name))
        raise RuntimeError(
            f"code on the nanny changed the worker's {', '.join(names)}, which worker class {self.fixed_class!r} does not support; "
            "set this when starting the workers, or use the worker class python or dask"
        )

    def set_worker(self, address: str, pid: int) -> None:
        self.process = WorkerProcess(self.local_directory, address or None, python_of(pid)) if pid else None  # type: ignore[assignment]

    async def answer(self, message: dict[str, Any]) -> Any:
        """Answer one of the operations that run code."""
        op = message.pop("op")
        for name in ("reply", "close"):  # about the connection
            message.pop(name, None)
        operations: dict[str, Any] = {"plugin_add": self.plugin_add, "plugin_remove": self.plugin_remove}
        result = await (self.run(None, **message) if op == "run" else operations[op](**message))
        self.reject_worker_changes()
        return result

    async def close_plugins(self) -> None:
        for name in reversed(list(self.plugins)):
            await self.plugin_remove(name=name)

    # What Dask's nanny does with the worker's process, gdask does here.

    async def ask(self, op: str, **fields: Any) -> Any:
        result = await getattr(self.rpc(self.address), op)(**fields)
        worker = await self.rpc(self.address).identity()
        self.set_worker(worker["worker"], worker["pid"])
        return result

    async def instantiate(self) -> Status:
        if not STARTING.get():
            await self.ask("instantiate")
        return Status.running

    async def kill(self, timeout: float = 5, reason: str = "nanny-kill") -> None:
        self.reject_worker_changes()
        if not STARTING.get():
            await self.ask("kill", timeout=timeout, reason=reason)

    async def restart(self, timeout: float = 30, reason: str = "nanny-restart") -> Any:
        self.reject_worker_changes()
        return "OK" if STARTING.get() else await self.ask("restart", timeout=timeout, reason=reason)

    def close_gracefully(self, reason: str = "nanny-close-gracefully") -> None:
        self._ongoing_background_tasks.call_soon(self.ask, "close_gracefully", reason=reason)

    async def close(self, timeout: float = 5, reason: str = "nanny-close") -> str:
        return await self.rpc(self.address).terminate(timeout=timeout, reason=reason)


def python_of(worker: int) -> int:
    """The process in which the tasks of a worker run. For a worker in Go that is its child."""
    with suppress(psutil.Error):
        for child in psutil.Process(worker).children():
            if "start_gdask_tasks" in " ".join(child.cmdline()):
                return int(child.pid)
    return worker


def differs(first: dict[str, Any], name: str, value: Any) -> bool:
    try:
        return name not in first or bool(first[name] != value)
    except Exception:  # arrays and their like
        return first[name] is not value


async def call(nanny: Nanny, frames: list[memoryview], starting: bool) -> list[bytes]:
    """Answer a message in the frames of the comm protocol."""
    STARTING.set(starting)
    serializers = None  # those that the client reads
    try:
        message = loads(frames)
        serializers = message.pop("serializers", None)
        return dumps(await nanny.answer(message), serializers=serializers, on_error="raise", context=UNCOMPRESSED)
    except (Exception, SystemExit, KeyboardInterrupt) as e:  # sys.exit must not end the event loop
        return dumps(error_message(e, status="uncaught-error"), serializers=serializers, context=UNCOMPRESSED)
