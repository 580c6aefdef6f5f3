"""A distributed.Worker that acts as a proxy for the Go worker.

It neither registers with the scheduler nor listens for connections. The Go worker does both, and
forwards the requests that only Python can handle.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import os
import sys
from collections import ChainMap, deque
from collections.abc import Collection, Coroutine
from concurrent.futures import TimeoutError as FutureTimeout
from contextlib import suppress
from inspect import isawaitable
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import distributed
import msgpack
from distributed.comm import get_address_host  # type: ignore[attr-defined]
from distributed.comm.addressing import get_address_host_port
from distributed.core import Server, Status
from distributed.diagnostics.plugin import WorkerPlugin
from distributed.proctitle import setproctitle
from distributed.utils import set_thread_state
from distributed.worker_state_machine import SecedeEvent
from tornado.ioloop import IOLoop, PeriodicCallback

from gdask_program import forks
from gdask_tasks import earlierruns, mainthread, parenttask, stopping
from gdask_tasks.crashsafequeues import wait_through_restarts
from gdask_tasks.credentials import options_of
from gdask_tasks.peerlinks import Links
from gdask_tasks.run import Run, context_run
from gdask_tasks.shuffles import ShufflePlugin
from gdask_tasks.transitions import Transitions, wants_transitions
from gdask_tasks.views import Data, ExecutorThreads, FreeResources, Running, TaskStates, Transformed
from gdask_worker import taskclient

if TYPE_CHECKING:
    from gdask_tasks.processapi import ProcessAPI

METRICS_INTERVAL = 1000  # milliseconds


def start_worker(process: ProcessAPI, preload: list[str], preload_argv: list[Any]) -> Worker:
    """Create and start a Worker on the main thread's event loop."""

    async def start() -> Worker:
        worker: Worker = await Worker(process, preload, preload_argv)
        return worker

    return mainthread.startup_context.copy().run(asyncio.run_coroutine_threadsafe, start(), process.event_loop()).result()


def forget_archive(path: str) -> None:
    """Make Python import all modules from an archive again."""
    for name, module in list(sys.modules.items()):
        with suppress(AttributeError):  # attribute access would load a lazy module
            origin = getattr(object.__getattribute__(module, "__spec__"), "origin", None)
            if isinstance(origin, str) and origin.startswith(path + os.sep):
                del sys.modules[name]


