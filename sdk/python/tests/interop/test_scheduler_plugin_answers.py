"""Scheduler plugins get the same answers from gdask's scheduler as from Dask's."""

import contextlib
import json
import os
import sys
from collections.abc import Callable, Iterator
from operator import add, neg, truediv
from typing import Any

import dask
import pytest
from distributed import Client, SchedulerPlugin, get_worker, wait
from distributed.diagnostics.graph_layout import GraphLayout
from distributed.diagnostics.progress import AllProgress, GroupTiming

from conftest import START, Cluster, Process, reserve_port, until


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """These tests count all tasks and add resources to workers, so they do not share a cluster with others."""
    own = Cluster()
    yield own
    own.close()


@pytest.fixture(scope="module")
def dask_address() -> Iterator[str]:
    port = reserve_port()
    address = f"tcp://127.0.0.1:{port}"
    command = (sys.executable, "-m", "distributed.cli.dask_scheduler", "--host", "127.0.0.1", "--port", str(port), "--no-dashboard")
    processes = [Process("dask", *command, "--dashboard-address", "127.0.0.1:0")]
    try:
        worker = (sys.executable, "-m", "distributed.cli.dask_worker", address, "--nthreads", "1", "--no-nanny", "--no-dashboard")
        processes += [Process(name, *worker, "--host", "127.0.0.1", "--name", name) for name in ("bare", "nursed")]
        yield address
    finally:
        for process in reversed(processes):
            process.stop()


@pytest.fixture
def compare(cluster: Cluster, dask_address: str) -> Callable[[Callable[[Client], Any]], Any]:
    """Run a scenario with both schedulers, and return the result on which they agree."""

    def run(scenario: Callable[[Client], Any]) -> Any:
        results = []
        for address in (dask_address, cluster.address):
            with Client(address, timeout=START) as client:
                client.wait_for_workers(2, timeout=START)
                await_no_tasks(client)
                results.append(scenario(client))
        assert results[1] == results[0]
        return results[0]

    return run


def count_tasks(client: Client) -> Any:
    return client.run_on_scheduler(lambda dask_scheduler: len(dask_scheduler.tasks))


def await_no_tasks(client: Client) -> None:
    until(lambda: count_tasks(client) == 0, what="all tasks to be forgotten")


class Observer(SchedulerPlugin):
    name = "observer"

    def start(self, scheduler: Any) -> None:
        self.scheduler = scheduler
        self.seen: list[Any] = []


@contextlib.contextmanager
def observing(client: Client, plugin: Observer) -> Iterator[list[Any]]:
    """Yield a list that gets what the plugin has seen once all tasks are forgotten."""
    seen: list[Any] = []
    client.register_plugin(plugin)
    try:
        yield seen
        await_no_tasks(client)
        seen += client.run_on_scheduler(lambda dask_scheduler: dask_scheduler.plugins["observer"].seen)
    finally:
        client.unregister_scheduler_plugin("observer")


def keys(tasks: Any) -> list[Any]:
    return sorted(t.key for t in tasks or ())


def annotations_of(task: Any) -> str:
    """As JSON, because gdask turns lists into tuples."""
    return json.dumps(task.annotations or {}, sort_keys=True)


def where(*_: object) -> str:
    return str(get_worker().name)


def chain(n: int) -> Any:
    with dask.annotate(team="a", retries=2, priority=3, workers=["bare"]):
        first = dask.delayed(neg)(n, dask_key_name=(f"first-{n}", 0))
    with dask.annotate(team="b", workers=["bare"]):
        return dask.delayed(add)(first, 1, dask_key_name=f"second{n}")


