"""Build the results that are reported to the worker when a task finishes or fails."""

from __future__ import annotations

import os
import pickle
import threading
import time
from itertools import dropwhile
from traceback import format_tb
from typing import TYPE_CHECKING, Any

import dask.config
import distributed.worker
from dask.utils import typename
from distributed.core import error_message
from distributed.exceptions import Reschedule
from distributed.protocol import pickle as dask_pickle
from distributed.protocol.serialize import serialize
from distributed.sizeof import safe_sizeof
from distributed.spill import PickleError

from gdask_program import forks
from gdask_program.failures import errors_for_go
from gdask_worker.smallresults import LARGEST
from gdask_worker.smallresults import is_plain as pickles_wholly

from . import messages

if TYPE_CHECKING:
    from collections.abc import Callable

    from .contract import Failure, Result
    from .run import Run

MAX_CLASSES = 1000  # tasks may create a class for each result

_classes: dict[type, tuple[str, bytes]] = {}  # cached names and pickles of result types


def class_of(value: Any) -> tuple[str, bytes]:
    """Return the name and the pickle of a value's type, which clients display."""
    kind = type(value)
    found = _classes.get(kind)
    if found is None:
        try:
            pickled = dask_pickle.dumps(kind)
        except Exception:  # the class exists only in this process
            pickled = dask_pickle.dumps(object)
        found = typename(kind), pickled
        if "__main__" not in kind.__module__:  # classes from a client's __main__ are recreated with each function
            if len(_classes) >= MAX_CLASSES:
                _classes.clear()
            _classes[kind] = found
    return found


def describe(run: Run, value: Any, start: int, memory_target: float) -> Result:
    """Return the result of a successful run. The value is either included or marked as kept in this process."""
    stop = time.time_ns()
    name, pickled_class = class_of(value)
    result: Result = {"run": run.id, "type": name, "class": pickled_class, "start": start, "stop": stop, "nbytes": safe_sizeof(value)}
    result["thread"] = threading.get_ident()
    if run.is_actor:
        result["kept"] = True
        return result

    if result["nbytes"] > memory_target:
        check_spillable(run.key, value)
    if messages.is_plain(value):
        result["value"] = value
    else:
        result["kept"] = True

    if result["nbytes"] <= LARGEST and ("value" in result or pickles_wholly(value)):
        result["pickled"] = pickle.dumps(value, 5)
    return result


def check_spillable(key: Any, value: Any) -> None:
    """Raise Dask's PickleError if a value cannot be spilled to disk."""
    try:
        serialize(value, on_error="raise")
    except Exception as e:
        raise PickleError(key) from e


OWN_FILES = (os.path.dirname(__file__) + os.sep, os.path.join("dask", "_task_spec"))


def task_frames(stack: list[Any], file_of: Callable[[Any], str]) -> list[Any]:
    """Trim a stack, ordered outermost call first, so that it starts at the task's function.

    If the function is not written in Python, return the frame that calls it.
    """

    def leads_to_task(call: Any) -> bool:
        return is_internal(file_of(call)) or file_of(call) == distributed.worker.__file__  # calls actor methods

    first = next((i for i, call in enumerate(stack) if leads_to_task(call)), 0)
    return list(dropwhile(leads_to_task, stack[first:])) or stack[-1:]


def is_internal(file: str) -> bool:
    """Return whether a file belongs to the machinery that calls a task's function."""
    return file.startswith(OWN_FILES[0]) or OWN_FILES[1] in file or file == forks.__file__


def ordinary(error: BaseException) -> Exception:
    """Return an error that clients can raise. Any other would exit their process, or pass by the code that waits for it."""
    if isinstance(error, Exception):
        return error
    return RuntimeError(f"the task raised {error!r}").with_traceback(error.__traceback__)


def describe_error(run: int, error: BaseException, start: int) -> Result:
    """Return the result of a run that raised an exception. Must be called from the except block."""
    result: Result = {"run": run, "start": start, "stop": time.time_ns()}
    if isinstance(error, Reschedule):
        return {**result, "outcome": "reschedule"}

    error = ordinary(error)
    message = error_message(error)
    traceback = error.__traceback__
    while traceback is not None and is_internal(traceback.tb_frame.f_code.co_filename):
        traceback = traceback.tb_next

    failure: Failure = {"text": message["exception_text"], "exception": message["exception"].data, "errors": errors_for_go(error)}
    limit = dask.config.get("distributed.admin.max-error-length")
    if omitted := str(error)[limit:]:  # Dask cuts the message there without saying how much is missing
        failure["text"] += f" ... ({len(omitted.encode(errors='replace'))} B more)"

    try:
        if len(pickled := dask_pickle.dumps(traceback)) <= limit:
            failure["pickled_traceback"] = pickled
    except Exception:  # the formatted traceback is still sent
        pass

    failure["traceback"] = "".join(format_tb(traceback))
    return {**result, "outcome": "failed", "failure": failure}
