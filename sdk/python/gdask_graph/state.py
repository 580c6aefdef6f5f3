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
from collections.abc import Callable, Iterator, Mapping
from typing import Any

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

    @property
    def state(self) -> str:
        return self._state

    def detail(self, name: str, default=None):
        return self._details.get(name, default)

    def refer(self, name: str) -> set[TaskState]:
        return set(map(self._tasks.refer, self.detail(name, ())))


def restrictions(t: TaskState):
    return set(t.detail("worker_restrictions") or ()) or None


TaskState.lazy = {
    "_summary": lambda t: t._tasks.read_summary(t.key),
    "_details": lambda t: t._tasks.read_details(t.key),
    "_state": lambda t: t._summary[1],
    "dependencies": lambda t: set(map(t._tasks.refer, t._summary[2])),
    "who_has": lambda t: t._tasks.snapshot.find_workers(t._summary[3]),
    "processing_on": lambda t: t._tasks.snapshot.workers.get(t._summary[4]),
    "nbytes": lambda t: t._summary[5],
    "exception": lambda t: t.detail("exception") if t._state == "erred" else None,
    "traceback": lambda t: t.detail("traceback"),
    "exception_text": lambda t: t.detail("exception_text"),
    "traceback_text": lambda t: t.detail("traceback_text"),
    "exception_blame": lambda t: t._tasks.refer(k) if (k := t.detail("exception_blame")) is not None else None,
    "erred_on": lambda t: set(t.detail("erred_on") or ()),
    "dependents": lambda t: t.refer("dependents"),
    "waiting_on": lambda t: t.refer("waiting_on"),
    "waiters": lambda t: t.refer("waiters"),
    "who_wants": lambda t: {c for i in t.detail("who_wants") or () if (c := t._tasks.snapshot.clients.get(i))},
    "priority": lambda t: tuple(t.detail("priority") or ()),
    "retries": lambda t: t.detail("retries", 0),
    "suspicious": lambda t: t.detail("suspicious", 0),
    "type": lambda t: t.detail("type") or None,
    "run_id": lambda t: t.detail("run_id"),
    "run_spec": lambda t: None if t.detail("pure_data") else ...,
    "actor": lambda t: t.detail("actor", False),
    "annotations": lambda t: t.detail("annotations") or {},
    "metadata": lambda t: {},
    "group": lambda t: t._tasks.snapshot.group(t.key),
    "host_restrictions": lambda t: None,
    "worker_restrictions": restrictions,
    "resource_restrictions": lambda t: t.detail("resource_restrictions") or None,
    "loose_restrictions": lambda t: t.detail("loose_restrictions", False),
    "has_lost_dependencies": lambda t: False,
}


class Tasks(Mapping):
    """All tasks by key.

    A request to the scheduler asks for all tasks that were looked up since the last one,
    and for their dependencies, since those are mostly looked at next.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.known: dict[Any, TaskState] = {}
        self.listed: set | None = None  # the keys of all tasks
        self.rows: dict[Any, tuple] = {}  # the summaries as the scheduler has sent them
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
        if key in self.snapshot.transitions:
            return True
        if self.listed is not None:
            return key in self.listed
        return self.refer(key)._summary[1] != "forgotten"

    def __getitem__(self, key) -> TaskState:
        if not self.exists(key):
            raise KeyError(key)
        return self.refer(key)

    def __contains__(self, key) -> bool:
        return self.exists(key)

    def __iter__(self) -> Iterator:
        return iter(self.read_keys())

    def __len__(self) -> int:
        return self.snapshot.summary["n_tasks"] if self.listed is None else len(self.listed)

    def values(self) -> list[TaskState]:  # at once, so that they are read together
        return list(map(self.refer, self.read_keys()))

    def items(self) -> list[tuple[Any, TaskState]]:
        return [(key, self.refer(key)) for key in self.read_keys()]

    def read_keys(self) -> set:
        if self.listed is None:
            self.listed = set(self.snapshot.ask("state_keys"))
        return self.listed

    def read_summary(self, key) -> tuple:
        if key not in self.rows:
            self.without_summary.add(key)
            wanted, self.without_summary = self.without_summary - self.rows.keys(), set()
            self.rows.update((k, (k, "forgotten", (), (), "", -1)) for k in wanted)
            for row in self.snapshot.ask("state_tasks", keys=list(wanted), limit=self.limit):
                self.rows[row[0]] = row
                self.without_summary.update(row[2])  # those beyond the limit come with the next request
            self.limit = min(8 * self.limit, 1 << 30)
        return self.snapshot.at_transition(self.rows[key])

    def read_details(self, key) -> dict:
        self.without_details.add(key)
        wanted, self.without_details = self.without_details, set()
        fields = self.snapshot.ask("state_details", keys=list(wanted))
        for k in wanted:
            put(self.known[k], "_details", fields.get(k, {}))
        return self.known[key]._details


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
        return self._snapshot.statistics["groups"].get(self.name, {}).get(name, default)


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
        self.tasks = Tasks(self)
        # State and further fields of tasks whose transition a plugin is just told. The
        # scheduler is ahead of that and may have forgotten them.
        self.transitions: dict[Any, tuple[str, dict]] = {}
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
        for name, fields in self.statistics["groups"].items():
            if name not in self.known_groups:
                self.known_groups[name] = TaskGroup(self, name, self.prefix(fields["prefix"]))
        return {name: self.known_groups[name] for name in self.statistics["groups"]}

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

    def start_transition(self, key, finish: str, fields: dict) -> None:
        """Show a task as it was just after a transition."""
        self.transitions[key] = (finish, fields)
        if (t := self.tasks.known.get(key)) is not None:
            for name in ("_summary", "_state", "nbytes", "who_has", "processing_on", "exception"):
                with contextlib.suppress(AttributeError):  # it was not read yet
                    object.__delattr__(t, name)

    def at_transition(self, row: tuple) -> tuple:
        """The summary of a task, with the state that a plugin is being told."""
        known = self.transitions.get(row[0])
        if known is None:
            return row
        finish, fields = known
        key, _, dependencies, who_has, processing_on, nbytes = row
        if finish == "memory":
            who_has = who_has or (fields["worker"],) if "worker" in fields else who_has
        return key, finish, dependencies, who_has, processing_on, fields.get("nbytes", nbytes)


Snapshot.parts = {
    "workers": Snapshot.read_workers,
    "clients": Snapshot.read_clients,
    "statistics": lambda s: s.ask("state_groups"),
    "task_groups": Snapshot.read_groups,
    "task_prefixes": lambda s: {name: s.prefix(name) for name in s.statistics["prefixes"]},
    "computations": Snapshot.read_computations,
    "summary": lambda s: s.ask("state_summary"),
    "processing": lambda s: s.ask("processing"),
    "has_what": lambda s: s.ask("has_what"),
}
