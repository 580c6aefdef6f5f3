"""Deploy a cluster over SSH."""

from __future__ import annotations

import asyncio
import collections
import functools
import inspect
import json
import logging
import sys
import types
from typing import Any

from distributed.deploy import ssh
from distributed.deploy.spec import SpecCluster
from distributed.security import Security

from gdask import command
from gdask._clusters import closing, configuration, dashboardlink, daskconfig, pythonworker, scheduleroptions, security, workerchoice
from gdask.scheduler import ClosesWithCluster

logger = logging.getLogger("distributed.deploy.ssh")  # so that existing logging configuration applies

# Runs a Dask worker like `dask spec` does, until the SSH connection closes, so worker
# machines do not need gdask installed. A worker that is waiting for a lost scheduler
# does not exit by itself, so it is killed. The variables are removed once Dask has read
# them, because they may be too large for starting the nanny's child.
_WORKER = (
    "import json, os, sys, threading, time; given = json.loads(sys.stdin.readline()); os.environ.update(given['environment']); "
    "end = lambda: [os.read(0, 1), os.kill(os.getpid(), 15), time.sleep(20), os.kill(os.getpid(), 9)]; "
    "threading.Thread(target=end, daemon=True).start(); "
    "import dask.config, importlib.util as u; [os.environ.pop(name) for name in given['environment']]; "
    "u.find_spec('gdask_token') and __import__('gdask_token'); "
    "sys.argv += given['arguments']; from distributed.cli.dask_spec import main; main()"
)


class Scheduler(ClosesWithCluster, ssh.Scheduler):
    """A gdask scheduler on a remote machine. `kwargs` are the keyword arguments of `gdask.Scheduler`.

    It runs the gdask installed in the remote Python environment. Certificates are generated unless
    the cluster already has them.
    """

    def __init__(self, address: str, connect_options: dict[str, Any], kwargs: dict[str, Any], remote_python: str | None = None) -> None:
        scheduleroptions.check(kwargs)
        super().__init__(address=address, connect_options=connect_options, kwargs=kwargs, remote_python=remote_python)

    async def start(self) -> None:
        """Start the scheduler and wait until workers and clients can connect."""
        host = str(self.address)
        if self.kwargs.get("admission") is None and self.kwargs.get("config") is None:
            reason = f"the scheduler reads the configuration on {host}; set up the plugins there, and pass admission in scheduler_options"
            await asyncio.to_thread(configuration.refuse_admission, reason)

        options = {"host": None if self.kwargs.get("interface") else "0.0.0.0", **self.kwargs}
        cluster = _cluster_of(self)
        closing.adopt(cluster)
        given = cluster.security if cluster and cluster.security.get_tls_config_for_role("client")["cert"] else options.get("security")
        options["security"] = security.for_cluster(given, options["host"], options.get("interface"), options.get("protocol"))
        if cluster:
            cluster.security = options["security"]

        config = daskconfig.Handover(daskconfig.current(), with_python=False)
        config.warn(cluster)
        environment = {daskconfig.VARIABLE: config.variable}
        await _run(self, "-m gdask.remotescheduler", {
            "arguments": scheduleroptions.arguments(options), "environment": environment | scheduleroptions.environment(options)})

        line = await _wait_for(self, "Scheduler at:", host)
        self.address = line.split()[-1]
        self.log = asyncio.create_task(_log(self))
        await ssh.Process.start(self)

    @property
    def shows_output(self) -> bool:
        """Whether this program's log has what the cluster's tasks print."""
        return logger.isEnabledFor(logging.INFO)


class Worker(ssh.Worker):
    """A worker on a remote machine that uses its cluster's certificates."""

    async def start(self) -> None:
        """Start the worker processes and wait until they have registered with the scheduler."""
        # Compare by identity: an explicit request for Dask's Nanny is an equal string, but a different object.
        is_default = self.worker_class is inspect.signature(ssh.SSHCluster).parameters["worker_class"].default
        if is_default and (selected := await asyncio.to_thread(configuration.class_for_dask, {})):
            raise TypeError(
                f"SSHCluster starts Dask workers, but gdask's configuration selects worker class {selected}; "
                'use gdask.Cluster("ssh"), or pass worker_class="distributed.Nanny" to run without that class')

        cluster = _cluster_of(self)
        settings = daskconfig.current(_certificates(cluster.security if cluster else Security()))
        config = daskconfig.Handover(settings, with_python=False, complete=True)
        config.warn(cluster)

        worker = {"cls": self.worker_class, "opts": self.kwargs}
        if workerchoice.is_for_gdask(self.worker_class):
            options = {**self.kwargs, "worker_class": _name_of(self.worker_class)}
            if "worker_config" in options:
                options["worker_config"] = workerchoice.config_by_name(self.worker_class, options["worker_config"])
            worker = {"cls": "gdask.sshcluster.remote_worker", "opts": options}

        spec = dict.fromkeys(range(self.n_workers), worker)
        await _run(self, f'-c "{_WORKER}"', {
            "arguments": [self.scheduler, "--spec", json.dumps(spec, default=pythonworker.as_json)],
            "environment": {daskconfig.VARIABLE: config.variable}})

        for _ in range(self.n_workers):
            await _wait_for(self, "worker at", str(self.address))
        self.log = asyncio.create_task(_log(self))
        await ssh.Process.start(self)