class Billing(Observer):
    def transition(self, key: Any, start: str, finish: str, *args: Any, **kwargs: Any) -> None:
        if finish not in ("processing", "memory", "erred", "forgotten"):
            return  # the schedulers may take different paths between these

        self.scheduler.log_event("billing", 1)  # a request must not end the view of the past
        t = self.scheduler.tasks[key]
        group = self.scheduler.task_groups[t.group.name]
        row = {
            "annotations": annotations_of(t),
            "names": (t.state, t.group.name, t.prefix.name, group.prefix.name, t.prefix.name in self.scheduler.task_prefixes),
            "group": (group.states[finish], group.nbytes_total),
            "settings": (t.priority[0], t.retries, {self.scheduler.workers[a].name for a in t.worker_restrictions or ()}),
            "dependencies": keys(t.dependencies),
            "result": (t.nbytes, t.type, [w.name for w in t.who_has or ()]),
            "worker": t.processing_on and t.processing_on.name,
        }
        if finish in ("processing", "memory"):
            row["inputs"] = [(d.state, d.nbytes, d.annotations["team"], [w.name for w in d.who_has]) for d in t.dependencies]
        if finish == "erred":
            row["error"] = (t.exception_text, kwargs["exception_text"], t.exception_blame.key)
        self.seen.append(((str(key), finish), row))


def test_transition_sees_fields_of_released_tasks(compare: Any) -> None:
    def scenario(client: Client) -> Any:
        with observing(client, Billing()) as seen:
            for n in range(10):
                client.compute(chain(n), optimize_graph=False).result(START)
            wait(client.submit(truediv, 1, 0, key="broken", workers=["bare"]))
        return dict(seen)

    assert len(compare(scenario)) == 10 * 2 * 3 + 3


class Counter(Observer):
    def transition(self, key: Any, start: str, finish: str, *args: Any, **kwargs: Any) -> None:
        if finish in ("waiting", "forgotten"):
            self.seen.append((key, finish, self.scheduler.tasks[key].annotations["team"]))


def test_transition_misses_nothing_of_large_graph(compare: Any) -> None:
    def scenario(client: Client) -> Any:
        with observing(client, Counter()) as seen, dask.annotate(team="a"):
            futures = client.map(neg, range(1500), workers=["127.0.0.1:1"])
            until(lambda: count_tasks(client) == 1500, what="the graph")
            del futures
        return set(seen)

    assert len(compare(scenario)) == 2 * 1500


def test_diagnostics_plugins(compare: Any) -> None:
    def install(dask_scheduler: Any) -> None:
        AllProgress(dask_scheduler)
        dask_scheduler.add_plugin(GraphLayout(dask_scheduler), name="layout")
        dask_scheduler.add_plugin(GroupTiming(dask_scheduler), name="timing")

    def look(dask_scheduler: Any) -> Any:
        layout, progress, timing = (dask_scheduler.plugins[name] for name in ("layout", "all-progress", "timing"))
        in_memory = {prefix: sorted(found) for prefix, found in progress.state["memory"].items() if found}
        return layout.x, layout.y, set(layout.index_edge), dict(progress.nbytes), in_memory, sorted(timing.compute)

    def scenario(client: Client) -> Any:
        client.run_on_scheduler(install)
        try:
            second = client.compute(chain(1), optimize_graph=False)
            third = client.submit(neg, second, key="third")
            wait(third)
            held = client.run_on_scheduler(look)
            del second, third
            await_no_tasks(client)
            return held, client.run_on_scheduler(look)
        finally:
            for name in ("layout", "all-progress", "timing"):
                client.unregister_scheduler_plugin(name)

    held, released = compare(scenario)
    assert held[0]["third"] == 2 and released[:3] == ({}, {}, set())


class GraphReader(Observer):
    def update_graph(self, scheduler: Any, *, client: str, tasks: Any, annotations: Any, priority: Any, **kwargs: Any) -> None:
        rows = {}
        for key in tasks:
            t = scheduler.tasks[key]
            rows[key] = (
                t.state, annotations_of(t), keys(t.dependencies), keys(t.dependents), t.priority[0], t.priority == priority[key],
                t.retries, {scheduler.workers[a].name for a in t.worker_restrictions or ()}, t.host_restrictions,
                t.loose_restrictions, t.resource_restrictions, t.nbytes, [c.client_key == client for c in t.who_wants or ()],
                t.prefix.name, scheduler.task_groups[t.group.name].states["released"],
            )  # fmt: skip
        self.seen.append((rows, sorted(annotations), annotations.get("team"), kwargs["keys"]))
        self.seen.append((len(scheduler.tasks), sorted(map(str, scheduler.tasks))))


