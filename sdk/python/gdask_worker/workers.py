"""Workers of Dask in this process. All of it runs in the event loop."""

from __future__ import annotations

import asyncio
import importlib.util
import itertools
import os
import queue
import sys
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Any

from gdask_worker.changes import Changes
from gdask_worker.directory import LocalDirectory
from gdask_worker.options import StartRequest

REMEMBERED = 100  # workers that have ended
LOST_SCHEDULER = "worker-handle-scheduler-connection-broken"  # Dask's reason for the end of a worker


def import_class(name: str):
    """Import a worker class, without the edits that the cluster has rejected."""
    from distributed.utils import import_term

    if not importlib.util.find_spec("gdask_stored"):  # see builtin/worker/python/dask.go
        return import_term(name)
    with importlib.import_module("gdask_stored.findclass").recording(""):
        return import_term(name)


class State(IntEnum):
    """gdask.worker.v1.WorkerState."""

    STARTING = 1
    RUNNING = 2
    PAUSED = 3
    DRAINING = 4
    EXITED = 5


STATES = {"running": State.RUNNING, "paused": State.PAUSED, "closing_gracefully": State.DRAINING}  # by Dask's status


@dataclass(frozen=True)
class Info:
    """What the host learns of a worker."""

    id: str
    name: str
    address: str = ""
    state: State = State.STARTING
    error: str = ""


@dataclass(frozen=True)
class Joined:
    """A worker that has joined the scheduler."""

    worker: Any  # distributed.Worker
    end: asyncio.Task  # is done when nothing is left of it


class Workers:
    """The workers of the process."""

    def __init__(self) -> None:
        self.infos: dict[str, Info] = {}  # also those of the last workers that have ended
        self.joined: dict[str, Joined] = {}  # until they have ended
        self.watchers: set[queue.SimpleQueue] = set()  # each gets an Info for each change
        self.ids = itertools.count(1)
        self.closing = False
        self.changes = Changes()  # by nanny plugins

    def change(self, id: str, **changes) -> None:
        """Change what is known of a worker, unless it has ended, and tell the watchers."""
        before = self.infos[id]
        after = replace(before, **changes)
        if after == before or before.state == State.EXITED:
            return
        self.infos[id] = after
        for watcher in self.watchers:
            watcher.put(after)

    def any_closing(self) -> bool:
        return any(joined.worker.status.name not in STATES for joined in self.joined.values())

    async def start(self, request: StartRequest, config: dict) -> Info:
        """Start a worker and return when it has joined the scheduler."""
        if self.closing:
            raise RuntimeError("cannot start a worker: the plugin is shutting down")
        id = str(next(self.ids))
        self.infos[id] = Info(id, request.name)
        directory = LocalDirectory(request.local_directory)
        try:
            worker = self.new_worker(id, request, config, directory.path)
            await worker
        except BaseException as e:  # also when the host has cancelled the start
            directory.remove()
            self.change(id, state=State.EXITED, error=str(e.__cause__ or e))
            raise
        self.change(id, name=str(worker.name), address=worker.contact_address, state=State.RUNNING)
        self.joined[id] = Joined(worker, asyncio.ensure_future(self.follow(id, worker, directory)))
        return self.infos[id]

    def new_worker(self, id: str, request: StartRequest, config: dict, directory: str):
        """Return a worker that has not started. It reports its status here."""
        import dask
        import distributed

        import gdask_compat
        import gdask_token
        from gdask_token import pluginsocket
        from gdask_worker import taskclient

        pluginsocket.worker_security = request.options.get("security", {})
        if token := request.token():
            gdask_token.remember(request.scheduler, token)
        workers = self
        sys.path += filter(None, os.environ.get("GDASK_PYTHON_WORKER_CLASS_PATH", "").split(os.pathsep))  # see findclass.py
        base: Any = self.changes.worker or (import_class(config["class"]) if "class" in config else distributed.Worker)

        class Worker(base):
            @base.status.setter
            def status(self, value) -> None:
                base.status.fset(self, value)
                if state := STATES.get(value.name):
                    workers.change(id, state=state)

            async def start_unsafe(self):
                """Start. The death timeout is for the scheduler to answer: plugins take as long as they need."""
                self.registered = asyncio.Event()
                starting = asyncio.ensure_future(super().start_unsafe())
                registered = asyncio.ensure_future(self.registered.wait())
                try:
                    await asyncio.wait((starting, registered), timeout=request.death_timeout, return_when=asyncio.FIRST_COMPLETED)
                    if not starting.done() and not registered.done():
                        raise TimeoutError(f"scheduler {request.scheduler} did not respond within {request.death_timeout} s")
                    return await starting
                finally:
                    starting.cancel()
                    registered.cancel()

            async def plugin_add(self, *args, **kwargs):
                self.registered.set()  # the scheduler has sent it
                return await super().plugin_add(*args, **kwargs)

            async def close(self, *args, reason: str = "worker-close", **kwargs):
                if reason == LOST_SCHEDULER and self.status.name in STATES:
                    # Dask ends the nanny as well. Without that, gdask starts another worker, which waits for the scheduler.
                    workers.change(id, error=f"lost connection to scheduler {request.scheduler}")
                    kwargs["nanny"] = False
                return await super().close(*args, reason=reason, **kwargs)

            def _get_client(self, timeout=None, **kwargs):
                if not gdask_compat.problem("client"):
                    taskclient.provide(self, timeout)
                return super()._get_client(timeout, **kwargs)

            async def execute(self, key, *args, **kwargs):
                outcome = await super().execute(key, *args, **kwargs)
                if taskclient.handovers and await taskclient.confirm(key):
                    from distributed.worker_state_machine import RescheduleEvent

                    return RescheduleEvent(key=key, stimulus_id=outcome.stimulus_id)
                return outcome

        dask.config.set(request.config())
        own = {"local_directory": directory, "death_timeout": None}
        arguments = request.arguments() | own | config.get("options", {}) | self.changes.arguments
        return Worker(request.scheduler, **arguments)

    async def follow(self, id: str, worker, directory: LocalDirectory) -> None:
        """Wait for the end of a worker."""
        await worker.finished()
        directory.remove()
        del self.joined[id]
        self.change(id, state=State.EXITED)
        ended = [info.id for info in self.infos.values() if info.state == State.EXITED]
        for old in ended[:-REMEMBERED]:
            del self.infos[old]

    async def stop(self, id: str, timeout: float, reason: str) -> None:
        """End a worker within so many seconds. One that has ended, or that nobody knows, is no error."""
        if joined := self.joined.get(id):
            await joined.worker.close(timeout=timeout, executor_wait=timeout > 0, nanny=False, reason=reason)
            await asyncio.shield(joined.end)

    async def drain(self, id: str) -> bool:
        """Retire a worker: the scheduler moves its results to others. False when nobody knows the worker."""
        if not (joined := self.joined.get(id)):
            return False
        await joined.worker.close_gracefully(reason="retired by the host")
        await asyncio.shield(joined.end)
        return True

    async def stop_all(self, timeout: float) -> None:
        """End all workers, and start no more."""
        self.closing = True
        await asyncio.gather(*(self.stop(id, timeout, "plugin shutdown") for id in list(self.joined)), return_exceptions=True)
