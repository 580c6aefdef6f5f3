"""Tests for tasks whose locks expire."""

import dask
import pytest
from distributed import Client, Semaphore, get_worker


def test_task_that_lost_its_lock_fails(client: Client) -> None:
    def hold_too_long() -> None:
        with dask.config.set({"distributed.scheduler.locks.lease-timeout": "10ms"}):
            lock = Semaphore(name="expiring")
            lock.refresh_leases = False
            with lock:
                while lock.get_value():  # any refresh makes the scheduler check the leases
                    lock.sync(get_worker().scheduler.semaphore_refresh_leases, name=lock.name, lease_ids=[])

    with pytest.raises(RuntimeError, match="presumed dead"):
        client.submit(hold_too_long).result()
