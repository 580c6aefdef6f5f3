"""Tests for which Python work reaches a worker that starts Python on demand."""

import contextlib
import os
import pickle
import sys

import pytest
from distributed import Client, get_worker, rpc

from conftest import ROOT, START, Process, start_scheduler

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
NOBODY = {"GDASK_PROGRAMS__SENDERS": "nobody"}


@contextlib.contextmanager
def cluster(workers, scheduler_env, worker_env):
    with contextlib.ExitStack() as stack:
        scheduler = start_scheduler("--dashboard-address=none", **scheduler_env)
        stack.callback(scheduler.stop)
        for name, flags in workers.items():
            options = ["--host=127.0.0.1", "--nthreads=1", "--name", name, *flags]
            worker = Process(name, BINARY, "worker", scheduler.address, *options, GDASK_PYTHON=sys.executable, **worker_env)
            stack.callback(worker.stop)

        client = stack.enter_context(Client(scheduler.address, timeout=START, set_as_default=False))
        client.wait_for_workers(len(workers), timeout=START)
        yield client


async def runs_python(address):
    with contextlib.suppress(Exception):
        async with rpc(address) as server:
            return (await server.run(function=pickle.dumps(os.getpid)))["status"] == "OK"
    return False


@pytest.mark.parametrize("environments", [(NOBODY, {}), ({}, NOBODY)], ids=["scheduler", "worker"])
def test_senders_nobody_applies_to_direct_connections(environments):
    with cluster({"plain": [], "listed": ["--runtimes=go,python"]}, *environments) as client:
        for address, worker in client.scheduler_info()["workers"].items():
            for server in (address, worker["nanny"]):
                assert client.sync(runs_python, server) == (worker["name"] == "listed")


def test_plain_worker_skips_python_tasks():
    def name(_):
        return get_worker().name

    with cluster({"plain": [], "python": ["--worker-class=python"]}, {}, {}) as client:
        assert client.submit(name, -1, workers=["plain"]).result(timeout=START) == "plain"
        assert set(client.gather(client.map(name, range(20)))) == {"python"}
        assert len(client.run(os.getpid)) == 1
