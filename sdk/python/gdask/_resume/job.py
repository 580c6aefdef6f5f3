"""One run of a resumable block, as the clients of this process see it."""

from __future__ import annotations

import functools
import os
import sys
import threading
import warnings
import weakref
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from dask.core import flatten

from gdask import notices
from gdask._adapter.graphs import Graph
from gdask._resume import report, shuffles
from gdask._resume.appends import Appends
from gdask._resume.declared import Declared, Name
from gdask._resume.frontier import Collector
from gdask._resume.names import paths_named_by
from gdask._resume.plan import Plan, Planner, Submitted
from gdask._resume.runner import LESSON, UNLOADABLE
from gdask._resume.store import Store

PROBE_TIMEOUT = 30  # seconds for all workers to say whether they see the directory

_NOT_STORED = "the results of submit, map and persist are not stored, nor is anything computed from futures; use compute to resume them"
_WORKER_PROBLEMS = {
    "pickle": "cannot store the result of {key} ({detail}); the job continues, and a later run computes such results again",
    "write": "worker {worker} cannot store the result of {key} in {root} ({detail}); the job continues, but cannot resume such tasks",
    "module": "worker {worker} has another version of the module {detail}, so results that use it are not stored; restart the workers",
    "hidden": "worker {worker} cannot see {root}, so its results are not stored; use a directory on a shared file system",
}


@dataclass
class _Get:
    """A call of a client's `get`, which submits its graph further down the stack."""

    keys: Any  # nested lists; Dask passes them on as a set, whose order differs between runs
    blocks: bool
    names: list[str] = field(default_factory=list)  # of its calls, once it is planned


_current_get: ContextVar[_Get | None] = ContextVar("gdask_get", default=None)


