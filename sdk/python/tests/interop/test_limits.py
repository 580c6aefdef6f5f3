"""Timeouts and reservations explain themselves to a Python client."""

import queue
import time
import warnings

import dask.bag as db
import pytest

import gdask
from conftest import START


@pytest.fixture(scope="module")
def client():
    with gdask.Client(n_workers=1, threads_per_worker=2, dashboard_address=None) as connected:
        yield connected


def test_timeout_says_when_it_covers_more_than_one_call(client):
    limited = gdask.with_options(lambda n: [time.sleep(0.01) for _ in range(n)], timeout=0.2)

    for future in client.submit(limited, 10_000), *client.map(limited, [10_001]):
        assert str(future.exception()) == "timeout of 0.2 s exceeded"
    with pytest.raises(gdask.TaskTimeoutError, match=r"^timeout of 0\.2 s exceeded \(the timeout covers the whole task"):
        db.from_sequence([1] * 10_000, npartitions=1).map(limited).compute()


def test_reservation_that_no_worker_meets_warns_once(client):
    seen = queue.Queue()
    with warnings.catch_warnings():
        warnings.simplefilter("always")
        warnings.showwarning = lambda message, *_: seen.put(str(message))

        futures = client.map(gdask.with_options(abs, threads=4), range(20))
        assert "they require 4 threads, but the largest worker has 2 threads" in seen.get(timeout=START)

        futures.append(client.submit(gdask.with_options(abs, threads=4), -1))
        futures.append(client.submit(gdask.with_options(abs, memory="1PB"), -2))
        assert "of memory, but the largest worker has" in seen.get(timeout=START)
