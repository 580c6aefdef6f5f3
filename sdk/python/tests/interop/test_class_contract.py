"""Tests for what a worker class in Go sees of Python tasks. The class has one token, and its worker one thread."""

import json
import os
import shutil
import subprocess
import sys
import time

import dask
import distributed
import pytest

from conftest import ROOT, START, Process

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
PYTHON = os.environ.get("GDASK_PYTHON", sys.executable)


@pytest.fixture(scope="module")
def plugins(tmp_path_factory):
    path = tmp_path_factory.mktemp("plugins") / "gdask-plugin-worker-license"
    as_make = {"CGO_ENABLED": "0"} | os.environ  # same as make, to reuse its build cache
    subprocess.run(["go", "build", "-o", path, "./sdk/worker/testdata/license"], cwd=ROOT, check=True, env=as_make)
    shutil.copy(path, f"{path}-one-call")
    return path.parent


@pytest.fixture(scope="module", params=["license", "license-one-call"])
def client(request, plugins):
    log = plugins / f"{request.param}.log"
    p = Process("gdask", BINARY, "--worker-class", request.param, "--plugin-dir", plugins, "--port", "0", "--n-workers", "1",
                "--threads-per-worker", "1", "--dashboard-address", "none", GDASK_PYTHON=PYTHON, LICENSE_LOG=str(log))  # fmt: skip
    try:
        address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
        p.wait_for("Ctrl-C")
        with distributed.Client(address, timeout=START, set_as_default=False) as client:
            client.seen = lambda prefix: [r for r in map(json.loads, log.read_text().splitlines()) if r["key"].startswith(prefix)]
            yield client
    finally:
        p.stop()


def test_nested_tasks_get_the_token(client):
    def computes():
        return dask.delayed(abs)(-1, dask_key_name="nested-a").compute()

    def rejoins():
        distributed.secede()
        value = distributed.get_client().submit(abs, -2, key="nested-b").result()
        distributed.rejoin()
        return value

    assert client.submit(computes, key="parent-a").result(timeout=START) == 1
    assert client.submit(rejoins, key="parent-b").result(timeout=START) == 2
    assert client.seen("parent-b")[0]["takes"] == 2
    assert [r["client"] for r in client.seen(("parent", "nested"))] == [client.id] * 4


def test_each_run_is_seen_once(client):
    def mixed(i):
        time.sleep(0.03 if i % 100 == 99 else 0)

    client.gather(client.map(mixed, range(600), key="mixed"))
    seen = client.seen("mixed")
    assert len(seen) == len({r["key"] for r in seen}) == 600
    assert not [r for r in seen if "error" in r]


def test_attempts_and_tasks_that_cannot_be_unpickled(client):
    with pytest.raises(ZeroDivisionError):
        client.submit(divmod, 1, 0, key="retried", retries=2).result(timeout=START)
    assert [r["attempt"] for r in client.seen("retried")] == [1, 2, 3]

    def load():
        if "gdask_tasks" in sys.modules:
            __import__("no_such_module")
        return FailsOnWorkers()  # in the graph reader

    class FailsOnWorkers:
        def __reduce__(self):
            return load, ()

    with pytest.raises(Exception, match="no_such_module"):
        client.submit(repr, FailsOnWorkers(), key="unloadable").result(timeout=START)
    assert ["no_such_module" in r["error"] for r in client.seen("unloadable")] == [True]
