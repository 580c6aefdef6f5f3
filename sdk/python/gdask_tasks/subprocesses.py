"""Keep a stopped run from ending while the processes that it has started are running.

The exception that stops a task leaves them behind, even in `subprocess.run`, which kills only a shell and not its
children. They could write the same files as the task's retry. They are not killed here, because other tasks may
share them, as with a server that starts on first use. If they continue, the run counts as stuck, and its worker is replaced.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from contextlib import suppress

import psutil

from .run import Run

POLL_INTERVAL = 0.05  # seconds; only a parent can wait for a process
CLOCK_TICK = 0.01  # seconds by which Linux rounds a process's start time down

# Parts of the command lines of the helpers that multiprocessing and joblib keep for later calls. joblib kills its busy ones.
HELPERS = ("resource_tracker", "multiprocessing.forkserver", "loky.backend.popen_loky")

task_threads: set[int] = set()  # native IDs; each thread adds its own


def wait(run: Run) -> None:
    """Wait for the processes of the calling thread's run. Other tasks can use its slot meanwhile."""
    while processes := _started_since(run.start):  # they may start others meanwhile
        run.free_slot()
        for process in processes:
            while _is_running(process):
                time.sleep(POLL_INTERVAL)


def _started_since(start: float) -> list[psutil.Process]:
    """Return the descendants of this process that are new, except those that other tasks are known to have started."""
    if sys.platform == "linux":  # psutil adds the time since boot to a boot time in whole seconds
        start += psutil.boot_time() + time.clock_gettime(time.CLOCK_BOOTTIME) - time.time() - CLOCK_TICK

    found = []
    for pid in psutil.pids():
        with suppress(psutil.Error, OSError):  # it has exited, or is another user's
            process = psutil.Process(pid)
            if process.create_time() >= start and _is_running(process) and _is_own(process):
                found.append(process)
    return found


def _is_own(process: psutil.Process) -> bool:
    is_child = process.ppid() == os.getpid()  # the children of a fork server have its command line
    if process.pid == os.getpid() or (is_child and any(part in " ".join(process.cmdline()) for part in HELPERS)):
        return False

    ancestry = {process.pid, *(parent.pid for parent in process.parents())}
    if os.getpid() in ancestry:
        return ancestry.isdisjoint(_children_of_other_tasks())

    # Its parent has exited. The worker finds such processes in the same two ways.
    mark = os.environ.get("GDASK_DESCENDANT_OF")
    return os.getpgid(process.pid) == os.getpid() or (mark is not None and process.environ().get("GDASK_DESCENDANT_OF") == mark)


def _children_of_other_tasks() -> set[int]:
    """Only Linux says which thread has started a process."""
    children: set[int] = set()
    for thread in task_threads - {threading.get_native_id()}:
        with suppress(OSError), open(f"/proc/self/task/{thread}/children") as file:
            children.update(map(int, file.read().split()))
    return children


def _is_running(process: psutil.Process) -> bool:
    try:
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    except psutil.Error:
        return False
