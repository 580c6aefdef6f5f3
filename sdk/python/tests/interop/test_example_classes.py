"""Tests for Python tasks under the example worker classes."""

import contextlib
import os
import subprocess
import sys

import pytest
from distributed import Client

from conftest import ROOT, START, Process

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
PYTHON = os.environ.get("GDASK_PYTHON", sys.executable)


@pytest.fixture(scope="module")
def plugins(tmp_path_factory):
    directory = tmp_path_factory.mktemp("plugins")
    names = ["worker-cache", "worker-gpu", "worker-retry", "worker-container"]
    as_make = {"CGO_ENABLED": "0"} | os.environ  # same as make, to reuse its build cache
    subprocess.run(["go", "build", "-o", f"{directory}/", *(f"./examples/{name}" for name in names)], cwd=ROOT, check=True, env=as_make)
    for name in names:
        (directory / name).rename(directory / f"gdask-plugin-{name}")
    return directory


@contextlib.contextmanager
def cluster_of(plugins, worker_class, workers=1, **env):
    p = Process("gdask", BINARY, "--worker-class", worker_class, "--plugin-dir", plugins, "--port", "0", "--n-workers", workers,
                "--threads-per-worker", "1", "--dashboard-address", "none", GDASK_PYTHON=PYTHON, **env)  # fmt: skip
    try:
        address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
        p.wait_for("Ctrl-C")
        with Client(address, timeout=START, set_as_default=False) as client:
            yield client
    finally:
        p.stop()


def test_gpu_class_assigns_distinct_devices(plugins):
    with cluster_of(plugins, "gpu", workers=2, CUDA_VISIBLE_DEVICES="5,7,9") as client:
        assert len(client.nthreads()) == 2  # an explicit number takes precedence
        futures = [client.submit(os.getenv, "CUDA_VISIBLE_DEVICES", workers=name, resources={"GPU": 1}, pure=False) for name in "01"]
        assert sorted(future.result(timeout=START) for future in futures) == ["5", "7"]


def test_gpu_class_sizes_worker_command(plugins):
    with cluster_of(plugins, "gpu", workers=0, CUDA_VISIBLE_DEVICES="") as client:
        command = BINARY, "worker", client.scheduler.address, "--worker-class", "gpu", "--plugin-dir", plugins
        workers = Process("workers", *command, CUDA_VISIBLE_DEVICES="5,6,7")
        try:
            client.wait_for_workers(3, timeout=START)
        finally:
            workers.stop()


def test_gpu_class_sizes_python_clusters(plugins):
    program = f"""
import gdask
options = dict(worker_class="gpu", worker_config={{"devices": ["5"]}}, dashboard_address=None)
where = dict(plugin_dir={str(plugins)!r})
with gdask.LocalCluster(**options, **where) as local, gdask.SubprocessCluster(**options, worker_kwargs=where) as other:
    print(len(local.workers), len(other.workers))
"""
    variables = {"GDASK_BIN": str(BINARY), "PYTHONPATH": str(ROOT / "sdk" / "python")}
    done = subprocess.run([PYTHON, "-c", program], capture_output=True, text=True, env=os.environ | variables, check=False, timeout=START)
    assert done.stdout == "1 1\n", done


CACHED_PROGRAM = """
import dask, gdask, shop
with gdask.Client() as client:
    with dask.annotate(cache=True):
        print("price", client.submit(shop.price, 100).result())
    client.submit(shop.price, 1).result()
"""


def test_cache_class_follows_edits(plugins, tmp_path):
    (tmp_path / "shop.py").write_text("def price(x):\n    import rates\n    return x * rates.RATE\n")
    variables = {"GDASK_PYTHON": PYTHON, "XDG_CACHE_HOME": str(tmp_path / "cache"), "PYTHONDONTWRITEBYTECODE": "1"}
    variables["PYTHONPATH"] = os.pathsep.join([str(tmp_path), str(ROOT / "sdk" / "python")])
    command = [BINARY, "run", "--worker-class", "cache", "--plugin-dir", plugins, "--n-workers", "1", "--", PYTHON, "-c", CACHED_PROGRAM]

    for rate, hits in [(2, 0), (2, 1), (30, 0)]:
        (tmp_path / "rates.py").write_text(f"RATE = {rate}")
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, env=os.environ | variables, check=False, timeout=START)
        assert f"price {100 * rate}\n" in done.stdout and f"cache: {hits} hits, {1 - hits} misses" in done.stderr, done


def test_retry_class_transient_errors(plugins, tmp_path):
    def connect(path, error):
        with path.open("a") as attempts:
            attempts.write("x")
        if path.read_text() == "x":
            raise error
        import gdask_program  # provided by the worker

        return path.read_text(), dict(gdask_program.current_task().assigned)

    with cluster_of(plugins, "retry") as client:
        future = client.submit(connect, tmp_path / "a", ConnectionRefusedError(111, "Connection refused"))
        assert future.result(timeout=START) == ("xx", {"attempt": "2"})
        with pytest.raises(KeyError):
            client.submit(connect, tmp_path / "b", KeyError("table")).result(timeout=START)


def test_container_class_not_bypassed(plugins, tmp_path):
    with cluster_of(plugins, "container", GDASK_SCHEDULER__UNSUPPORTED_TASKS="fail") as client:
        with pytest.raises(Exception, match=r"(?i)python"):
            client.submit((tmp_path / "escaped").touch).result(timeout=START)
        assert not (tmp_path / "escaped").exists()


def test_conformance_suite_python_tasks(plugins):
    command = [BINARY, "plugin", "test", "retry", "--plugin-dir", plugins, "--run", "worker/python"]
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | {"GDASK_PYTHON": PYTHON}, check=False)
    assert "all 1 cases passed" in done.stdout, done
