"""Find a client's scheduler, certificates and token in the same places as Go programs do."""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import subprocess
import sys
import warnings
from typing import Any

from distributed.security import Security

import gdask_token
from gdask import command
from gdask._clusters import protocols


async def complete(client: Any) -> None:
    """Fill in the connection settings that the user omitted, before a Dask client connects."""
    if (monkey := sys.modules.get("gevent.monkey")) and monkey.is_module_patched("threading") and not client._asynchronous:
        warnings.warn(
            "gevent has patched threading, so the client's methods return coroutines instead of results; "
            "call gevent.monkey.patch_all(thread=False)", RuntimeWarning, stacklevel=1)

    if client.cluster is not None or client.scheduler is not None:
        return

    if client._start_arg is None and client.scheduler_file is None and not client._startup_kwargs:
        client._start_arg = os.environ.get("GDASK_SCHEDULER_ADDRESS") or None
        client.scheduler_file = None if client._start_arg else os.environ.get("GDASK_SCHEDULER_FILE")

    found = None
    if client.scheduler_file is not None:
        found = await _read_file(client.scheduler_file)
    elif (client._start_arg or "").startswith("tls://") and client.connection_args["ssl_context"] is None:
        found = await asyncio.to_thread(_query_certificates, client._start_arg)
        if found is None:
            await client._close()
            raise ValueError(
                f"the cluster at {client._start_arg} requires a client certificate, but none was found; set the environment variables "
                "that `gdask env` prints on the cluster's machine, or set distributed.comm.tls.ca-file, client.cert and client.key "
                "in the Dask configuration"
            )
    elif protocols.is_plugin((client._start_arg or "").rpartition("://")[0]) and client.connection_args["ssl_context"] is None:
        found = await asyncio.to_thread(_query_certificates, client._start_arg)  # a plugin may or may not need them

    use_certificates(client, found)


def use_certificates(client: Any, found: Security | None) -> None:
    """Give a client its cluster's certificates, unless it has its own."""
    if found is not None and found.require_encryption and client.connection_args["ssl_context"] is None:
        client.security = found
        client.connection_args = client.rpc.connection_args = found.get_connection_args("client")


async def _read_file(path: str) -> Security | None:
    """Read a scheduler file, remember its token, and return its certificates.

    Like Dask, this waits for the file to appear.
    """
    while True:
        try:
            with open(path, encoding="utf-8") as f:
                content = json.load(f)
            break
        except (FileNotFoundError, ValueError):
            await asyncio.sleep(0.05)

    written = content.get("security", {})  # absent in files written by a Dask scheduler
    if token := written.get("token"):
        gdask_token.remember(content["address"], token)

    client = written.get("client", {})
    return _certificates(written.get("ca_file"), client.get("cert"), client.get("key"))


def current_address(path: str) -> str | None:
    """Return the address that a scheduler file has now, and remember its token. Return None if it cannot be read."""
    try:
        with open(path, encoding="utf-8") as f:
            content = json.load(f)
        address = str(content["address"])
    except (OSError, ValueError, KeyError):
        return None

    if token := content.get("security", {}).get("token"):
        gdask_token.remember(address, token)
    return address


def _query_certificates(address: str) -> Security | None:
    """Return the certificates of a cluster that the current user runs on this machine."""
    result = subprocess.run([command.find(), "env", address], capture_output=True, text=True, check=False)  # fails for other clusters
    variables = dict(word.split("=", 1) for word in shlex.split(result.stdout) if "=" in word)
    ca_file, cert, key = (variables.get(f"DASK_DISTRIBUTED__COMM__TLS__{name}") for name in ("CA_FILE", "CLIENT__CERT", "CLIENT__KEY"))
    return _certificates(ca_file, cert, key)


def _certificates(ca_file: str | None, cert: str | None, key: str | None) -> Security | None:
    if not ca_file or not cert:
        return None
    return Security(require_encryption=True, tls_ca_file=ca_file, tls_client_cert=cert, tls_client_key=key)
