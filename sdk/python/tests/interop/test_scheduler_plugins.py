"""Tests for client-supplied Python code that runs in the scheduler, as it does in Dask."""

import os
import pathlib
import signal
import threading
import time
import types
import zipfile

import pytest
from distributed import Client, Event, SchedulerPlugin, get_client, wait
from distributed.diagnostics.plugin import Environ, PipInstall, UploadDirectory
from tornado.ioloop import PeriodicCallback

from conftest import ALL_HAVE_NANNIES, START, Cluster, start_scheduler, until


def scheduler(client: Client, function, *args):
    return client.run_on_scheduler(function, *args)


def test_run_on_scheduler_reads_state(client):
    futures = client.map(lambda i: bytes(1000 + i), range(4), key="sized")
    total = client.submit(lambda parts: sum(map(len, parts)), futures, key="total")
    wait(total)

    def look(dask_scheduler):
        total = dask_scheduler.tasks["total"]
        [client] = total.who_wants
        return {
            "address": dask_scheduler.address,
            "host": (dask_scheduler.ip, dask_scheduler.port),
            "count": (dask_scheduler.n_tasks, dask_scheduler.resources, dask_scheduler.time_started > 0),
            "threads": dask_scheduler.total_nthreads,
            "names": {w.name for w in dask_scheduler.workers.values()},
            "memory": min(w.memory.process for w in dask_scheduler.workers.values()),
            "nbytes": sum(t.nbytes for t in total.dependencies),
            "holders": {w.address for t in total.dependencies for w in t.who_has},
            "held": {t.key for w in dask_scheduler.workers.values() for t in w.has_what},
            "client": client.client_key,
            "dependents": {t.key for d in total.dependencies for t in d.dependents},
            "state": (total.state, total.processing_on, total.exception, total.type, total.prefix.name, total.group.name),
            "states": dask_scheduler.task_groups["total"].states["memory"],
            "status": dask_scheduler.get_task_status(["total", "nobody"]),
            "unknown": ("nobody" in dask_scheduler.tasks, dask_scheduler.tasks.get("nobody")),
            "nanny": {w.nanny is None for w in dask_scheduler.workers.values()},
            "story": [(t.start, t.finish) for t in dask_scheduler.story("total")],
            "hosts": {host: (info["nthreads"], info["addresses"]) for host, info in dask_scheduler.host_info.items()},
        }

    seen = scheduler(client, look)
    workers = set(client.scheduler_info(n_workers=-1)["workers"])
    assert seen["address"] == client.scheduler.address and seen["threads"] == 2
    assert "tcp://{}:{}".format(*seen["host"]) == seen["address"] and seen["count"] == (5, {}, True)
    assert seen["names"] == {"bare", "nursed"} and seen["memory"] > 1 << 20
    assert seen["nbytes"] > 4000 and seen["holders"] <= workers
    assert {f.key for f in futures} | {"total"} <= seen["held"]
    assert seen["client"] == client.id and seen["dependents"] == {"total"}
    assert seen["state"] == ("memory", None, None, "int", "total", "total") and seen["states"] == 1
    assert seen["status"] == {"total": "memory", "nobody": None} and seen["unknown"] == (False, None)
    assert seen["story"][0] == ("released", "waiting") and seen["story"][-1] == ("processing", "memory")
    assert seen["nanny"] == {not ALL_HAVE_NANNIES, False} and seen["hosts"] == {"127.0.0.1": (2, workers)}


def test_run_on_scheduler_reads_limits_and_processing(client):
    def look(dask_scheduler):
        running = {t.key: seconds for w in dask_scheduler.workers.values() for t, seconds in w.executing.items()}
        return dask_scheduler.allowed_failures, dask_scheduler.idle_timeout, dask_scheduler.worker_ttl, running

    assert scheduler(client, look) == (3, None, 300, {})
    release = Event("release-slow", client)
    future = client.submit(lambda: Event("release-slow").wait(), key=("slow", 0))
    until(lambda: scheduler(client, look)[3].get(("slow", 0), 0) > 0, what="a heartbeat with the running task")
    workers = scheduler(client, lambda dask_scheduler: list(dask_scheduler.workers.values()))
    assert [key for w in workers for key in w.executing] == [("slow", 0)]
    release.set()
    assert future.result(START)


