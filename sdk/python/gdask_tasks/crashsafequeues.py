"""Let the queues, locks and other coordination objects of tasks wait out a scheduler restart."""

from __future__ import annotations

import asyncio
import time
from typing import Any

import gdask_compat
from gdask_tasks import outages

RESTART_TIMEOUT = 300  # seconds to wait for the next scheduler, as workers do by default
MAX_DIAL_TIMEOUT = 8  # seconds for an attempt to reconnect; within a longer one, Dask pauses for too long


def wait_through_restarts(worker: Any) -> None:
    """Change the worker's scheduler RPC, which Lock and Semaphore use, and which its client passes to the other objects."""
    if gdask_compat.problem("reconnection"):
        return
    from gdask_compat.crashsafequeues import WaitingScheduler, is_stalled

    worker.scheduler = WaitingScheduler(worker.scheduler, outages.note_lost_lock)
    get_client = worker._get_client

    def get_reconnecting_client(timeout: float | None = None) -> Any:
        deadline = time.monotonic() + RESTART_TIMEOUT
        while True:
            try:
                client = get_client(timeout)
                break
            except OSError as error:
                unanswered = isinstance(error, TimeoutError) or is_stalled(error)  # without and with TLS
                if not unanswered or time.monotonic() > deadline:
                    raise

        if client.scheduler is worker.scheduler and "_ensure_connected" not in vars(client):
            _keep_reconnecting(client)
        return client

    worker._get_client = get_reconnecting_client


def _keep_reconnecting(client: Any) -> None:
    """Keep a client from closing early in an outage, because the objects that use it would be unusable afterward."""
    connect = client._ensure_connected

    async def connect_with_retries(timeout: float | None = None) -> None:
        deadline = time.monotonic() + RESTART_TIMEOUT
        while True:
            try:
                await connect(timeout=MAX_DIAL_TIMEOUT)
                return
            except (OSError, asyncio.TimeoutError):
                if client.status != "connecting" or time.monotonic() > deadline:
                    raise
            await asyncio.sleep(0.1)

    client._ensure_connected = connect_with_retries
