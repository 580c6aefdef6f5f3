"""The scheduler plugins of Dask's clients."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import logging
from collections import OrderedDict
from collections.abc import Iterator
from typing import NoReturn

from distributed.diagnostics.plugin import SchedulerPlugin

from gdask_graph.state import Record, View, Watched

log = logging.getLogger("distributed.scheduler")

METHODS = (
    "update_graph", "restart", "transition", "add_worker", "remove_worker", "add_client", "remove_client",
    "valid_workers_downscaling", "log_event", "before_close", "close",
)  # fmt: skip

REMEMBERED = 50_000  # tasks whose latest transition is kept, for hooks that read a task's neighbors


class Plugins(dict):
    """The plugins by name. gdask's scheduler learns which methods they override."""

    def __init__(self, scheduler) -> None:
        super().__init__()
        self.scheduler = scheduler
        self.having: dict[str, list] = {m: [] for m in METHODS}  # the plugins that override a method
        self.starting_count = 0
        self.view: View | None = None  # set while update_graph or transition hooks run
        self.latest: OrderedDict = OrderedDict()  # a Record for each of the tasks that changed last

    @contextlib.contextmanager
    def starting(self) -> Iterator[None]:
        """Subscribe to transitions while code that may add a plugin runs.

        Such code often reads the tasks first and relies on transitions for every later change.
        The scheduler keeps running in between, so the subscription must precede the read.
        """
        self.starting_count += 1
        try:
            self.report()
            yield
        finally:
            self.starting_count -= 1
            self.report()

    def __setitem__(self, name: str, plugin) -> None:
        super().__setitem__(name, plugin)
        self.report()

    def __delitem__(self, name: str) -> None:
        super().__delitem__(name)
        self.report(removed=name)

    def pop(self, name: str, *default):
        if name not in self:
            return super().pop(name, *default)
        plugin = self[name]
        del self[name]
        return plugin

    def clear(self) -> None:
        for name in list(self):
            del self[name]

    def report(self, removed: str | None = None) -> None:
        self.having = {m: [p for p in self.values() if overrides(p, m)] for m in METHODS}
        methods = [m for m, overriding in self.having.items() if overriding or m == "close" and self.scheduler.cleanups()]
        if self.starting_count and "transition" not in methods:
            methods.append("transition")
        if "transition" not in methods:
            self.latest.clear()
        services = self.scheduler.added_ports()
        self.scheduler.calls.ask("plugin_methods", plugins=len(self), methods=methods, removed=removed, services=services)

    async def handle(self, method: str, **fields):
        """Pass an event to all plugins that have a method for it."""
        if method == "transition":
            return self.transition(**fields)
        if method == "update_graph":
            return await self.update_graph(**fields["graph"])
        if method == "valid_workers_downscaling":
            return self.valid_workers_downscaling(**fields)
        if method == "restart":
            return await self.call_all(method, self.scheduler)
        if method in ("add_worker", "remove_worker", "add_client", "remove_client"):
            fields["scheduler"] = self.scheduler
        if method == "remove_worker":
            fields["stimulus_id"] = f"remove-worker-{fields['worker']}"
        await self.call_all(method, **fields)

    async def call_all(self, method: str, /, *arguments: object, **fields: object) -> None:
        results = [self.call(p, method, *arguments, **fields) for p in self.having[method]]
        for error in await asyncio.gather(*filter(inspect.isawaitable, results), return_exceptions=True):
            if isinstance(error, BaseException):
                log.error("scheduler plugin method %s failed", method, exc_info=error)

    def call(self, plugin, method: str, *args, **kwargs):
        try:
            return getattr(plugin, method)(*args, **kwargs)
        except Exception:
            log.exception("method %s of scheduler plugin %r failed", method, plugin)

    @contextlib.contextmanager
    def showing(self, view: View) -> Iterator[None]:
        self.view = view
        self.scheduler.forget_snapshot()
        try:
            yield
        finally:
            view.pending.clear()  # it is too late to change them
            if self.view is view:  # an async hook may outlast its deadline
                self.view = None
            self.scheduler.forget_snapshot()

    def transition(self, transitions: list) -> None:
        # Until its turn comes, a task of this batch is as its previous transition left it.
        view = View(earlier=self.latest)
        for key, start, *_, task in reversed(transitions):
            view.show(before_transition(task, start, self.latest.get(key)))

        with self.showing(view):
            for key, start, finish, stimulus_id, fields, task in transitions:
                record = Record(task, metadata=fields["metadata"]) if "metadata" in fields else Record(task)
                if finish == "erred":
                    fields |= {name: task[name] for name in ("exception", "traceback", "exception_text", "traceback_text")}

                view.current = key
                self.scheduler.snapshot.show(record)
                for p in self.having["transition"]:
                    self.call(p, "transition", key, start, finish, stimulus_id=stimulus_id, **fields)

                self.latest.pop(key, None)
                if finish != "forgotten":
                    self.latest[key] = record
                if len(self.latest) > REMEMBERED:
                    self.latest.popitem(last=False)

    def valid_workers_downscaling(self, workers: list[str]) -> list[str]:
        known = self.scheduler.workers
        valid = [known[w] for w in workers if w in known]
        for p in self.having["valid_workers_downscaling"]:
            valid = p.valid_workers_downscaling(self.scheduler, valid)
        return [w.address for w in valid]

    async def update_graph(self, client: str, keys: set, created: list, existing: list, stimulus_id: str) -> dict:
        """Show the hooks a graph that waits for them, and return the restrictions that they set."""
        view = View(pending={task["key"] for task in created})
        annotations: dict = {}
        for task in created:
            key = task["key"]
            view.show(Record(task, who_wants=[client] if key in keys else []))
            for dependency in task["dependencies"]:
                view.dependents.setdefault(dependency, []).append(key)
            for name, value in (task["annotations"] or {}).items():
                annotations.setdefault(name, {})[key] = value

        with self.showing(view):
            priority = {task["key"]: tuple(task["priority"]) for task in created}
            known = list(map(self.scheduler.tasks.refer, existing))  # all first, so that one request reads them
            priority |= {t.key: t.priority for t in known if t.state != "forgotten"}
            await self.call_all(
                "update_graph", self.scheduler,
                client=client, keys=set(keys), tasks=list(priority), annotations=annotations, priority=priority, stimulus_id=stimulus_id,
            )  # fmt: skip
        return {"restrictions": view.restrictions}


