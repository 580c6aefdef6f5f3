"""A cluster offers the same methods whether or not its file has pools, and whatever happens to that file."""

import asyncio
import inspect
import json
import logging
import os
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import dask.config
import distributed
import psutil
import pytest
from distributed.core import Status
from tornado.httpserver import HTTPServer
from tornado.web import Application, RequestHandler

import gdask
from conftest import WAIT, until, without_timing_output
from gdask._clusters import poolscheduler

FILES = {"without pools": "cluster: {n-workers: 2}", "with pools": "pools: {small: {n-workers: 1}, large: {n-workers: 1}}"}


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv("GDASK_CLUSTER__DASHBOARD_ADDRESS", "none")
    monkeypatch.setenv("GDASK_CLUSTER__THREADS_PER_WORKER", "1")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "user"))

    def write(text, name="cluster.yaml"):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    return write


class Subclass(gdask.Cluster):
    pass


def on_each_worker(client, function, *arguments):
    return [client.submit(function, *arguments, workers=[address], pure=False).result(WAIT) for address in client.nthreads()]


@pytest.mark.parametrize("kind", FILES)
def test_workers_and_scaling(kind, file):
    with gdask.LocalCluster(config=file(FILES[kind])) as cluster, gdask.Client(cluster) as client:
        assert type(cluster) is gdask.LocalCluster
        assert isinstance(cluster, gdask.Cluster) == (kind == "with pools") and not isinstance(cluster, Subclass)
        workers = [cluster.workers[0], cluster.workers[1]]
        assert {worker.worker_address: worker.pid for worker in workers} == client.run(os.getpid)
        assert cluster.workers.get(2) is None and cluster.workers.get(1).name == workers[1].name
        assert all(worker.is_alive() and worker.nthreads == 1 and os.path.isdir(worker.worker_dir) for worker in workers)

        before = workers[0].pid
        assert cluster.sync(workers[0].restart) == "OK"
        until(lambda: len(cluster.workers) == 2 and before not in client.run(os.getpid).values(), what="the restart")

        cluster.sync(cluster.scale_down, [workers[1].name])
        until(lambda: list(cluster.workers) == [workers[0].name], what="the worker to retire")

        adaptive = cluster.adapt(minimum=2, maximum=4, interval="50ms")
        cluster.wait_for_workers(2, timeout=WAIT)
        adaptive.stop()
        assert (adaptive.minimum, adaptive.maximum) == (2, 4)
        if kind == "with pools":
            assert '"adaptive":{' not in client.sync(client.scheduler.pools)

        with pytest.raises(Exception, match="no pool"):
            cluster.scale(1, pool="other")


def test_pools_accept_an_adaptive_class(file):
    class Mine(distributed.Adaptive):
        async def target(self):
            return 1

    with gdask.LocalCluster(config=file(FILES["with pools"])) as cluster:
        assert isinstance(cluster.adapt(Mine, interval="50ms", wait_count=1), Mine)
        until(lambda: len(cluster.workers) == 1, what="a worker to retire")


def test_adapt_with_pools_refuses_unused_keywords(file):
    class OwnTarget(distributed.Adaptive):
        async def target(self):
            return 2

    class OwnKeyword(distributed.Adaptive):
        def __init__(self, *arguments, **keywords):
            self.threshold = keywords.pop("threshold")
            super().__init__(*arguments, **keywords)

    with gdask.LocalCluster(config=file(FILES["with pools"])) as cluster:
        running = cluster.adapt(minimum=2, memory_ratio=3, worker_key=id)
        for classes in (), (OwnTarget,):
            with pytest.raises(TypeError, match="support maximum_jobs, minimum_jobs; use minimum and maximum"):
                cluster.adapt(*classes, minimum_jobs=1, maximum_jobs=2)
        with pytest.raises(TypeError, match="support attribute;"):  # Adaptive passes its own to workers_to_close
            cluster.adapt(attribute="address")

        assert running.state != "stopped"
        assert cluster.adapt(OwnKeyword, 2, threshold=5).threshold == 5


def test_adapt_without_pools_warns_of_unused_keywords(file):
    with gdask.LocalCluster(n_workers=0) as cluster, pytest.warns(match="support maximum_jobs; use minimum and maximum"):
        assert cluster.adapt(maximum=3, maximum_jobs=2).maximum == 3


def test_asynchronous_adapt_returns_a_future(file):
    async def main():
        async with gdask.Cluster("local", n_workers=1, asynchronous=True) as cluster:
            async def is_adaptive():
                return '"adaptive":{' in await cluster.scheduler_comm.pools()

            cancelled = cluster.adapt(minimum=1)
            cancelled.cancel()
            await asyncio.wait([cancelled])
            assert not await is_adaptive()

            adaptive = cluster.adapt(minimum=1, maximum=2)
            assert isinstance(adaptive, asyncio.Future) and await asyncio.wait([adaptive]) == ({adaptive}, set())
            assert await is_adaptive() and await adaptive is adaptive and adaptive.maximum == 2 and repr(adaptive)
            await adaptive.stop()
            assert not await is_adaptive()

            with pytest.raises(Exception, match="no pool"):
                await cluster.adapt(pool="other")

    asyncio.run(main())


