"""Show warnings where the user is looking: at the program's own line, and in the notebook cell that is running."""

from __future__ import annotations

import contextvars
import sys
import warnings
from collections.abc import Callable
from typing import Any, TypeVar

_LIBRARIES = ("gdask", "gdask_compat", "distributed", "dask", "importlib", "contextlib")

T = TypeVar("T")

cells = 0  # the number of notebook cells that have started
cell_failures: dict[int, type] = {}  # the class of the exception that has aborted each cell, by its number
_cell: contextvars.Context | None = None
_last_error = 0  # its ID


def warn(message: str, category: type[Warning] = UserWarning) -> None:
    """Warn at the program's innermost line. Unlike warnings.warn, this repeats a message, since each is about another edit."""
    warnings.warn_explicit(message, category, *location())


def location() -> tuple[str, int, str]:
    """Return the file, line and module of the program's innermost frame."""
    frame = sys._getframe(1)
    while frame.f_back and str(frame.f_globals.get("__name__")).partition(".")[0] in _LIBRARIES:
        frame = frame.f_back
    return frame.f_code.co_filename, frame.f_lineno, str(frame.f_globals.get("__name__"))


def start_cell(last_error: BaseException | None = None) -> None:
    """Remember the context of the running cell, by which Jupyter decides where output appears, and what has aborted the last one."""
    global _cell, _last_error, cells
    if last_error is not None and id(last_error) != _last_error:  # a widget's callback starts like a cell, but leaves no result
        cell_failures[cells] = type(last_error)
    _last_error = id(last_error)
    cells += 1
    _cell = contextvars.copy_context()


def in_cell(function: Callable[..., T], *args: Any) -> T:
    """Call a function on the client's event loop, whose output would otherwise appear under the cell that created the client."""
    return _cell.copy().run(function, *args) if _cell else function(*args)
