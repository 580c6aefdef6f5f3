"""Tests of when a worker loads the packages that Dask would import at startup."""

import pytest

import gdask


@pytest.mark.parametrize("threads", [1, 2])
def test_numpy_is_loaded_early_only_for_several_threads(threads):
    with gdask.Client(n_workers=1, threads_per_worker=threads, dashboard_address=None) as client:
        assert client.submit(eval, "'numpy' in __import__('sys').modules").result() == (threads > 1)

        value = client.submit(bytes, 1 << 23)
        assert len(value.result()) == 1 << 23
        assert client.submit(eval, "__import__('numpy').ones(1 << 20)").result().sum() == 1 << 20