@pytest.mark.parametrize("method", ["adapt", "scale_up"])
def test_signatures_name_dasks_parameters(method):
    ours, dasks = (list(inspect.signature(getattr(cls, method)).parameters) for cls in (gdask.Cluster, distributed.LocalCluster))
    assert ours[: ours.index("pool")] == [name for name in dasks if name != "kwargs"]


def test_worker_process_has_lines(file):
    with gdask.LocalCluster(n_workers=1, silence_logs=logging.INFO) as cluster:
        worker = cluster.workers[0]
        until(lambda: any(worker.worker_address in line for line in list(worker.process.lines)), what="a line about the worker")


def test_python_pool_gets_the_only_worker(file):
    with gdask.LocalCluster(config=file("pools: {a: {n-workers: 1, runtimes: [go]}, b: {n-workers: 1}}")) as cluster:
        cluster.scale(1)
        until(lambda: len(cluster.workers) == 1, what="a worker to retire")
        assert list(cluster.workers) == ["b-0"]


@pytest.mark.parametrize("cls", [gdask.LocalCluster, gdask.SubprocessCluster])
def test_later_workers_ignore_edits(cls, file):
    text = "{cluster: {n-workers: 1}, distributed: {nanny: {environ: {MODEL: %s}}}}"
    named = file(text % "approved")
    with cls(config=named) as cluster, gdask.Client(cluster) as client:
        named.unlink()
        file("distributed: {worker: {resources: {ADDED: 1}}}", "user/gdask/added.yaml")
        cluster.scale(2)
        cluster.wait_for_workers(2, timeout=WAIT)
        assert on_each_worker(client, os.getenv, "MODEL") == ["approved"] * 2
        assert not any(worker["resources"] for worker in client.scheduler_info()["workers"].values())
        assert on_each_worker(client, os.getenv, "GDASK_PYTHON_WORKER_SNAPSHOT") == [None] * 2

        file(text % "reloaded")
        cluster.reload()
        cluster.scale(3)
        cluster.wait_for_workers(3, timeout=WAIT)
        assert on_each_worker(client, os.getenv, "MODEL") == ["reloaded"] * 3


def commands_of(cluster):
    """Return the gdask processes of a cluster, including its workers' own."""
    started = [cluster.scheduler.process, *(worker.process for worker in cluster.workers.values())]
    found = {each for process in map(psutil.Process, (p.pid for p in started)) for each in (process, *process.children(recursive=True))}
    return [process for process in found if "gdask" in process.name()]


@pytest.mark.parametrize("cls", [gdask.LocalCluster, gdask.SubprocessCluster])
def test_one_process_runs_the_scheduler_and_nannies(cls, file):
    with cls(n_workers=2) as cluster:
        assert len(commands_of(cluster)) == 3
        for size, names in (4, [0, 1, 2, 3]), (1, [0]), (3, [0, 1, 2]):
            cluster.scale(size)
            until(lambda: sorted(cluster.workers) == sorted(cluster.observed) == names, what=f"{size} workers")  # noqa: B023
        assert len(commands_of(cluster)) == 4


def test_reload_replaces_and_resizes(file):
    text = "{cluster: {n-workers: %d, memory-limit: %dGiB}, distributed: {worker: {resources: {VERSION: %d}}}}"
    with gdask.LocalCluster(config=file(text % (2, 1, 1))) as cluster, gdask.Client(cluster) as client:
        first = cluster.workers[0]
        kept = client.scatter("kept", workers=[0])
        for version, size in (2, 3), (3, 1):
            pid = first.pid
            file(text % (size, version, version))
            assert not cluster.reload()["unmanaged"]

            workers = client.scheduler_info()["workers"]
            assert [worker["resources"] for worker in workers.values()] == [{"VERSION": version}] * size
            assert sorted(cluster.workers) == sorted(cluster.worker_spec) == list(range(size)) and cluster.workers[0] is first
            assert pid != first.pid == client.submit(os.getpid, workers=[0], pure=False).result(WAIT)
            assert (first.address, first.memory_manager.memory_limit) == (workers[first.worker_address]["nanny"], version << 30)

        cluster.scale(memory="6GiB")
        until(lambda: len(cluster.workers) == 2, what="a second worker")
        assert kept.result(WAIT) == "kept" and len(commands_of(cluster)) == 3


