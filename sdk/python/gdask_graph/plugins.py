"""The scheduler plugins of Dask's clients."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import logging
from collections.abc import Callable, Iterator, Mapping
from typing import NoReturn

from distributed.core import _expects_comm
from distributed.diagnostics.plugin import SchedulerPlugin

log = logging.getLogger("distributed.scheduler")

METHODS = (
    "update_graph", "restart", "transition", "add_worker", "remove_worker", "add_client", "remove_client",
    "valid_workers_downscaling", "log_event", "before_close", "close",
)  # fmt: skip


class Plugins(dict):
    """The plugins by name. gdask's scheduler learns which methods they override."""

    def __init__(self, scheduler) -> None:
        super().__init__()
        self.scheduler = scheduler
        self.having: dict[str, list] = {m: [] for m in METHODS}  # the plugins that override a method
        self.starting_count = 0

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
        self.scheduler.calls.ask("plugin_methods", plugins=len(self), methods=methods, removed=removed)

    async def handle(self, method: str, **fields):
        """Pass an event to all plugins that have a method for it."""
        if method == "transition":
            return self.transition(**fields)
        if method == "valid_workers_downscaling":
            return self.valid_workers_downscaling(**fields)
        if method in ("add_worker", "remove_worker", "add_client", "remove_client"):
            fields["scheduler"] = self.scheduler
        if method == "remove_worker":
            fields["stimulus_id"] = f"remove-worker-{fields['worker']}"
        arguments: tuple = ()
        if method in ("update_graph", "restart"):
            arguments = (self.scheduler,)
        if method == "update_graph":
            fields = self.describe_graph(**fields["graph"])
        results = [self.call(p, method, *arguments, **fields) for p in self.having[method]]
        for error in await asyncio.gather(*filter(inspect.isawaitable, results), return_exceptions=True):
            if isinstance(error, BaseException):
                log.error("scheduler plugin method %s failed", method, exc_info=error)

    def call(self, plugin, method: str, *args, **kwargs):
        try:
            return getattr(plugin, method)(*args, **kwargs)
        except Exception:
            log.exception("method %s of scheduler plugin %r failed", method, plugin)

    def transition(self, transitions: list) -> None:
        snapshot = self.scheduler.snapshot
        snapshot.tasks.without_summary.update(row[0] for row in transitions)  # if one is read, all are
        for key, start, finish, stimulus_id, fields in transitions:
            if start == finish:  # the task was stolen
                continue
            snapshot.start_transition(key, finish, fields)
            for p in self.having["transition"]:
                self.call(p, "transition", key, start, finish, stimulus_id=stimulus_id, **fields)

    def valid_workers_downscaling(self, workers: list[str]) -> list[str]:
        known = self.scheduler.workers
        valid = [known[w] for w in workers if w in known]
        for p in self.having["valid_workers_downscaling"]:
            valid = p.valid_workers_downscaling(self.scheduler, valid)
        return [w.address for w in valid]

    def describe_graph(self, client: str, keys, tasks: list, annotations: Mapping, stimulus_id: str) -> dict:
        by_name: dict = {}
        for key, values in annotations.items():
            for name, value in values.items():
                by_name.setdefault(name, {})[key] = value
        known = [self.scheduler.tasks.refer(key) for key in tasks]
        return {
            "client": client, "keys": set(keys), "tasks": list(tasks), "annotations": by_name,
            "priority": {t.key: t.priority for t in known}, "stimulus_id": stimulus_id,
        }  # fmt: skip


def overrides(plugin, method: str) -> bool:
    function = getattr(plugin, method, None)
    return function is not None and getattr(function, "__func__", function) is not getattr(SchedulerPlugin, method, None)


class Watched(dict):
    """A dict that calls a function after each change, so that gdask's scheduler can be told."""

    def __init__(self, changed: Callable[[], None], items: Mapping | None = None) -> None:
        super().__init__(items or {})
        self.changed = changed

    def __reduce__(self) -> tuple:
        return dict, (dict(self),)


def watch(method: Callable) -> Callable:
    def change(self: Watched, /, *args: object, **kwargs: object) -> object:
        result = method(self, *args, **kwargs)
        self.changed()
        return result

    return change


for name in ("__setitem__", "__delitem__", "__ior__", "clear", "pop", "popitem", "setdefault", "update"):
    setattr(Watched, name, watch(getattr(dict, name)))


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
        result = function(None, **message) if _expects_comm(function) else function(**message)
        return await result if inspect.isawaitable(result) else result


class Extensions(Watched):
    """The objects that libraries keep on the scheduler. Dask's own extensions are implemented in Go."""

    def __missing__(self, name: str) -> NoReturn:
        raise KeyError(f"no extension {name!r} was added, and the gdask scheduler does not expose Dask's built-in extensions to Python")
