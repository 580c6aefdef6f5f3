"""A scheduler of gdask for the cluster managers of Dask."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import re
import sys
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import dask.config
import distributed
from distributed import versions
from distributed.comm.addressing import get_address_host_port
from distributed.core import Status, rpc
from distributed.deploy.spec import ProcessInterface, SpecCluster
from distributed.protocol.pickle import dumps
from distributed.security import Security

from gdask import command, daskconfig, jobqueue, scheduleroptions, security
from gdask.childprocess import ChildProcess
from gdask.serverprocess import ServerProcess

logger = logging.getLogger("distributed.scheduler")  # for which people have settings

_DASHBOARD = 0.1  # seconds in which a scheduler that has printed its address prints that of its dashboard, too, if it has one

# The scheduler would warn that it cannot find those of workers, which are Python's and run all the same.
_WITHOUT_PRELOADS: dict[str, Any] = {"distributed": {server: {"preload": [], "preload-argv": []} for server in ("worker", "nanny")}}

# A message of the process, such as "2026-01-31T12:00:00.000Z [WARN]  gdask.scheduler: text".
_MESSAGE = re.compile(r"\S+ \[(TRACE|DEBUG|INFO|WARN|ERROR)\] +(.*)")
_LEVELS = {"TRACE": logging.DEBUG, "DEBUG": logging.DEBUG, "INFO": logging.INFO, "WARN": logging.WARNING, "ERROR": logging.ERROR}


class ClosesWithCluster(ProcessInterface):
    """A scheduler that seems to close as soon as its cluster does. Else the cluster would ask it to wait for the tasks of all workers."""

    @property
    def status(self) -> Status:
        """That of the process, or of the cluster that closes."""
        cluster = self._cluster()
        closes = self._status == Status.running and cluster is not None and cluster.status == Status.closing
        return Status.closing if closes else self._status

    @status.setter
    def status(self, status: Status) -> None:
        self._status = status

    def _cluster(self) -> SpecCluster | None:
        """The cluster that this scheduler belongs to."""
        return next((c for c in list(SpecCluster._instances) if c.scheduler is self), None)


class Scheduler(ClosesWithCluster, ServerProcess):
    """Runs the command `gdask scheduler` for a SpecCluster, in the place of `distributed.Scheduler`.

    It takes the keywords of `distributed.Scheduler`, and those of the flags of `gdask scheduler`, such as `worker_saturation=2`. Values of
    `dask.config` count, too. The process ends with this one, in whatever way that ends.
    """

    def __init__(self, **options: Any) -> None:
        scheduleroptions.check(options)
        given = options.get("security")
        self.security = security.for_cluster(Security(**given) if isinstance(given, Mapping) else given)
        self.options = {**options, "security": self.security}
        self.contact_address: str | None = options.get("contact_address")
        self.dashboard_link = ""
        self.why_ended = ""
        super().__init__()

    async def start(self) -> None:
        """Start the process, and return when clients and workers can connect."""
        self._loop = asyncio.get_running_loop()
        self._started: asyncio.Future[None] = self._loop.create_future()
        self._ended = self._loop.create_future()
        self.options = jobqueue.prepare(self._cluster(), self.options)
        self.security = self.options["security"]
        config = dask.config.merge(dask.config.config, _WITHOUT_PRELOADS)
        environment = _interpreter() | daskconfig.environment(config) | scheduleroptions.environment(self.options)
        # The scheduler's Python reads graphs, which name functions of modules beside the program.
        environment["PYTHONPATH"] = os.pathsep.join(path or os.getcwd() for path in sys.path)
        read = self._in_loop(self._read)
        self.process = ChildProcess(
            [command.find(), "scheduler", *scheduleroptions.arguments(self.options)], environment,
            on_line=lambda line, _: read(line), on_end=self._in_loop(self._end))
        try:
            await self._started
            await self._add_plugins()
        except BaseException:
            self.process.end()
            raise
        await super().start()

    async def _add_plugins(self) -> None:
        """Register the plugins that Dask's scheduler takes as a keyword."""
        if not self.options.get("plugins"):
            return
        async with rpc(self.address, connection_args=self.security.get_connection_args("client")) as scheduler:
            for plugin in self.options["plugins"]:
                name = getattr(plugin, "name", None) or f"{type(plugin).__name__}-{id(plugin)}"
                await scheduler.register_scheduler_plugin(plugin=dumps(plugin), name=name, idempotent=False)

    def _read(self, line: str) -> None:
        """Use a line of the process's output."""
        if line.startswith("Scheduler at:"):
            self.address = line.split()[-1]
            self._loop.call_later(_DASHBOARD, self._start)
        elif line.startswith("Dashboard at:"):
            self.dashboard_link = line.split()[-1]
            self._start()
        elif line.startswith("gdask: "):
            logger.warning(line.removeprefix("gdask: "))
        elif message := _MESSAGE.match(line):
            logger.log(_LEVELS[message[1]], message[2])

    def _start(self) -> None:
        if not self._started.done():
            self._started.set_result(None)

    def _end(self, status: int) -> None:
        """Tell those who wait that the process has ended."""
        self._ended.set_result(status)
        self._event_finished.set()  # for programs that run a scheduler until somebody ends it, such as those of dask-mpi
        if not self._started.done():
            self._started.set_exception(RuntimeError(f"gdask's scheduler has not started: {self._last_words(status)}"))
            return
        if self.status != Status.running:
            return  # it was asked to end
        self.why_ended = f"The scheduler at {self.address} has ended: {self._last_words(status)}"
        self.status = Status.failed if status else Status.closed
        if status:
            logger.error(self.why_ended)
        if cluster := self._cluster():
            self._closing = asyncio.ensure_future(_without_scheduler(cluster, self.why_ended))

    def _last_words(self, status: int) -> str:
        """Why the process has ended, as far as it has said that."""
        assert self.process
        lines = [line for line in self.process.lines if not line.startswith(("Scheduler at:", "Dashboard at:"))]
        errors = [i for i, line in enumerate(lines) if line.startswith(("Error: ", "panic: ", "fatal error: "))]
        said = "\n".join(lines[errors[-1]:][:20] if errors else lines[-5:]).removeprefix("Error: ")
        how = f"signal {-status} has ended its process" if status < 0 else f"its exit status is {status}"
        return said if errors else ": ".join(filter(None, [how, said]))

    # What programs read of Dask's scheduler, which is in their own process.

    @property
    def ip(self) -> str:
        """The host of the address."""
        return str(get_address_host_port(str(self.address))[0])

    @property
    def port(self) -> int:
        """The port of the address."""
        return int(get_address_host_port(str(self.address))[1])

    @property
    def workers(self) -> dict[str, SimpleNamespace]:
        """The workers by address, with what the cluster knows of them."""
        return {address: _worker(address, info) for address, info in self._info()["workers"].items()}

    @property
    def total_nthreads(self) -> int:
        """The threads of all workers."""
        return sum(info["nthreads"] for info in self._info()["workers"].values())

    @property
    def services(self) -> dict[str, SimpleNamespace]:
        """The dashboard, with its port."""
        return {name: SimpleNamespace(port=port) for name, port in self._info().get("services", {}).items()}

    def _info(self) -> dict[str, Any]:
        cluster = self._cluster()
        return cluster.scheduler_info if cluster else {"workers": {}}

    def get_logs(self, *_: Any, **__: Any) -> list[tuple[str, str]]:
        """What the process has printed, newest first and with levels as in Dask. It is there after the end of the process, too."""
        lines = reversed(list(self.process.lines)) if self.process else []
        return [(message[1] if (message := _MESSAGE.match(line)) else "INFO", line) for line in lines]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or name in ("address", "external_address"):  # which are missing before the start
            raise AttributeError(name)
        raise AttributeError(
            f"gdask's scheduler runs in a process of its own, so this object has no {name!r}: "
            f"use client.run_on_scheduler(lambda dask_scheduler: dask_scheduler.{name}), or client.scheduler_info()")


