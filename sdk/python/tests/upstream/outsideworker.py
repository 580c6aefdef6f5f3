"""Replacements for distributed's `Worker` and `Nanny` classes in the upstream tests.

Each one starts `gdask worker` with the worker class named by DASK_TESTS_WORKERS. Attributes are
read through the run operation, as with `client.run`. Accessing Dask's internal state machine, event
loop or servers raises `InsideError`.
"""

from __future__ import annotations

import asyncio
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Generator, Mapping
from contextlib import suppress
from time import monotonic
from typing import Any

import dask.config
import distributed
from distributed.core import Status, rpc
from distributed.security import Security

from upstream import outside, remote
from upstream.outside import InsideError

# Dask worker arguments, mapped to the equivalent `gdask worker` flags.
FLAGS = {
    name: "--" + name.replace("_", "-")
    for name in ("nthreads", "name", "host", "memory_limit", "local_directory", "death_timeout", "protocol")
}
# Arguments that have no externally visible effect.
IGNORED = {"transition_counter_max", "validate", "heartbeat_interval", "silence_logs", "loop"}
OTHERS = {"resources", "security", "env", "config", "preload", "preload_argv"}

HEARTBEAT = 1.1  # seconds within which a worker sends a heartbeat


def start(scheduler: str, keywords: dict[str, Any], directory: pathlib.Path) -> tuple[subprocess.Popen[bytes], pathlib.Path]:
    """Start a worker. Return its process and the log file that it will write its address to."""
    if unknown := sorted(keywords.keys() - FLAGS.keys() - IGNORED - OTHERS):
        raise InsideError(f"a worker with {unknown[0]}=")
    base = pathlib.Path(tempfile.mkdtemp(prefix="worker", dir=directory))
    config = json.loads(json.dumps(dask.config.merge(dask.config.config, keywords.get("config") or {}), default=str))
    for name in ("preload", "preload_argv"):  # values may be multiline strings
        if value := keywords.get(name):
            config["distributed"]["worker"][name.replace("_", "-")] = [value] if isinstance(value, str) else list(value)
    (base / "config.json").write_text(json.dumps(outside.known_settings(config)))
    command = [os.environ["DASK_TESTS_SCHEDULER"], "worker", scheduler, "--config", str(base / "config.json"), *flags(keywords)]
    variables = {"GDASK_PYTHON": os.environ["DASK_TESTS_PYTHON"], "DASK_TESTS_CONFIG": json.dumps(config)}
    variables |= {name: str(value) for name, value in (keywords.get("env") or {}).items()}
    if type(keywords.get("name")) is int:
        variables["GDASK_PYTHON_WORKER_NUMBERED"] = "1"
    log = base.with_suffix(".log")
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=os.environ | variables)
    base.with_suffix(".pid").write_text(str(process.pid))
    return process, log


def flags(keywords: dict[str, Any]) -> list[str]:
    found = ["--worker-class", os.environ["DASK_TESTS_WORKERS"]]
    found += [f"{FLAGS[name]}={value}" for name, value in keywords.items() if name in FLAGS and value is not None]
    if resources := keywords.get("resources"):
        found += ["--resources", " ".join(f"{name}={amount}" for name, amount in resources.items())]
    if (security := security_of(keywords)) and security.tls_ca_file:
        files = {"ca-file": security.tls_ca_file, "cert": security.tls_worker_cert, "key": security.tls_worker_key}
        found += [f"--tls-{name}={file}" for name, file in files.items() if file]
    return found


def security_of(keywords: Mapping[str, Any]) -> Security | None:
    security = keywords.get("security")
    return Security(**security) if isinstance(security, Mapping) else security


async def wait_for_address(process: subprocess.Popen[bytes], log: pathlib.Path) -> str:
    deadline = monotonic() + outside.START
    while monotonic() < deadline:
        if found := re.search(r"Worker at: (\S+) ", log.read_text(errors="replace")):
            return found[1]
        if process.poll() is not None:
            raise RuntimeError(f"worker exited with code {process.returncode}: {log.read_text(errors='replace')}")
        await asyncio.sleep(0.01)
    raise TimeoutError(f"worker did not report its address within {outside.START} s")


