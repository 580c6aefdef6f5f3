"""A gdask scheduler for Dask's cluster managers."""

from __future__ import annotations

import asyncio
import importlib.util
import json
import logging
import os
import warnings
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import distributed
from distributed import versions
from distributed.comm.addressing import get_address_host_port
from distributed.core import Status, rpc
from distributed.deploy.spec import ProcessInterface, SpecCluster
from distributed.node import ServerNode
from distributed.protocol.pickle import dumps
from distributed.security import Security

import gdask_token  # noqa: F401  # for the Dask workers and nannies that cluster managers create in this process
from gdask import command
from gdask._clusters import closing, daskconfig, jobqueue, programinfo, scheduleroptions, security
from gdask._clusters.childprocess import ChildProcess
from gdask._clusters.commandoutput import MESSAGE, NOTE, show
from gdask._clusters.serverprocess import ServerProcess

logger = logging.getLogger("distributed.scheduler")  # so that existing logging configuration applies

# Hide worker and nanny preloads from the command, which would warn that it cannot find
# them although Python runs them.
_PRELOADS = [f"distributed.{server}.{key}" for server in ("worker", "nanny") for key in ("preload", "preload-argv")]

LEVELS = {"TRACE": logging.DEBUG, "DEBUG": logging.DEBUG, "INFO": logging.INFO, "WARN": logging.WARNING, "ERROR": logging.ERROR}


class ClosesWithCluster(ProcessInterface):
    """A scheduler that reports itself as closing as soon as its cluster is.

    Otherwise the cluster would ask it to wait for the tasks on all workers.
    """

    @property
    def status(self) -> Status:
        """The status of the process, or `Status.closing` while the cluster is closing."""
        cluster = self._cluster()
        closes = self._status == Status.running and cluster is not None and cluster.status == Status.closing
        return Status.closing if closes else self._status

    @status.setter
    def status(self, status: Status) -> None:
        self._status = status

    def _cluster(self) -> SpecCluster | None:
        """Return the cluster that owns this scheduler."""
        return next((c for c in list(SpecCluster._instances) if c.scheduler is self), None)


