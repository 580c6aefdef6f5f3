"""Tests for workers that run as threads of the program, and share objects with it."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Any

import distributed
import pytest

from conftest import scaled
from gdask import Client, LocalCluster

LIMIT = scaled(60)  # timeout for each wait, in seconds
THREADS: dict[str, Any] = {"processes": False, "threads_per_worker": 1, "dashboard_address": None}


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    with Client(n_workers=2, timeout=LIMIT, **THREADS) as client:
        yield client


def held(client: Client, future: distributed.Future[Any]) -> list[Any]:
    """Return the object that each holder of a future has."""
    return [w.data[future.key] for w in client.cluster.workers.values() if future.key in w.data]


def test_transfer_shares_objects(client: Client) -> None:
    first, second = client.nthreads()
    made = client.submit(threading.Lock, workers=[first], pure=False)
    passed = client.submit(lambda lock: lock, made, workers=[second])
    assert passed.result(LIMIT) is made.result(LIMIT) is client.gather({"a": [made]}, direct=False)["a"][0]


def test_small_mutable_result_not_copied(client: Client) -> None:
    first, second = client.nthreads()
    items = client.submit(list, workers=[first], pure=False)
    client.submit(list.append, items, 1, workers=[second]).result(LIMIT)
    assert items.result(LIMIT) == [1] and items.result(LIMIT) is items.result(LIMIT)


@pytest.mark.parametrize("how", ["plain", "workers", "broadcast", "replicate"])
def test_scatter_not_copied(client: Client, how: str) -> None:
    lock, last = threading.Lock(), list(client.nthreads())[-1]
    options = {"workers": {"workers": [last]}, "broadcast": {"broadcast": True}}.get(how, {})
    futures = [client.scatter(lock, hash=False, **options), *client.scatter([lock], hash=False, **options)]
    futures += client.scatter({how: lock}, **options).values()
    if how == "replicate":
        client.replicate(futures)
    for future in futures:
        assert held(client, future) == [lock] * (2 if how in ("broadcast", "replicate") else 1)
        assert how != "workers" or list(client.who_has([future])[future.key]) == [last]


def test_actors_and_worker_clients_share_objects(client: Client) -> None:
    class Echo:
        def echo(self, value: Any) -> Any:
            return value

    def fetch(address: str) -> bool:
        with distributed.worker_client() as own:
            future = own.submit(threading.Lock, workers=[address], pure=False)
            return own.gather(future) is future.result()

    lock, (first, second) = threading.Lock(), client.nthreads()
    assert client.submit(Echo, actor=True).result(LIMIT).echo(lock).result(LIMIT) is lock
    assert client.submit(fetch, second, workers=[first]).result(LIMIT)


@pytest.mark.parametrize("cluster_class", [LocalCluster, distributed.LocalCluster])
def test_tcp_protocol_copies(client: Client, cluster_class: Any) -> None:
    with cluster_class(n_workers=1, protocol="tcp", **THREADS) as cluster, Client(cluster, timeout=LIMIT, set_as_default=False) as other:
        value = bytearray(b"a")
        result = other.gather(other.scatter(value, direct=True), direct=True)
        assert result == value and result is not value
