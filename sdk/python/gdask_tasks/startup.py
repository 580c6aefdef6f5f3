"""Startup steps that run before the worker registers with the scheduler."""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING, Any

import dask.config
import distributed.worker
from distributed.core import error_message

import gdask_token
from gdask_tasks import mainthread
from gdask_worker.options import NUMBERED, StartRequest

if TYPE_CHECKING:
    from gdask_tasks.contract import Welcome
    from gdask_tasks.taskworker import LazyWorker


def start(worker: LazyWorker, preload: list[str], preload_argv: list[Any]) -> dict[str, Any]:
    """Run the preloads and return the data that the worker registers with."""
    welcome = worker.process.welcome
    if os.environ.pop(NUMBERED, "") and welcome["name"].isdecimal():
        welcome["name"] = int(welcome["name"])
    if token := options_of(welcome).token():
        gdask_token.remember(welcome["scheduler"], token)
    answer = {"status": "OK", "name": welcome["name"]}
    preload = preload or dask.config.get("distributed.worker.preload")
    worker.preloads = preload, preload_argv
    if set(preload) - {gdask_token.__name__}:  # gdask_token is already imported and needs no worker
        try:
            answer |= worker.get().registration()
            mainthread.task_context = worker.get().preloaded_context
        except Exception as e:
            return {"status": "error", "exception_text": f"preloads {preload}: {error_message(e)['exception_text']}"}
    versions = distributed.worker.get_versions()  # type: ignore[attr-defined]  # looked up the same way as in Dask workers
    return answer | {"versions": versions, "config": json.loads(json.dumps(dask.config.config, default=repr, skipkeys=True))}


def options_of(welcome: Welcome) -> StartRequest:
    """Return the options that hold the worker's certificates and token."""
    return StartRequest(options={"security": json.loads(welcome.get("security") or "{}")})