def _interpreter() -> dict[str, str]:
    """The variables that have the scheduler read graphs with this Python, and tell the versions of its packages."""
    if os.environ.get("GDASK_PYTHON"):
        return {}
    return {"GDASK_PYTHON": sys.executable, "GDASK_PYTHON_PACKAGES": json.dumps(versions.get_versions()["packages"])}


def _worker(address: str, info: Mapping[str, Any]) -> SimpleNamespace:
    status = info.get("status", "running")
    return SimpleNamespace(**{**info, "address": address, "status": Status[status] if isinstance(status, str) else status})


async def _without_scheduler(cluster: SpecCluster, why: str) -> None:
    """End what needs a scheduler that has ended.

    A cluster whose scheduler had nothing to do for its idle_timeout closes, and one whose scheduler has died fails.
    """
    if cluster.status != Status.running:
        return
    failed = cluster.scheduler is not None and cluster.scheduler.status == Status.failed
    for client in list(distributed.Client._instances):
        if client.cluster is cluster and client.loop is not None:
            client.loop.add_callback(_close_client, client, why)
    if cluster.scheduler_comm:
        await cluster.scheduler_comm.close_rpc()  # else requests would wait for another scheduler at the address
    if failed:
        cluster.status = Status.failed
    else:
        await cluster._close()


async def _close_client(client: distributed.Client, why: str) -> None:
    """Tell those who wait for futures why there will be no results. The client itself would wait for another scheduler at the address."""
    for future in list(client.futures.values()):
        future.cancel(reason="scheduler-connection-lost", msg=why)
    client.futures.clear()  # else the client cancels them again as it closes, without the reason
    await client._close(fast=True)
