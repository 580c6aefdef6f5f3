"""Tests for `gdask.patch_dask()`, which makes code written for Dask start the gdask scheduler."""

from __future__ import annotations

import asyncio
import inspect
import subprocess
import sys
import textwrap
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import distributed
import pytest

# Names that a program imported before patching Dask.
from distributed import Client, LocalCluster, Nanny, Scheduler, SpecCluster, SubprocessCluster, Worker
from distributed.deploy.subprocess import SubprocessScheduler

import gdask

WORKERS = {0: {"cls": Nanny, "options": {"nthreads": 1}}}


@pytest.fixture
def patched() -> Iterator[None]:
    gdask.patch_dask()
    yield
    gdask.unpatch_dask()


def uses_gdask(client: Client) -> bool:
    """Check that the client's scheduler works, and return whether it is a gdask scheduler."""
    assert client.submit(pow, 3, 2).result() == 9
    return "gdask_cluster" in client.sync(client.scheduler.identity)


CLUSTERS: dict[str, Callable[[], Any]] = {
    "LocalCluster with threads": lambda: LocalCluster(n_workers=1, processes=False, dashboard_address=":0"),
    "SpecCluster without a scheduler": lambda: SpecCluster(workers=WORKERS),
    "SpecCluster with Dask's scheduler": lambda: SpecCluster(
        workers=WORKERS, scheduler={"cls": Scheduler, "options": {"dashboard_address": ":0"}}),
    "SpecCluster with the name of Dask's scheduler": lambda: SpecCluster(
        workers=WORKERS, scheduler={"cls": "distributed.Scheduler", "options": {"dashboard_address": ":0"}}),
}


@pytest.mark.parametrize("name", CLUSTERS)
def test_patch_clusters(patched: None, name: str) -> None:
    with CLUSTERS[name]() as cluster, Client(cluster) as client:
        assert uses_gdask(client)


@pytest.mark.parametrize("options", [{"n_workers": 1}, {"n_workers": 1, "processes": False}], ids=str)
def test_patch_implicit_cluster(patched: None, options: dict[str, Any]) -> None:
    with Client(dashboard_address=":0", **options) as client:
        assert uses_gdask(client)
        assert type(client) is gdask.Client
        assert isinstance(client.cluster, LocalCluster)


@pytest.mark.parametrize(("start", "options", "in_go"), [
    (LocalCluster, {}, True), (SubprocessCluster, {}, True), (SubprocessCluster, {"worker_class": "distributed.Nanny"}, False),
])  # fmt: skip
def test_patch_default_worker_class(patched: None, start: Any, options: dict[str, Any], in_go: bool) -> None:
    with start(n_workers=1, dashboard_address=":0", **options) as cluster, Client(cluster) as client:
        assert uses_gdask(client)
        [worker] = client.scheduler_info()["workers"].values()
        assert (worker.get("gdask_class") == "python") == in_go


def test_patch_scheduler(patched: None) -> None:
    async def start() -> Any:
        async with Scheduler(port=0, dashboard_address=":0") as scheduler, Worker(scheduler.address):
            async with Client(scheduler.address, asynchronous=True) as client:
                assert await client.submit(pow, 3, 2) == 9
                return await client.scheduler.identity()

    assert "gdask_cluster" in asyncio.run(start())


def test_unpatch_restores_scheduler() -> None:
    gdask.patch_dask()
    gdask.unpatch_dask()
    with Client(n_workers=1, processes=False, dashboard_address=":0") as client:
        assert not uses_gdask(client)
        assert type(client) is Client
        assert type(client.cluster) is LocalCluster


def test_patch_warns_for_scheduler_subclass(patched: None) -> None:
    class OwnScheduler(Scheduler):  # type: ignore[misc]
        pass

    with pytest.warns(UserWarning, match="OwnScheduler is a subclass of Dask's scheduler, so it runs instead of the gdask") as warned:
        for _ in range(2):
            asyncio.run(start_and_close(OwnScheduler))
    assert [w.filename for w in warned if "OwnScheduler" in str(w.message)] == [__file__]


async def start_and_close(scheduler: type[Scheduler]) -> None:
    async with scheduler(port=0, dashboard_address=":0") as running:
        assert isinstance(running, distributed.Scheduler)


def test_patch_preserves_signatures(patched: None) -> None:
    for cls in (Client, LocalCluster, Scheduler, SubprocessScheduler):
        assert list(inspect.signature(cls).parameters) == list(inspect.signature(cls.__init__).parameters)[1:]


def test_patch_honors_later_environment(tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    program.write_text(textwrap.dedent("""
        import os, sys
        import gdask
        gdask.patch_dask()
        assert "dask" not in sys.modules and "distributed" not in sys.modules
        os.environ["DASK_TEMPORARY_DIRECTORY"] = "/somewhere"
        import dask
        print(dask.config.get("temporary-directory"))
        from dask.distributed import Client
        print(type(object.__new__(Client)).__name__, Client.__new__(Client).__class__.__module__)
    """))
    out = subprocess.run([sys.executable, program], check=True, capture_output=True, text=True).stdout
    assert out.split() == ["/somewhere", "Client", "gdask.client"]


def test_patch_idempotent(patched: None) -> None:
    gdask.patch_dask()
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert type(Client.__new__(Client)) is gdask.Client
