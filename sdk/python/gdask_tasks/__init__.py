"""The Python process that runs tasks from Dask clients for a Go worker.

The worker starts this process for its first Python task, and communicates with it as specified in
sdk/programhost/CONTRACT.md. The process has as many threads as the worker, so tasks share values
without copying them. The main thread runs the event loop; see mainthread.py.

gdask_tasks.process is set to the Process once the worker has replied to its hello message.
The main modules import only those below them:

    host.py         the Process, which handles the worker's messages and holds the values
    values.py       those values, each of which is one object; arrived.py decodes them, and comparing.py detects changes
    pandascopies.py  gives each task its own copy of their pandas objects
    taskthread.py   the threads that run tasks
    rebinding.py    moves the process to an edited version of the sent code
    editroutes.py   predicts whether running tasks need the earlier version
    earlierruns.py  keeps those edits from the tasks that were already running
    importreports.py  tells clients which modules and packages their tasks ran with
    programmodules.py  checks or provides the modules and settings that a task's program has
    partsums.py     checksums of the parts that shuffles divide
    codeidentity.py  hashes the code that a task can reach, for worker classes that cache results
    forwarding.py   the Dask operations that the Go worker does not implement
    startup.py      preloads, and loading the subclasses of gdask.WorkerClass
    sentenvironment.py  an environment that a client sent; sentcode.py finds its modules, and sentfiles.py watches its files
    userclass.py    the instances of those classes; classtasks.py passes every task through them
    taskworker.py   the worker API that tasks see, such as distributed.get_worker, and the hooks around each task
    daskworker.py   the distributed.Worker behind that API
    missedoptions.py  warns of a task that lacks its function's options
    output.py       sends what tasks print to their clients
    stopping.py     interrupts a running task; safepoints.py says where, and tracing.py gets its thread to do it
    subprocesses.py  waits for the processes that an interrupted task has left running, and threads.py for its threads
    processapi.py   the part of the Process that these modules use
    run.py          one execution of a task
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
    from gdask_program import orphans

    with orphans.failing_silently():
        started = _start()
    started.serve()


def _start() -> Process:
    # Remove these from the environment so that subprocesses of tasks do not inherit them.
    path = os.environ.pop("GDASK_PROGRAM_SOCKET")
    token = os.environ.pop("GDASK_PROGRAM_TOKEN")
    first_class = os.environ.pop("GDASK_PYTHON_WORKER_FIRST_CLASS", "")
    stream: Any  # an io.TextIOWrapper, which typeshed declares as TextIO
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(line_buffering=True)
    from gdask_program import forks, orphans

    from . import localprogram, memory, sentenvironment

    sentenvironment.apply()
    memory.prepare()
    orphans.kill_at_exit()
    if program := localprogram.find():
        forks.call(program.apply, bool(first_class) and not localprogram.is_in_main(first_class))
    import gdask_compat.imports

    try:
        with gdask_compat.imports.fast():
            # This imports Dask, which is slow. A program that has started this worker has already warned of changed code.
            if gdask_compat.problem("python workers") or not program:
                gdask_compat.require("python workers", "To use Dask's workers, pass --worker-class=dask.")
    except ImportError as e:
        sys.exit(str(e))
    from gdask_worker import taskclient

    from . import host, missedoptions, output  # noqa: F401 (functions look for missedoptions in sys.modules)

    taskclient.salt_tokens()

    global process
    process = host.Process(path, token, program)
    output.capture(process)
    return process