class Scheduler(ClosesWithCluster, ServerProcess):
    """A replacement for `distributed.Scheduler` that runs `gdask scheduler` for a SpecCluster.

    It accepts the keyword arguments of `distributed.Scheduler`, plus keywords named after the flags
    of `gdask scheduler`, such as `worker_saturation=2`. Settings in `dask.config` also apply. The
    scheduler exits when this process exits for any reason.
    """

    def __init__(self, **options: Any) -> None:
        command.check_platform("gdask.Scheduler")
        scheduleroptions.check(options)

        given = options.get("security")
        self.security = security.for_cluster(Security(**given) if isinstance(given, Mapping) else given)
        self.options = {**options, "security": self.security}
        self.contact_address: str | None = options.get("contact_address")
        self.dashboard_link = ""
        self.why_ended = ""
        self._in_note = False
        self._level: int | None = None  # of the latest log record, whose further lines have no prefix
        super().__init__()

    async def start(self) -> None:
        """Start the process and wait until clients and workers can connect."""
        self._loop = asyncio.get_running_loop()
        self._started: asyncio.Future[None] = self._loop.create_future()
        self._exited = self._loop.create_future()

        closing.adopt(self._cluster())
        self.options = jobqueue.prepare(self._cluster(), self.options)
        self.security = self.options["security"]

        self.process = self._spawn()
        try:
            await self._started
            await self._announce_workers()
            await self._start_services()
            await self._add_plugins()
        except BaseException:
            self.process.stop()
            raise
        await super().start()

    def _spawn(self) -> ChildProcess:
        config = daskconfig.Handover(daskconfig.current(), with_python=True, emptied=_PRELOADS)
        cluster = self._cluster()
        shares_config = not getattr(cluster, "processes", True)  # tasks see every value, so the program works as it does with Dask
        config.warn(cluster, logger.warning if shares_config else warnings.warn)

        environment = config.environment() | self._variables()
        arguments = [command.find(), "scheduler", *scheduleroptions.arguments(self.options)]
        self._has_dashboard = scheduleroptions.has_dashboard(arguments)
        read = self._in_loop(lambda output: self._read(*output))
        with programinfo.described(config.pickled, {"stdout": 1}) as (variables, files):
            return ChildProcess(arguments, environment | variables, lambda *output: read(output), self._in_loop(self._handle_exit), files)

    def _variables(self) -> dict[str, str]:
        return _interpreter() | scheduleroptions.environment(self.options)

    async def _announce_workers(self) -> None:
        """Tell the scheduler that its cluster starts identical workers, so that tasks which they cannot run fail instead of waiting."""
        cluster = self._cluster()
        if cluster is None or not cluster.new_spec:
            return
        try:
            async with rpc(self.address, connection_args=self.security.get_connection_args("client")) as scheduler:
                await scheduler.managed_workers()
        except Exception:  # a blocked handler; such tasks then wait with a warning
            logger.debug("the scheduler did not accept managed_workers", exc_info=True)

    async def _start_services(self) -> None:
        """Start the services that the `services` keyword argument lists, in the scheduler's Python subprocess."""
        if not (services := self.options.get("services")):
            return

        def start(dask_scheduler: Any) -> list[str]:  # nested, so that the subprocess need not import this package
            dask_scheduler.service_specs = services
            with warnings.catch_warnings(record=True) as failures:
                warnings.simplefilter("always", UserWarning)
                ServerNode.start_services(dask_scheduler, dask_scheduler.ip)
            return [str(failure.message) for failure in failures]

        async with rpc(self.address, connection_args=self.security.get_connection_args("client")) as scheduler:
            reply = await scheduler.run_function(function=dumps(start), args=dumps(()), kwargs=dumps({}), wait=True)
        if reply["status"] == "error":
            raise RuntimeError(f"the scheduler's services could not start: {reply['exception_text']}")
        for message in reply["result"]:
            warnings.warn(message, stacklevel=1)

    async def _add_plugins(self) -> None:
        """Register the plugins passed in the `plugins` keyword argument."""
        if not self.options.get("plugins"):
            return
        async with rpc(self.address, connection_args=self.security.get_connection_args("client")) as scheduler:
            for plugin in self.options["plugins"]:
                name = getattr(plugin, "name", None) or f"{type(plugin).__name__}-{id(plugin)}"
                await scheduler.register_scheduler_plugin(plugin=dumps(plugin), name=name, idempotent=False)

    def _read(self, line: str, stream: int) -> None:
        """Handle one line of the command's output. The scheduler's Python code prints directly to this program's."""
        if stream == 2:
            self._in_note = line.startswith(NOTE) or (self._in_note and line.startswith("  "))

        if line.startswith("Scheduler at:"):
            self.address = line.split()[-1]
            if not self._has_dashboard:  # otherwise its link follows, since a scheduler that cannot serve it exits
                self._start()
        elif line.startswith("Dashboard at:"):
            self.dashboard_link = line.split()[-1]
            self._start()
        elif stream == 2 and self._in_note:
            logger.warning(line.removeprefix(NOTE))
        elif message := MESSAGE.match(line):
            self._level = LEVELS[message[1]]
            logger.log(self._level, message[2])
        elif stream == 2 and line.startswith('{"@'):  # with log-format: json
            show(line, stream)
        elif stream == 2 and self._level is not None and line.startswith(" "):  # such as a traceback
            logger.log(self._level, line)

    def _start(self) -> None:
        if not self._started.done():
            self._started.set_result(None)

    def _handle_exit(self, status: int) -> None:
        """Handle the exit of the process and wake any waiters."""
        self._exited.set_result(status)
        self._event_finished.set()  # wakes programs that wait for the scheduler to exit, such as dask-mpi's
        if not self._started.done():
            self._started.set_exception(RuntimeError(f"the gdask scheduler failed to start: {self._describe_exit(status)}"))
            return
        if self.status != Status.running:
            return  # requested shutdown

        self.why_ended = f"The scheduler at {self.address} exited: {self._describe_exit(status)}"
        self.status = Status.failed if status else Status.closed
        if status:
            logger.error(self.why_ended)
        if cluster := self._cluster():
            self._closing = asyncio.ensure_future(_without_scheduler(cluster, self.why_ended))

    def _describe_exit(self, status: int) -> str:
        """Describe why the process exited, based on its final output and exit code."""
        assert self.process
        lines = [line for line in self.process.lines if not line.startswith(("Scheduler at:", "Dashboard at:"))]
        errors = [i for i, line in enumerate(lines) if line.startswith(("Error: ", "panic: ", "fatal error: "))]
        output = "\n".join(lines[errors[-1]:][:20] if errors else lines[-5:]).removeprefix("Error: ")
        how = f"killed by signal {-status}" if status < 0 else f"exit code {status}"
        return output if errors else ": ".join(filter(None, [how, output]))

    # Attributes that programs commonly read from Dask's in-process scheduler

    @property
    def ip(self) -> str:
        """The host part of the scheduler's address."""
        return str(get_address_host_port(str(self.address))[0])

    @property
    def port(self) -> int:
        """The port that the scheduler listens on."""
        return int(get_address_host_port(str(self.address))[1])

    @property
    def workers(self) -> dict[str, SimpleNamespace]:
        """The cluster's information about each worker, keyed by address."""
        pids = self._pids()
        return {address: _worker(address, info, pids.get(address)) for address, info in self._info()["workers"].items()}

    def _pids(self) -> dict[str | None, int | None]:
        """Return the IDs of the processes that run Python tasks, by worker address, as far as the cluster knows them."""
        cluster = self._cluster()
        workers = list(cluster.workers.values()) if cluster else []
        return {getattr(worker, "worker_address", None): getattr(worker, "pid", None) for worker in workers}

    @property
    def total_nthreads(self) -> int:
        """The total number of threads across all workers."""
        return sum(info["nthreads"] for info in self._info()["workers"].values())

    @property
    def services(self) -> dict[str, SimpleNamespace]:
        """The scheduler's services, such as the dashboard, with their ports."""
        return {name: SimpleNamespace(port=port) for name, port in self._info().get("services", {}).items()}

    def _info(self) -> dict[str, Any]:
        cluster = self._cluster()
        return cluster.scheduler_info if cluster else {"workers": {}}

    def get_logs(self, *_: Any, **__: Any) -> list[tuple[str, str]]:
        """Return the output as (level, line) pairs, newest first. It remains available after the process exits."""
        lines = reversed(list(self.process.lines)) if self.process else []
        return [(message[1] if (message := MESSAGE.match(line)) else "INFO", line) for line in lines]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or name in ("address", "external_address"):  # not set until the scheduler starts
            raise AttributeError(name)
        raise AttributeError(
            f"the gdask scheduler runs in a separate process, so this object has no attribute {name!r}; "
            f"use client.run_on_scheduler(lambda dask_scheduler: dask_scheduler.{name}) or client.scheduler_info()")


