"""Tell the scheduler whose requests it gets, so that they reach only the workers of that client's environment."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from typing import Any

import distributed

# The operations that reach a worker's Python, directly or through code that runs in the scheduler.
OPERATIONS = (
    "broadcast", "profile", "versions", "run_function", "register_scheduler_plugin",
    "register_worker_plugin", "unregister_worker_plugin", "register_nanny_plugin", "unregister_nanny_plugin",
)  # fmt: skip

INSTALLERS = ("PipInstall-", "CondaInstall-")  # how the names of their plugins begin


class _SchedulerAttribute:
    """Extends each RPC proxy that is assigned to `Client.scheduler`, which may be used before the client has connected."""

    def __set__(self, client: ScopedRequests, proxy: Any) -> None:
        vars(client)["scheduler"] = proxy
        if not hasattr(proxy, "pool") or proxy.pool is not getattr(client, "rpc", None):  # one that was passed in has other users
            return

        for operation in OPERATIONS:
            setattr(proxy, operation, functools.partial(client._call_scoped, getattr(proxy, operation)))


class ScopedRequests(distributed.Client):
    """A client whose functions and plugins stay in its environment."""

    _environment = ""
    _send_mode = ""
    scheduler: Any = _SchedulerAttribute()

    def _call_scoped(self, call: Callable[..., Any], /, **fields: Any) -> Any:
        if self._send_mode == "environment" and str(fields.get("name")).startswith(INSTALLERS):
            raise ValueError(
                'PipInstall and CondaInstall cannot change the packages that send="environment" has sent; '
                "install them in this program's environment, and create a new client"
            )

        if self._environment:  # without one, earlier releases would take the field for the ID of an executable
            fields["gdask_program"] = f"python:{sys.version_info.major}.{sys.version_info.minor}:{self._environment}"
        if "gdask_cluster" in self._scheduler_identity:  # Dask's scheduler rejects unknown fields
            fields["gdask_client"] = self.id
        return call(**fields)
