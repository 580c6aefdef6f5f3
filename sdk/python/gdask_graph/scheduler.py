"""Dask's scheduler as Python code of clients sees it.

Functions of run_on_scheduler, scheduler plugins and progress bars get a Scheduler in
place of Dask's. What it knows comes from gdask's scheduler, which also does what they ask
for.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import itertools
import logging
import pathlib
import types
import warnings
from collections.abc import Callable
from typing import Any

import distributed.scheduler
import distributed.worker
from distributed.comm import get_address_host, get_address_host_port
from distributed.core import Status
from distributed.diagnostics.plugin import SchedulerPlugin, _get_plugin_name
from distributed.preloading import Preload
from distributed.protocol.pickle import loads
from distributed.utils import import_file

from gdask_graph import plugins, state
from gdask_graph.calls import Calls

log = logging.getLogger("gdask_graph")

# The Python of the client whose code is running, if it sent an environment. That code reaches only the environment's workers.
caller_program: contextvars.ContextVar[str] = contextvars.ContextVar("caller_program", default="")

# Methods of Dask's scheduler that only read what a Scheduler has, too.
READING = {
    "coerce_address", "coerce_hostname", "get_has_what", "get_nbytes", "get_ncores", "get_ncores_running", "get_processing",
    "get_task_prefix_states", "get_task_status", "get_who_has", "get_worker_service_addr", "workers_list",
}  # fmt: skip

# Methods that are operations of gdask's scheduler, with their names there.
OPERATIONS = {
    "adaptive_target": "adaptive_target",
    "add_resources": "set_resources",
    "benchmark_hardware": "benchmark_hardware",
    "broadcast": "broadcast",
    "check_idle": "check_idle",
    "client_releases_keys": "client_releases_keys",
    "close": "terminate",
    "close_worker": "close_worker",
    "dump_cluster_state_to_url": "dump_cluster_state_to_url",
    "gather": "gather",
    "get_call_stack": "call_stack",
    "get_cluster_state": "get_cluster_state",
    "get_events": "events",
    "get_logs": "get_logs",
    "get_metadata": "get_metadata",
    "get_profile": "profile",
    "get_profile_metadata": "profile_metadata",
    "get_story": "get_story",
    "get_task_stream": "get_task_stream",
    "get_task_stream_index": "get_task_stream_index",
    "get_worker_logs": "worker_logs",
    "identity": "identity",
    "log_event": "log_event",
    "performance_report": "performance_report",
    "proxy": "proxy",
    "rebalance": "rebalance",
    "register_nanny_plugin": "register_nanny_plugin",
    "register_worker_plugin": "register_worker_plugin",
    "remove_worker": "unregister",
    "replicate": "replicate",
    "restart": "restart",
    "restart_workers": "restart_workers",
    "retire_workers": "retire_workers",
    "scatter": "scatter",
    "set_metadata": "set_metadata",
    "start_task_metadata": "start_task_metadata",
    "stimulus_cancel": "cancel_keys",
    "stimulus_retry": "retry",
    "stop_task_metadata": "stop_task_metadata",
    "unregister_nanny_plugin": "unregister_nanny_plugin",
    "unregister_worker_plugin": "unregister_worker_plugin",
    "update_data": "update_data",
    "workers_to_close": "workers_to_close",
}

# What to use in place of attributes that cannot be there.
INSTEAD = {
    "client_comms": "use log_event to send messages to clients that subscribe to a topic",
    "client_send": "use log_event to send messages to clients that subscribe to a topic",
    "http_application": "dashboard routes can only be added by the program that starts the scheduler",
    "http_server": "dashboard routes can only be added by the program that starts the scheduler",
    "stream_comms": "use broadcast to send a request to workers",
    "transition": "use stimulus_retry, stimulus_cancel or client_releases_keys",
    "transitions": "use stimulus_retry, stimulus_cancel or client_releases_keys",
    "worker_send": "use broadcast to send a request to workers",
}


class Service(int):
    """A service's port. Programs use it both as a number and, as in Dask, through `port`."""

    @property
    def port(self) -> int:
        return int(self)

    def __reduce__(self) -> tuple[Any, ...]:
        # Clients cannot import this module, so the pickle defines the class.
        return eval, (f"type('Service', (int,), dict(port=property(int), __module__='__main__'))({int(self)})", {})


