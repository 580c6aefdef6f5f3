"""Tests for the worker object that tasks see, using a fake worker process."""

import asyncio
import importlib
import json
import threading
import warnings
from dataclasses import dataclass, field

import dask
import distributed
import pytest
from distributed import threadpoolexecutor
from distributed.core import Status
from distributed.diagnostics.plugin import UploadFile, WorkerPlugin
from distributed.protocol.core import dumps, loads
from distributed.protocol.pickle import dumps as pickle

from gdask_program.allocators import IdleRelease
from gdask_tasks import forwarding, taskworker


@dataclass
class Run:
    id: int
    key: str
    priority: list = field(default_factory=lambda: [0, 1])
    annotations: dict = field(default_factory=dict)
    start: float = 0.0
    seceded: bool = False
    client: object = None
    secede_hooks: tuple = ()


class Process:
    """A fake worker process that only records the requests it receives."""

    def __init__(self, scheduler, directory):
        self.welcome = {
            "worker": "tcp://127.0.0.1:1", "name": "w1", "scheduler": scheduler, "local_directory": directory, "threads": 2,
            "security": json.dumps({}),
        }  # fmt: skip
        self.values = {}
        self.running = {}
        self.actors, self.actor_calls = {}, {}
        self.status = "running"
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        self.requests = []
        self.seceded = []
        self.last_id = 0
        self.idle = IdleRelease()

    def event_loop(self):
        return self.loop

    def is_forked(self):
        return False

    def current_run(self):
        return self.running.get(threading.get_ident())

    def secede(self):
        self.current_run().seceded = True
        self.seceded.append(self.current_run().id)

    def request(self, op, body=None, run=None):
        self.requests.append((op, body, run))
        if op == "identity":
            return {"type": "Worker", "id": "Worker-1", "memory_limit": 1 << 30, "nanny": "", "resources": {}, "listen_address": ""}
        if op == "tasks":
            return [(body["key"], "memory" if body["key"] in self.values else "executing", 0, None, None)]
        return list(self.values) if op == "keys" else None

    def call(self, function, key="task", **fields):
        """Run a function as a task in a separate thread."""
        self.last_id += 1
        run = Run(self.last_id, key, **fields)
        result = []

        def work():
            self.running[threading.get_ident()] = run
            taskworker.begin(self, run)
            try:
                result.append(function())
            except BaseException as e:
                result.append(e)
            finally:
                taskworker.end(self, run)
                del self.running[threading.get_ident()]

        thread = threading.Thread(target=work)
        thread.start()
        thread.join()
        if isinstance(result[0], BaseException):
            raise result[0]
        return result[0]

    def send(self, op, **fields):
        """Forward a Dask protocol message that the worker does not handle itself."""
        frames = [bytes(f) for f in dumps({"op": op, **fields}, context={"compression": None})]
        return loads(forwarding.handle(taskworker.lazy_worker(), frames))


@pytest.fixture(scope="module")
def process(tmp_path_factory):
    with pytest.MonkeyPatch.context() as m:
        m.setattr(distributed.worker, "_worker_cvar", distributed.worker._worker_cvar)  # restore what started() patches
        m.setattr(threadpoolexecutor, "thread_state", threadpoolexecutor.thread_state)
        with distributed.Client(processes=False, protocol="tcp", dashboard_address=":0", set_as_default=False) as client:
            p = Process(client.scheduler.address, str(tmp_path_factory.mktemp("worker")))
            taskworker.started(p)
            yield p
            p.call(distributed.get_client).close()
            taskworker.stop(p, 10)


def test_get_worker_exposes_data_and_tasks(process):
    process.values["x"] = [1, 2]

    def task():
        w = distributed.get_worker()
        ts = w.state.tasks[w.get_current_task()]
        assert asyncio.run(asyncio.to_thread(distributed.get_worker)) is w
        return w.address, w.name, w.local_directory, w.data["x"], ts.state, ts.annotations, w.state.tasks["x"].state, w.status

    assert process.call(task, annotations={"a": 1}) == (
        "tcp://127.0.0.1:1", "w1", process.welcome["local_directory"], [1, 2], "executing", {"a": 1}, "memory", Status.running,
    )  # fmt: skip
    with pytest.raises(ValueError, match="No worker found"):
        distributed.get_worker()


