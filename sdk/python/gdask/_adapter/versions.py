"""Detect a version mismatch between a client and the cluster's workers."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import Any

from gdask import mismatches


class PythonVersionError(ImportError):
    """The cluster's workers run a different Python version than this program.

    This is an ImportError because Dask raises that for version mismatches.
    """


async def check(client: Any) -> None:
    """Close a newly connected client and raise PythonVersionError if no worker can run its functions.

    Functions are serialized as bytecode, which differs between minor versions of Python. Dask
    schedulers do not report their workers' Python versions. The scheduler has already warned about
    any other mismatches.
    """
    here = f"{sys.version_info.major}.{sys.version_info.minor}"
    there = client._scheduler_identity.get("gdask_python")
    if there and here not in there and not mismatches.sends_packages(client):
        address = client.scheduler.address
        await client._close()
        raise PythonVersionError(
            f"this program runs Python {here}, but the workers of the cluster at {address} run Python {' and '.join(there)} "
            f"and cannot run its functions; start this program with Python {there[-1]}, or the workers with Python {here}, "
            'or connect with send="environment"'
        )


async def get(client: Any, get_versions: Callable[..., Any], check: bool, packages: Sequence[str] | None) -> Any:
    """Return the result of Dask's `get_versions`, and extend its check to everything that the program has imported."""
    check = check and not mismatches.sends_packages(client)
    result = await get_versions(check, packages)
    if check and getattr(client, "_takes_tasks", False):
        await client._comparison.check(client, result)
    return result