def test_run_on_scheduler_results_and_errors(client):
    [worker, *_] = scheduler(client, lambda dask_scheduler: list(dask_scheduler.workers.values()))
    assert worker.nthreads == 1 and worker.status.name == "running" and worker.address in repr(worker)
    with pytest.raises(ZeroDivisionError):
        scheduler(client, lambda: 1 / 0)
    with pytest.raises(AttributeError, match="stream_comms.*broadcast"):
        scheduler(client, lambda dask_scheduler: dask_scheduler.stream_comms)
    with pytest.raises(AttributeError, match="cannot set .* on a read-only copy"):

        def change(dask_scheduler):
            next(iter(dask_scheduler.workers.values())).nthreads = 5

        scheduler(client, change)


def test_run_on_scheduler_calls_methods(client):
    async def act(dask_scheduler):
        dask_scheduler.log_event("from-python", {"n": 1})
        pids = await dask_scheduler.broadcast(msg={"op": "identity"})
        return dask_scheduler.get_events("from-python")[-1][1], len(pids), len(dask_scheduler.get_logs())

    event, answers, lines = scheduler(client, act)
    assert event == {"n": 1} and answers == 2 and lines > 0
    assert client.get_events("from-python")[-1][1] == {"n": 1}


def test_user_code_on_main_thread(client, tmp_path):
    def install():
        signal.signal(signal.SIGUSR1, signal.signal(signal.SIGUSR1, signal.SIG_IGN))
        return threading.current_thread() is threading.main_thread()

    assert scheduler(client, install)

    module = tmp_path / "sets_a_handler.py"
    module.write_text("import signal\nsignal.signal(signal.SIGUSR2, signal.SIG_DFL)\nvalue = 5\n")

    class Imports:
        """Imports the module in the process that reads the graph, and is a plain number from then on."""

        def __reduce__(self):
            return eval, (f"__import__('runpy').run_path({str(module)!r})['value']",)

    assert client.submit(abs, Imports(), key="imported").result(START) == 5


class Recorder(SchedulerPlugin):
    name = "recorder"

    def __init__(self):
        self.calls = []

    async def start(self, scheduler):
        self.scheduler = scheduler
        self.calls.append(("start", len(scheduler.workers)))

    def update_graph(self, scheduler, *, client, keys, tasks, annotations, priority, stimulus_id, **kwargs):
        self.calls.append(("update_graph", client, set(keys), sorted(tasks), annotations, sorted(priority)))

    def transition(self, key, start, finish, *args, stimulus_id, **kwargs):
        task = self.scheduler.tasks[key]
        startstops = kwargs.get("startstops", ())
        self.calls.append(("transition", key, start, finish, task.state, task.prefix.name, kwargs.get("worker"), len(startstops)))

    def add_client(self, scheduler, client):
        self.calls.append(("add_client", client))

    def remove_client(self, scheduler, client):
        self.calls.append(("remove_client", client))

    def log_event(self, topic, msg):
        if topic == "mine":
            self.calls.append(("log_event", msg))

    async def add_worker(self, scheduler, worker):
        self.calls.append(("add_worker", scheduler.workers[worker].name))

    def remove_worker(self, scheduler, worker, *, stimulus_id, **kwargs):
        self.calls.append(("remove_worker", worker in scheduler.workers))

    def restart(self, scheduler):
        self.calls.append(("restart",))


def recorded(client, kind):
    calls = scheduler(client, lambda dask_scheduler: dask_scheduler.plugins["recorder"].calls)
    return [c[1:] for c in calls if c[0] == kind]


