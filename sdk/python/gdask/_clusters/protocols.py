"""Tell the protocols of comm plugins from Dask's."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import gdask_compat


def is_plugin(protocol: str) -> bool:
    """Return whether Dask has no backend for a protocol, so that only a comm plugin can provide it. This starts nothing."""
    if not protocol or gdask_compat.problem("token authentication"):  # plugins are off with that part
        return False

    from distributed.comm.registry import backends

    if protocol in backends:
        return hasattr(backends[protocol], "gdask_plugin")

    from importlib import metadata

    return not metadata.entry_points(name=protocol, group="distributed.comm.backends")


def check_for_dask_workers(given: Mapping[str, Any]) -> None:
    """Raise ValueError if the keywords of a LocalCluster select a comm plugin."""
    protocol = (given.get("protocol") or given.get("host") or given.get("ip") or "").partition("://")[0]
    if is_plugin(protocol):
        raise ValueError(
            f"Dask's workers cannot use protocol {protocol!r}, which Dask does not provide; for a comm plugin, pass "
            'worker_class="python" and omit the arguments that it rejects, or else use tcp or tls')
