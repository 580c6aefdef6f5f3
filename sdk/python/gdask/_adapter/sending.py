"""A client that sends its code or environment to the cluster."""

from __future__ import annotations

import asyncio
import logging
import os
from contextlib import suppress
from typing import Any

import dask.config
import distributed

import gdask_compat
from gdask import notices
from gdask._adapter import keysalt
from gdask._clusters import inprocess

logger = logging.getLogger("distributed.client")

SETTING = "gdask.client.send"
OWN = "own"  # the binding of the workers' own environment
INHERITED = "GDASK_PYTHON_WORKER_ENVIRONMENT"  # set in a worker's Python process that serves a sent environment

_PARTS = ("sent environments", "client startup", "client weights", "short calls", "reconnection")
_DASK_WORKERS = (distributed.Nanny, distributed.Worker)


def resolve(send: str | bool | None) -> str:
    """Return what a new client sends: "code", "environment" or "". Raise an error if it cannot."""
    name = "send"
    is_in_task = _is_in_task()
    if send is None and not is_in_task:
        name = SETTING
        send = dask.config.get(SETTING, None)
    if send is None or send is False or send == "none":
        return ""

    if send not in ("code", "environment"):
        raise ValueError(f'{name} must be "code", "environment" or "none", got {send!r}')
    if is_in_task:  # it would change the tokens of the worker's other tasks
        raise ValueError(f"a task cannot use send={send!r}; remove it, since its clients use the environment in which it runs")
    for part in _PARTS:
        if problem := gdask_compat.problem(part):
            raise ImportError(f"{name}={send!r} does not work with this version of Dask: {problem}")
    return str(send)


def _is_in_task() -> bool:
    with suppress(ValueError):
        return distributed.get_worker() is not None
    return INHERITED in os.environ


class Sending(distributed.Client):
    """A client that uploads an environment before it registers, and salts its keys with the ID."""

    _send_mode = ""
    _inherits = True  # in a task, it uses the task's environment
    _environment = ""  # the ID of the environment in which its tasks run; empty for the workers' own Python
    _salt = ""  # of its keys: the ID of its first environment, and a random string after an edit
    _snapshot: Any = None  # what its tasks run, if it or its cluster has sent that
    _sent_snapshots: tuple[Any, ...] = ()  # all that it has sent itself, oldest first
    _worker: Any = None

    async def _choose_environment(self, timeout: float | None) -> None:
        of_cluster = getattr(getattr(self.cluster, "scheduler", None), "snapshot", None)
        if self._send_mode:
            try:
                await self._send_environment(timeout)
            except BaseException:
                await self._close()
                raise
        elif self._worker:
            self._environment = self._salt = os.environ.get(INHERITED, "")
        elif self._inherits and of_cluster:  # it is the workers' own environment
            self._snapshot = of_cluster
        elif self._inherits and self.cluster is None and (inherited := os.environ.get(INHERITED)):
            self._environment = self._salt = inherited if await self._scheduler_has(inherited, timeout) else ""
            self._inherits = False  # a reconnection must not change the environment

    async def _scheduler_has(self, environment: str, timeout: float | None) -> bool:
        """Return whether the scheduler has an environment. Its address cannot tell, since a scheduler has many."""
        scheduler: Any = self.scheduler
        if not await self._scheduler_is_gdask(timeout):
            return False

        try:
            reply = await asyncio.wait_for(self.rpc(scheduler.address).programs(), timeout)
        except asyncio.TimeoutError:
            raise OSError(f"scheduler {scheduler.address} has not listed its environments within {timeout} s") from None
        return any(program["id"] == environment for program in reply["programs"] or ())

    async def _scheduler_is_gdask(self, timeout: float | None) -> bool:
        scheduler: Any = self.scheduler
        comm = await self.rpc.connect(scheduler.address, timeout=timeout)
        self.rpc.reuse(scheduler.address, comm)
        return "gdask" in comm.remote_info

    async def _send_environment(self, timeout: float | None) -> None:
        if not await self._needs_code(timeout):
            logger.info("Nothing to send, because the workers run in this process")
            return

        from gdask._code import snapshot, upload

        first = await asyncio.to_thread(snapshot.Snapshot, self._send_mode)
        for message in first.warnings:
            notices.warn(message)

        self._salt = await upload.send(self, first.spec)
        self._use(self._salt, first)
        keysalt.add(self.id, self._salt)

    def _use(self, environment: str, snapshot: Any) -> None:
        """Run later tasks in an environment that the scheduler has."""
        if environment != self._environment:  # a reload may have failed, or changed nothing
            self._sent_snapshots += (snapshot,)
        self._environment = environment
        self._snapshot = snapshot
        self._send_mode = snapshot.mode

    async def _needs_code(self, timeout: float | None) -> bool:
        """Return whether the workers lack this program's code. Raise RuntimeError if they cannot receive it."""
        scheduler: Any = self.scheduler
        worker = (getattr(self.cluster, "new_spec", None) or {}).get("cls")
        if isinstance(self.cluster, distributed.LocalCluster) and isinstance(worker, type) and issubclass(worker, distributed.Worker):
            return False

        problem = f"send={self._send_mode!r} does not work with the cluster at {scheduler.address}"
        if inprocess.belong_to(scheduler.address) or (isinstance(worker, type) and issubclass(worker, _DASK_WORKERS)):
            raise RuntimeError(f"{problem}, because it has Dask's workers; use gdask's, or pass send=False")

        if not await self._scheduler_is_gdask(timeout):  # before the slow packing
            raise RuntimeError(f"{problem}, because it has Dask's scheduler; use gdask's, or pass send=False")
        return True

    async def _offer_again(self) -> None:
        """Send the same snapshots to a scheduler that may be new. The client holds its tasks until this returns."""
        from gdask._code import upload

        try:
            for earlier in self._sent_snapshots[:-1]:  # tasks that are sent again may need them
                with suppress(RuntimeError):  # then they fail with the reason
                    await upload.send(self, earlier.spec)
            await upload.send(self, self._sent_snapshots[-1].spec)
        except OSError:
            if self.scheduler_comm is not None:
                self.scheduler_comm.abort()  # so that the client reconnects, and tries again
        except RuntimeError as error:
            raise ImportError(str(error)) from None  # Dask's error for a rejected client, which is not retried

    async def _scatter(self, *args: Any, **options: Any) -> Any:
        with keysalt.using(self._salt):
            return await super()._scatter(*args, **options)

    async def _close(self, *args: Any, **options: Any) -> None:
        keysalt.remove(self.id)
        await super()._close(*args, **options)
