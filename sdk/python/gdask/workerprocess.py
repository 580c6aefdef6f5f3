"""Run a Dask worker in a subprocess of a `gdask.SubprocessCluster`."""

from __future__ import annotations

import asyncio
import os
import pickle
import tempfile
import warnings
from contextlib import nullcontext
from typing import IO, Any

import dask.config
from distributed.utils import import_term, silence_logging_cmgr

import gdask_token  # noqa: F401  # lets the worker and its nanny use the cluster's token

OPTIONS = "GDASK_PROCESS_OPTIONS"  # environment variable that holds the descriptor of the file from `encode`


def encode(config: list[tuple[str, bytes]], worker_class: str | type, /, *arguments: Any, **keywords: Any) -> IO[bytes]:
    """Return a file that specifies the worker to run. `config` is from `daskconfig.Handover`."""
    data = pickle.dumps((config, worker_class, arguments, keywords))
    file = tempfile.TemporaryFile()
    file.write(data)
    file.seek(0)
    return file


async def run() -> None:
    """Run the worker until it finishes or the parent process exits."""
    lifeline = int(os.environ.pop("GDASK_LIFELINE"))
    with open(int(os.environ.pop(OPTIONS)), "rb") as file:
        config, worker_class, arguments, keywords = pickle.load(file)

    for name, section in config:
        try:
            dask.config.config.update(pickle.loads(section))
        except Exception as error:
            warnings.warn(f"ignoring {name} in dask.config, because unpickling it failed: {error!r}", stacklevel=1)

    if isinstance(worker_class, str):
        worker_class = import_term(worker_class)

    orphaned = asyncio.Event()
    asyncio.get_running_loop().add_reader(lifeline, orphaned.set)  # only becomes readable at EOF

    level = keywords.get("silence_logs")
    with silence_logging_cmgr(level) if level else nullcontext():
        async with worker_class(*arguments, **keywords) as worker:
            print("Worker at:", getattr(worker, "worker_address", None) or worker.address, f"(process {os.getpid()})", flush=True)
            exits = [asyncio.ensure_future(worker.finished()), asyncio.ensure_future(orphaned.wait())]
            await asyncio.wait(exits, return_when=asyncio.FIRST_COMPLETED)
            asyncio.get_running_loop().remove_reader(lifeline)


if __name__ == "__main__":
    asyncio.run(run())
