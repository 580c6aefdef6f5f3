"""Tests for Dask client operations on gdask nannies and Dask nannies."""

import os
import pathlib
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from distributed import Client, Environ, NannyPlugin, UploadDirectory, WorkerPlugin
from distributed.diagnostics.plugin import InstallPlugin

from conftest import ROOT, START, Process, scaled, start_scheduler, start_worker, until

LIMIT = scaled(60)  # timeout for each wait, in seconds
BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
PLUGIN = pathlib.Path(BINARY).parent / "plugins" / "gdask-plugin-worker-mycustom"
GDASK, DASK = "of gdask", "of Dask"


class Workers:
    """A scheduler and one worker with a nanny; more can be added."""

    def __init__(self, nannies: str, worker_class: str = "python", **env: str) -> None:
        self.nannies, self.worker_class, self.env = nannies, worker_class, env
        self.scheduler = start_scheduler()
        self.processes = []
        self.add()
        self.client = Client(self.scheduler.address, timeout=START, set_as_default=False)
        self.client.wait_for_workers(1, timeout=START)

    def add(self) -> None:
        name = str(len(self.processes))
        if self.nannies == DASK:
            p = start_worker(self.scheduler.address, name, "--nanny")
        else:
            options = ("--name", name, "--nthreads", "1", "--worker-class", self.worker_class)
            p = Process("gdask worker", BINARY, "worker", self.scheduler.address, *options, **self.env)
        self.processes.append(p)

    def __call__(self, function, *arguments):
        """Run a function on the only worker and return its result."""
        until(lambda: self.client.scheduler_info()["workers"], what="a worker")
        return self.client.submit(function, *arguments, pure=False).result(timeout=LIMIT)

    def close(self) -> None:
        self.client.close(timeout=START)
        codes = [p.stop() for p in self.processes]
        self.scheduler.stop()
        assert not any(codes), "\n".join(p.text() for p in self.processes)


@pytest.fixture(scope="module", params=[GDASK, DASK])
def workers(request):
    w = Workers(request.param)
    yield w
    w.close()


@pytest.fixture
def nanny_of_gdask(workers):
    if workers.nannies != GDASK:
        pytest.skip("Dask's nanny is the parent of its worker, which ends with it")
    return workers


def variable(name: str):
    return os.environ.get(name)


class Mark(NannyPlugin):
    """A plugin that keeps a file in place while it is installed."""

    def __init__(self, path, fails: bool = False) -> None:
        self.path, self.fails = str(path), fails

    def setup(self, nanny) -> None:
        if self.fails:
            raise ValueError("on purpose")
        with open(self.path, "a") as f:
            print(nanny.name, file=f)

    def teardown(self, nanny) -> None:
        if not self.fails:
            os.unlink(self.path)


def test_environment_set_before_start(workers):
    workers.client.register_plugin(Environ({"COLOUR": "red", "PYTHONUTF8": 1}), name="colour")
    assert workers(variable, "COLOUR") == "red"
    if workers.nannies == GDASK:  # Dask nannies set the variables too late for this
        assert workers(lambda: __import__("sys").flags.utf8_mode) == 1
    pid = workers(os.getpid)
    os.kill(pid, signal.SIGKILL)
    until(lambda: workers(os.getpid) != pid, what="the next process")
    assert workers(variable, "COLOUR") == "red"


def test_upload_directory_importable(workers, tmp_path):
    package = tmp_path / f"uploaded_{workers.nannies[3:].lower()}"
    package.mkdir()
    (package / "__init__.py").write_text("colour = 'green'")
    (package / f"inside_{package.name}.py").write_text("colour = 'blue'")
    pid = workers(os.getpid)
    workers.client.register_plugin(UploadDirectory(str(package)))
    assert workers(lambda name: __import__(name).colour, package.name) == "green"
    assert workers(os.getpid) == pid
    workers.client.register_plugin(UploadDirectory(str(package), restart_workers=True, update_path=True))
    assert workers(lambda name: __import__(name).colour, f"inside_{package.name}") == "blue"
    assert workers(os.getpid) != pid


def test_plugin_add_and_remove(workers, tmp_path):
    workers.client.register_plugin(Mark(tmp_path / "mark"), name="mark")
    assert (tmp_path / "mark").read_text() == "0\n"
    workers.client.unregister_worker_plugin("mark", nanny=True)
    assert not (tmp_path / "mark").exists()
    with pytest.raises(ValueError, match="on purpose"):
        workers.client.register_plugin(Mark(tmp_path / "mark", fails=True), name="fails")
    workers.client.unregister_worker_plugin("fails", nanny=True)


def test_package_install_precedes_restart(workers, tmp_path):
    def install(path=str(tmp_path / "installed")) -> None:
        with open(path, "a") as f:
            print(os.getpid(), file=f)

    pid = workers(os.getpid)
    workers.client.register_plugin(InstallPlugin(install, restart_workers=True))
    assert workers(os.getpid) != pid
    assert len(set((tmp_path / "installed").read_text().split())) == 2  # in the scheduler and in the nanny


