"""Check the `send` option of clients and clusters."""

from __future__ import annotations

import os
from contextlib import suppress

import dask.config
import distributed

SETTING = "gdask.client.send"
INHERITED = "GDASK_PYTHON_WORKER_ENVIRONMENT"  # set in a worker's Python process that serves a sent environment


def resolve(send: str | bool | None) -> str:
    """Return what a new client sends: "code", "environment" or "". Raise an error if it cannot."""
    name = "send"
    is_in_task = _is_in_task()
    if send is None and not is_in_task:
        name = SETTING
        send = dask.config.get(SETTING, None)
    if send is None or send is False or send == "none":
        return ""

    if send not in ("code", "environment"):
        raise ValueError(f'{name} must be "code", "environment" or "none", got {send!r}')
    if is_in_task:  # it would change the tokens of the worker's other tasks
        raise ValueError(f"a task cannot use send={send!r}; remove it, since its clients use the environment in which it runs")
    return str(send)


def _is_in_task() -> bool:
    with suppress(ValueError):
        return distributed.get_worker() is not None
    return INHERITED in os.environ