class BackgroundTasks:
    """Coroutines that nobody waits for."""

    def __init__(self) -> None:
        self.running: set[asyncio.Task] = set()

    def call_soon(self, function: Callable, /, *args, **kwargs) -> None:
        task = asyncio.get_running_loop().create_task(function(*args, **kwargs))
        self.running.add(task)
        task.add_done_callback(self.running.discard)


class Scheduler:
    """The scheduler for Python code that runs in this process.

    Its state is read when it is used, and stays the same until the code gives the event
    loop back, as in Dask.
    """

    name = "gdask"
    status = Status.running
    validate = False

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.calls = Calls(self.answer, loop)
        self.plugins = plugins.Plugins(self)
        self.handlers = plugins.Handlers(self)
        self.stream_handlers: state.Watched = plugins.Watched(
            lambda: self.calls.ask("plugin_stream_handlers", names=list(self.stream_handlers))
        )
        # Changes are reported because these must be stopped when the scheduler closes.
        self.extensions = plugins.Extensions(self.plugins.report, {"spans": None})  # progress bars take None for no spans
        self.periodic_callbacks = state.Watched(self.plugins.report)
        self.preloads: dict[str, Preload] = {}
        self.feeds: dict[int, tuple[Callable, Any, Callable | None]] = {}
        self.feed_numbers = itertools.count()
        self._ongoing_background_tasks = BackgroundTasks()
        self._snapshot: state.Snapshot | None = None

    # What gdask's scheduler asks for.

    async def answer(self, message: dict):
        op = message.pop("op")
        caller_program.set(message.pop("gdask_program", ""))
        if op not in ("run_function", "preload", "end_preloads", "register_scheduler_plugin", "unregister_scheduler_plugin", "plugin_event",
                      "feed_start", "feed_next", "feed_stop", "group_workers", "stream_message", "ping"):
            if op in self.handlers:
                return await self.handlers.handle(op, message)
            raise ValueError(
                f"the scheduler's Python process has no handler for operation {op!r}; "
                "if the process was restarted, register the extension that adds the handler again"
            )
        result = getattr(self, op)(**message)
        return await result if inspect.isawaitable(result) else result

    def ping(self) -> str:
        return "OK"

    async def run_function(self, function, args=(), kwargs=None, wait=True, **ignored):
        return await distributed.worker.run(self, None, function=function, args=args, kwargs=kwargs, wait=wait)

    async def preload(self, name: str, argv: list[str]) -> None:
        """Import a module and call its dask_setup, whose errors are logged, as in Dask."""
        preload = self.preloads[name] = Preload(self, name, argv, self.local_directory)
        try:
            await preload.start()
        except Exception:
            log.exception("dask_setup failed in preload %s", name)
        self.start_periodic_callbacks()

    async def end_preloads(self) -> None:
        for name, preload in reversed(self.preloads.items()):
            try:
                await preload.teardown()
            except Exception:
                log.exception("dask_teardown failed in preload %s", name)

    async def plugin_event(self, method: str, **fields):
        result = await self.plugins.handle(method, **fields)
        if method == "close":
            for cleanup in self.cleanups():
                try:
                    cleanup()
                except Exception:
                    log.exception("%r failed while the scheduler was closing", cleanup)
        return result

    async def stream_message(self, message: dict, **sender: str) -> None:
        """Call the handler for a message on the stream of a client or a worker."""
        handled = self.stream_handlers[message.pop("op")](**sender | message)
        if inspect.isawaitable(handled):
            await handled

    async def feed_start(self, function=None, setup=None, teardown=None) -> int:
        function, setup, teardown = (f and loads(f) for f in (function, setup, teardown))
        with self.plugins.starting():
            made = setup(self) if setup else None
            if inspect.isawaitable(made):
                made = await made
        number = next(self.feed_numbers)
        self.feeds[number] = (function, made, teardown)
        return number

    def feed_next(self, feed: int):
        function, made, _ = self.feeds[feed]
        return function(self) if made is None else function(self, made)

    def feed_stop(self, feed: int) -> None:
        _, made, teardown = self.feeds.pop(feed)
        if teardown:
            teardown(self, made)

    def group_workers(self, key) -> dict[str, int]:
        """The number of each worker's group, for workers_to_close. key is a function of a worker, or its pickle."""
        key = loads(key) if isinstance(key, bytes) else key
        groups: dict[Any, int] = {}
        return {address: groups.setdefault(key(worker), len(groups)) for address, worker in self.workers.items()}

    # Plugins.

    async def register_scheduler_plugin(self, plugin, name: str | None = None, idempotent: bool = False, **ignored) -> bool:
        """Start and add a plugin. Return whether it was ignored, as idempotent ones are."""
        if not isinstance(plugin, SchedulerPlugin):
            plugin = loads(plugin)
            if not isinstance(plugin, SchedulerPlugin):
                raise TypeError(f"a scheduler plugin must be a SchedulerPlugin, not {type(plugin).__name__}")
        name = name or _get_plugin_name(plugin)
        if name in self.plugins and idempotent:
            return True
        with self.plugins.starting() if plugins.overrides(plugin, "transition") else contextlib.nullcontext():
            started = plugin.start(self)
            if inspect.isawaitable(started):
                await started
            self.add_plugin(plugin, name=name, idempotent=idempotent)
        return False

    async def unregister_scheduler_plugin(self, name: str, **ignored) -> None:
        self.remove_plugin(name)

    def add_plugin(self, plugin, *, idempotent: bool = False, name: str | None = None, **ignored) -> None:
        name = name or _get_plugin_name(plugin)
        if name in self.plugins:
            if idempotent:
                return
            warnings.warn(f"Scheduler already contains a plugin with name {name}; overwriting.", stacklevel=2)
        self.plugins[name] = plugin

    def remove_plugin(self, name: str | None = None) -> None:
        if name not in self.plugins:
            raise ValueError(f"Could not find plugin {name!r} among the current scheduler plugins")
        del self.plugins[name]

    # Extensions.

    @functools.cached_property
    def services(self) -> state.Watched:
        """The scheduler's servers, such as the dashboard, and those that user code adds. Each has a port."""
        own = {name: Service(port) for name, port in self.snapshot.summary["services"].items()}
        return state.Watched(self.plugins.report, own)

    def added_ports(self) -> dict[str, int]:
        """Return the ports of the services that user code has added, for the scheduler's identity."""
        added = {name: getattr(service, "port", None) for name, service in self.services.items() if not isinstance(service, Service)}
        return {name: port for name, port in added.items() if isinstance(name, str) and isinstance(port, int)}

    def start_periodic_callbacks(self) -> None:
        for callback in self.periodic_callbacks.values():
            if not callback.is_running():
                callback.start()

    def cleanups(self) -> list[Callable[[], object]]:
        """Return the methods that Dask calls, in this order, after it has closed the plugins."""
        parts = ((self.periodic_callbacks, "stop"), (self.services, "stop"), (self.extensions, "teardown"))
        return [getattr(part, method) for by_name, method in parts for part in by_name.values() if hasattr(part, method)]

    # State.

    @property
    def snapshot(self) -> state.Snapshot:
        """The state until the running code gives the event loop back."""
        if self._snapshot is None:
            self._snapshot = state.Snapshot(self)
            self.calls.loop.call_soon_threadsafe(self.forget_snapshot)
        return self._snapshot

    def forget_snapshot(self) -> None:
        self._snapshot = None

    workers = property(lambda self: self.snapshot.workers)
    tasks = property(lambda self: self.snapshot.tasks)
    clients = property(lambda self: self.snapshot.clients)
    task_groups = property(lambda self: self.snapshot.task_groups)
    task_prefixes = property(lambda self: self.snapshot.task_prefixes)
    computations = property(lambda self: self.snapshot.computations)
    total_nthreads = property(lambda self: sum(w.nthreads for w in self.workers.values()))
    total_memory = property(lambda self: sum(w.memory_limit for w in self.workers.values()))
    aliases = property(lambda self: {w.name: a for a, w in self.workers.items()})
    running = property(lambda self: {w for w in self.workers.values() if w.status == Status.running})
    host_info = property(lambda self: state.describe_hosts(self.workers))
    idle = property(lambda self: {a: self.workers[a] for a in self.snapshot.summary["idle"]})
    saturated = property(lambda self: self.snapshot.find_workers(self.snapshot.summary["saturated"]))
    queued = property(lambda self: self.tasks_in("queued"))
    unrunnable = property(lambda self: dict.fromkeys(self.tasks_in("no-worker")))
    erred_tasks = property(lambda self: self.tasks_in("erred"))
    address = property(lambda self: self.snapshot.summary["address"])
    ip = property(lambda self: get_address_host(self.address.rpartition("://")[2]))  # Dask does not know a comm plugin's scheme
    port = property(lambda self: get_address_host_port(self.address.rpartition("://")[2])[1])
    id = property(lambda self: self.snapshot.summary["id"])
    n_tasks = property(lambda self: self.snapshot.summary["n_tasks"])
    time_started = property(lambda self: self.snapshot.summary["started"])
    resources = property(lambda self: state.describe_resources(self.workers))
    allowed_failures = property(lambda self: self.snapshot.summary["allowed_failures"])
    idle_timeout = property(lambda self: self.snapshot.summary["idle_timeout"])
    worker_ttl = property(lambda self: self.snapshot.summary["worker_ttl"])
    idle_since = property(lambda self: self.snapshot.summary["idle_since"])
    service_ports = property(lambda self: {name: service.port for name, service in self.services.items()})
    total_occupancy = property(lambda self: self.snapshot.summary["total_occupancy"])
    bandwidth = property(lambda self: self.snapshot.summary["bandwidth"])
    transition_counter = property(lambda self: self.snapshot.summary["transition_counter"])
    transition_log = property(lambda self: self.story())
    events = property(lambda self: self.get_events())
    loop = io_loop = property(lambda self: distributed.scheduler.IOLoop.current())

    @functools.cached_property
    def monitor(self):
        """Measures this process, as Dask's does its scheduler."""
        monitor = distributed.system_monitor.SystemMonitor()
        monitor.update()
        return monitor

    @functools.cached_property
    def local_directory(self) -> str:
        directory = pathlib.Path(__file__).parents[2] / "scheduler"
        directory.mkdir(mode=0o700, exist_ok=True)
        return str(directory)

    def tasks_in(self, wanted: str) -> set:
        return {t for t in self.tasks.values() if t.state == wanted}

    def story(self, *keys_or_tasks_or_stimuli) -> list:
        keys = [getattr(k, "key", k) for k in keys_or_tasks_or_stimuli]
        return [distributed.scheduler.Transition(*row) for row in self.calls.ask("get_story", keys_or_stimuli=keys)]

    # Operations.

    async def upload_file(self, filename: str, data: str | bytes, load: bool = True) -> dict:
        """Write a file to the local directory and import it, for graphs that need it."""
        path = pathlib.Path(self.local_directory) / pathlib.PurePath(filename).name
        data = data.encode() if isinstance(data, str) else data
        path.write_bytes(data)
        if load:
            import_file(str(path))
        return {"status": "OK", "nbytes": len(data)}

    def set_restrictions(self, worker: dict) -> None:
        """Set the allowed workers of tasks, including those of a graph that waits for update_graph hooks."""
        view, existing = self.snapshot.view, {}
        for key, allowed in worker.items():
            names = [allowed] if allowed and isinstance(allowed, str) else [str(w) for w in allowed or ()]
            if key in view.pending:
                view.restrictions[key] = view.tasks[key]["worker_restrictions"] = names
                state.forget_fields(self.tasks.known.get(key))
            else:
                existing[key] = names

        if existing:
            self.operate(distributed.scheduler.Scheduler.set_restrictions, "set_restrictions", existing)

    def rpc(self, worker: str) -> Worker:
        return Worker(self, worker)

    def __getattr__(self, name: str):
        if name in READING:
            return types.MethodType(getattr(distributed.scheduler.Scheduler, name), self)
        if name in OPERATIONS and (method := getattr(distributed.scheduler.Scheduler, name, None)):
            return functools.wraps(method)(functools.partial(self.operate, method, OPERATIONS[name]))
        readable = "read its state from workers, tasks, clients, task_groups, etc., and change it with methods such as retire_workers"
        reason = INSTEAD.get(name, readable)
        raise AttributeError(f"the gdask scheduler does not expose attribute {name!r} to Python; {reason}")

    def operate(self, method: Callable, op: str, *args, **kwargs):
        """Have the scheduler do what method does in Dask's."""
        bound = inspect.signature(method).bind(self, *args, **kwargs).arguments
        fields = bound | bound.pop("kwargs", {}) | bound.pop("storage_options", {})
        fields = {k: v for k, v in fields.items() if k not in ("self", "comm")}
        if program := caller_program.get():
            fields["gdask_program"] = program
        self.forget_snapshot()
        if inspect.iscoroutinefunction(method):
            return self.calls.ask_async(op, **fields)
        return self.calls.ask(op, **fields)


class Worker:
    """Sends requests to one worker, as Scheduler.rpc(address) does in Dask."""

    def __init__(self, scheduler: Scheduler, address: str) -> None:
        self.scheduler, self.address = scheduler, address

    def __getattr__(self, op: str):
        async def request(**fields):
            return await self.scheduler.proxy(msg={"op": op, **fields}, worker=self.address)

        return request
