"""Functions in Python for the workers of gdask.

A program needs nothing of this package: all functions that it defines can be called, except
those whose name begins with an underscore. Import it to choose which ones, and their names:

    from gdask_program import function

    @function
    def scores(table: pandas.DataFrame) -> list: ...

The executable that workers start is made by gdask's client, see PythonProgram there.
"""

from __future__ import annotations

import atexit
import os
import sys
import threading
from typing import Any, Callable, Optional, Union

from .currenttask import Task, task_of
from .functions import Functions, explain
from .host import SOCKET_ENV, TOKEN_ENV, Host, Reschedule
from .orphans import kill_at_exit as _kill_at_exit

__all__ = ["Reschedule", "Task", "current_task", "function", "main"]

_functions = Functions()
_host: Optional[Host] = None  # of this process, once it serves
_dask_task: Optional[Callable[[], Optional[Task]]] = None  # set by gdask_tasks, whose process has no Host


def function(name: Union[str, Callable]) -> Any:
    """Register a function for tasks, under its own name or another one: @function("other").

    Once a program has such a function, those without this line cannot be called by tasks.
    """
    if callable(name):
        _functions.add(name.__name__, name)
        return name

    def register(call: Callable) -> Callable:
        _functions.add(name, call)
        return call

    return register


def current_task() -> Task:
    """Return the task that runs, with its key, priority and annotations, and what its worker class has assigned to it.

    This is for the thread in which the function was called; give others what they need of it.
    """
    if _dask_task is not None and (task := _dask_task()) is not None:
        return task
    run = _host.run if _host is not None and threading.current_thread() is threading.main_thread() else None
    if run is None:
        raise ValueError(
            "no current task: current_task must be called from the thread that runs the task's function")
    return task_of(run)


def main(module: str = "__main__") -> None:
    """Serve the functions of a module, until the worker stops the program. This does not return."""
    # Processes that functions start are no program hosts.
    path, token = os.environ.pop(SOCKET_ENV, None), os.environ.pop(TOKEN_ENV, "")
    # Each slot of a worker has a process. If each of these started threads for all cores, they
    # would hinder each other.
    for variable in ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS"):
        os.environ.setdefault(variable, "1")
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(line_buffering=True)
    if path is None:
        _functions.load(module)
        print("This program is started by gdask workers and is not meant to be run directly. Its functions are:", file=sys.stderr)
        print(*("  " + f["signature"] for f in _functions.described()), sep="\n", file=sys.stderr)
        raise SystemExit(explain(_functions.error, module) if _functions.error else 2)
    _kill_at_exit()
    global _host
    _host = Host(_functions, path, token)
    _host.serve(module)
    # Python would now free its memory piece by piece, for which large libraries take a third of a second.
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)
