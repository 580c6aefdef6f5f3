"""Restarted workers of a LocalCluster follow the program's environment variables and working directory, as Dask's do."""

import asyncio
import os
import shutil

import dask.config
import distributed
import pytest

import gdask
from conftest import WAIT, until

# The keywords and the configuration file for each way of starting one worker.
WAYS = {
    "pool of the file": ({}, "pools: {only: {n-workers: 1}}"),
    "pool of the spec": ({"n_workers": 1}, "{}"),
    "own command": ({"n_workers": 1, "host": "127.0.0.2"}, "{}"),
}


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Return a function that starts a cluster in the directory "old", next to "new"."""
    (tmp_path / "old").mkdir()
    (tmp_path / "new").mkdir()
    monkeypatch.chdir(tmp_path / "old")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "user"))
    monkeypatch.setenv("DATABASE", "production")

    def cluster(way="pool of the spec", cls=gdask.LocalCluster, **keywords):
        own, text = WAYS[way]
        (tmp_path / "cluster.yaml").write_text(text)
        return cls(config=tmp_path / "cluster.yaml", dashboard_address=None, **own, **keywords)

    return cluster


def seen(client, *names):
    """Return the name of the directory and the variables that each worker has, as a set."""
    return set(client.run(lambda: (os.path.basename(os.getcwd()), *map(os.getenv, names))).values())


@pytest.mark.parametrize("way", WAYS)
def test_restart_follows_the_program(way, start, monkeypatch):
    names = "DATABASE", "ADDED", "REMOVED", "FIXED", "OMP_NUM_THREADS"
    monkeypatch.setenv("REMOVED", "yes")
    monkeypatch.setenv("FIXED", "keyword")
    monkeypatch.setenv("OMP_NUM_THREADS", "2")
    with start(way, env={"FIXED": "keyword"}) as cluster, gdask.Client(cluster) as client:
        assert (cluster._pools is not None, cluster._worker_pool is not None) == (way == "pool of the file", way == "pool of the spec")

        with monkeypatch.context() as changed:
            changed.chdir("../new")
            for name, value in ("DATABASE", "staging"), ("ADDED", "a=b"), ("FIXED", "program"):
                changed.setenv(name, value)
            changed.delenv("REMOVED")
            changed.delenv("OMP_NUM_THREADS")

            client.restart(timeout=WAIT)
            assert seen(client, *names) == {("new", "staging", "a=b", None, "keyword", "1")}
            assert client.submit_command(["sh", "-c", "echo $DATABASE $(basename $(pwd -P))"]).result(WAIT)["stdout"] == b"staging new\n"

        until(lambda: any(worker.worker_address in client.nthreads() for worker in cluster.workers.values()), what="the cluster to notice")
        assert cluster.sync(cluster.workers[0].restart) == "OK"
        until(lambda: seen(client, *names) == {("old", "production", None, "yes", "keyword", "2")}, what="the first environment")


def test_asynchronous_client_with_only_the_address(start, monkeypatch):
    async def main():
        async with start(asynchronous=True) as cluster, gdask.Client(cluster.scheduler_address, asynchronous=True) as client:
            monkeypatch.setenv("DATABASE", "staging")
            await client.restart_workers([0], timeout=WAIT)
            assert await client.submit(os.getenv, "DATABASE") == "staging"

    asyncio.run(main())


def test_killed_worker_follows_the_program_except_for_settings(start, monkeypatch):
    with start() as cluster, gdask.Client(cluster) as client:
        monkeypatch.setenv("DATABASE", "staging")
        monkeypatch.setenv("GDASK_PYTHON", "/nowhere/python")
        before = set(client.nthreads())
        cluster.sync(cluster.workers[0].kill)
        until(lambda: (now := set(client.nthreads())) and now != before, what="the new worker")
        assert seen(client, "DATABASE", "GDASK_PYTHON_WORKER_CHANGES") == {("old", "staging", None)}


def test_reload_keeps_the_environment_of_a_restart(start, tmp_path, monkeypatch):
    with start() as cluster, gdask.Client(cluster) as client:
        monkeypatch.setenv("DATABASE", "staging")
        client.restart(timeout=WAIT)
        (tmp_path / "cluster.yaml").write_text("distributed: {nanny: {environ: {RELOADED: 'yes'}}}")
        cluster.reload()
        assert seen(client, "DATABASE", "RELOADED") == {("old", "staging", "yes")}


def test_later_workers_follow_the_program(start, monkeypatch):
    with start() as cluster, gdask.Client(cluster) as client:
        monkeypatch.setenv("DATABASE", "staging")
        client.restart(timeout=WAIT)
        cluster.scale(2)
        cluster.wait_for_workers(2, timeout=WAIT)
        assert seen(client, "DATABASE") == {("old", "staging")}

        monkeypatch.setenv("DATABASE", "production")
        cluster.scale(3)
        cluster.wait_for_workers(3, timeout=WAIT)
        assert client.submit(os.getenv, "DATABASE", workers=[2]).result(WAIT) == "production"


def test_worker_recovers_after_the_directory_is_removed(start, tmp_path, monkeypatch):
    with start() as cluster, gdask.Client(cluster) as client:
        monkeypatch.chdir("../new")
        client.restart(timeout=WAIT)
        monkeypatch.chdir("../old")
        shutil.rmtree(tmp_path / "new")

        with distributed.Client(cluster) as other:  # it shares no changes, like a crash
            other.restart(timeout=WAIT)
        assert seen(client) == {("old",)}


@pytest.mark.parametrize("way", WAYS)
def test_relative_paths_keep_their_meaning(way, start, tmp_path, monkeypatch):
    (tmp_path / "old" / "setup.py").write_text("import os\nos.environ['PRELOADED'] = 'yes'")
    temporary = distributed.Security.temporary()
    files = {}
    for name in "tls_ca_file", *(f"tls_{role}_{part}" for role in ("client", "scheduler", "worker") for part in ("cert", "key")):
        (tmp_path / "old" / name).write_text(getattr(temporary, name))
        files[name] = name

    security = distributed.Security(require_encryption=True, **files)
    with dask.config.set({"temporary-directory": "scratch"}), start(way, preload="setup.py", security=security) as cluster:
        with gdask.Client(cluster) as client:
            monkeypatch.chdir("../new")
            client.restart(timeout=WAIT)
            monkeypatch.chdir("../old")  # Dask's client reads its certificates again
            assert seen(client, "PRELOADED") == {("new", "yes")}
            assert os.listdir("../new") == []


def test_subprocess_cluster_keeps_its_environment(start, monkeypatch):
    with start(cls=gdask.SubprocessCluster) as cluster, gdask.Client(cluster) as client:
        monkeypatch.setenv("DATABASE", "staging")
        client.restart(timeout=WAIT)
        assert seen(client, "DATABASE") == {("old", "production")}
