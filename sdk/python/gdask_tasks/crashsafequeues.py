"""Let the queues, locks and other coordination objects of tasks wait out a scheduler restart."""

from __future__ import annotations

import time
from typing import Any

import gdask_compat
from gdask_tasks import outages

RESTART_TIMEOUT = 300  # seconds to wait for the next scheduler, as workers do by default


def wait_through_restarts(worker: Any) -> None:
    """Change the worker's scheduler RPC, which Lock and Semaphore use, and make a new client wait for a paused scheduler."""
    if gdask_compat.problem("client"):
        return
    from gdask_compat.crashsafequeues import WaitingScheduler, is_stalled

    worker.scheduler = WaitingScheduler(worker.scheduler, outages.note_lost_lock, worker.id)
    get_client = worker._get_client

    def get_client_with_retries(timeout: float | None = None, **options: Any) -> Any:
        deadline = time.monotonic() + RESTART_TIMEOUT
        while True:
            try:
                return get_client(timeout, **options)
            except OSError as error:
                unanswered = isinstance(error, TimeoutError) or is_stalled(error)  # without and with TLS
                if not unanswered or time.monotonic() > deadline:
                    raise

    worker._get_client = get_client_with_retries
