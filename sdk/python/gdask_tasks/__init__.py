"""The Python process that runs tasks from Dask clients for a Go worker.

The worker starts this process for its first Python task, and communicates with it as specified in
sdk/programhost/CONTRACT.md. The process has as many threads as the worker, so tasks share values
without copying them. The main thread runs the event loop; see mainthread.py.

gdask_tasks.process is set to the Process once the worker has replied to its hello message.
taskworker.py implements the worker API that tasks see, such as distributed.get_worker, on top of
the following:

    process.welcome: Welcome
        The welcome message from CONTRACT.md: worker (address), name, scheduler (address), local_directory,
        threads, log_level, profile_interval, and optionally security (JSON bytes).

    process.current_run() -> Run | None
        Return the run that the calling thread is executing. A Run has an id (int), key, priority (list),
        annotations (dict), assigned (dict), start (Unix time), and seceded flag.

    process.values: Mapping[key, value]
        The task results in this process by key, including inputs fetched from other workers. Values that were
        spilled to disk or never needed here are absent.

    process.request(op: str, body: Any = None, run: int | None = None) -> Any
        Send a request to the worker from any thread and wait for the reply. The operations are listed under
        "Requests from the program host" in CONTRACT.md; some, such as rejoin, take the ID of the run. An error
        reply raises RuntimeError.

    process.is_forked() -> bool
        Return whether the caller is in a forked child, which has no connection to the worker.

    process.secede() -> None
        Notify the worker that the calling thread's run continues without occupying a worker thread.

If the worker's class is a gdask.WorkerClass, startup.py loads it, and userclass.py passes every task through it.

In turn, the process calls these functions in taskworker.py:

    started(process: Process) -> None
        Called once, before the first task.

    begin(process: Process, run: Run) -> None
        Called before each task, in the task's thread. It must be fast.

    new_context(run: Run) -> contextvars.Context
        Called once a task is unpickled. Returns the context in which its function runs.

    end(process: Process, run: Run) -> None
        Called after each task, in the same thread.

    forward(process: Process, frames: list[bytes]) -> list[bytes]
        Handle a Dask protocol operation that the Go worker does not implement, in a dedicated thread. Both lists
        are frames as used by distributed.protocol.loads and dumps. The argument is the message as received from a
        client, scheduler or other worker, including the frames of its large values. An exception is converted to
        the error response that a Dask worker would send.
"""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .host import Process

process: Process | None = None


def main() -> None:
    """Run tasks until the worker stops this process. Never returns."""
    # Remove these from the environment so that subprocesses of tasks do not inherit them.
    path, token = os.environ.pop("GDASK_PROGRAM_SOCKET"), os.environ.pop("GDASK_PROGRAM_TOKEN")
    stream: Any  # an io.TextIOWrapper, which typeshed declares as TextIO
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(line_buffering=True)
    from gdask_program import forks, orphans

    from . import localprogram, memory

    memory.prepare()
    orphans.kill_at_exit()
    if program := localprogram.find():
        forks.call(program.imitate)
    import gdask_compat

    try:
        gdask_compat.require("python workers", "To use Dask's workers, pass --worker-class=dask.")  # imports Dask, which is slow
    except ImportError as e:
        sys.exit(str(e))
    from . import host

    global process
    process = host.Process(path, token, program)
    process.serve()