def _interpreter() -> dict[str, str]:
    """Return environment variables that make the scheduler use this Python and report its package versions."""
    if os.environ.get("GDASK_PYTHON") or programinfo.is_frozen():
        return {}
    has_packages = importlib.util.find_spec("grpc") is not None  # otherwise the command explains what is missing
    return programinfo.interpreter(has_packages) | {"GDASK_PYTHON_PACKAGES": json.dumps(versions.get_versions()["packages"])}


def _worker(address: str, info: Mapping[str, Any], pid: int | None) -> SimpleNamespace:
    status = info.get("status", "running")
    pid = pid or info.get("gdask_pid")  # the process that registered; a gdask worker runs Python in a child of it
    return SimpleNamespace(**{"pid": pid, **info, "address": address, "status": Status[status] if isinstance(status, str) else status})


async def _without_scheduler(cluster: SpecCluster, why: str) -> None:
    """Clean up a cluster and its clients after the scheduler has exited.

    The cluster closes if the scheduler exited cleanly, as after `idle_timeout`, and fails if the
    scheduler crashed.
    """
    if cluster.status != Status.running:
        return

    failed = cluster.scheduler is not None and cluster.scheduler.status == Status.failed
    for client in list(distributed.Client._instances):
        if client.cluster is cluster and client.loop is not None:
            client.loop.add_callback(_close_client, client, why)

    if cluster.scheduler_comm:
        await cluster.scheduler_comm.close_rpc()  # otherwise requests would wait for a new scheduler at this address
    if failed:
        cluster.status = Status.failed
    else:
        await cluster._close()


async def _close_client(client: distributed.Client, why: str) -> None:
    """Cancel a client's futures with a reason and close it, instead of letting it wait to reconnect."""
    for future in list(client.futures.values()):
        future.cancel(reason="scheduler-connection-lost", msg=why)
    client.futures.clear()  # otherwise closing cancels them again, without the reason
    await client._close(fast=True)
