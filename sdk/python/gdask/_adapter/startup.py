"""Find or start a client's cluster, and check that its workers can run the program's functions."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable
from typing import Any

import dask.config

import gdask_compat
from gdask._adapter import findscheduler
from gdask._clusters import configuration, programinfo

# Keywords of LocalCluster that have no effect on what a task computes.
_SIZES = frozenset({"dashboard_address", "memory_limit", "n_workers", "processes", "silence_logs", "threads_per_worker"})


class PythonVersionError(ImportError):
    """The cluster's workers run a different Python version than this program.

    This is an ImportError because Dask raises that for version mismatches.
    """


def for_run(options: dict[str, Any]) -> dict[str, Any]:
    """Return the options of a client without an address, minus those for a cluster that `gdask run` has already started."""
    address = programinfo.run_invitation().get("address")
    ignored = sorted(_SIZES & options.keys())
    if not ignored or not address or address != dask.config.get("scheduler-address", None):
        return options

    warnings.warn(f"ignoring {', '.join(ignored)}, because the client uses the cluster of `gdask run`; use its flags instead", stacklevel=3)
    return {name: value for name, value in options.items() if name not in _SIZES}


async def start(client: Any, sends_python: bool, dask_start: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
    """Start a client, and a gdask cluster if it has no address."""
    if not gdask_compat.usable("client startup"):
        return await dask_start(*args, **options)

    await findscheduler.complete(client)
    await programinfo.report_to_run(client._start_arg)
    if client.cluster is None and client.scheduler_file is None and client._start_arg is None:
        if gdask_compat.usable("cluster managers"):
            from gdask import LocalCluster

            # Unlike a plain await, this closes a cluster that fails to start, which frees its ports for the next attempt.
            client.cluster = await LocalCluster(loop=client.loop, asynchronous=client._asynchronous, **client._startup_kwargs).__aenter__()
            findscheduler.use_certificates(client, client.cluster.security)
        elif selected := configuration.class_for_dask(client._startup_kwargs):  # Dask would start its own workers
            raise RuntimeError(f"Client() cannot start worker class {selected} with this version of Dask; use `gdask run` instead")
        else:
            configuration.refuse_admission("Client() starts Dask's scheduler with this version of Dask; use `gdask run` instead")

    try:
        await dask_start(*args, **options)
    except (ValueError, RuntimeError):  # such as a comm plugin's; Dask would leave the client open, which delays the exit
        await client._close()
        raise
    if client._worker is None and not sends_python:  # the scheduler may not know yet which Python a worker runs
        await _check_python(client)
    return client


async def _check_python(client: Any) -> None:
    """Close a newly connected client and raise PythonVersionError if no worker can run its functions.

    Functions are serialized as bytecode, which differs between minor versions of Python. Dask
    schedulers do not report their workers' Python versions. The scheduler has already warned about
    any other mismatches.
    """
    here = f"{sys.version_info.major}.{sys.version_info.minor}"
    there = client._scheduler_identity.get("gdask_python")
    if there and here not in there:
        address = client.scheduler.address
        await client._close()
        raise PythonVersionError(
            f"this program runs Python {here}, but the workers of the cluster at {address} run Python {' and '.join(there)} "
            f"and cannot run its functions; start this program with Python {there[-1]}, or the workers with Python {here}, "
            'or connect with send="environment"'
        )


def dashboard_key(client: Any) -> str:
    """Return the key that the scheduler's dashboard requires, if any."""
    return str(client._scheduler_identity.get("gdask_dashboard", ""))
