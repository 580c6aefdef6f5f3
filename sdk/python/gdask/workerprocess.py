"""Run a Dask worker in a subprocess of a `gdask.SubprocessCluster`."""

from __future__ import annotations

import asyncio
import base64
import os
import pickle
from contextlib import nullcontext
from typing import Any

from distributed.utils import import_term, silence_logging_cmgr

OPTIONS = "GDASK_PROCESS_OPTIONS"  # environment variable that holds the worker class and its arguments


def encode(worker_class: str | type, *arguments: Any, **keywords: Any) -> dict[str, str]:
    """Return the environment variable that specifies the worker to run."""
    return {OPTIONS: base64.b64encode(pickle.dumps((worker_class, arguments, keywords))).decode()}


async def run() -> None:
    """Run the worker until it finishes or the parent process exits."""
    lifeline = int(os.environ.pop("GDASK_LIFELINE"))
    worker_class, arguments, keywords = pickle.loads(base64.b64decode(os.environ.pop(OPTIONS)))
    if isinstance(worker_class, str):
        worker_class = import_term(worker_class)
    is_alone = asyncio.Event()
    asyncio.get_running_loop().add_reader(lifeline, is_alone.set)  # only becomes readable at EOF
    level = keywords.get("silence_logs")
    with silence_logging_cmgr(level) if level else nullcontext():
        async with worker_class(*arguments, **keywords) as worker:
            print("Worker at:", getattr(worker, "worker_address", None) or worker.address, flush=True)
            ends = [asyncio.ensure_future(worker.finished()), asyncio.ensure_future(is_alone.wait())]
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            asyncio.get_running_loop().remove_reader(lifeline)


if __name__ == "__main__":
    asyncio.run(run())