def test_worker_client_shared_and_secedes(process):
    def with_worker_client():
        with distributed.worker_client() as c, distributed.worker_client():
            return c.submit(sum, [1, 2]).result(), c

    def with_secede():
        c = distributed.get_client()
        distributed.secede()
        result = c.submit(sum, [3, 4]).result()
        distributed.rejoin()
        return result, c

    def with_collection():
        return dask.delayed(sum)([5, 6]).compute(), distributed.get_client()

    results = []
    for function in with_worker_client, with_secede, with_collection:
        process.requests.clear()
        process.seceded.clear()
        results.append(process.call(function))
        assert process.seceded == [process.last_id]
        assert [run for op, _, run in process.requests if op == "rejoin"] == [process.last_id]
    assert [value for value, _ in results] == [3, 7, 11]
    assert len({client for _, client in results}) == 1


def test_client_run_passes_worker(process):
    async def on_loop(n, dask_worker):
        await asyncio.sleep(0)
        return dask_worker.name, n

    answer = process.send("run", function=pickle(on_loop), args=pickle((3,)), wait=True)
    assert (answer["status"], answer["result"]) == ("OK", ("w1", 3))
    answer = process.send("run", function=pickle(distributed.get_worker))
    assert (answer["status"], answer["exception_text"]) == ("error", "ValueError('No worker found')")
    assert process.send("versions")["packages"]["dask"] == dask.__version__


def test_async_task_runs_on_worker_loop(process):
    async def task():
        return distributed.get_worker().name, threading.get_ident()

    name, thread = process.call(lambda: asyncio.run_coroutine_threadsafe(task(), process.event_loop()).result())
    assert name == "w1" and thread == process.call(distributed.get_worker).thread_id


def test_plugin_lifecycle_and_transitions(process):
    class Plugin(WorkerPlugin):
        def setup(self, worker):
            worker.seen = []
            self.worker = worker

        def transition(self, key, start, finish, **kwargs):
            self.worker.seen.append((key, start, finish))

        def teardown(self, worker):
            worker.seen.append("end")

    assert process.send("plugin-add", plugin=pickle(Plugin()), name="p") == {"status": "OK"}
    assert process.requests[-1] == ("change-worker", {"transitions": True}, None)
    taskworker.transitions(process, [[("x", 1), "ready", "executing"]])
    assert process.send("plugin-remove", name="p") == {"status": "OK"}
    assert process.call(distributed.get_worker).seen == [(("x", 1), "ready", "executing"), "end"]
    assert process.send("plugin-add", plugin=pickle(WorkerPlugin()), name="q") == {"status": "OK"}
    assert process.requests[-1] == ("change-worker", {"transitions": False}, None)


def test_upload_file_importable(process):
    plugin = UploadFile.__new__(UploadFile)
    plugin.name, plugin.filename, plugin.load, plugin.data = "upload", "uploaded_module.py", True, b"answer = 42"
    assert process.send("plugin-add", plugin=pickle(plugin), name="upload")["status"] == "OK"
    assert process.call(lambda: importlib.import_module("uploaded_module").answer) == 42


def test_print_and_warn_event_order(process, capsys):
    def task():
        distributed.print("one", 2)
        with warnings.catch_warnings(record=True):
            distributed.warn("three")

    process.requests.clear()
    process.call(task)
    events = [body for op, body, _ in process.requests]
    assert [e["topic"] for e in events] == ["print", "warn"]
    assert events[0]["msg"]["args"] == ("one", "2") and b"three" in events[1]["msg"]["message"]
    assert capsys.readouterr().out == "one 2\n"
