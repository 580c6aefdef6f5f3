"""The state of the scheduler as the objects that Dask's scheduler has.

The classes are those of distributed, so that whatever reads them works. The difference
is that they are copies: a Snapshot has the state of one moment, reads each part of it
when that is first used, and refuses changes, which would have no effect.
"""

from __future__ import annotations

import contextlib
import uuid
import weakref
from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NoReturn

from distributed import scheduler as dask_scheduler
from distributed.core import Status
from distributed.utils import key_split, key_split_group

put = object.__setattr__


class ReadOnly:
    """Refuses changes, and computes missing attributes by the functions in lazy."""

    __slots__ = ()
    lazy: dict[str, Callable] = {}
    pickled: tuple[str, ...] = ()
    instead = "use the scheduler's methods"

    def __setattr__(self, name: str, value) -> None:
        raise AttributeError(
            f"cannot set {type(self).__name__}.{name} on a read-only copy of the scheduler's state; {self.instead}"
        )

    def __getattr__(self, name: str):
        function = self.lazy.get(name)
        if function is None:
            raise AttributeError(f"the gdask scheduler does not expose {type(self).__name__}.{name} to Python")
        value = function(self)
        put(self, name, value)
        return value

    def __reduce__(self):
        """A function may return what it found: its caller gets Dask's class without references."""
        plain = type(self).__mro__[2]
        return object.__new__, (plain,), (None, {name: getattr(self, name) for name in self.pickled})


class Record(dict[str, Any]):
    """The fields of a task at one moment. Reading one that is not known is an error."""

    def __missing__(self, name: str) -> NoReturn:
        raise RuntimeError(
            f"cannot read {name} of task {self['key']!r}: the gdask scheduler has moved on since this event; "
            "save the value in a hook for one of the task's own transitions"
        )

    def get(self, name: str, default: object = None) -> Any:
        return self[name]


@dataclass
class View:
    """What replaces the scheduler's current state during one call of update_graph, or one batch of transitions."""

    tasks: dict[Hashable, Record] = field(default_factory=dict)
    groups: dict[str, dict[str, Any]] = field(default_factory=dict)  # statistics by name
    earlier: Mapping[Hashable, Record] = field(default_factory=dict)  # tasks at their latest transitions
    current: Hashable = None  # the key whose transition is being reported

    # Only update_graph has these.
    pending: set[Hashable] = field(default_factory=set)  # keys that the scheduler does not have yet
    dependents: dict[Hashable, list[Hashable]] = field(default_factory=dict)  # the pending ones, by dependency
    restrictions: dict[Hashable, list[str]] = field(default_factory=dict)  # allowed workers that hooks have set

    def show(self, record: Record) -> None:
        self.tasks[record["key"]] = record
        self.groups[record["group"]] = record["group_statistics"]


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


def refuse_change() -> NoReturn:
    raise TypeError("cannot change a read-only copy of a task's field; use set_restrictions, or annotate the task in the client")


class TaskState(ReadOnly, dask_scheduler.TaskState):
    """A task. Its fields come in two parts, of which the second has the rarer ones."""

    __slots__ = ("_tasks", "_summary", "_details")
    instead = "use stimulus_retry, stimulus_cancel or set_restrictions"
    pickled = (
        "key", "_hash", "_state", "nbytes", "type", "priority", "annotations", "retries", "suspicious", "exception_text", "traceback_text",
    )

    def __init__(self, tasks: Tasks, key) -> None:
        put(self, "_tasks", tasks)
        put(self, "key", key)
        put(self, "_hash", hash(key))

    def __setattr__(self, name: str, value) -> None:
        if name != "worker_restrictions" or self.key not in self._tasks.view.pending:
            return super().__setattr__(name, value)
        self._tasks.snapshot.scheduler.set_restrictions({self.key: value})

    @property
    def state(self) -> str:
        return self._state

    def detail(self, name: str, default=None):
        return self._details.get(name, default)

    def refer(self, name: str) -> set[TaskState]:
        return set(map(self._tasks.refer, self.detail(name, ())))


class RunSpec:
    """Stands for a task's code. Plugins may test for it, to tell tasks from scattered values, but cannot look inside."""

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(
            f"cannot read TaskState.run_spec.{name}: the gdask scheduler does not decode tasks; use the task's key or annotations"
        )

    def __repr__(self) -> str:
        return "<run_spec, which the gdask scheduler does not decode>"

    def __reduce__(self) -> tuple:
        return type(...), ()  # the client may lack this module