def test_plugin_receives_events(cluster, client):
    client.register_plugin(Recorder())
    try:
        assert recorded(client, "start") == [(2,)]
        result = client.submit(lambda: 1, key="seen", priority=7, pure=False)
        assert result.result() == 1
        # No need to wait: as in Dask, the plugin is notified before the result arrives.
        transitions = [t for t in recorded(client, "transition") if t[0] == "seen"]
        assert transitions[-1][1:5] == ("processing", "memory", "memory", "seen")
        assert transitions[-1][5].startswith("tcp://") and transitions[-1][6] > 0
        [graph] = recorded(client, "update_graph")
        assert graph == (client.id, {"seen"}, ["seen"], {"priority": {"seen": 7}}, ["seen"])
        del result
        until(lambda: any((t[0], t[2]) == ("seen", "forgotten") for t in recorded(client, "transition")))
        client.log_event("mine", "hello")
        until(lambda: recorded(client, "log_event") == [("hello",)])
        with Client(cluster.address, set_as_default=False) as other:
            assert (other.id,) in recorded(client, "add_client")
        until(lambda: (other.id,) in recorded(client, "remove_client"))
        client.restart_workers([a for a, w in client.scheduler_info(n_workers=-1)["workers"].items() if w["name"] == "nursed"])
        until(lambda: recorded(client, "add_worker") == [("nursed",)])
        assert recorded(client, "remove_worker") == [(False,)]
    finally:
        client.unregister_scheduler_plugin("recorder")
    assert scheduler(client, lambda dask_scheduler: "recorder" in dask_scheduler.plugins) is False
    with pytest.raises(ValueError, match="recorder"):
        client.unregister_scheduler_plugin("recorder")


class Answering(SchedulerPlugin):
    """A plugin that handles requests, like the one behind DataFrame.analyze."""

    name = "answering"

    async def start(self, scheduler):
        self.scheduler = scheduler
        scheduler.handlers["count_workers"] = self.count

    async def count(self, comm, factor: int):
        return factor * len(await self.scheduler.broadcast(msg={"op": "identity"}))


def test_plugin_handles_requests(client):
    client.register_plugin(Answering())
    assert client.sync(client.scheduler.count_workers, factor=10) == 20
    scheduler(client, lambda dask_scheduler: dask_scheduler.handlers.pop("count_workers") and None)
    with pytest.raises(Exception, match="no operation \"count_workers\""):
        client.sync(client.scheduler.count_workers, factor=10)
    client.unregister_scheduler_plugin("answering")


def test_handler_override_reported(client):
    scheduler(client, lambda dask_scheduler: dask_scheduler.handlers.update(who_has=len))
    scheduler(client, lambda dask_scheduler: dask_scheduler.handlers.pop("who_has") and None)
    assert "built-in operations cannot be replaced" in str(client.get_scheduler_logs())


def test_extension_keeps_state(client):
    class Counter:
        def __init__(self, scheduler):
            self.count = 0
            scheduler.handlers.update(counter_add=self.add)
            scheduler.handlers.setdefault("counter_divide", self.divide)

        def add(self, comm, n):
            self.count += n
            return self.count

        async def divide(self, n):
            return self.count / n

    def install(dask_scheduler):
        if "counter" not in dask_scheduler.extensions:
            dask_scheduler.extensions["counter"] = Counter(dask_scheduler)

    def add(n):
        c = get_client()
        return c.sync(c.scheduler.counter_add, n=n)

    for n, total in (3, 3), (5, 8):
        scheduler(client, install)
        assert client.submit(add, n).result(START) == total
    assert client.sync(client.scheduler.counter_divide, n=2) == 4
    with pytest.raises(ZeroDivisionError):
        client.sync(client.scheduler.counter_divide, n=0)
    assert scheduler(client, lambda dask_scheduler: dask_scheduler.extensions.pop("counter").count) == 8
    with pytest.raises(KeyError, match="'stealing'.*built-in extensions"):
        scheduler(client, lambda dask_scheduler: dask_scheduler.extensions["stealing"])


