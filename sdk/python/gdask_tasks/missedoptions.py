"""Warn when a task calls a function from gdask.with_options, but did not get its options."""

from __future__ import annotations

import time
from contextlib import suppress

import distributed

from .run import context_run

INTERVAL = 10.0  # seconds between warnings about one function

_next_warning: dict[str, float] = {}  # by function name
_checked = None  # the ID of the latest run that has options; a bag's task calls its function for each item


def check(name: str) -> None:
    """Called by the function, which finds this module by name."""
    global _checked
    run = context_run.get()
    if run is None or run.id == _checked or time.monotonic() < _next_warning.get(name, 0):
        return

    if run.annotations.get("gdask-options"):
        _checked = run.id
        return

    _next_warning[name] = time.monotonic() + INTERVAL
    with suppress(RuntimeError, OSError):  # the scheduler is unreachable
        distributed.warn(
            f"a task has called {name} without its timeout, threads or memory; use gdask.Client, "
            "and apply gdask.with_options to the function that you pass to Dask"
        )