def restrictions(t: TaskState, hosts: bool):
    """Dask keeps host names apart from workers, and replaces the names of workers by their addresses."""
    given = t.detail("worker_restrictions") or ()
    aliases = t._tasks.snapshot.aliases if any(":" not in w for w in given) else {}
    resolved = (aliases.get(w, w) for w in given)
    return frozenset(w for w in resolved if (":" not in w) == hosts) or None


def metadata(t: TaskState):
    """Workers send it with a result, and the scheduler does not keep it."""
    if "metadata" not in t._details and t.nbytes >= 0:
        raise AttributeError("the gdask scheduler has TaskState.metadata only in the hook for the task's transition to memory")
    return Watched(refuse_change, dict.get(t._details, "metadata"))


TaskState.lazy = {
    "_summary": lambda t: t._tasks.read_summary(t.key),
    "_details": lambda t: t._tasks.read_details(t.key),
    "_state": lambda t: t._summary["state"],
    "dependencies": lambda t: set(map(t._tasks.refer, t._summary["dependencies"])),
    "who_has": lambda t: t._tasks.snapshot.find_workers(t._summary["who_has"]),
    "processing_on": lambda t: t._tasks.snapshot.workers.get(t._summary["processing_on"]),
    "nbytes": lambda t: t._summary["nbytes"],
    "exception": lambda t: t.detail("exception") if t._state == "erred" else None,
    "traceback": lambda t: t.detail("traceback"),
    "exception_text": lambda t: t.detail("exception_text"),
    "traceback_text": lambda t: t.detail("traceback_text"),
    "exception_blame": lambda t: t._tasks.refer(k) if (k := t.detail("exception_blame")) is not None else None,
    "erred_on": lambda t: set(t.detail("erred_on") or ()),
    "dependents": lambda t: t.refer("dependents") | set(map(t._tasks.refer, t._tasks.view.dependents.get(t.key, ()))),
    "waiting_on": lambda t: t.refer("waiting_on"),
    "waiters": lambda t: t.refer("waiters"),
    "who_wants": lambda t: {c for i in t.detail("who_wants") or () if (c := t._tasks.snapshot.clients.get(i))},
    "priority": lambda t: tuple(t.detail("priority") or ()),
    "retries": lambda t: t.detail("retries", 0),
    "suspicious": lambda t: t.detail("suspicious", 0),
    "type": lambda t: t.detail("type") or None,
    "run_id": lambda t: t.detail("run_id"),
    "run_spec": lambda t: None if t.detail("pure_data") else RunSpec(),
    "actor": lambda t: t.detail("actor", False),
    "annotations": lambda t: Watched(refuse_change, t.detail("annotations")),
    "metadata": metadata,
    "group": lambda t: t._tasks.snapshot.group(t.key),
    "host_restrictions": lambda t: restrictions(t, hosts=True),
    "worker_restrictions": lambda t: restrictions(t, hosts=False),
    "resource_restrictions": lambda t: Watched(refuse_change, t.detail("resource_restrictions")) or None,
    "loose_restrictions": lambda t: t.detail("loose_restrictions", False),
}

SUMMARY = ("key", "state", "dependencies", "who_has", "processing_on", "nbytes")  # the columns of state_tasks


