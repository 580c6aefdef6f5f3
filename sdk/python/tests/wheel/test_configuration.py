"""Tests for the precedence between keyword arguments and gdask's configuration. The Go tests compare the launchers key by key."""

import os
import socket

import psutil
import pytest

import gdask

CLASSES = pytest.mark.parametrize("cls", [gdask.LocalCluster, gdask.SubprocessCluster])
POOLS = "pools: {a: {n-workers: 1, memory-limit: 1GiB}, b: {n-workers: 0, memory-limit: 1GiB}}"


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GDASK_CLUSTER__DASHBOARD_ADDRESS", "none")

    def write(text):
        (tmp_path / "cluster.yaml").write_text(text)
        return "cluster.yaml"

    return write


def sizes(cluster):
    with gdask.Client(cluster) as client:
        return [(worker["nthreads"], worker["memory_limit"] >> 30) for worker in client.scheduler_info()["workers"].values()]


@CLASSES
def test_keyword_then_environment_then_file(cls, file, monkeypatch):
    monkeypatch.setenv("GDASK_CLUSTER__N_WORKERS", "4")
    monkeypatch.setenv("GDASK_CLUSTER__THREADS_PER_WORKER", "3")
    config = file("cluster: {n-workers: 5, threads-per-worker: 5, memory-limit: 1GiB, scheduler-port: 1}")

    with cls(config=config, n_workers=0, scheduler_port=0) as cluster:
        assert cluster.scheduler.port != 1 and not cluster.dashboard_link and not cluster.workers

        os.chdir("/")
        cluster.scale(1)
        cluster.wait_for_workers(1)
        assert sizes(cluster) == [(3, 1)]


def test_blocked_handler(file):
    config = file("{cluster: {n-workers: 0}, distributed: {scheduler: {blocked-handlers: [run_function]}}}")
    with gdask.Client(config=config) as client, pytest.raises(Exception, match="run_function"):
        client.run_on_scheduler(os.getpid)


def test_subclass_scales_pools(file):
    class Mine(gdask.LocalCluster):
        def grow(self):
            self.scale(2)

    with Mine(config=file(POOLS), threads_per_worker=3) as cluster:
        cluster.grow()
        cluster.wait_for_workers(2)
        assert sizes(cluster) == [(3, 1)] * 2
        assert sorted(cluster.workers) == ["a-0", "b-0"] and cluster._repr_html_()


@pytest.mark.parametrize("keywords", [{"n_workers": 1}, {"processes": False}])
def test_keywords_replace_pools(file, keywords):
    with pytest.warns(match=f"ignoring pools.*{next(iter(keywords))}"), gdask.LocalCluster(config=file(POOLS), **keywords) as cluster:
        assert list(cluster.workers) == [0]


def test_sizes_of_remote_workers_do_not_apply(file):
    config = file("cluster: {manager: slurm, threads-per-worker: 641}")
    with pytest.warns(match="cluster.manager, cluster.threads-per-worker.*gdask.Cluster"):
        with gdask.LocalCluster(config=config, n_workers=1) as cluster:
            assert sizes(cluster)[0][0] != 641


@CLASSES
def test_dask_workers_name_their_keys(cls, file):
    config = file("{worker-class: dask, cluster: {n-workers: 1, threads-per-worker: 3}, distributed: {worker: {resources: {A: 1}}}}")
    with pytest.warns(match="ignoring distributed.worker.resources"), cls(config=config) as cluster:
        assert sizes(cluster)[0][0] == 3


def test_port_in_use(file):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        with pytest.warns(match="ignoring cluster.scheduler-port"):
            with gdask.LocalCluster(config=file(f"cluster: {{scheduler-port: {port}}}"), n_workers=0) as cluster:
                assert cluster.scheduler.port != port


def test_keywords_override_class_settings_and_preloads(file, tmp_path, monkeypatch):
    (tmp_path / "configured.py").write_text(
        "import gdask\nclass Pair(gdask.WorkerClass):\n    a: int = 0\n    b: int = 0\n"
        "    def execute(self, task):\n        return self.a, self.b, task.run()\n")
    for name in ("file", "keyword"):
        (tmp_path / f"{name}_preload.py").write_text(f"import os\nos.environ['PRELOAD'] = '{name}'")
    monkeypatch.syspath_prepend(tmp_path)

    config = file("{worker-config: {a: 1, b: 1}, distributed: {worker: {preload: [file_preload.py]}}}")
    keywords = {"worker_class": "configured.Pair", "worker_config": {"b": 2}, "preload": "keyword_preload.py"}
    with gdask.Client(config=config, n_workers=1, **keywords) as client:
        assert client.submit(os.getenv, "PRELOAD").result() == (1, 2, "keyword")

    with gdask.Client(config=file("{worker-class: other, worker-config: {c: 1}}"), n_workers=1, **keywords) as client:
        assert client.submit(os.getenv, "PRELOAD").result() == (0, 2, "keyword")


@CLASSES
def test_adapt_until_scaled(cls, file):
    config = file("cluster: {adapt: {maximum: 1, interval: 50ms}, threads-per-worker: 1}")
    with cls(config=config) as cluster, gdask.Client(cluster) as client:
        assert not cluster.workers
        kept = client.submit(os.getpid)
        assert kept.result() != os.getpid() and cluster._adaptive.state == "running"

        cluster.scale(1)
        assert cluster._adaptive.state == "stopped"

    with pytest.warns(match="ignoring cluster.adapt"), cls(config=config, n_workers=0) as cluster:
        assert not getattr(cluster, "_adaptive", None)


def test_configured_class_is_not_replaced_by_dask_workers(file):
    config = file("worker-class: python")
    with pytest.raises(TypeError, match="selects worker class python, which does not support executor"):
        gdask.LocalCluster(config=config, n_workers=0, executor="offload")
    gdask.LocalCluster(config=config, n_workers=0, executor="offload", worker_class="dask").close()


def test_security_keyword_overrides_file(file):
    with gdask.LocalCluster(config=file("security: true"), security=False, n_workers=1) as cluster:
        assert cluster.scheduler_address.startswith("tcp://")


@CLASSES
def test_missing_class_starts_nothing(cls, file, monkeypatch):
    monkeypatch.setattr(gdask.Scheduler, "start", lambda _: pytest.fail("the scheduler has started"))
    with pytest.raises(RuntimeError, match=r'^no worker plugin "nope"\n(  .*\n)*  .*plugin install'):
        cls(config=file("worker-class: nope"))


def test_failed_client_stops_its_scheduler(file):
    before = set(psutil.Process().children())
    with pytest.raises(RuntimeError, match="failed to start"):
        gdask.Client(config=file("cluster: {local-directory: /dev/null/x}"), n_workers=1)
    assert set(psutil.Process().children()) <= before
