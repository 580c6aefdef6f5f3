"""The Python process of a worker in Go, which runs the tasks of Dask's clients.

The worker starts it with the first such task, and talks to it as CONTRACT.md in sdk/programhost describes. It has as
many threads as the worker, so that tasks share values without a copy.

gdask_tasks.process is the Process, once the worker has answered its hello. What tasks see of their worker, such as
distributed.get_worker, is in taskworker.py, which uses these:

    process.welcome: dict
        What CONTRACT.md says of welcome: worker (the address), name, scheduler (the address), local_directory,
        threads, log_level, profile_interval, and security (JSON as bytes, or missing).
    process.current_run() -> Run | None
        The run that the calling thread is busy with. A Run has id (a number), key, priority (a list), annotations
        (a dict), start (seconds since 1970), and seceded.
    process.values: Mapping[key, value]
        The results that are here, by the keys of their tasks, and the inputs that came from elsewhere. A value that
        is on disk, or was never needed here, is missing.
    process.request(op: str, body: Any = None, run: int | None = None) -> Any
        Asks the worker, from any thread, and waits for the answer. Operations are those of "Requests of the program
        host" in CONTRACT.md, such as rejoin, with the id of the run. An answer with an error raises a RuntimeError.
    process.secede() -> None
        Tells the worker that the run of the calling thread goes on without occupying one of its threads.

taskworker.py has these functions for the process:

    started(process: Process) -> None
        Called once, before the first task.
    begin(process: Process, run: Run) -> None
        Called before each task, in its thread. It has to be quick.
    end(process: Process, run: Run) -> None
        Called after each task, in the same thread.
    forward(process: Process, frames: list[bytes]) -> list[bytes]
        Answers an operation of Dask's protocol that the worker does not know, in a thread of its own. Both lists are
        what distributed.protocol.loads and dumps use: the message as it came from a client, a scheduler or another
        worker, with the frames of its large values. An exception becomes the answer that Dask's workers give then.
"""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .host import Process

process: Process | None = None


def main() -> None:
    """Run tasks until the worker stops this process. This does not return."""
    # Processes that tasks start must not have these.
    path, token = os.environ.pop("GDASK_PROGRAM_SOCKET"), os.environ.pop("GDASK_PROGRAM_TOKEN")
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(line_buffering=True)
    from . import localprogram

    if program := localprogram.find():
        program.imitate()
    from . import host  # imports Dask, which takes most of a second

    global process
    process = host.Process(path, token, program)
    process.serve()