def test_stream_handlers_preserve_order(client):
    def install(dask_scheduler):
        seen = dask_scheduler.extensions["notes"] = {}

        async def from_worker(worker, n):
            seen.setdefault(worker, []).append(n)

        def from_client(client, n):
            assert n > 0
            seen.setdefault(client, []).append(n)

        dask_scheduler.stream_handlers.update({"client-note": from_client, "worker-note": from_worker})

    def send(dask_worker):
        for n in range(1, 20):
            dask_worker.batched_send({"op": "worker-note", "n": n})

    scheduler(client, install)
    for n in range(20):  # the handler fails for the first, which must not affect the rest
        client._send_to_scheduler({"op": "client-note", "n": n})
    workers = () if os.environ.get("GDASK_TESTED_CLASS") == "python" else client.run(send)  # that class has no such stream
    expected = {sender: list(range(1, 20)) for sender in (client.id, *workers)}
    until(lambda: scheduler(client, lambda dask_scheduler: dask_scheduler.extensions["notes"]) == expected, what="all messages")


def test_run_on_scheduler_idle_since(client):
    def idle_since():
        return scheduler(client, lambda dask_scheduler: dask_scheduler.idle_since)

    future = client.submit(abs, 1, workers=["nobody"], pure=False)
    until(lambda: idle_since() is None, what="the task to wait for a worker")
    future.cancel()
    until(idle_since, what="the scheduler to become idle")
    assert idle_since() <= time.time()


def test_shutdown_stops_extensions_and_services(tmp_path):
    def install(dask_scheduler):
        ticked = (tmp_path / "ticked").touch
        dask_scheduler.extensions["mine"] = types.SimpleNamespace(teardown=(tmp_path / "extension").touch)
        dask_scheduler.services["mine"] = types.SimpleNamespace(port=1234, stop=(tmp_path / "service").touch)
        dask_scheduler.periodic_callbacks["mine"] = PeriodicCallback(ticked, 10)
        dask_scheduler.start_periodic_callbacks()

    process = start_scheduler("--dashboard-address", "127.0.0.1:0")
    try:
        with Client(process.address, timeout=START, set_as_default=False) as client:
            scheduler(client, install)
            ports = scheduler(client, lambda dask_scheduler: {name: s.port for name, s in dask_scheduler.services.items()})
            assert ports == {"dashboard": client.scheduler_info()["services"]["dashboard"], "mine": 1234}
            text, service = scheduler(client, lambda dask_scheduler: (f"{(s := dask_scheduler.services['dashboard'])}", s))
            assert int(text) == service == service.port == ports["dashboard"]
            until((tmp_path / "ticked").exists, what="the periodic callback")
    finally:
        process.stop()
    assert sorted(p.name for p in tmp_path.iterdir()) == ["extension", "service", "ticked"]


def test_plugin_idempotent(client):
    class Once(SchedulerPlugin):
        name, idempotent = "once", True

        def __init__(self, n):
            self.n = n

    client.register_plugin(Once(1))
    client.register_plugin(Once(2))
    assert scheduler(client, lambda dask_scheduler: dask_scheduler.plugins["once"].n) == 1
    client.unregister_scheduler_plugin("once")


def test_plugin_start_error(client):
    class Broken(SchedulerPlugin):
        name = "broken"

        async def start(self, scheduler):
            raise RuntimeError("no disk")

    with pytest.raises(RuntimeError, match="no disk"):
        client.register_plugin(Broken())
    assert scheduler(client, lambda dask_scheduler: "broken" in dask_scheduler.plugins) is False


def test_plugin_process_crash_reported_and_recovered(client, tmp_path):
    module = tmp_path / "uploaded_constant.py"
    module.write_text("value = 42\n")
    client.upload_file(str(module))
    client.register_plugin(Recorder())
    try:
        first = scheduler(client, os.getpid)
        with pytest.raises(Exception, match="process exited: .*3"):
            scheduler(client, os._exit, 3)
        assert client.submit(lambda: 5, pure=False).result(START) == 5  # the graph reader has recovered

        def look(dask_scheduler):
            import uploaded_constant

            return os.getpid(), uploaded_constant.value, "recorder" in dask_scheduler.plugins

        second, value, registered = scheduler(client, look)
        assert second != first and value == 42 and registered
        client.submit(lambda: 6, key="after", pure=False).result(START)
        assert any(t[0] == "after" for t in recorded(client, "transition"))
    finally:
        client.unregister_scheduler_plugin("recorder")


