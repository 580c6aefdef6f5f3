"""Stop the running tasks of a `compute` after Ctrl-C."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import dask.config

from gdask._adapter.lives import Lives

# The keys that the caller's `compute` has submitted. Nothing else refers to their futures.
_computing: ContextVar[list[Any] | None] = ContextVar("gdask_computing", default=None)


@contextmanager
def computing() -> Iterator[None]:
    """Remember the keys that the caller submits in a with block."""
    token = _computing.set([])
    try:
        yield
    finally:
        _computing.reset(token)


def note_submitted(keys: list[Any]) -> None:
    """Record the keys of a submission."""
    if (submitted := _computing.get()) is not None:
        submitted[:] = keys


def after_ctrl_c(lives: Lives) -> None:
    """Stop the tasks of the caller's `compute`, if any. This must precede Dask's release of their futures."""
    keys = _computing.get()
    if keys and dask.config.get("gdask.client.interrupt-on-ctrl-c", True):
        lives.interrupt_unshared(keys)
