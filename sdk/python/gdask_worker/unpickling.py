"""Handle tasks that a worker cannot unpickle.

Dask's workers unpickle tasks while they read the scheduler's stream, and exit if that fails. The scheduler therefore
sends them the text of this file, and wraps each pickle in a call of `load`; see core/scheduler/loop/daskpickles.go.
"""

from __future__ import annotations

import pickle
import socket
import sys
from contextlib import suppress
from typing import Any, NoReturn

SEND_CODE = (
    'To send this program\'s modules to the workers, connect with gdask.Client(..., send="code"). '
    'To send its packages too, use send="environment".'
)


def load(data: bytes, buffers: tuple[Any, ...], worker: str) -> Any:
    """Return the object in a pickle, or else a task that raises the error."""
    try:
        return pickle.loads(data, buffers=buffers)
    except BaseException as error:  # a module may call sys.exit when it is imported
        from dask._task_spec import Task

        failure = error if isinstance(error, Exception) else RuntimeError(f"unpickling the task raised {error!r}")
        mark(failure)
        explain_missing_module(failure, worker, SEND_CODE)

        def unpickle() -> NoReturn:
            raise failure

        return Task("unpickle", unpickle)


def mark(error: BaseException) -> None:
    """Tell the client that an error occurred during unpickling, so that it adds the mismatches that it knows."""
    with suppress(Exception):  # a frozen dataclass, for example
        error.gdask_unpickling = True


def explain_missing_module(error: BaseException, worker: str, fix: str) -> None:
    """Add a note to a ModuleNotFoundError, unless the worker of a nested task has."""
    if isinstance(error, ModuleNotFoundError) and error.name:
        notes = list(getattr(error, "__notes__", ()))
        if not any("cannot import" in str(note) for note in notes):
            note = f"Worker {worker} on {socket.gethostname()} cannot import {error.name!r} with {sys.executable}. {fix}"
            error.__notes__ = [*notes, note]  # add_note needs Python 3.11
            if sys.version_info < (3, 11) and error.args == (error.msg,):  # which is also the first to print notes
                error.msg = f"{error.msg}\n{note}"
                error.args = (error.msg,)
