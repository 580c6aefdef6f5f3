"""Tell a scheduler that is paused from one that is gone."""

from __future__ import annotations

import asyncio

from distributed.comm.addressing import get_address_host_port
from distributed.comm.core import connect
from distributed.core import PooledRPCCall

MAX_PAUSE = 300  # seconds to wait for a paused scheduler, as for one that restarts
REPLY_DELAY = 1  # seconds for a scheduler that has resumed to answer the waiting requests
PROBE_TIMEOUT = 2  # seconds


async def is_paused(rpc: PooledRPCCall) -> bool:
    """Return whether the scheduler's host accepts connections on which nothing answers."""
    try:
        _, writer = await asyncio.wait_for(asyncio.open_connection(*get_address_host_port(rpc.addr)), PROBE_TIMEOUT)
        writer.close()
    except (OSError, ValueError, asyncio.TimeoutError):
        return False

    try:
        comm = await asyncio.wait_for(connect(rpc.addr, timeout=MAX_PAUSE, **rpc.pool.connection_args), PROBE_TIMEOUT)
        comm.abort()
    except (OSError, asyncio.TimeoutError) as error:
        return isinstance(error, asyncio.TimeoutError)
    return False
