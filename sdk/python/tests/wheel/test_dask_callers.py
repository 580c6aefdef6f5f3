"""Tests of the ways in which Dask's own code uses a gdask.Client."""

import operator
import traceback

import dask
import distributed
import pytest

import gdask
from conftest import WAIT


@pytest.fixture(scope="module")
def client():
    with gdask.Client(n_workers=1, threads_per_worker=1, dashboard_address=None) as client:
        yield client


@pytest.mark.parametrize(("kind", "store"), [(distributed.Queue, "put"), (distributed.Variable, "set")])
def test_failed_future_is_shared(client, kind, store):
    failed = client.submit(operator.truediv, 1, 0, pure=False)
    distributed.wait(failed, WAIT)
    shared = kind(client=client)
    getattr(shared, store)(failed)

    assert isinstance(shared.get(WAIT).exception(WAIT), ZeroDivisionError)
    assert isinstance(failed.exception(WAIT), ZeroDivisionError)


def test_client_from_rpc_proxy(client):
    """After patch_dask(), Dask's workers create their client like this."""
    with gdask.Client(client.rpc(client.scheduler.address), loop=client.loop, set_as_default=False) as other:
        assert other.submit(abs, -1).result(WAIT) == 1


def test_preload_can_make_ordered_request(client):
    """Dask does not read the stream until its preloads have run."""
    preload = "async def dask_setup(client):\n    client.early = await client.scatter(-2)"
    with dask.config.set({"distributed.client.preload": [preload]}), gdask.Client(client.cluster, set_as_default=False) as other:
        assert other.submit(abs, other.early).result(WAIT) == 2


def test_traceback_omits_client_frames(client):
    with pytest.raises(ZeroDivisionError) as caught:
        client.gather([client.submit(lambda: 1 / 0)])
    assert [frame.name for frame in traceback.extract_tb(caught.tb)[1:]] == ["gather", "<lambda>"]