def test_run_on_scheduler_does_not_block_graphs(cluster, client, tmp_path):
    started, gate = tmp_path / "started", tmp_path / "go"

    def block():
        started.touch()
        while not gate.exists():
            time.sleep(0.01)

    with Client(cluster.address, set_as_default=False) as other:
        thread = threading.Thread(target=other.run_on_scheduler, args=(block,))
        thread.start()
        try:
            until(started.exists, what="the start of the function")
            assert client.submit(lambda: 1, pure=False).result(START) == 1
            assert thread.is_alive(), "the function returned before it was released"
        finally:
            gate.touch()
            thread.join(START)
        assert not thread.is_alive()


@pytest.fixture
def wheel(tmp_path):
    """Build a wheel that pip can install offline."""
    path = tmp_path / "gdask_interop_dummy-1.0-py3-none-any.whl"
    info = "gdask_interop_dummy-1.0.dist-info/"
    with zipfile.ZipFile(path, "w") as z:
        z.writestr("gdask_interop_dummy.py", "value = 'installed'\n")
        z.writestr(info + "METADATA", "Metadata-Version: 2.1\nName: gdask-interop-dummy\nVersion: 1.0\n")
        z.writestr(info + "WHEEL", "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        z.writestr(info + "RECORD", "")
    return path


@pytest.mark.parametrize("restart", [False, True])
def test_pip_install(client, wheel, tmp_path, restart):
    target = tmp_path / "installed"
    options = ["--no-deps", "--no-index", "--upgrade", "--target", str(target)]
    plugin = PipInstall([str(wheel)], pip_options=options, restart_workers=restart)
    client.register_plugin(plugin)
    assert (target / "gdask_interop_dummy.py").exists()
    client.wait_for_workers(2, timeout=START)
    client.unregister_scheduler_plugin(plugin.name)


def test_pip_install_reports_failures(client, tmp_path):
    with pytest.raises(RuntimeError, match="pip install failed"):
        client.register_plugin(PipInstall([str(tmp_path / "nothing")], pip_options=["--no-index"]))


@pytest.mark.parametrize("restart", [False, True])
def test_upload_directory(client, tmp_path, restart):
    name = f"uploaded_package_{restart}".lower()
    (tmp_path / name).mkdir()
    (tmp_path / name / "__init__.py").write_text("")
    (tmp_path / name / f"module_of_{name}.py").write_text("value = 7\n")
    client.register_plugin(UploadDirectory(str(tmp_path / name), restart_workers=restart, update_path=True, mode="all"))
    client.wait_for_workers(2, timeout=START)

    def load():
        return __import__(f"module_of_{name}").value

    assert scheduler(client, load) == 7
    nursed = [a for a, w in client.scheduler_info(n_workers=-1)["workers"].items() if w["nanny"]]
    assert nursed
    if restart:  # workers inherit their nanny's path
        assert set(client.run(os.listdir, workers=nursed)) == set(nursed)


def test_environ(client):
    client.register_plugin(Environ({"GDASK_INTEROP": "yes"}))
    client.wait_for_workers(2, timeout=START)
    nursed = [a for a, w in client.scheduler_info(n_workers=-1)["workers"].items() if w["nanny"]]
    assert list(client.run(lambda: os.environ.get("GDASK_INTEROP"), workers=nursed).values()) == ["yes"] * len(nursed) != []


def test_shutdown_notifies_plugins(tmp_path):
    class Last(SchedulerPlugin):
        name = "last"

        def __init__(self, path):
            self.path = path

        async def before_close(self):
            pathlib.Path(self.path).write_text("before ")

        async def close(self):
            with open(self.path, "a") as f:
                f.write("closed")

        def valid_workers_downscaling(self, scheduler, workers):
            return [w for w in workers if w.name != "bare"]

    c = Cluster()
    try:
        with c.client() as client:
            client.register_plugin(Last(str(tmp_path / "end")))
            [candidate] = client.sync(client.scheduler.workers_to_close, n=2)
            assert client.scheduler_info(n_workers=-1)["workers"][candidate]["name"] == "nursed"
    finally:
        c.close()
    assert (tmp_path / "end").read_text() == "before closed"