def test_reload_leaves_keywords_and_size(file):
    with gdask.LocalCluster(config=file("{}"), n_workers=1, memory_limit="1GiB") as cluster, gdask.Client(cluster) as client:
        cluster.scale(2)
        cluster.wait_for_workers(2, timeout=WAIT)
        file("{cluster: {n-workers: 3, memory-limit: 2GiB}, distributed: {worker: {resources: {NEW: 1}}}}")
        cluster.reload()
        assert [(w["memory_limit"], w["resources"]) for w in client.scheduler_info()["workers"].values()] == [(1 << 30, {"NEW": 1})] * 2


@pytest.mark.parametrize("change", ["spec", "variable", "config"])
def test_later_worker_follows_the_program(change, file, monkeypatch):
    """As in Dask, a worker starts with the program's spec, variables and configuration of that moment."""
    def read():
        return os.getenv("LATER") or dask.config.get("later", None)

    with gdask.LocalCluster(config=file("{}"), n_workers=1) as cluster, gdask.Client(cluster) as client:
        if change == "spec":
            cluster.new_spec["options"]["env"] = {"LATER": "yes"}
        elif change == "variable":
            monkeypatch.setenv("LATER", "yes")

        with dask.config.set({"later": "yes"} if change == "config" else {}):
            cluster.scale(2)
            until(lambda: len(cluster.workers) == 2, what="a second worker")
        assert [client.submit(read, workers=[name], pure=False).result(WAIT) for name in (0, 1)] == [None, "yes"]

        with pytest.warns(match="leaves these workers alone: 1;"):
            cluster.reload()


def test_failed_worker_is_not_retried(file, tmp_path):
    broken = tmp_path / "broken"
    preload = f"import os\nif os.path.exists({str(broken)!r}): os._exit(3)"

    async def main():
        async with gdask.LocalCluster(n_workers=1, preload=preload, asynchronous=True) as cluster:
            broken.touch()
            cluster.scale(2)
            with pytest.raises(RuntimeError, match="worker 1 failed to start"):
                await cluster
            assert json.loads(await cluster.scheduler_comm.pools())[0]["target"] == 1

    asyncio.run(main())


def test_failed_first_worker_starts_once(file, tmp_path):
    starts = tmp_path / "starts"
    preload = f"import os\nwith open({str(starts)!r}, 'a') as file: print('start', file=file)\nos._exit(3)"
    with pytest.raises(RuntimeError, match="^worker 0 failed to start"):
        gdask.LocalCluster(n_workers=1, preload=preload)
    assert starts.read_text() == "start\n"


def test_reload_keeps_a_file_from_the_environment(file):
    named = file("distributed: {nanny: {environ: {MODEL: named}}}")
    with gdask.LocalCluster(n_workers=0, env={"GDASK_CONFIG": named}) as cluster, gdask.Client(cluster) as client:
        cluster.reload()
        cluster.scale(1)
        assert client.submit(os.getenv, "MODEL").result(WAIT) == "named"


@pytest.mark.parametrize("base", ["gdask.WorkerClass", "distributed.Worker"])
def test_class_next_to_the_file_hides_no_module(base, file):
    file(f"import distributed, gdask\nclass Mine({base}): pass", "project/mine.py")
    file("raise RuntimeError('it hides the standard library')", "project/colorsys.py")
    with gdask.Client(config=file("worker-class: mine.Mine", "project/cluster.yaml"), n_workers=1) as client:
        assert client.submit(lambda: __import__("colorsys").ONE_THIRD > 0 and "mine" in __import__("sys").modules).result(WAIT)


@pytest.mark.parametrize(("text", "key"), [
    ('cluster: {adapt: "0:2"}', "cluster.adapt"),
    ("cluster: {runtimes: [go], n-workers: 1}", "cluster.runtimes"),
    ('pools: {a: {adapt: "0:2"}}', "pools.a.adapt"),
])
def test_unnamed_file_leaves_a_python_worker(text, key, file):
    file(text, "user/gdask/cluster.yaml")
    with pytest.warns(match=f"{key}.*no Python worker"), gdask.Client() as client:
        assert list(client.run(os.getpid).values()) == [client.submit(os.getpid).result(WAIT)]


def test_services(tmp_path):
    class Greeter:
        def __init__(self, scheduler, io_loop, greeting):
            class Handler(RequestHandler):
                def get(self):
                    self.write(f"{greeting} from {scheduler.address}")

            self.server = HTTPServer(Application([("/", Handler)]))

        def listen(self, address):
            listener = socket.create_server(address)
            listener.setblocking(False)
            self.server.add_socket(listener)
            self.port = listener.getsockname()[1]

        def stop(self):
            (tmp_path / "stopped").touch()

    services = {"greeter": (Greeter, {"greeting": "hello"}), ("broken", 0): object}
    with pytest.warns(match="Could not launch service 'broken'"):
        cluster = gdask.LocalCluster(n_workers=0, dashboard_address=None, services=services)

    with cluster, socket.create_connection(("127.0.0.1", cluster.scheduler.services["greeter"].port), WAIT) as connection:
        assert list(cluster.scheduler_info["services"]) == ["greeter"]
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert f"hello from {cluster.scheduler_address}".encode() in connection.makefile("rb").read()
    assert (tmp_path / "stopped").exists()


