"""Tests that Dask clients and workers connect to a gdask scheduler using OpenSSL certificates."""

import subprocess

import pytest
from distributed import Client
from distributed.security import Security

from conftest import START, start_scheduler, start_worker

USAGE = {"client": "clientAuth", "scheduler": "clientAuth,serverAuth", "worker": "clientAuth,serverAuth"}


def openssl(*args):
    subprocess.run(["openssl", *map(str, args)], check=True, capture_output=True, timeout=START)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """Create a directory with ca.pem and a certificate and key for each role."""
    d = tmp_path_factory.mktemp("certificates")
    new = ("req", "-newkey", "rsa:2048", "-nodes")
    openssl(*new, "-x509", "-subj", "/CN=authority", "-keyout", d / "ca.key", "-out", d / "ca.pem", "-days", 2)
    for role, usage in USAGE.items():
        (d / f"{role}.ext").write_text(f"extendedKeyUsage={usage}\n")
        openssl(*new, "-subj", f"/CN={role}", "-keyout", d / f"{role}.key", "-out", d / f"{role}.csr")
        openssl(
            "x509", "-req", "-in", d / f"{role}.csr", "-CA", d / "ca.pem", "-CAkey", d / "ca.key", "-CAcreateserial",
            "-extfile", d / f"{role}.ext", "-out", d / f"{role}.pem", "-days", 2,
        )
    return d


def flags(directory, role):
    return (
        "--tls-ca-file", directory / "ca.pem", "--tls-cert", directory / f"{role}.pem",
        "--tls-key", directory / f"{role}.key",
    )


def test_tls_dask_uses_same_certificates(certificates):
    scheduler = start_scheduler(*flags(certificates, "scheduler"))
    worker = start_worker(scheduler.address, "encrypted", "--no-nanny", *flags(certificates, "worker"))
    security = Security(
        require_encryption=True,
        tls_ca_file=str(certificates / "ca.pem"),
        tls_client_cert=str(certificates / "client.pem"),
        tls_client_key=str(certificates / "client.key"),
    )
    try:
        assert scheduler.address.startswith("tls://")
        with Client(scheduler.address, security=security, timeout=START) as client:
            client.wait_for_workers(1, timeout=START)
            # The client fetches the result directly from the worker.
            assert client.submit(pow, 2, 10).result(timeout=START) == 1024
            assert all(w.startswith("tls://") for w in client.scheduler_info()["workers"])
            large = client.scatter(b"x" * 5_000_000)
            assert client.submit(len, large).result(timeout=START) == 5_000_000
    finally:
        worker.stop()
        scheduler.stop()