class Tasks(Mapping):
    """All tasks by key.

    A request to the scheduler asks for all tasks that were looked up since the last one,
    and for their dependencies, since those are mostly looked at next.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.view = snapshot.view
        self.known: dict[Any, TaskState] = {}
        self.listed: set | None = None  # the keys of all tasks
        self.rows: dict[Any, tuple] = {}  # the summaries as the scheduler has sent them
        self.details: dict[Any, dict | None] = {}  # None for a forgotten task
        self.without_summary: set = set()  # keys that the next request asks for
        self.without_details: set = set()
        self.limit = 1000  # of dependencies that are read along; grows with each request

    def refer(self, key) -> TaskState:
        """The task of a key that is known to exist."""
        t = self.known.get(key)
        if t is None:
            t = self.known[key] = TaskState(self, key)
            self.without_summary.add(key)
            self.without_details.add(key)
        return t

    def __reduce__(self):
        return dict, (self.items(),)

    def exists(self, key) -> bool:
        if key in self.view.tasks:  # as in Dask, a forgotten task remains during the hook for that transition
            return key == self.view.current or self.view.tasks[key]["state"] != "forgotten"
        if self.listed is not None and key not in self.view.earlier:
            return key in self.listed
        return self.refer(key)._state != "forgotten"

    def __getitem__(self, key) -> TaskState:
        if not self.exists(key):
            raise KeyError(key)
        return self.refer(key)

    def __contains__(self, key) -> bool:
        return self.exists(key)

    def __iter__(self) -> Iterator:
        return iter(self.read_keys())

    def __len__(self) -> int:
        return self.snapshot.summary["n_tasks"] + len(self.view.pending) if self.listed is None else len(self.listed)

    def values(self) -> list[TaskState]:  # at once, so that they are read together
        return list(map(self.refer, self.read_keys()))

    def items(self) -> list[tuple[Any, TaskState]]:
        return [(key, self.refer(key)) for key in self.read_keys()]

    def read_keys(self) -> set:
        if self.listed is None:
            self.listed = set(self.snapshot.ask("state_keys"))
            self.listed = set(filter(self.exists, self.listed | self.view.tasks.keys())) if self.view.tasks else self.listed
        return self.listed

    def read_summary(self, key) -> dict:
        if key in self.view.tasks:
            return self.view.tasks[key]
        if key not in self.rows:
            self.without_summary.add(key)
            wanted, self.without_summary = self.without_summary - self.rows.keys(), set()
            self.rows.update((k, (k, "forgotten", (), (), "", -1)) for k in wanted)
            for row in self.snapshot.ask("state_tasks", keys=list(wanted), limit=self.limit):
                self.rows[row[0]] = row
                self.without_summary.update(row[2])  # those beyond the limit come with the next request
            self.limit = min(8 * self.limit, 1 << 30)

        summary = dict(zip(SUMMARY, self.rows[key]))
        earlier = self.view.earlier.get(key)
        if earlier and earlier["state"] != summary["state"]:  # the scheduler is ahead of the hook
            return earlier
        if self.snapshot.in_hook and summary["state"] == "forgotten":
            return Record(key=key, state="forgotten")
        return summary

    def read_details(self, key) -> dict:
        if self.snapshot.in_hook and isinstance(summary := self.known[key]._summary, Record):
            return summary
        if key not in self.details:
            self.without_details.add(key)
            wanted, self.without_details = self.without_details, set()
            fields = self.snapshot.ask("state_details", keys=list(wanted))
            self.details.update((k, fields.get(k)) for k in wanted)
        return self.details[key] or self.view.earlier.get(key) or (Record(key=key) if self.snapshot.in_hook else {})


WORKER_FIELDS = (
    "name", "host", "pid", "nthreads", "memory_limit", "local_directory", "services", "versions", "nanny",
    "nbytes", "metrics", "last_seen", "resources", "used_resources", "server_id",
)  # fmt: skip
OTHER_WORKER_FIELDS = ("type", "id", "status", "occupancy", "unmanaged_old", "executing")


class WorkerState(ReadOnly, dask_scheduler.WorkerState):
    """A worker."""

    __slots__ = ("_snapshot", "_identity")
    instead = "use retire_workers, close_worker or add_resources"
    pickled = (*WORKER_FIELDS, "address", "status", "_hash", "extra", "_occupancy_cache", "_memory_unmanaged_old")

    def __init__(self, snapshot: Snapshot, address: str, identity: dict) -> None:
        put(self, "_snapshot", snapshot)
        put(self, "_identity", identity)
        put(self, "address", address)
        put(self, "status", Status.lookup[identity["status"]])
        put(self, "scheduler_ref", weakref.ref(snapshot.scheduler))
        put(self, "_hash", hash(identity["server_id"]))
        put(self, "_occupancy_cache", identity["occupancy"])
        for name in WORKER_FIELDS:
            put(self, name, identity[name])

    def __reduce__(self):
        """The copy that a caller gets has the keys of its tasks, since its repr counts them."""
        function, arguments, (state, fields) = super().__reduce__()
        fields["_has_what"] = dict.fromkeys(t.key for t in self.has_what)
        fields["processing"] = {t.key for t in self.processing}
        fields["executing"] = {t.key: seconds for t, seconds in self.executing.items()}
        return function, arguments, (state, fields)

    @property
    def occupancy(self) -> float:
        return self._occupancy_cache  # type: ignore[return-value]


def count_prefixes(w: WorkerState) -> dict[str, int]:
    counts: dict[str, int] = {}
    for t in w.processing:
        counts[key_split(t.key)] = counts.get(key_split(t.key), 0) + 1
    return counts


WorkerState.lazy = {
    "processing": lambda w: set(map(w._snapshot.tasks.refer, w._snapshot.processing.get(w.address, ()))),
    "_has_what": lambda w: dict.fromkeys(map(w._snapshot.tasks.refer, w._snapshot.has_what.get(w.address, ()))),
    "executing": lambda w: {w._snapshot.tasks.refer(key): seconds for key, seconds in w._identity["executing"].items()},
    "long_running": lambda w: {t for t in w.processing if t.detail("long_running")},
    "actors": lambda w: {t for t in w._has_what if t.actor},
    "task_prefix_count": count_prefixes,
    "extra": lambda w: {k: v for k, v in w._identity.items() if k not in (*WORKER_FIELDS, *OTHER_WORKER_FIELDS)},
    "bandwidth": lambda w: w.metrics.get("bandwidth", {}).get("total", 0),
    "time_delay": lambda w: 0.0,
    "_memory_unmanaged_old": lambda w: w._identity["unmanaged_old"],
}


def describe_hosts(workers: Mapping[str, WorkerState]) -> dict[str, dict]:
    """The workers and threads of each machine, as Dask's scheduler has them in host_info."""
    hosts: dict[str, dict] = {}
    for w in workers.values():
        host = hosts.setdefault(w.host, {"addresses": set(), "nthreads": 0, "last-seen": 0.0})
        host["addresses"].add(w.address)
        host["nthreads"] += w.nthreads
        host["last-seen"] = max(host["last-seen"], w.last_seen)
    return hosts


