"""Run Dask's scheduler as a subprocess, for comparison. Arguments: OPTIONS_FILE --scheduler-file FILE."""

from __future__ import annotations

import asyncio
import json
import signal
import sys

import dask
from distributed import Scheduler, Security


async def run() -> None:
    with open(sys.argv[1]) as file:
        options = json.load(file)
    dask.config.config.clear()
    dask.config.config.update(options["config"])
    tls = options["tls"]
    security = None
    if tls:
        security = Security(
            tls_ca_file=tls["ca-file"], tls_scheduler_cert=tls["cert"], tls_scheduler_key=tls.get("key"), require_encryption=True
        )
    scheduler = await Scheduler(
        host=options["host"], port=options["port"], protocol=options["protocol"], security=security, dashboard=False
    )
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: asyncio.ensure_future(scheduler.close()))
    with open(sys.argv[3], "w") as file:
        json.dump({"address": scheduler.address}, file)
    await scheduler.finished()


asyncio.run(run())