class Worker(distributed.Worker):
    """The worker object returned by `get_worker`."""

    stopping = False
    follows_tasks = False  # a plugin subscribes to task transitions

    def __init__(self, process: ProcessAPI, preload: list[str], preload_argv: list[Any]) -> None:
        self.process = process
        worker = process.request("identity")
        directory = process.welcome["local_directory"]
        loop: Any = IOLoop.current()
        loop.profile = deque()  # keeps Dask from starting a thread to profile the event loop
        super().__init__(
            process.welcome["scheduler"], name=process.welcome["name"], nthreads=process.welcome["threads"],
            contact_address=process.welcome["worker"], data={}, memory_limit=worker["memory_limit"], nanny=worker["nanny"] or None,
            resources=dict(worker["resources"] or {}), local_directory=directory, needs_workdir=False, lifetime=0,
            security=options_of(process.welcome).security(), preload=preload, preload_argv=preload_argv,
        )  # fmt: skip
        parenttask.follow_actors(self, lambda actor: earlierruns.method_finished(self.process, actor))
        self.id = worker["id"]
        self._listen_address = worker["listen_address"]
        self.transitions = Transitions(self.plugins.values())
        actors: Any = self.executors["actor"]
        submit = actors.submit
        actors.submit = lambda function, /, *args, **kwargs: submit(forks.call, functools.partial(function, *args, **kwargs))
        self.use_directory(directory)
        wait_through_restarts(self)
        self.install_views()
        self.links = Links(self)
        self.links.adopt(self.rpc)

    def install_views(self) -> None:
        """Replace the Dask worker's data and task collections with views of the process."""
        process = self.process
        self.memory_manager.data = self.state.data = Data(process, self.connection_args, self.transitions.unreported)
        this: Any = self  # the views do not match the types of Dask's attributes

        # The views are read-only, which is safe because a ChainMap writes only to its first mapping.
        running: Any = Transformed(process.running, lambda thread, run: run.key)
        tasks: Any = TaskStates(process, self.transitions.tasks)
        this.active_threads = ChainMap(process.actor_calls, running)
        this.state.tasks = ChainMap({}, tasks)
        this.state.available_resources = FreeResources(process, self.state.total_resources)
        this.executor._threads = ExecutorThreads(process)
        this.state.actors = process.actors
        this.state.executing = Running(process, seceded=False)
        this.state.long_running = Running(process, seceded=True)

    def use_directory(self, directory: str) -> None:
        """Use the Go worker's directory instead of the subdirectory that Dask created."""
        if self.local_directory != directory:
            with suppress(OSError):
                os.rmdir(self.local_directory)
            sys.path.insert(0, directory)
            self.local_directory = directory

    async def start_unsafe(self) -> Worker:
        await Server.start_unsafe(self)
        self.ip = get_address_host(self.address)
        self.state.address = self.address
        setproctitle(f"dask worker [{self.address}]")
        self.periodic_callbacks.clear()  # the Go worker does this work
        self.periodic_callbacks["metrics"] = PeriodicCallback(self.send_metrics, METRICS_INTERVAL)

        # As in Dask, context variables that dask_setup sets reach tasks, but not Client.run.
        self.handler_context = contextvars.copy_context()
        await self.preloads.start()
        self.preloaded_context = contextvars.copy_context()
        await self.plugin_add(ShufflePlugin(self.process), name="shuffle")
        self.start_periodic_callbacks()
        return self

    def registration(self) -> dict[str, Any]:
        """Return the registration fields that preloads may have changed."""
        return {"resources": self.state.total_resources, "extra": self.wait_for(self.get_startup_information())}

    def wait_for(self, coroutine: Coroutine[Any, Any, Any], timeout: float | None = None) -> Any:
        """Run a coroutine on the event loop and return its result. Do not call this from the event loop."""
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop.asyncio_loop).result(timeout)  # type: ignore[attr-defined]

    @property
    def port(self) -> int:
        return int(get_address_host_port(self.address)[1])

    @property
    def listener(self) -> Any:
        """The addresses of the Go worker's listener."""
        return SimpleNamespace(listen_address=self.listen_address, contact_address=self.address)

    @property
    def status(self) -> Status:
        """The status of the Go worker while this object is running, and its own status otherwise."""
        return Status[self.process.status] if self._status == Status.running and not self.stopping else self._status

    @status.setter
    def status(self, status: Status) -> None:
        if self._status == Status.running and status in (Status.running, Status.paused):
            self.process.request("change-worker", {"status": status.name})
        else:
            self._status = status

    def _get_client(self, timeout: float | None = None, **options: Any) -> distributed.Client:
        """Return the client for tasks, replacing one that gave up on the scheduler."""
        taskclient.provide(self, timeout, lambda client: self.links.adopt(client.rpc))
        client = super()._get_client(timeout, **options)
        client._parent_task = earlierruns.submitting_task  # type: ignore[attr-defined]
        if run := context_run.get():
            run.client = client
        return client

    def use_scheduler(self, address: str) -> None:
        """Follow the scheduler to a new address."""
        if address != self.scheduler.address:
            self.scheduler.addr = address  # shared with the shuffle runs; the client follows it

    def update_data(self, data: dict[Any, object], stimulus_id: str | None = None, **_: Any) -> dict[str, Any]:
        """Store data scattered by a task."""
        return {"nbytes": {key: self.process.scatter(key, value) for key, value in data.items()}, "status": "OK"}

    async def set_resources(self, **resources: float) -> None:
        self.process.request("change-worker", {"resources": resources})
        self.state.total_resources.update(resources)
        await self.scheduler.set_resources(resources=self.state.total_resources, worker=self.address)

    async def send_metrics(self) -> None:
        """Evaluate the custom metrics added by plugins and preloads, and send them to the Go worker."""
        values = {}
        for name, metric in list(self.metrics.items()):
            with suppress(Exception):  # as in Dask
                value = metric(self)
                value = await value if isawaitable(value) else value
                msgpack.packb(value)
                values[name] = value

        if values and not self.stopping:
            self.process.request("change-worker", {"metrics": values})

    async def get_profile_metadata(self, start: float = 0, stop: float | None = None) -> dict[str, Any]:
        return dict(self.process.profile.counts(start, stop))

    def log_event(self, topic: str | Collection[str], msg: Any) -> None:
        """Publish an event. Clients receive it before the result of the calling task."""
        if self.stopping:  # the process no longer reads replies
            return
        try:
            msgpack.packb(msg)
        except Exception:
            raise TypeError(f"Message must be msgpack serializable. Got {type(msg)=} instead.") from None

        if isinstance(msg, dict) and topic != self.address:  # Dask's scheduler adds this field too
            msg = {**msg, "worker": self.address}
        with suppress(RuntimeError):  # like Dask, drop the event while the scheduler is unreachable
            self.process.request("log-event", {"topic": topic if isinstance(topic, str) else list(topic), "msg": msg})

    def batched_send(self, msg: dict[str, Any], **_: Any) -> None:
        """Do nothing: the Go worker reports task and worker state to the scheduler."""

    def handle_stimulus(self, *stims: Any) -> None:
        """Handle state machine events, except SecedeEvent, which the Go worker already knows about."""
        super().handle_stimulus(*(s for s in stims if not isinstance(s, SecedeEvent)))

    def execute_in(self, name: str, run: Run, task: Any, inputs: dict[Any, Any]) -> Any:
        """Run a task in the named executor and return its result."""
        if name not in self.executors:
            raise ValueError(f"Invalid executor {name!r}; expected one of: {sorted(self.executors)}")
        executor = self.executors[name]
        if "ThreadPoolExecutor" not in str(type(executor)):  # Dask's test for whether the task stays in this process
            return executor.submit(task, inputs).result()

        def call() -> Any:
            with set_thread_state(key=run.key, execution_state=self.execution_state):
                return forks.call(stopping.call, run, task, inputs)

        return executor.submit(contextvars.copy_context().run, call).result()

    async def upload_file(self, filename: str, data: str | bytes, load: bool = True) -> dict[str, Any]:
        """Save a file and import it. Dask reloads only the top-level modules of an archive that has changed."""
        path = os.path.join(self.local_directory, filename)
        if os.path.isfile(path) and Path(path).read_bytes() != data:
            forget_archive(path)
        return await super().upload_file(filename, data, load)

    async def plugin_add(self, plugin: WorkerPlugin | bytes, name: str | None = None, catch_errors: bool = True, **options: Any) -> Any:
        response = await super().plugin_add(plugin, name, catch_errors, **options)
        self.update_subscription()
        return response

    async def plugin_remove(self, name: str, **options: Any) -> Any:
        response = await super().plugin_remove(name, **options)
        self.update_subscription()
        return response

    def update_subscription(self) -> None:
        """Subscribe to the Go worker's task transitions only while a plugin needs them."""
        follows = any(map(wants_transitions, self.plugins.values()))
        if follows != self.follows_tasks and not self.stopping:
            self.follows_tasks = follows
            self.transitions.tasks.clear()
            self.process.request("change-worker", {"transitions": follows})

    async def close(self, *args: Any, nanny: bool = True, reason: str = "worker-close", **kwargs: Any) -> str | None:  # type: ignore[override]
        """Shut down the Go worker, which in turn stops this process."""
        with suppress(OSError):  # the worker may exit before it replies
            if nanny and self.nanny:
                await self.rpc(self.nanny).close_gracefully(reason=reason)  # type: ignore[arg-type]  # an address, despite Dask's annotation
            await self.rpc(self.address).terminate(reason=reason)
        return "OK"

    def shut_down(self, timeout: float) -> None:
        """Tear down the plugins and close the client used by tasks."""
        self.stopping = True
        with suppress(TimeoutError, FutureTimeout):
            self.wait_for(super().close(timeout=timeout, executor_wait=False, nanny=False, reason="process shutdown"), timeout)
