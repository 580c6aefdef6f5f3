"""Subprocess workers for Dask's cluster managers: the common base class, and Dask workers."""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Callable
from typing import Any

from distributed.core import Status
from distributed.deploy.spec import SpecCluster

from gdask import workerprocess
from gdask._clusters import daskconfig, programinfo
from gdask._clusters.childprocess import ChildProcess
from gdask._clusters.commandoutput import MESSAGE, NOTE, show
from gdask._clusters.serverprocess import ServerProcess

_JOINED = re.compile(r"Worker at: (\S+) \(process \d+\)$")  # follows any unfinished line that a preload printed
_MAX_LINES = 200  # of a failed command's error


class ProcessWorker(ServerProcess):
    """A worker that runs in a separate process and is replaced if it dies."""

    def __init__(self, scheduler: str, name: Any = None, **options: Any) -> None:
        self.scheduler = scheduler
        self.name = name
        self.options = options
        self._reading = threading.Lock()  # guards the fields below, since each stream has its own thread
        self._has_joined = self._in_note = False
        self._held: list[str] = []  # standard error from a line that looks like the command's failure
        super().__init__()

    async def start(self) -> None:
        """Start the process and wait until the worker has registered with the scheduler."""
        self._loop = asyncio.get_running_loop()
        self._started: asyncio.Future[str] = self._loop.create_future()
        self._exited = self._loop.create_future()

        self.process = self._spawn(self._read, self._in_loop(self._handle_exit))
        try:
            self.address = await self._own_address(await self._started)
        except BaseException:
            self.process.stop()
            self.status = Status.failed
            raise
        await super().start()

    def _spawn(self, on_line: Callable[[str, int], None], on_exit: Callable[[int], None]) -> ChildProcess:
        raise NotImplementedError

    async def _own_address(self, worker_address: str) -> str:
        """Return the value for `address` once the worker has registered."""
        return worker_address

    def _read(self, line: str, stream: int) -> None:
        """Handle one line of the process's output. Only the command's own messages are ever hidden."""
        with self._reading:
            if not self._has_joined and stream == 1 and (joined := _JOINED.search(line)):
                self._has_joined = True
                for held in self._held:  # it was not a failure
                    show(held, 2)
                if joined.start():
                    show(line[: joined.start()], stream)
                self._in_loop(self._join)(joined[1])
            elif not self._has_joined and stream == 2 and (self._held or line.startswith("Error: ")):
                self._held.append(line)
            elif stream == 1 or not self._is_noise(line):
                show(line, stream)

    def _is_noise(self, line: str) -> bool:
        """Return whether a line of standard error is a message of the command that the user does not need."""
        if message := MESSAGE.match(line):
            if self._has_joined:  # a stopping worker warns about its scheduler
                return message[1] == "WARN" and self.status != Status.created and not self._is_wanted()
            return message[2].startswith("gdask: ") and message[1] == "WARN"  # about the machine, so every worker would repeat it
        if not self._has_joined and line.startswith("gdask: no worker has joined scheduler "):  # a slow start is not a problem
            return True

        self._in_note = not self._has_joined and (line.startswith(NOTE) or (self._in_note and line.startswith("  ")))
        if not self._in_note:
            return False

        scheduler = getattr(getattr(self._owner(), "scheduler", None), "process", None)
        return isinstance(scheduler, ChildProcess) and line in list(scheduler.lines)  # every worker would repeat the note

    def _join(self, address: str) -> None:
        if not self._started.done():
            self._started.set_result(address)

    def _handle_exit(self, status: int) -> None:
        self._exited.set_result(status)
        if not self._started.done():
            self._started.set_exception(self._failure(status))
        elif self.status == Status.running:
            self.status = Status.failed if status else Status.closed
            if status:
                self._replace()

    def _failure(self, status: int) -> Exception:
        """Return the error for a process that exited before the worker registered."""
        assert self.process
        lines = self._held if len(self._held) <= _MAX_LINES else [self._held[0], "...", *self._held[-_MAX_LINES:]]
        output = "\n".join(lines or list(self.process.lines)[-20:]).removeprefix("Error: ")
        return RuntimeError(f"worker {self.name} failed to start: {output or f'exit code {status}'}")

    def _owner(self) -> SpecCluster | None:
        """Return the cluster that created this worker, even if the worker has not started."""
        return next((c for c in list(SpecCluster._instances) if self in c._created), None)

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


class DaskWorker(ProcessWorker):
    """A Dask worker in a subprocess, including its nanny if any. `worker_class` is a class or an import path."""

    def __init__(
        self, scheduler: str, worker_class: str | type = "distributed.Nanny", name: Any = None, worker_kwargs: dict[str, Any] | None = None
    ) -> None:
        super().__init__(scheduler, name, **(worker_kwargs or {}))
        self.worker_class = worker_class

    def _spawn(self, on_line: Callable[[str, int], None], on_exit: Callable[[int], None]) -> ChildProcess:
        arguments = [*programinfo.python(), "-m", "gdask.workerprocess"]
        config = daskconfig.Handover(daskconfig.current(), with_python=True)
        config.warn(self._owner())
        with workerprocess.encode(config.pickled, self.worker_class, self.scheduler, **{"name": self.name} | self.options) as file:
            environment = config.environment() | {workerprocess.OPTIONS: str(file.fileno())}
            return ChildProcess(arguments, environment, on_line, on_exit, files=[file.fileno()])
