"""Dial the scheduler again after a lost connection, without cancelling futures as Dask does."""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Any

import dask.config
from dask.utils import parse_timedelta
from distributed.core import PooledRPCCall

from gdask._adapter import findscheduler, pauses
from gdask._adapter.connection import Connection

logger = logging.getLogger("distributed.client")

MAX_DIAL_TIMEOUT = 8  # seconds for an attempt to reach the scheduler; within a longer one, Dask pauses for too long
BLOCKED = 5  # seconds by which a timeout must be overrun to conclude that the event loop was blocked
DRAIN_TIMEOUT = 12  # seconds within which a restarting scheduler closes its other connections


async def reconnect(client: Any, connection: Connection) -> str:
    """Return why the client must give up, or "" once it has connected or was closed."""
    link = connection.session.link
    limit = parse_timedelta(dask.config.get("gdask.client.reconnect-timeout", None), "s")
    may_be_paused = limit is None and link.missed_heartbeats > 1
    if limit is None:
        limit = connection.session.reconnect_timeout(client._timeout, client._worker is not None)

    address = connection.address
    log = logger.info if client._worker else logger.warning  # a worker reports its own outages
    log("Lost connection to scheduler %s; keeping futures and trying to reconnect for %g s", address, limit)
    client.scheduler_comm = None
    if may_be_paused:
        await _wait_while_paused(client, connection)
    if link.restarted_on == link.connection:  # let it answer the requests that it has handled, since the others are sent again
        deadline = time.monotonic() + DRAIN_TIMEOUT
        await connection.wait_until(lambda: not client.rpc.occupied.get(address) or time.monotonic() > deadline)
    client.rpc.remove(address, reason="lost connection to the scheduler")

    if error := await _connect_until(client, connection, link.lost_at + limit):
        tried = time.monotonic() - link.lost_at
        return f"The client lost its connection to scheduler {address} and could not reconnect within {tried:.1f} s: {error}"
    return ""


async def _wait_while_paused(client: Any, connection: Connection) -> None:
    """Postpone reconnecting, which fails the requests in flight, until a paused scheduler has had time to answer them."""
    deadline = time.monotonic() + pauses.MAX_PAUSE
    while client.status == "connecting" and time.monotonic() < deadline and not connection.cluster_stop_reason():
        _follow_scheduler(client, connection.address)
        if not isinstance(client.scheduler, PooledRPCCall) or not await pauses.is_paused(client.scheduler):
            break
        connection.session.link.lost_at = time.monotonic()

    await asyncio.sleep(pauses.REPLY_DELAY)


async def _connect_until(client: Any, connection: Connection, deadline: float) -> BaseException | str | None:
    """Retry connecting, and return the last error if the deadline passes."""
    delay = 0.01
    dial_timeout = 1.0
    while client.status == "connecting":
        if reason := connection.cluster_stop_reason():
            return reason

        _follow_scheduler(client, connection.address)
        started = time.monotonic()
        timeout = min(dial_timeout, max(deadline - started, 0.1))
        try:
            await client._ensure_connected(timeout=timeout)
            return None
        except ImportError as error:  # the scheduler rejected this client
            return error
        except (OSError, asyncio.TimeoutError) as error:
            now = time.monotonic()
            if now > started + timeout + BLOCKED:  # the attempt says nothing about the scheduler
                deadline = max(deadline, now + BLOCKED)
                dial_timeout = BLOCKED
            elif now + delay > deadline:
                return error
            reached = isinstance(error, asyncio.TimeoutError)  # the scheduler is there, but busy
            dial_timeout = 2 * dial_timeout if reached else min(2 * dial_timeout, MAX_DIAL_TIMEOUT)

        await asyncio.sleep(delay)
        delay = min(2 * delay, 1)
    return None


def _follow_scheduler(client: Any, before: str) -> None:
    """Ask the worker or read the scheduler file again, because the next scheduler may have another address."""
    address = findscheduler.current_address(client.scheduler_file) if client.scheduler_file else None
    if client._worker:
        address = client._worker.scheduler.address

    if address and address != before and isinstance(client.scheduler, PooledRPCCall):
        client.scheduler.addr = address
        client.rpc.remove(before, reason="the scheduler has a new address")