def test_update_graph_sees_new_tasks(compare: Any) -> None:
    def scenario(client: Client) -> Any:
        async def add_gpu(dask_worker: Any) -> None:
            await dask_worker.set_resources(GPU=1)

        client.run(add_gpu)
        with observing(client, GraphReader()) as seen:
            second = client.compute(chain(1), optimize_graph=False)
            wait(second)
            third = client.submit(neg, second, key="third", workers=["somehost"], allow_other_workers=True, resources={"GPU": 1})
            wait(third)
            del second, third
        return seen

    assert len(compare(scenario)) == 4


class Pin(Observer):
    def __init__(self, how: str) -> None:
        self.how = how

    def update_graph(self, scheduler: Any, *, tasks: Any, **kwargs: Any) -> None:
        address = scheduler.aliases["nursed"]
        scheduler.log_event("pinning", len(tasks))
        if self.how == "assign":
            for key in tasks:
                scheduler.tasks[key].worker_restrictions = {address}
        else:
            scheduler.set_restrictions({key: {address} for key in tasks})

        self.seen.append(all(scheduler.tasks[key].worker_restrictions == {address} for key in tasks))
        if self.how == "raise":
            raise RuntimeError("the hook is broken")


@pytest.mark.parametrize("how", ["call", "assign", "raise"])
def test_update_graph_places_tasks(compare: Any, how: str) -> None:
    def scenario(client: Client) -> Any:
        with observing(client, Pin(how)) as seen:
            places = client.gather(client.map(where, range(20)))
            places.append(client.submit(where, workers=["bare"], key=("elsewhere", 1)).result(START))
        return places, seen

    assert compare(scenario) == (["nursed"] * 21, [True, True])


class Meddler(Observer):
    def update_graph(self, scheduler: Any, *, tasks: Any, **kwargs: Any) -> None:
        self.task = t = scheduler.tasks[tasks[0]]
        self.attempt(lambda: setattr(t, "priority", (0, 0, 0)))
        self.attempt(lambda: t.worker_restrictions.add("other"))
        self.attempt(lambda: t.annotations.update(team="b"))
        self.attempt(lambda: scheduler.set_restrictions({"unknown": None}))

    def transition(self, key: Any, start: str, finish: str, *args: Any, **kwargs: Any) -> None:
        if finish == "forgotten":
            self.attempt(lambda: setattr(self.task, "worker_restrictions", None))
            self.attempt(lambda: self.scheduler.tasks[key].metadata)
            self.attempt(lambda: self.scheduler.tasks.refer("long-gone").annotations)

    def attempt(self, action: Callable[[], object]) -> None:
        try:
            self.seen.append(action())
        except Exception as e:
            self.seen.append(type(e).__name__)


def test_unsupported_changes_and_reads_raise(client: Client) -> None:
    await_no_tasks(client)
    with observing(client, Meddler()) as seen:
        client.submit(neg, 1, workers=["bare"]).result(START)
    assert seen == ["AttributeError", "AttributeError", "TypeError", "KeyError", "AttributeError", "AttributeError", "RuntimeError"]


class Crash(Observer):
    def update_graph(self, scheduler: Any, *, keys: Any, **kwargs: Any) -> None:
        if "fatal" in keys:
            os._exit(3)


def test_update_graph_crash_fails_graph(client: Client) -> None:
    with observing(client, Crash()):
        with pytest.raises(RuntimeError, match="update_graph hook did not finish"):
            client.submit(neg, 1, key="fatal").result(START)
        assert client.submit(neg, 1).result(START) == -1