def test_variables_reach_only_the_workers(file):
    with gdask.Client(n_workers=1, env={"ONLY": "workers", "OMP_NUM_THREADS": 3}) as client:
        assert len(commands_of(client.cluster)) == 2
        assert client.gather(client.map(os.getenv, ["ONLY", "OMP_NUM_THREADS", "GDASK_PYTHON_WORKER_VARIABLES"])) == ["workers", "3", None]
        assert client.run_on_scheduler(os.getenv, "ONLY") is None


def test_scaling_down_during_a_reload(file):
    text = "distributed: {worker: {resources: {VERSION: %d}}}"
    with gdask.LocalCluster(config=file(text % 1), n_workers=2) as cluster, gdask.Client(cluster) as client:
        def states():
            return {worker["name"]: worker["state"] for worker in json.loads(client.sync(client.scheduler.pools))[0]["workers"]}

        holding = client.submit(lambda: distributed.Event("started").set() or distributed.Event("never").wait(), workers=[1])
        distributed.Event("started").wait(WAIT)
        file(text % 2)
        with ThreadPoolExecutor() as threads:
            reloaded = threads.submit(cluster.reload)
            until(lambda: states().get("1") == "retiring", what="the drain")
            cluster.sync(cluster.workers[1].close)
            holding.cancel()
            reloaded.result(WAIT)
        until(lambda: states() == {"0": "running"}, what="a single worker")


def test_workers_listen_only_on_the_given_host(file):
    with gdask.LocalCluster(n_workers=1, host="127.0.0.2") as cluster:
        assert cluster.workers[0].worker_address.startswith("tcp://127.0.0.2:")


def test_file_of_the_scheduler_does_not_reach_workers(file):
    options = {"config": str(file("distributed: {worker: {resources: {LEAKED: 1}}}"))}
    with gdask.LocalCluster(n_workers=1, scheduler_kwargs=options) as cluster:
        assert [worker["resources"] for worker in cluster.scheduler_info["workers"].values()] == [{}]


def test_cluster_follows_the_scale_command(file, gdask_command):
    with gdask.LocalCluster(n_workers=1) as cluster:
        subprocess.run([gdask_command, "scale", cluster.scheduler_address, "2"], check=True, timeout=WAIT)
        until(lambda: list(cluster.workers) == [0, 1], what="the second worker")

        second = cluster.workers[1]
        subprocess.run([gdask_command, "scale", cluster.scheduler_address, "1"], check=True, timeout=WAIT)
        until(lambda: second.status == Status.closed, what="the end of the second worker")
        cluster.scale(2)
        until(lambda: cluster.observed == {0, 1}, what="another second worker")


def test_scaling_down_prints_nothing(file, capfd):
    with gdask.LocalCluster(n_workers=4) as cluster, gdask.Client(cluster) as client:
        values = [client.scatter(name, workers=[name]) for name in range(4)]
        cluster.scale(1)
        until(lambda: len(cluster.workers) == 1, what="a single worker")
        assert client.gather(values) == [0, 1, 2, 3]
    assert without_timing_output(capfd.readouterr().err) == ""


def test_pool_hides_a_lost_scheduler_whatever_the_wording(file):
    with gdask.LocalCluster(n_workers=1, host="127.0.0.2") as cluster:  # the worker's own command outlives the scheduler
        lines = cluster.workers[0].process.lines
        cluster.scheduler.process.kill()
        until(lambda: any("lost connection" in line for line in list(lines)), what="the warning")
        warning = next(line for line in list(lines) if "lost connection" in line)

    destination = poolscheduler.PoolScheduler()._destination
    assert destination(warning.replace("lost connection", "reworded")) is poolscheduler._hide
    assert destination(warning.replace(" timeout=", " other=")) is not poolscheduler._hide


def test_reloaded_size_includes_separate_workers(file, monkeypatch):
    with gdask.LocalCluster(config=file("cluster: {n-workers: 1}")) as cluster:
        monkeypatch.setenv("LATER", "yes")
        cluster.scale(2)
        until(lambda: len(cluster.workers) == 2, what="a second worker")

        file("cluster: {n-workers: 2}")
        with pytest.warns(match="leaves these workers alone"):
            cluster.reload()
        assert len(cluster.workers) == 2
        until(lambda: len(cluster.observed) == 2, what="the end of the third worker")