def before_transition(task: dict, start: str, previous: Record | None) -> Record:
    """A task before a transition, from its fields after it and, if known, after the previous one."""
    record = Record(task, state=start, who_has=(), processing_on="")
    if previous and previous["state"] == start:
        record.update((name, previous[name]) for name in ("who_has", "processing_on", "nbytes"))
    elif start in ("memory", "processing"):  # on a worker that no record names
        del record["who_has" if start == "memory" else "processing_on"]
    return record


def overrides(plugin, method: str) -> bool:
    function = getattr(plugin, method, None)
    return function is not None and getattr(function, "__func__", function) is not getattr(SchedulerPlugin, method, None)


class Handlers(Watched):
    """Functions by the name of an operation, which plugins add to answer requests of clients and workers.

    gdask's scheduler learns the names, and passes on requests that it does not know itself.
    """

    def __init__(self, scheduler) -> None:
        super().__init__(lambda: scheduler.calls.ask("plugin_handlers", names=list(self)))

    async def handle(self, op: str, message: dict):
        for field in ("reply", "close"):  # they are for the connection
            message.pop(field, None)
        function = self[op]
        expects_comm = next(iter(inspect.signature(function).parameters), None) == "comm"
        result = function(None, **message) if expects_comm else function(**message)
        return await result if inspect.isawaitable(result) else result


class Extensions(Watched):
    """The objects that libraries keep on the scheduler. Dask's own extensions are implemented in Go."""

    def __missing__(self, name: str) -> NoReturn:
        raise KeyError(f"no extension {name!r} was added, and the gdask scheduler does not expose Dask's built-in extensions to Python")
