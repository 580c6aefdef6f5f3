"""The process behind a `gdask.Cluster`, which runs the scheduler and the cluster manager."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import tempfile
from typing import Any

import distributed
from distributed.security import Security

import gdask_token
from gdask import command, notices
from gdask._clusters import configuration, daskconfig, programinfo
from gdask._clusters.childprocess import ChildProcess
from gdask._clusters.clusteroptions import KEYS_FILE, ClusterOptions
from gdask._clusters.commandoutput import MESSAGE, REPLY, show
from gdask._code import loadedcode, snapshot
from gdask.scheduler import LEVELS, Scheduler

logger = logging.getLogger("distributed.deploy.cluster")  # so that existing logging configuration applies

_WARNING = "gdask: warning: "


class ClusterProcess(Scheduler):
    """Runs `gdask python-cluster` as the scheduler of a SpecCluster that starts no workers itself."""

    _exit_timeout = 80  # the command kills itself earlier, and needs the time to cancel its jobs

    def __init__(self, options: ClusterOptions) -> None:
        super().__init__()
        self.failure: Exception | None = None  # why it did not start
        self.snapshot: snapshot.Snapshot | None = None  # what it has sent; its clients send later edits
        self._cluster_options = options
        self._warnings: list[str] = []  # about the configuration
        self._held: list[str] = []  # standard error from a line that looks like the command's failure

    async def start(self) -> None:
        """Start the process and wait until every worker has either joined or been queued."""
        with tempfile.TemporaryDirectory(prefix="gdask-cluster-") as self._directory:
            try:
                self._spec = await asyncio.to_thread(self._describe_environment)
                await super().start()
            except Exception as error:
                self.failure = self.failure or error
                raise
            finally:
                for message in self._warnings:
                    configuration.warn(message)

    def _pids(self) -> dict[str | None, int | None]:
        return {}  # asking would start Python on every worker

    def _describe_environment(self) -> dict[str, str]:
        """Return the environment variable that tells the command which files to send."""
        if self._cluster_options.send not in ("code", "environment"):  # the command reports other values
            return {}

        sent = snapshot.Snapshot(self._cluster_options.send)
        for message in sent.warnings:
            notices.warn(message)

        if self._cluster_options.workers_can_switch:  # otherwise, edits cause a MismatchWarning
            self.snapshot = sent
            loadedcode.program.listeners.add(self)
        return {"GDASK_PYTHON_WORKER_SPEC": self._write("spec.json", json.dumps(sent.spec))}

    def _module_loading(self, version: loadedcode.Version) -> None:
        clients = [client for client in list(distributed.Client._instances) if getattr(client.cluster, "scheduler", None) is self]
        is_missed = any(client.status == "running" and not hasattr(client, "resend") for client in clients)
        if is_missed and self.snapshot and self.snapshot.lacks(version):
            notices.warn(f"{version.name} has changed, but Dask's Client does not send edits to the workers; use gdask.Client")

    def _package_loading(self, metadata: str) -> None:
        """Do nothing, since a package that was not sent causes an error in the task."""

    def _write(self, name: str, text: str) -> str:
        path = os.path.join(self._directory, name)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        return path

    def _spawn(self) -> ChildProcess:
        config = daskconfig.Handover(daskconfig.current(), with_python=True)
        config.warn(self._cluster())

        options = self._cluster_options
        files = [self._write(KEYS_FILE, options.keys), self._write("variables.json", options.variables)]
        arguments = [command.find(), "python-cluster", *files, *options.flags]
        python = programinfo.interpreter(checked=False)  # jobs may inherit it on machines that lack this Python
        read = self._in_loop(lambda output: self._read(*output))
        with programinfo.described(config.pickled, {"stdout": 1, "stderr": 2}, for_worker=True) as (description, inherited):
            variables = config.environment() | python | self._spec | description
            return ChildProcess(arguments, variables, lambda *output: read(output), self._in_loop(self._handle_exit), inherited)

    def _read(self, line: str, stream: int) -> None:
        """Handle one line of output: the reply, a message of the command, or what a job has printed."""
        starting = self.address is None
        if starting and stream == 1 and line.startswith(REPLY):
            self._connect(json.loads(line.removeprefix(REPLY)))
        elif starting and stream == 2 and line.startswith(_WARNING):
            self._warnings.append(line.removeprefix(_WARNING))
        elif message := MESSAGE.match(line):
            logger.log(LEVELS[message[1]], message[2])
        elif starting and stream == 2 and (self._held or line.startswith("Error: ")):
            self._held.append(line)
        else:
            show(line, stream)

    def _connect(self, reply: dict[str, Any]) -> None:
        """Give the cluster what its clients need."""
        assert self.process
        self.process.lines.clear()  # the reply has credentials, which must not appear in logs
        for line in self._held:  # it was not a failure
            show(line, 2)

        self.address = reply["address"]
        self.dashboard_link = reply["dashboard"]
        credentials = reply["security"]
        if token := credentials.get("token"):
            gdask_token.remember(reply["address"], token)

        if cluster := self._cluster():
            cluster.name = reply["name"]
            client = credentials.get("client")
            if client and not isinstance(self._cluster_options.security, Security):
                files = {"tls_ca_file": credentials["ca_file"], "tls_client_cert": client["cert"], "tls_client_key": client.get("key")}
                cluster.security = Security(require_encryption=True, **files)
        self._start()

    def _handle_exit(self, status: int) -> None:
        if not self._started.done():
            lines = [line for line in self._held if not line.endswith("--help' for usage.")]
            self.failure = self._cluster_options.error("\n".join(lines).removeprefix("Error: ") or self._describe_exit(status))
        super()._handle_exit(status)