class Process:
    """A `gdask worker` process: a nanny and its worker."""

    def __init__(self, scheduler: str, **keywords: Any) -> None:
        self.__dict__.update(_scheduler=scheduler, _keywords=keywords, _process=None, _security=security_of(keywords))

    async def start(self) -> Any:
        if self._process is None:
            process, log = start(self._scheduler, self._keywords, outside.processes.directory)
            outside.processes.running.append(process)
            self.__dict__["_process"] = process
            address = await wait_for_address(process, log)
            async with self._rpc(self._scheduler) as scheduler:
                workers = (await scheduler.identity(n_workers=-1))["workers"]
            self.__dict__.update(_worker=address, _nanny=workers[address]["nanny"])
        return self

    def __await__(self) -> Generator[Any, None, Any]:
        return self.start().__await__()

    async def __aenter__(self) -> Any:
        return await self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _rpc(self, address: str) -> rpc:
        return rpc(address, connection_args=self._security.get_connection_args("client") if self._security else {})

    def _has_ended(self) -> bool:
        return self._process is None or self._process.poll() is not None

    async def finished(self) -> None:
        while not self._has_ended():
            await asyncio.sleep(0.01)

    async def close(self, *_: Any, **__: Any) -> None:
        """Stop the worker without moving its results to other workers, like Dask's close()."""
        if self._has_ended():
            return
        with suppress(OSError, asyncio.TimeoutError, AttributeError):
            async with self._rpc(self._nanny) as nanny:
                identity = await nanny.identity()
                if identity["type"] != "Nanny":
                    raise ConnectionError("the process is exiting, and another test's server has taken its port")
                await nanny.close_gracefully()
            async with self._rpc(identity["worker"]) as worker:
                await worker.terminate(reply=False)
            await asyncio.wait_for(self.finished(), outside.STOP)
        self._process.kill()
        self._process.wait()


class Worker(Process):
    """A worker that runs in a subprocess, as seen through `client.run`."""

    @property
    def address(self) -> str:
        return str(self._worker)

    worker_address = contact_address = address

    @property
    def status(self) -> Status:
        with suppress(OSError):
            return Status.closed if self._has_ended() else self._remote().status
        return Status.closing

    async def close_gracefully(self, *_: Any, **__: Any) -> None:
        self._process.send_signal(signal.SIGINT)
        await self.finished()

    async def heartbeat(self) -> None:
        await asyncio.sleep(HEARTBEAT)

    def _remote(self) -> remote.Remote:
        return remote.Remote(self._worker, self._security)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") or "_worker" not in self.__dict__:
            raise AttributeError(name)
        if name == "data" and self._has_ended():
            return {}
        return getattr(self._remote(), name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._remote(), name, value)


class Nanny(Process):
    """A worker's nanny."""

    @property
    def address(self) -> str:
        return str(self._nanny)

    @property
    def worker_address(self) -> str | None:
        return self._identity()["worker"] or None

    @property
    def status(self) -> Status:
        return Status.closed if self._has_ended() else Status.running

    def is_alive(self) -> bool:
        return not self._has_ended() and bool(self._identity()["pid"])

    def _identity(self) -> Any:
        return outside.request.ask(self._nanny, self._security, "identity")

    async def restart(self, **fields: Any) -> Any:
        async with self._rpc(self._nanny) as nanny:
            return await nanny.restart(**fields)

    async def kill(self, **fields: Any) -> Any:
        async with self._rpc(self._nanny) as nanny:
            return await nanny.kill(**fields)

    def __getattr__(self, name: str) -> Any:
        if name == "data":  # accessed during every test's teardown
            raise AttributeError(name)
        if name in ("pid", "name", "nthreads", "worker_dir", "local_directory", "plugins", "env", "foo"):
            return getattr(remote.Remote(self._nanny, self._security, nanny=True), name)
        raise InsideError(f"Nanny.{name}")


CLASSES = {distributed.Worker: Worker, distributed.Nanny: Nanny}


def run_worker(directory: pathlib.Path, q: Any, scheduler_q: Any, config: dict[str, Any], **keywords: Any) -> None:
    """Replacement for distributed.utils_test.run_worker. Runs in a child process of the test."""
    from distributed.utils_test import _run_and_close_tornado, config_for_cluster_tests

    scheduler = scheduler_q.get()
    with config_for_cluster_tests(**config):
        try:
            process, log = start(scheduler, keywords, directory)
            q.put((os.getpid(), _run_and_close_tornado(wait_for_address, process, log)))
        except Exception as e:
            q.put((os.getpid(), e))
        else:
            sys.exit(process.wait())