def describe_resources(workers: Mapping[str, WorkerState]) -> dict[str, dict[str, float]]:
    """How much of each resource each worker has, as Dask's scheduler has it in resources."""
    resources: dict[str, dict[str, float]] = {}
    for w in workers.values():
        for name, amount in w.resources.items():
            resources.setdefault(name, {})[w.address] = amount
    return resources


class TaskGroup(ReadOnly, dask_scheduler.TaskGroup):
    """The tasks with the same name and token."""

    __slots__ = ("_snapshot",)
    pickled = ("name", "prefix", "states", "nbytes_total", "start", "stop", "_size", "_duration_us", "span_id")

    def __init__(self, snapshot: Snapshot, name: str, prefix: TaskPrefix) -> None:
        put(self, "_snapshot", snapshot)
        put(self, "name", name)
        put(self, "prefix", prefix)

    def statistic(self, name: str, default):
        fields = self._snapshot.view.groups.get(self.name) or self._snapshot.statistics["groups"].get(self.name)
        if fields is None and self._snapshot.in_hook:
            raise RuntimeError(f"cannot read {name} of group {self.name!r}: the gdask scheduler has forgotten it since this event")
        return (fields or {}).get(name, default)


TaskGroup.lazy = {
    "states": lambda g: dict.fromkeys(dask_scheduler.ALL_TASK_STATES, 0) | g.statistic("states", {}),
    "nbytes_total": lambda g: g.statistic("nbytes_total", 0),
    "start": lambda g: g.statistic("start", 0.0),
    "stop": lambda g: g.statistic("stop", 0.0),
    "_size": lambda g: sum(g.states.values()),
    "_duration_us": lambda g: round(g.statistic("duration", 0) * 1e6),
    "_all_durations_us": lambda g: {"compute": g._duration_us},
    "dependencies": lambda g: {d.group for t in g._snapshot.tasks.values() if t.group is g for d in t.dependencies},
    "_types": lambda g: Counter(t.type for t in g._snapshot.tasks.values() if t.group is g and t.type),
    "span_id": lambda g: None,
}


class TaskPrefix(ReadOnly, dask_scheduler.TaskPrefix):
    """The tasks with the same name."""

    __slots__ = ("_snapshot",)
    pickled = ("name", "states", "nbytes_total", "duration_average", "max_exec_time", "suspicious", "state_counts", "_size", "_duration_us")

    def __init__(self, snapshot: Snapshot, name: str) -> None:
        put(self, "_snapshot", snapshot)
        put(self, "name", name)

    def statistic(self, name: str, default):
        return self._snapshot.statistics["prefixes"].get(self.name, {}).get(name, default)


TaskPrefix.lazy = {
    "_groups": lambda p: {g: None for g in p._snapshot.task_groups.values() if g.prefix is p},
    "states": lambda p: dict.fromkeys(dask_scheduler.ALL_TASK_STATES, 0) | sum((Counter(g.states) for g in p._groups), Counter()),
    "nbytes_total": lambda p: sum(g.nbytes_total for g in p._groups),
    "_size": lambda p: sum(p.states.values()),
    "_types": lambda p: sum((Counter(g._types) for g in p._groups), Counter()),
    "_all_durations_us": lambda p: {a: round(p.statistic(a, 0) * 1e6) for a in ("compute", "transfer")},
    "_duration_us": lambda p: sum(p._all_durations_us.values()),
    "duration_average": lambda p: p.statistic("duration_average", -1),
    "max_exec_time": lambda p: p.statistic("max_exec_time", -1),
    "suspicious": lambda p: p.statistic("suspicious", 0),
    "state_counts": lambda p: Counter(p.statistic("state_counts", {})),
}


