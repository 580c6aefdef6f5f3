"""Tests that clusters reachable from other hosts generate certificates automatically."""

from __future__ import annotations

import asyncio
import os
import pickle
import ssl
import subprocess
import sys
from pathlib import Path

import dask
import pytest
from distributed import Client, Security, Worker

from gdask._clusters import security


@pytest.mark.parametrize(
    ("arguments", "encrypted"),
    [
        ({}, False),
        ({"host": "127.0.0.1"}, False),
        ({"host": "localhost:8786"}, False),
        ({"host": "::1"}, False),
        ({"interface": "lo"}, False),
        ({"host": "0.0.0.0"}, True),
        ({"host": ""}, True),
        ({"host": "[::]:8786"}, True),
        ({"host": "a-name-that-only-others-know.invalid"}, True),
        ({"host": "0.0.0.0", "protocol": "tcp"}, False),
        ({"host": "tcp://0.0.0.0"}, False),
        ({"host": "tls://127.0.0.1"}, True),
        ({"protocol": "tls://"}, True),
        ({"security": True}, True),
        ({"security": Security(), "host": "0.0.0.0"}, False),
    ],
)
def test_certificates_only_for_reachable_clusters(arguments: dict[str, object], encrypted: bool) -> None:
    made = security.for_cluster(**arguments)  # type: ignore[arg-type]
    assert made.require_encryption is encrypted
    assert bool(made.tls_ca_file) is encrypted


def test_certificates_configured_take_precedence(tmp_path: Path) -> None:
    with dask.config.set(_files(security.temporary(), tmp_path)):
        made = security.for_cluster(host="0.0.0.0")
        assert made.tls_worker_key == str(tmp_path / "worker_key")
        assert made.require_encryption
        assert not security.for_cluster().require_encryption  # as in Dask


def test_security_invalid_type() -> None:
    with pytest.raises(TypeError, match="must be True or a distributed.Security object"):
        security.for_cluster("cert.pem")  # type: ignore[arg-type]


@pytest.mark.parametrize("in_files", [False, True])
def test_certificates_used_by_all_components(gdask_command: str, tmp_path: Path, in_files: bool) -> None:
    made = security.temporary()
    if in_files:
        with dask.config.set(_files(made, tmp_path)):
            made = Security(require_encryption=True, tls_min_version=ssl.TLSVersion.TLSv1_3)
    environment = {**os.environ, "GDASK_PYTHON": sys.executable, **security.scheduler_environment(made)}
    command = [gdask_command, "scheduler", "--port=0", "--dashboard-address=none"]
    scheduler = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)
    try:
        assert scheduler.stdout
        address = scheduler.stdout.readline().split()[-1]
        assert address.startswith("tls://")
        asyncio.run(_compute(address, made))
    finally:
        scheduler.terminate()
        scheduler.communicate()


async def _compute(address: str, made: Security) -> None:
    sent = pickle.loads(pickle.dumps(made))  # as it would be passed to a worker process
    async with Worker(address, security=sent), Client(address, security=made, asynchronous=True) as client:
        assert await client.submit(pow, 3, 2) == 9


def _files(made: Security, directory: Path) -> dict[str, str]:
    """Write the certificates to files and return the Dask config keys that point to them."""
    keys = {}
    for name in ("ca_file", *(f"{role}_{part}" for role in ("client", "scheduler", "worker") for part in ("cert", "key"))):
        path = directory / name
        path.write_text(getattr(made, f"tls_{name}"))
        keys["distributed.comm.tls." + ("ca-file" if name == "ca_file" else name.replace("_", "."))] = str(path)
    return keys
