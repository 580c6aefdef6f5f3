"""A plugin that gdask's scheduler gives to Dask's workers, so that they come back with their results when their connection breaks.

Dask's workers end together with their connection. The scheduler sends the text of this file; see checkedplugin.py.
Dask's internals are imported only after they have been checked.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from typing import Any

from gdask_worker.checkedplugin import CheckedPlugin

logger = logging.getLogger("distributed.worker")

WAIT = 300  # seconds for the next scheduler, as workers of gdask, unless the worker has a death timeout
ALIVE = ("running", "paused")
OWN_PLUGINS = ("shuffle", "small-results", "returning")  # of every scheduler of gdask, so the worker has them already


class Returning(CheckedPlugin):
    """Has a worker wait for its scheduler, or for the next one at the address."""

    name, part = "returning", "worker reconnection"

    def change(self, worker: Any) -> None:
        """Change what the worker does at the end of its connection."""
        self.close, self.away = worker.close, False
        self.has_returned = False
        worker.handle_scheduler, worker.close = self.handle_scheduler, self.close_worker

    async def close_worker(self, *args: Any, reason: str = "worker-close", **options: Any) -> Any:
        """Close the worker, but not because the next scheduler does not know it yet."""
        if reason == "worker-heartbeat-missing" and (self.away or self.has_returned):
            self.has_returned = False  # the heartbeat may predate the registration; the next one cannot
            return None
        return await self.close(*args, reason=reason, **options)

    async def handle_scheduler(self, comm: Any) -> None:
        """Read what the scheduler sends, until the connection ends. Then connect again, or close the worker as Dask does."""
        back = False
        try:
            await self.worker.handle_stream(comm)
            self.away = True  # a message that cannot be read would come again, so this is not for errors
            back = self.worker.status.name in ALIVE and await self.come_back()
        finally:
            self.away = False
            if not back:
                await self.worker.close(reason="worker-handle-scheduler-connection-broken")

    async def come_back(self) -> bool:
        """Register again. False if the worker closes, or no scheduler has taken it in time."""
        from distributed.comm import connect

        worker = self.worker
        for name in ("keep-alive", "heartbeat"):
            worker.periodic_callbacks[name].stop()
        limit = worker.death_timeout or WAIT
        logger.warning(
            "Lost connection to scheduler %s; keeping results and trying to reconnect for %g s",
            worker.scheduler.address,
            limit,
        )
        deadline, refusal = time.monotonic() + limit, ""
        while worker.status.name in ALIVE and time.monotonic() < deadline:
            try:
                comm = await connect(worker.scheduler.address, timeout=5, **worker.connection_args)
                await comm.write(await self.registration(), serializers=["msgpack"])
                answer = await comm.read(deserializers=["msgpack"])
            except (OSError, asyncio.TimeoutError):
                await asyncio.sleep(0.1)
                continue
            if answer["status"] == "OK":
                await self.go_on(comm, answer)
                return True
            await comm.close()
            if refusal != answer.get("message"):
                refusal = answer.get("message")
                logger.warning("The scheduler rejected the worker: %s", refusal)
            await asyncio.sleep(1)
        return False

    async def registration(self) -> dict[str, Any]:
        """What Dask's workers say of themselves, and which results this one has."""
        from distributed.versions import get_versions
        from distributed.worker_state_machine import FreeKeysEvent

        worker = self.worker
        extra = await worker.get_startup_information()
        # The scheduler gives all other tasks anew.
        unfinished = [key for key, task in worker.state.tasks.items() if task.state != "memory"]
        worker.handle_stimulus(FreeKeysEvent(keys=unfinished, stimulus_id=f"worker-returns-{time.time()}"))
        if shuffles := worker.extensions.get("shuffle"):  # the scheduler starts their runs again, maybe with the same IDs
            for run in list(shuffles.shuffle_runs._active_runs.values()):
                shuffles.shuffle_runs.fail(run.id, run.run_id, "the worker lost its connection to the scheduler")
            shuffles.shuffle_runs._stale_run_ids.clear()
        return {
            "op": "register-worker",
            "reply": False,
            "address": worker.contact_address,
            "status": worker.status.name,
            "nthreads": worker.state.nthreads,
            "name": worker.name,
            "now": time.time(),
            "resources": worker.state.total_resources,
            "memory_limit": worker.memory_manager.memory_limit,
            "local_directory": worker.local_directory,
            "services": worker.service_ports,
            "nanny": worker.nanny,
            "pid": os.getpid(),
            "versions": get_versions(),
            "metrics": {},  # come with the next heartbeat, and can only be read once for each
            "extra": extra,
            "stimulus_id": f"worker-connect-{time.time()}",
            "server_id": worker.id,
            "held": {key: task.get_nbytes() for key, task in worker.state.tasks.items() if task.state == "memory"},
        }

    async def go_on(self, comm: Any, answer: dict[str, Any]) -> None:
        """Use the new connection."""
        from distributed.batched import BatchedSend

        worker = self.worker
        comm.name = "Worker->Scheduler"
        worker.batched_stream = BatchedSend(interval="2ms", loop=worker.loop)
        worker.batched_stream.start(comm)
        for name, plugin in answer["worker-plugins"].items():
            if name not in OWN_PLUGINS and name not in worker.plugins:
                await worker.plugin_add(name=name, plugin=plugin)
        for name in ("keep-alive", "heartbeat"):
            worker.periodic_callbacks[name].start()
        worker.loop.add_callback(worker.handle_scheduler, comm)
        self.has_returned = True
        logger.warning("Reconnected to scheduler %s", worker.scheduler.address)