def _name_of(worker_class: workerchoice.Wanted) -> str:
    name = workerchoice.list_name(worker_class)
    if any(entry.startswith("__main__") for entry in name.split(",")):
        raise TypeError(f"the hosts cannot import worker class {name}; move it to a module that is installed there")
    return name


class _RemoteWorker(pythonworker.PythonWorkerWithoutMain):
    """A gdask worker that `dask spec` runs on a host."""

    async def start(self) -> None:
        await super().start()
        print("Started worker at", self.worker_address, flush=True)  # Worker.start waits for this

    def _handle_exit(self, status: int) -> None:
        super()._handle_exit(status)
        self._event_finished.set()  # there is no cluster here to close it


def remote_worker(scheduler: str, worker_class: str, **options: Any) -> Any:
    """Create a worker of a gdask class. This runs on the worker's host, where the class is installed."""
    cls = workerchoice.choose(worker_class, options, _RemoteWorker)
    return cls(scheduler, **options)


_from_dask = types.FunctionType(
    ssh.SSHCluster.__code__, {**vars(ssh), "Scheduler": Scheduler, "Worker": Worker}, "SSHCluster", ssh.SSHCluster.__defaults__)


@functools.wraps(ssh.SSHCluster)
def SSHCluster(*arguments: Any, **keywords: Any) -> SpecCluster:
    """Start a gdask scheduler on the first host and workers on the others.

    Accepts the same arguments as Dask's `SSHCluster`. `worker_class` can also be a gdask worker
    class, as for `LocalCluster`, with `worker_config` in `worker_options`. `admission` in `scheduler_options`
    names admission plugins, which must be installed and configured on the first host.
    """
    command.check_platform("SSHCluster")
    if old := sorted(ssh.old_cluster_kwargs.intersection(keywords) - {"remote_python"}):
        raise TypeError(f"gdask.SSHCluster does not support {old}; use hosts, connect_options, worker_options and scheduler_options")
    return _from_dask(*arguments, **keywords)  # type: ignore[no-any-return]


def _cluster_of(process: ssh.Process) -> SpecCluster | None:
    return next((c for c in list(SpecCluster._instances) if c.scheduler is process or process in c._created), None)


def _certificates(given: Security) -> dict[str, Any]:
    """Return Dask configuration with the certificates inlined, because the files do not exist remotely."""

    def text(value: str | None) -> str | None:
        if value is None or "\n" in value:
            return value
        with open(value, encoding="ascii") as file:
            return file.read()

    roles = {role: given.get_tls_config_for_role(role) for role in ("worker", "client")}
    if not roles["worker"]["cert"]:
        return {}

    tls: dict[str, Any] = {role: {"cert": text(of_role["cert"]), "key": text(of_role["key"])} for role, of_role in roles.items()}
    tls["ca-file"] = text(roles["worker"]["ca_file"])
    return {"distributed": {"comm": {"require-encryption": given.require_encryption, "tls": tls}}}


async def _run(process: Any, program: str, given: dict[str, Any]) -> None:
    """Run Python on the process's host, passing `given` on stdin because other users can read arguments."""
    try:
        import asyncssh
    except ImportError:
        raise ImportError("SSHCluster requires the asyncssh package; run `pip install asyncssh`") from None
    process.connection = await asyncssh.connect(process.address, **process.connect_options)
    process.proc = await process.connection.create_process(f"{process.remote_python or sys.executable} {program}", stderr=asyncssh.STDOUT)
    process.proc.stdin.write(json.dumps(given) + "\n")


async def _wait_for(process: Any, sign: str, host: str) -> str:
    """Return the first line of output that contains `sign`."""
    last: collections.deque[str] = collections.deque(maxlen=20)
    async for line in process.proc.stdout:
        logger.info(dashboardlink.without_key(line.rstrip()))
        last.append(line)
        if sign in line:
            return str(line)
    raise RuntimeError(f"the process on {host} exited before it was ready:\n{''.join(last)}")


async def _log(process: Any) -> None:
    """Log the output until EOF. If it were not read, the process would eventually block on a write."""
    async for line in process.proc.stdout:
        logger.info(dashboardlink.without_key(line.rstrip()))