class Snapshot:
    """The state of one moment. Each part is read when it is first used."""

    def __init__(self, scheduler) -> None:
        self.scheduler = scheduler
        self.ask = scheduler.calls.ask
        self.in_hook = scheduler.plugins.view is not None
        self.view: View = scheduler.plugins.view or View()
        self.tasks = Tasks(self)
        self.known_groups: dict[str, TaskGroup] = {}
        self.known_prefixes: dict[str, TaskPrefix] = {}

    def __getattr__(self, name: str):
        read = self.parts.get(name)
        if read is None:
            raise AttributeError(name)
        value = self.__dict__[name] = read(self)
        return value

    def read_workers(self) -> dict[str, WorkerState]:
        return {a: WorkerState(self, a, w) for a, w in sorted(self.ask("state_workers").items())}

    def find_workers(self, addresses) -> set[WorkerState]:
        return {w for a in addresses or () if (w := self.workers.get(a))}

    def read_clients(self) -> dict[str, dask_scheduler.ClientState]:
        clients = {}
        for name, fields in self.ask("state_clients").items():
            client = clients[name] = dask_scheduler.ClientState(name)
            client.last_seen = fields["since"]
            client.wants_what = set(map(self.tasks.refer, fields["wants_what"]))
        return clients

    def group(self, key) -> TaskGroup:
        """The group of a task, also when the scheduler has forgotten it already."""
        name = key_split_group(key)
        group = self.known_groups.get(name)
        if group is None:
            group = self.known_groups[name] = TaskGroup(self, name, self.prefix(key_split(key)))
        return group

    def prefix(self, name: str) -> TaskPrefix:
        prefix = self.known_prefixes.get(name)
        if prefix is None:
            prefix = self.known_prefixes[name] = TaskPrefix(self, name)
        return prefix

    def read_groups(self) -> dict[str, TaskGroup]:
        shown = {record["group"]: key for key, record in self.view.tasks.items()}
        groups = {name: self.group(key) for name, key in shown.items()}
        for name, fields in self.statistics["groups"].items():
            groups[name] = self.known_groups.setdefault(name, TaskGroup(self, name, self.prefix(fields["prefix"])))
        return groups

    def read_computations(self) -> deque[dask_scheduler.Computation]:
        return deque(map(self.computation, self.ask("state_computations")))

    def computation(self, fields: dict) -> dask_scheduler.Computation:
        c = dask_scheduler.Computation()
        c.start = fields["start"]
        c.id = uuid.uuid5(uuid.NAMESPACE_URL, f"{self.summary['id']}/{c.start}")  # the same each time
        c.groups = {self.task_groups.get(name) or TaskGroup(self, name, self.prefix(key_split(name))) for name in fields["groups"]}
        c.code.update(code for code in fields["code"] if code)
        for given in fields["annotations"]:
            c.annotations.update(given)
        return c

    def show(self, record: Record) -> None:
        """Show a task and its group as they were just after a transition."""
        self.view.show(record)
        forget_fields(self.tasks.known.get(record["key"]))
        forget_fields(self.known_groups.get(record["group"]))


def forget_fields(copy: ReadOnly | None) -> None:
    """Have the fields of a task or group read again when they are next used."""
    for name in () if copy is None else copy.lazy:
        with contextlib.suppress(AttributeError):  # it was not read yet
            object.__delattr__(copy, name)


Snapshot.parts = {
    "workers": Snapshot.read_workers,
    "clients": Snapshot.read_clients,
    "statistics": lambda s: s.ask("state_groups"),
    "task_groups": Snapshot.read_groups,
    "task_prefixes": lambda s: {p: s.prefix(p) for p in (*s.statistics["prefixes"], *(g.prefix.name for g in s.task_groups.values()))},
    "aliases": lambda s: {str(w.name): address for address, w in s.workers.items()},
    "computations": Snapshot.read_computations,
    "summary": lambda s: s.ask("state_summary"),
    "processing": lambda s: s.ask("processing"),
    "has_what": lambda s: s.ask("has_what"),
}
