"""Tests that unmodified Dask clients and workers connect over ws and wss on the dashboard port."""

from __future__ import annotations

import subprocess
import urllib.request

import numpy as np
import pytest
from distributed import Client
from distributed.security import Security

from conftest import START, reserve_port, start_scheduler, start_worker


@pytest.fixture
def certificate(tmp_path):
    """Create a self-signed certificate for all roles, with its key in the same file."""
    path = tmp_path / "cert.pem"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=cluster -keyout - -out -"
    path.write_bytes(subprocess.run(command.split(), check=True, capture_output=True).stdout)
    return str(path)


@pytest.mark.parametrize("protocol", ["ws", "wss"])
def test_websocket_shares_dashboard_port(protocol, certificate):
    files = ["--tls-ca-file", certificate, "--tls-cert", certificate]
    encrypted = protocol == "wss"
    port = str(reserve_port())
    options = ["--protocol", protocol, "--port", port, "--dashboard-address", ":" + port]
    processes = [start_scheduler(*options, *(files if encrypted else []))]
    address = f"{protocol}://127.0.0.1:{port}"
    try:
        assert processes[0].address == address
        processes.append(start_worker(address, "web", "--no-nanny", *(files if encrypted else [])))
        security = Security(
            tls_ca_file=certificate, tls_client_cert=certificate, tls_worker_cert=certificate, require_encryption=True
        )
        with Client(address, timeout=START, security=security if encrypted else None) as client:
            client.wait_for_workers(1, timeout=START)
            assert client.gather(client.map(lambda x: x + 1, range(100))) == list(range(1, 101))
            ones = client.submit(np.ones, 3_000_000)  # larger than one Dask websocket frame
            assert client.submit(np.sum, ones).result(timeout=START) == 3_000_000
            assert ones.result(timeout=START).nbytes == 24_000_000
            data = client.scatter(np.arange(2_000_000))
            assert client.submit(len, data).result(timeout=START) == 2_000_000
        if not encrypted:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/json/counts.json", timeout=START) as page:
                assert b'"workers":1' in page.read()
    except BaseException:
        print(*(p.text() for p in processes), sep="\n----\n")
        raise
    finally:
        for p in reversed(processes):
            p.stop()