class Job:
    """Plans the graphs that clients submit inside a block. It implements gdask._adapter.resuming.Job."""

    def __init__(self, directory: str, declared: Declared, ignores_code: bool) -> None:
        self._warned: set[str] = set()
        self._location = notices.location()  # of the with statement; workers' problems arrive on another thread
        self._store = Store(directory, self.warn)
        self._planner = Planner(self._store, declared, ignores_code)
        self.appends = Appends(self._store.root)
        self._collector = Collector(self._store)
        self._planning = threading.RLock()
        self._paths_named_by = functools.lru_cache(1)(paths_named_by)  # it digests their globals, which may be large

        self._hidden_from: weakref.WeakKeyDictionary[Any, dict[str, bool]] = weakref.WeakKeyDictionary()  # by client and worker
        self._futures: list[tuple[Any, list[Any]]] = []  # the client's futures and the keys of each computation that did not block
        self._unclaimed = {slot for slot, entries in self._store.attempts.items() if entries[0].finished_at}  # by this run so far
        self._has_reported = False

        self._undeclared: set[Name] = set()  # what the user has been told about
        self._advise(*report.at_stake(self._planner))

    def warn(self, kind: str, message: str) -> None:
        """Warn of the first problem of a kind."""
        if kind not in self._warned:
            self._warned.add(kind)
            warnings.warn_explicit(f"gdask.resumable: {message}", UserWarning, *self._location)

    def note_unstored(self) -> None:
        self.warn("a future", _NOT_STORED)

    def compute(self, client: Any, get: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        call = _Get(args[1] if len(args) > 1 else options.get("keys"), options.get("sync", True) and not client.asynchronous)
        token = _current_get.set(call)
        try:
            while True:  # each repetition excludes a worker or a kind of task
                try:
                    return get(*args, **options)
                except RuntimeError as error:
                    if not hasattr(error, LESSON) or not self._learn(client, *getattr(error, LESSON)):
                        raise
                with self._planning:
                    self._planner.undo(call.names)
        finally:
            _current_get.reset(token)

    def _learn(self, client: Any, kind: str, label: str, cause: str) -> bool:
        """Keep the next plan from failing in the same way. Return False if that has been tried."""
        if kind == UNLOADABLE:
            hidden_from = self._hidden_from.pop(client, {})
            if any(is_hidden and not hidden_from.get(worker) for worker, is_hidden in self._probe(client).items()):
                return True
            self.warn("load", f"cannot load a stored result of {label} ({cause}); computing those tasks again")

        is_new = label not in self._store.labels[kind]
        self._store.labels[kind].add(label)
        return is_new

    def rewrite(self, client: Any, graph: Graph, keys: list[Any]) -> Graph:
        try:
            return self._rewrite(client, shuffles.with_separate_transfers(graph), keys)
        except Warning:  # the program treats them as errors
            raise
        except Exception as error:  # planning inspects arbitrary objects
            self.warn("plan", f"cannot plan this computation ({error!r}), so it runs without storing or reusing results")
            return graph

    def _rewrite(self, client: Any, graph: Graph, keys: list[Any]) -> Graph:
        hidden_from = self._probe(client)
        visible_to = [worker for worker, is_hidden in hidden_from.items() if not is_hidden]

        call = _current_get.get() or _Get(keys, blocks=False)
        positions = {key: position for position, key in enumerate(flatten([call.keys]))}
        outputs = sorted(keys, key=lambda key: positions.get(key, 0))

        with self._planning:
            self._planner.can_load = bool(visible_to) or not hidden_from
            self._planner.environment = client._gdask.code.environment
            self._planner.setup_paths = self._paths_named_by(client._gdask.submissions.setups.values())
            plan = Plan(self._planner, graph.nodes, outputs)
            self._collector.follow(plan)
            self._report(plan)

            call.names = [named.name for named in plan.names.calls.values()]
            self._unclaimed.difference_update((name, self._planner.occurrences[name]) for name in call.names)
            self._planner.occurrences.update(call.names)
            if not call.blocks:
                self._remember(client, keys, plan)

        annotations = dict(graph.annotations)
        if any(hidden_from.values()):
            annotations["workers"] = {**annotations.get("workers", {}), **dict.fromkeys(plan.loaded, visible_to)}
        return Graph(plan.nodes, graph.order, annotations, plan.specs)

    def _remember(self, client: Any, keys: list[Any], plan: Plan) -> None:
        """Note a computation whose futures the program gets."""
        self._futures.append((client.futures, keys))

        def is_wanted() -> bool:
            return any(key in client.futures for key in keys)

        entries: dict[Any, Any] = {**plan.entry_ids, **plan.loaded}
        for key, entry in entries.items():
            self._planner.submitted[key] = Submitted(plan.names.calls[key].name, entry, is_wanted)

    def _report(self, plan: Plan) -> None:
        for cause in set(plan.names.unstable.values()):
            self.warn(cause, _NOT_STORED if cause == "a future" else f"tasks that depend on {cause} are not stored")

        if self._unclaimed and plan.names.calls:  # otherwise, the run has passed the point at which the earlier ones stopped
            print(report.describe(plan, self._planner, not self._has_reported), file=sys.stderr, flush=True)
            self._has_reported = True

        calls = plan.names.calls
        problems = {key: problem.undeclared for key, problem in plan.problems.items() if problem.undeclared}
        seconds = sum(self._store.attempts[calls[key].name, self._planner.occurrences[calls[key].name]][0].seconds for key in problems)
        missing = {name for steps in {calls[key].steps for key in plan.repeated} for name in self._planner.declared.missing(steps)}
        self._advise(missing.union(*problems.values()), seconds if problems else None)

        declared = (calls[key] for key in plan.repeated if not self._planner.declared.missing(calls[key].steps))
        for cause in {cause for call in declared for cause in call.code.uncomparable}:
            self.warn(cause, f"a resume repeats the tasks that use {cause}, since it cannot tell whether that has changed")

    def _advise(self, missing: set[Name], seconds: float | None) -> None:
        """Name each undeclared function once."""
        if new := missing - self._undeclared:
            self._undeclared |= new
            print(report.advice(self._planner, new, self._undeclared, seconds), file=sys.stderr, flush=True)

    def _probe(self, client: Any) -> dict[str, bool]:
        """Return whether the directory is hidden from each worker. Workers that join later report it with their first task."""
        if client not in self._hidden_from:
            self._hidden_from[client] = {}
            directory = self._store.run_directory
            client.subscribe_topic(directory, self._handle_problem)

            if not client.asynchronous and os.path.isdir(directory):
                with suppress(Exception):  # a policy may forbid `run`, or a worker may be too busy
                    replies = client.run(functools.partial(os.path.isdir, directory), on_error="ignore", callback_timeout=PROBE_TIMEOUT)
                    self._hidden_from[client] = {worker: reply is False for worker, reply in replies.items()}

            if hidden := sorted(worker for worker, is_hidden in self._hidden_from[client].items() if is_hidden):
                self.warn("hidden", _WORKER_PROBLEMS["hidden"].format(worker=", ".join(hidden), root=self._store.root))
        return self._hidden_from[client]

    def _handle_problem(self, event: tuple[float, Any]) -> None:
        kind, worker, key, detail = event[1]
        self.warn(kind, _WORKER_PROBLEMS[kind].format(worker=worker, key=key, detail=detail, root=self._store.root))

    def finish(self, succeeded: bool) -> None:
        """End the run, and delete what all runs have stored if it has succeeded."""
        try:
            self._collector.stop()
            for client in list(self._hidden_from):
                if client.status == "running":
                    client.unsubscribe_topic(self._store.run_directory)

            if succeeded and self._has_unfinished_futures():  # their tasks may still have to load values
                self.warn("unfinished", f"futures are still pending, so {self._store.root} is kept; wait for them inside the block")
            elif succeeded:
                self._store.delete()
        finally:
            self._store.close()

    def _has_unfinished_futures(self) -> bool:
        states = (futures.get(key) for futures, keys in self._futures for key in keys)
        return any(state is not None and state.status == "pending" for state in states)