def test_run_on_nanny(workers):
    async def look(dask_worker):
        return dask_worker.worker_address, dask_worker.pid, os.path.isdir(dask_worker.worker_dir), dask_worker.is_alive()

    address, pid = workers(lambda: (__import__("distributed").get_worker().address, os.getpid()))
    assert workers.client.run(look, nanny=True) == {address: (address, pid, True, True)}
    assert workers.client.run(os.getpid, nanny=True) != {address: pid}
    with pytest.raises(ZeroDivisionError):
        workers.client.run(lambda: 1 / 0, nanny=True)


def test_plugins_reach_late_workers(workers, tmp_path):
    workers.client.register_plugin(Environ({"SIZE": "large"}), name="size")
    workers.client.register_plugin(Mark(tmp_path / "mark"), name="mark")
    workers.add()
    workers.client.wait_for_workers(2, timeout=START)
    assert set(workers.client.run(variable, "SIZE").values()) == {"large"}
    assert (tmp_path / "mark").read_text() == "0\n1\n"
    assert workers.processes.pop().stop() == 0
    until(lambda: len(workers.client.scheduler_info()["workers"]) == 1, what="the end of worker 1")


def test_plugins_survive_nanny_process_restart(nanny_of_gdask, tmp_path):
    workers = nanny_of_gdask
    workers.client.register_plugin(Environ({"SHAPE": "round"}), name="shape")
    worker = workers(os.getpid)
    (pid,) = workers.client.run(os.getpid, nanny=True).values()
    os.kill(pid, signal.SIGKILL)
    until(lambda: set(workers.client.run(os.getpid, nanny=True, on_error="ignore").values()) - {pid}, what="the next process")
    assert workers(os.getpid) == worker
    workers.client.restart(timeout=LIMIT)
    assert workers(variable, "SHAPE") == "round"

    class Ends(NannyPlugin):
        def setup(self, nanny) -> None:
            os._exit(7)

    with pytest.raises(Exception, match="exit code 7"):
        workers.client.register_plugin(Ends(), name="ends")
    workers.client.unregister_worker_plugin("shape", nanny=True)


def test_requests_wait_for_plugin_holding_gil(workers, tmp_path):
    class Slow(WorkerPlugin):
        def setup(self, worker, path=str(tmp_path / "begun")) -> None:
            open(path, "w").close()
            __import__("ctypes").PyDLL(None).sleep(12)  # longer than the handshake timeout

    value = workers.client.submit(lambda: 5, pure=False)
    assert value.result(timeout=LIMIT) == 5
    with ThreadPoolExecutor(1) as pool, Client(workers.scheduler.address, timeout=START, set_as_default=False) as other:
        registered = pool.submit(other.register_plugin, Slow(), name="slow")
        until((tmp_path / "begun").exists, what="the plugin's setup")
        assert list(workers.client.run(lambda: 3).values()) == [3]
        assert workers.client.gather(value) == 5
        registered.result(timeout=LIMIT)
    workers.client.unregister_worker_plugin("slow")


def test_plugin_changes_worker_options():
    class MoreThreads(NannyPlugin):
        restart = True

        def setup(self, nanny) -> None:
            nanny.nthreads = 3

    workers = Workers(GDASK)  # the shared scheduler has plugins that stop nannies
    try:
        workers.client.register_plugin(MoreThreads(), name="threads")
        until(lambda: list(workers.client.nthreads().values()) == [3], what="a worker with three threads")
    finally:
        workers.close()


@pytest.mark.parametrize("worker_class", ["subprocess", "mycustom"])
def test_custom_class_not_replaced_by_nanny(worker_class, tmp_path):
    if worker_class == "mycustom" and not PLUGIN.exists():
        pytest.skip("make plugins builds the plugin mycustom")

    class MoreThreads(NannyPlugin):
        restart = True

        def setup(self, nanny) -> None:
            nanny.nthreads = 3

    (tmp_path / "uploaded").mkdir()
    (tmp_path / "uploaded" / "__init__.py").write_text("colour = 'green'")
    workers = Workers(GDASK, worker_class)
    try:
        client = workers.client
        with pytest.raises(Exception, match=f"changed the worker's nthreads, which worker class '{worker_class}' does not support"):
            client.register_plugin(MoreThreads(), name="threads")
        client.unregister_worker_plugin("threads", nanny=True)
        client.register_plugin(UploadDirectory(str(tmp_path / "uploaded")))
        client.register_plugin(Environ({"COLOUR": "red"}))
        assert workers(lambda: (os.environ["COLOUR"], os.environ["PYTHONHASHSEED"], __import__("uploaded").colour)) == (
            "red", os.environ.get("PYTHONHASHSEED", "6640"), "green")
        assert list(client.run(lambda dask_worker: dask_worker.nthreads, nanny=True).values()) == [1]
        (worker,) = client.scheduler_info()["workers"].values()
        assert worker["gdask_class"] == worker_class.replace("subprocess", "threadpool")
    finally:
        workers.close()


def test_nanny_without_python_skips_plugins():
    workers = Workers(GDASK, "subprocess", GDASK_PYTHON="/nonexistent/python")
    try:
        before = set(workers.client.nthreads())
        workers.client.register_plugin(Environ({"COLOUR": "red"}), name="colour")
        workers.add()
        workers.client.wait_for_workers(2, timeout=START)
        workers.client.unregister_worker_plugin("colour", nanny=True)
        assert before < set(workers.client.nthreads())
    finally:
        workers.close()
