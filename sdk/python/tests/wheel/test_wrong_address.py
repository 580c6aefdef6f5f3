"""Tests for a client that is given the address of something other than a scheduler."""

from __future__ import annotations

import asyncio
import socket
import threading
import traceback
import urllib.parse
from types import SimpleNamespace

import pytest

from conftest import WAIT
from gdask import Client, LocalCluster
from gdask._adapter import registration

HINT = '\n  use the address that the scheduler prints as "Scheduler at"$'


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(WAIT)
        yield server


def address_of(server):
    return f"127.0.0.1:{server.getsockname()[1]}"


def test_dashboard():
    with LocalCluster(n_workers=0, dashboard_address="127.0.0.1:0") as cluster:
        with pytest.raises(OSError, match="is an HTTP server, such as the dashboard" + HINT):
            Client(urllib.parse.urlparse(cluster.dashboard_link).netloc)

        with pytest.raises(ValueError, match="is for web pages, such as the dashboard" + HINT):
            Client(cluster.dashboard_link)

        with Client(cluster.scheduler_address) as client:
            assert client.nthreads() == {}


@pytest.mark.parametrize("worker_class", ["python", "dask"])
def test_worker_and_nanny(worker_class):
    with LocalCluster(n_workers=1, worker_class=worker_class, dashboard_address=None) as cluster, Client(cluster) as client:
        ((address, worker),) = client.scheduler_info(-1)["workers"].items()
        for wrong in filter(None, [address, worker["nanny"]]):
            with pytest.raises(OSError, match="is a worker or its nanny, not a scheduler" + HINT):
                Client(wrong)


def test_server_that_speaks_first(listener):
    connections = []

    def greet():
        connections.append(listener.accept()[0])
        connections[0].sendall(b"SSH-2.0-Test\r\n")

    greeter = threading.Thread(target=greet)
    greeter.start()
    with pytest.raises(OSError, match="is not a scheduler or worker: it answered with b'SSH-2.0-'" + HINT):
        Client(address_of(listener))

    greeter.join()
    connections[0].close()


def test_closed_port():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match=r"^Timed out trying .* s\n  check that the scheduler is running") as caught:
            Client(address_of(closed), timeout=1)

    assert caught.value.__cause__ is not None
    assert "distributed/" not in "".join(traceback.format_exception(caught.value))


def test_silent_server(listener, monkeypatch):
    monkeypatch.setattr(registration, "_HANDSHAKE_TIMEOUT", 0.5)
    with pytest.raises(OSError, match=r"did not answer like a scheduler within 2\.5 s" + HINT):
        Client(address_of(listener), timeout=2)


def test_known_scheduler_may_be_silent(monkeypatch):
    monkeypatch.setattr(registration, "_HANDSHAKE_TIMEOUT", 0)
    reconnecting = registration.Registration(None, SimpleNamespace(connection=1), 1)
    assert asyncio.run(reconnecting.open(asyncio.sleep(0.01, "answer"), "address", 0)) == "answer"
