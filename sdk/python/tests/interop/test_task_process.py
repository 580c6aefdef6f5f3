"""Tests for the process that tasks run in: its main thread, context variables, forked children and output."""

import contextvars
import decimal
import importlib
import os
import signal
import sys
import threading

import cloudpickle
import distributed
import numpy as np
import pytest
from distributed import Client, WorkerPlugin

from conftest import ROOT, START, Process, scaled

LIMIT = scaled(60)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
CLASS = os.environ.get("GDASK_TESTED_CLASS", "python")  # the tests that neither fork nor use gdask_tasks also pass with the dask class

PRELOAD = """
import decimal, signal, sys
sys.path.insert(0, {directory!r})

def dask_setup(worker):
    decimal.setcontext(decimal.Context(prec=50))
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)
"""

# Records where it was imported instead of failing, so that a second attempt cannot hide the first.
MODULE = """
import threading
import numpy as np

on_main = threading.current_thread() is threading.main_thread()
np.set_printoptions(precision=5)

class Thing:
    pass

def report():
    return on_main, np.get_printoptions()["precision"]
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("modules")


@pytest.fixture(scope="module")
def command(directory):
    (directory / "preload.py").write_text(PRELOAD.format(directory=str(directory)))
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    with pytest.MonkeyPatch.context() as m:
        m.setenv("DASK_DISTRIBUTED__WORKER__PRELOAD", repr([str(directory / "preload.py")]))
        p = Process("gdask", BINARY, "--worker-class", CLASS, "--port", "0", "--n-workers", "1", "--threads-per-worker", "2",
                    "--dashboard-address", "none")  # fmt: skip
    yield p
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])
    assert p.stop() == 0, p.text()


@pytest.fixture(scope="module")
def client(command):
    address = command.wait_for(r"tcp://127\.0\.0\.1:\d+")
    command.wait_for("Ctrl-C")
    with Client(address, timeout=START) as c:
        yield c


def task(client, function, *args):
    return client.submit(function, *args, pure=False).result(timeout=LIMIT)


def run(client, function, *args):
    [result] = client.run(function, *args).values()
    return result


def plugin(client, function, *args):
    class Plugin(WorkerPlugin):
        def setup(self, worker):
            worker.result = function(*args)

    client.register_plugin(Plugin(), name="setup")
    return run(client, lambda dask_worker: dask_worker.result)


def coroutine(client, function, *args):
    async def call():
        return function(*args)

    return task(client, call)


def method(client, function, *args):
    class Actor:
        def call(self, function, *args):
            return function(*args)

    actor = client.submit(Actor, actor=True, pure=False).result(timeout=LIMIT)
    return actor.call(function, *args).result(timeout=LIMIT)


def precision():
    return decimal.getcontext().prec


@pytest.mark.parametrize("how", [task, coroutine, run, plugin, method])
def test_contextvars_inherited_only_from_preloads(client, how):
    how(client, lambda: decimal.setcontext(decimal.Context(prec=3)))
    assert [task(client, precision) for _ in range(4)] == [50] * 4
    assert coroutine(client, precision) == 50


def test_contextvars_persist_across_client_run(client):
    run(client, lambda: decimal.setcontext(decimal.Context(prec=7)))
    assert run(client, precision) == 7


def test_get_worker_with_copied_context(client):
    def in_thread():
        found = []
        thread = threading.Thread(target=contextvars.copy_context().run, args=[lambda: found.append(distributed.get_worker())])
        thread.start()
        thread.join()
        return found == [distributed.get_worker()]

    assert task(client, in_thread)


def new_module(client, directory, monkeypatch, name):
    (directory / f"{name}.py").write_text(MODULE)
    run(client, importlib.invalidate_caches)
    monkeypatch.syspath_prepend(directory)
    with np.printoptions():
        return importlib.import_module(name)


class Loaded:
    """Calls a function when it is unpickled by a worker. The scheduler unpickles tasks too."""

    def __init__(self, pid, function, *args):
        self.call = pid, function, args

    def __reduce__(self):
        return (lambda pid, function, args: function(*args) if os.getpid() == pid else Loaded(pid, function, *args)), self.call


def test_imports_on_main_thread(client, directory, monkeypatch):
    pickled = cloudpickle.dumps(new_module(client, directory, monkeypatch, "of_task").report)
    assert task(client, lambda f: f(), Loaded(run(client, os.getpid), cloudpickle.loads, pickled)) == (True, 5)
    thing = client.scatter(new_module(client, directory, monkeypatch, "of_input").Thing(), direct=True)
    assert task(client, lambda thing: sys.modules[type(thing).__module__].on_main, thing)
    thing = new_module(client, directory, monkeypatch, "of_argument").Thing()
    assert method(client, lambda thing: sys.modules[type(thing).__module__].on_main, thing)


def test_unpickle_imports_with_lock_held(client, directory):
    (directory / "takes_lock.py").write_text("import builtins\nacquired = builtins.reentrant.acquire(blocking=False)\n")
    run(client, importlib.invalidate_caches)

    def load():
        lock = sys.modules["builtins"].reentrant = threading.RLock()
        with lock:
            import takes_lock
        return takes_lock.acquired

    assert task(client, bool, Loaded(run(client, os.getpid), load))


def test_unpickle_does_not_interrupt_user_code(client, directory):
    (directory / "imported_lazily.py").write_text("")
    run(client, importlib.invalidate_caches)

    def load(suffix):
        steps = vars(sys.modules["builtins"]).setdefault("steps", [])
        steps.append("before")
        importlib.import_module("imported_" + suffix)
        return [*steps, "after"]

    assert task(client, list, Loaded(run(client, os.getpid), load, "lazily")) == ["before", "after"]


def test_unpickle_on_main_thread(client):
    def ignore():
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)
        return "installed"

    assert task(client, str, Loaded(run(client, os.getpid), ignore)) == "installed"


@pytest.mark.parametrize("how", [run, plugin, coroutine])
def test_signal_handlers_run(client, how):
    def install():
        handled = sys.modules["builtins"].handled = threading.Event()
        signal.signal(signal.SIGUSR2, lambda *_: handled.set())

    def send():
        signal.raise_signal(signal.SIGUSR2)  # to this thread, so the main thread is not interrupted
        return sys.modules["builtins"].handled.wait(LIMIT)

    how(client, install)
    assert task(client, send)


def fork(leave):
    """Return the exit code of a child that returns or raises whatever `leave` does."""
    child = os.fork()
    return leave() if child == 0 else os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


@pytest.mark.parametrize("how", [task, coroutine, run, plugin, method])
def test_fork_child_exits_without_reply(client, how):
    assert [how(client, fork, leave) for leave in (lambda: "child", lambda: sys.exit(7), lambda: 1 / 0)] == [0, 7, 1]
    assert task(client, abs, -1) == 1


def test_interrupted_fork_child_fails(client):
    def interrupt():
        raise KeyboardInterrupt

    assert run(client, fork, interrupt) == 1


def test_fork_child_prints_without_worker_connection(client):
    def child():
        distributed.print("printed by a child")
        tasks = sys.modules["gdask_tasks"].process
        sys.exit(tasks.control.socket.fileno() >= 0 or tasks.current_run().thread.connection.socket.fileno() >= 0)

    assert task(client, fork, child) == 0


def test_fork_process_pools(client):
    def in_pool():
        import multiprocessing

        with multiprocessing.get_context("fork").Pool(2) as pool:
            return pool.map(abs, [-1, -2])

    assert task(client, in_pool) == run(client, in_pool) == [1, 2]


def test_cancel_running_task_leaves_no_record(client):
    def cancel_itself():
        tasks = sys.modules["gdask_tasks"].process
        tasks.handle(None, {"cancel": [{"run": tasks.current_run().id, "cause": "cancelled"}]})
        return tasks.current_run().id in tasks.cancelled

    assert not task(client, cancel_itself)


def test_output_resembling_logs_shown(client, command):
    lines = ["[DEBUG] bracket-line", '{"@timestamp": "now", "message": "json-line"}', "panic: panic-line", "last-line"]
    task(client, lambda: print(*lines, sep="\n", file=sys.stderr))
    command.wait_for("last-line")
    shown = [line[:-1] + ',"worker":"0"}' if line.startswith("{") else f"worker 0: {line}" for line in lines]
    assert set(shown) <= set(command.lines), command.text()
